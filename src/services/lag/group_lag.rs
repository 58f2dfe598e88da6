//! The lag of the groups that this broker coordinates, for metrics.
//!
//! Every few seconds the coordinator asks the leaders for the ends of all partitions for which its groups have
//! committed offsets, and for the time of the first unread records.

use super::partition_ends::{EndsRequest, PartitionEnds, find_ends};
use crate::services::Services;
use common::types::Offset;
use coordinator::group::command::{GroupSummary, SummarizedOffset};
use metadata::MetadataImage;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep_until;

const INTERVAL: Duration = Duration::from_secs(5);

/// A group and its lag at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupLag {
    pub group: String,
    /// As in DescribeGroups.
    pub state: &'static str,
    pub members: usize,
    pub partitions: Vec<PartitionLag>,
}

/// The lag of a group in one partition with a committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionLag {
    pub topic: String,
    pub partition: i32,
    pub committed: Offset,
    /// The number of unread records. `None` if the leader did not respond.
    pub records: Option<u64>,
    /// The time of the first unread record in milliseconds since the epoch. `None` if there is none, or if it is
    /// unknown.
    pub unread_since: Option<i64>,
}

/// The groups of this broker, by name.
pub type GroupLags = Arc<Vec<GroupLag>>;

/// Keeps [`Services::group_lags`] up to date.
pub async fn run(services: Arc<Services>) {
    let mut ends = PartitionEnds::default();
    loop {
        // While a shard is loading, the last known lag stands.
        if let Ok(mut groups) = services.groups.summaries().await {
            remove_deleted(&mut groups, &services.broker.metadata.image());
            ends = find_ends(&services, ends_request(&groups), &ends).await;
            let mut lags: Vec<GroupLag> = groups.into_iter().map(|group| lag_of(group, &ends)).collect();
            lags.sort_by(|a, b| a.group.cmp(&b.group));
            services.group_lags.send_replace(lags.into());
        }
        sleep_until(services.broker.clock.next_tick(INTERVAL)).await;
    }
}

/// Removes the offsets of deleted topics. Groups keep them as long as the topic can be restored.
fn remove_deleted(groups: &mut [GroupSummary], image: &MetadataImage) {
    let exists = |offset: &SummarizedOffset| image.topics.by_name(&offset.topic).is_some();
    groups.iter_mut().for_each(|group| group.offsets.retain(exists));
}

/// Asks for the times of the first unread records.
fn ends_request(groups: &[GroupSummary]) -> EndsRequest {
    let mut request = EndsRequest::new();
    for SummarizedOffset { topic, partition, offset } in groups.iter().flat_map(|group| &group.offsets) {
        request.entry((topic.clone(), *partition)).or_default().insert(*offset);
    }
    request
}

fn lag_of(group: GroupSummary, ends: &PartitionEnds) -> GroupLag {
    let GroupSummary { group, state, members, offsets } = group;
    let partitions = offsets.into_iter().map(|committed| partition_lag(committed, ends)).collect();
    GroupLag { group, state, members, partitions }
}

fn partition_lag(committed: SummarizedOffset, ends: &PartitionEnds) -> PartitionLag {
    let SummarizedOffset { topic, partition, offset } = committed;
    let key = (topic, partition);
    let found = ends.get(&key);
    PartitionLag {
        committed: offset,
        records: found.map(|found| (found.end - offset).max(0) as u64),
        unread_since: found.and_then(|found| found.times.get(&offset).copied()),
        topic: key.0,
        partition,
    }
}
