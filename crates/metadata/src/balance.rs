//! Moves leadership back to the preferred leaders at intervals (`auto.leader.rebalance.enable`).

use super::controller::ElectLeaders;
use super::image::{Brokers, PartitionImage};
use super::{Metadata, MetadataImage};
use common::types::BrokerId;
use std::time::Duration;
use tokio::time::sleep;

/// The number of leaders that one command changes. Small batches do not disturb clients.
const MAX_MOVED: usize = 1000;
/// A restarted broker can have a new address behind its name. The DNS of Kubernetes and the JVM each cache the old one
/// for 30 s, during which clients could not reach the new leader.
const MIN_UPTIME: Duration = Duration::from_secs(60);

/// Runs until this node's quorum stops, and acts while this node leads it. Failures are retried at the next interval.
pub async fn rebalance_leaders(metadata: Metadata, interval: Duration) {
    let status = metadata.status();
    let uptime = MIN_UPTIME.min(interval);
    while status.has_changed().is_ok() {
        sleep(interval - uptime).await;
        let earlier = metadata.image().brokers.clone();
        sleep(uptime).await;
        let is_leader = status.borrow().leader_ready;
        let partitions = if is_leader { due(&metadata.image(), &earlier) } else { vec![] };
        for batch in partitions.chunks(MAX_MOVED) {
            let election = ElectLeaders { unclean: false, partitions: Some(batch.to_vec()) };
            if metadata.submit_here(election).await.is_err() {
                break;
            }
        }
    }
}

/// The partitions whose preferred leader is an in-sync follower, and has not restarted since `earlier`.
fn due(image: &MetadataImage, earlier: &Brokers) -> Vec<(String, i32)> {
    let epoch = |brokers: &Brokers, id: BrokerId| brokers.get(id).map(|broker| broker.epoch);
    let is_due = |partition: &PartitionImage| {
        partition.replica_brokers().next().is_some_and(|preferred| {
            partition.leader != Some(preferred)
                && partition.isr.contains(&preferred)
                && epoch(earlier, preferred) == epoch(&image.brokers, preferred)
        })
    };
    let mut partitions = vec![];
    for topic in image.topics.iter() {
        let due = topic.partitions().filter(|partition| is_due(partition));
        partitions.extend(due.map(|partition| (topic.name.clone(), partition.index)));
    }
    partitions
}
