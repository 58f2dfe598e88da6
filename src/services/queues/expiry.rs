//! Expires the oldest records of queues, so that a time to live also applies while no worker fetches.

use super::{CONCURRENT_PARTITIONS, INTERVAL, led_queues, progress_of, share_summary};
use crate::services::Services;
use futures_util::future::join_all;
use metadata::features::has_share_groups;
use replication::partition::replica::Replica;
use std::sync::Arc;
use tokio::time::sleep_until;

/// Runs until the broker stops.
pub async fn expire_records(services: Arc<Services>) {
    loop {
        sleep_until(services.broker.clock.next_tick(INTERVAL)).await;
        for part in groups_with_ttl(&services).chunks(CONCURRENT_PARTITIONS) {
            join_all(part.iter().map(|(replica, group)| expire_in(&services, replica, group))).await;
        }
    }
}

fn groups_with_ttl(services: &Services) -> Vec<(Arc<Replica>, String)> {
    let (image, defaults) = (services.broker.metadata.image(), &services.broker.config.share_groups);
    let mut found = vec![];
    for replica in led_queues(services).into_iter().filter(|_| has_share_groups(&image)) {
        let has_ttl = |group: &String| {
            replica.has_record_ttl() || image.share_group(group, defaults).time_to_live.is_some()
        };
        found.extend(
            replica.queue().groups().into_iter().filter(has_ttl).map(|group| (replica.clone(), group)),
        );
    }
    found
}

/// `None` if the group is not a share group, has not begun to read the partition, or its coordinator does not respond.
async fn expire_in(services: &Services, replica: &Arc<Replica>, group: &str) -> Option<()> {
    let finished = progress_of(services, group, replica).await??.finished;
    share_summary(services, group, replica).await?;
    services.share_leader.expire_oldest(group, replica.clone(), finished).await;
    Some(())
}
