//! The task that prepares and removes the states of share groups at the share coordinators (KIP-932), and that tells
//! the leaders of partitions about expired members.

use crate::services::Services;
use common::types::{ErrorCode, LeaderEpoch, Offset, SharePartitionKey, TopicPartition};
use coordinator::group::share::command::{ShareStateOutcome, ShareStateWork};
use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt};
use std::collections::BTreeSet;
use std::future::ready;
use std::sync::Arc;
use tokio::task::JoinSet;

/// Requests of one group at a time. The connections to other brokers are shared.
const CONCURRENT_REQUESTS: usize = 32;

/// Serves the share groups of a partition of `__consumer_offsets` while this broker coordinates them in `epoch`.
pub async fn run(services: Arc<Services>, partition: i32, epoch: LeaderEpoch) {
    let mut rounds = JoinSet::new();
    while services.groups.wait_until_active(partition, epoch).await {
        // An error means that the partition has to be loaded again, or has another leader.
        for work in services.groups.share_work(partition).await.unwrap_or_default() {
            if !work.expired.is_empty() {
                rounds.spawn(release_records(services.clone(), work.group.clone(), work.expired.clone()));
            }
            rounds.spawn(finish(services.clone(), partition, work));
        }
        while rounds.try_join_next().is_some() {}
    }
}

/// Does the work of one group and reports the outcome. If the report fails, the coordinator offers the work again.
async fn finish(services: Arc<Services>, partition: i32, work: ShareStateWork) {
    let initialized = stream::iter(work.initialize.clone())
        .map(|(at, start)| initialize(&services, &work, at, start))
        .buffer_unordered(CONCURRENT_REQUESTS);
    let deleted = stream::iter(work.delete.clone())
        .map(|at| delete(&services, &work, at))
        .buffer_unordered(CONCURRENT_REQUESTS);
    let failed = initialized.chain(deleted).filter_map(|outcome| ready(outcome.err())).collect().await;
    let group = work.group.clone();
    if let Err(code) = services.groups.share_work_done(partition, ShareStateOutcome { work, failed }).await {
        tracing::debug!(group, %code, "preparing the share group state will be retried");
    }
}

/// Releases the records of members that have missed their session timeout. If a leader does not learn of it, the
/// records return when their locks expire.
async fn release_records(services: Arc<Services>, group: String, members: Vec<String>) {
    let image = services.broker.metadata.image();
    let states = services.groups.query(&group, |machine| machine.share_group_states(&group)).await.flatten();
    let partitions = states.iter().flat_map(|states| states.assignable(&image.topics));
    let leaders = BTreeSet::from_iter(partitions.filter_map(|at| image.topics.partition(at)?.leader));
    let (services, group, members) = (&services, &group, &members);
    let releases = leaders.into_iter().map(async |leader| {
        if let Err(error) = services.steps.release_records(leader, group, members).await {
            tracing::warn!(group, %leader, %error, "the records of an expired member stay locked until their locks expire");
        }
    });
    join_all(releases).await;
}

/// The partition whose state has not changed, with the reason.
type Failure = (TopicPartition, ErrorCode);

async fn initialize(
    services: &Services,
    work: &ShareStateWork,
    partition: TopicPartition,
    start: Option<Offset>,
) -> Result<(), Failure> {
    let key = SharePartitionKey { group: work.group.clone(), partition };
    services.share_state.initialize(key, work.state_epoch, start).await.map_err(|code| (partition, code))
}

async fn delete(
    services: &Services,
    work: &ShareStateWork,
    partition: TopicPartition,
) -> Result<(), Failure> {
    let key = SharePartitionKey { group: work.group.clone(), partition };
    services.share_state.delete(key).await.map_err(|code| (partition, code))
}
