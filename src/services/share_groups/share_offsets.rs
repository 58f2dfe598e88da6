//! The offsets and the lag of share groups, collected from the share coordinators and the partition leaders.

use crate::services::Services;
use crate::services::lag::group_lag::{GroupLag, PartitionLag};
use crate::services::lag::partition_ends::{EndsRequest, PartitionEnds, find_ends};
use common::types::{ErrorCode, Offset, ShareOutcomes, SharePartitionKey, ShareStateSummary, TopicPartition};
use coordinator::group::command::{ListGroups, ListedGroup};
use coordinator::group::share::states::ShareGroupStates;
use futures_util::stream::{self, StreamExt};
use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::sync::Arc;

/// Requests for the offsets of one group at a time. The connections to other brokers are shared.
const CONCURRENT_REQUESTS: usize = 32;
/// An offset or a lag.
pub const UNKNOWN: i64 = -1;

/// The summaries of the partitions that have a state.
pub type Summaries = BTreeMap<TopicPartition, Result<ShareStateSummary, ErrorCode>>;

/// Asks the share coordinators for the offsets of the listed partitions that have some.
pub(crate) async fn summaries(
    services: &Services,
    group: &str,
    states: &ShareGroupStates,
    mut listed: Vec<TopicPartition>,
) -> Summaries {
    let has_state = |at: &TopicPartition| {
        states.initialized.get(&at.topic).is_some_and(|topic| topic.partitions.contains(&at.partition))
    };
    listed.retain(has_state);
    let found = stream::iter(listed).map(async |partition| {
        let key = SharePartitionKey { group: group.to_owned(), partition };
        Some((partition, summary(services, key).await.transpose()?))
    });
    found.buffer_unordered(CONCURRENT_REQUESTS).filter_map(ready).collect().await
}

/// The stored summary, without the records that retention has deleted while no leader has loaded the state. A queue
/// deletes no unfinished records, and delivers redriven ones from below its log start offset.
async fn summary(
    services: &Services,
    key: SharePartitionKey,
) -> Result<Option<ShareStateSummary>, ErrorCode> {
    let Some(mut summary) = services.share_state.summary(key.clone()).await? else { return Ok(None) };
    let image = services.broker.metadata.image();
    let topic = image.topics.by_id(key.partition.topic);
    if let Some(start) = summary.start_offset
        && topic.is_some_and(|topic| !image.configs.is_queue_of(&topic.name, &key.group))
        && let Ok((log_start, _)) = services.share_state.bounds(key, None).await
        && log_start > start + Offset::from(summary.delivery_complete_count.max(0))
    {
        (summary.start_offset, summary.delivery_complete_count) = (Some(log_start), 0);
    }
    Ok(Some(summary))
}

/// Omits the partitions without stored outcomes, and those whose summary or outcomes cannot be read.
pub async fn outcomes(
    services: &Services,
    group: &str,
    summaries: &Summaries,
) -> BTreeMap<TopicPartition, ShareOutcomes> {
    let readable: Vec<_> =
        summaries.iter().filter(|(_, summary)| summary.is_ok()).map(|(at, _)| *at).collect();
    let found = stream::iter(readable).map(async |partition| {
        let key = SharePartitionKey { group: group.to_owned(), partition };
        Some((partition, services.share_state.outcomes(key).await.ok()??))
    });
    found.buffer_unordered(CONCURRENT_REQUESTS).filter_map(ready).collect().await
}

/// The high watermarks of the partitions whose start offset is known.
pub async fn ends(services: &Arc<Services>, summaries: &Summaries) -> BTreeMap<TopicPartition, Offset> {
    let image = services.broker.metadata.image();
    let name = |at: &TopicPartition| Some((image.topics.by_id(at.topic)?.name.clone(), at.partition));
    let is_started = |summary: &Result<ShareStateSummary, _>| {
        summary.as_ref().is_ok_and(|summary| summary.start_offset.is_some())
    };
    let started = summaries.iter().filter(|(_, summary)| is_started(summary));
    let names: BTreeMap<_, _> = started.filter_map(|(at, _)| Some((name(at)?, *at))).collect();
    let request: EndsRequest = names.keys().map(|name| (name.clone(), BTreeSet::new())).collect();
    let found = find_ends(services, request, &PartitionEnds::new()).await;
    found.into_iter().filter_map(|(name, found)| Some((*names.get(&name)?, found.end))).collect()
}

/// The lag of the share groups that this broker coordinates. `None` while a shard is loading.
pub(crate) async fn share_lags(services: &Arc<Services>) -> Option<Vec<GroupLag>> {
    let list = ListGroups { states: vec![], types: vec!["share".into()] };
    let mut lags = vec![];
    for ListedGroup { group, state, .. } in services.groups.list(list).await.ok()? {
        let partitions = partition_lags(services, &group).await.unwrap_or_default();
        lags.push(GroupLag::new(group, state, partitions));
    }
    Some(lags)
}

async fn partition_lags(services: &Arc<Services>, group: &str) -> Option<Vec<PartitionLag>> {
    let states =
        services.groups.query(group, |machine| machine.share_group_states(group)).await.flatten().ok()?;
    let listed = states.initialized.iter().flat_map(|(id, topic)| {
        topic.partitions.iter().map(|&partition| TopicPartition { topic: *id, partition })
    });
    let listed = listed.collect();
    let summaries = summaries(services, group, &states, listed).await;
    let image = services.broker.metadata.image();
    let name = |at: TopicPartition| Some((image.topics.by_id(at.topic)?.name.clone(), at.partition));
    let named: Vec<_> =
        summaries.into_iter().filter_map(|(at, found)| Some((name(at)?, found.ok()))).collect();
    let starts =
        named.iter().filter_map(|(name, found)| Some((name.clone(), [found.as_ref()?.start_offset?].into())));
    let request: EndsRequest = starts.collect();
    let ends = find_ends(services, request, &PartitionEnds::new()).await;
    let lags = named.into_iter().map(|(name, summary)| {
        let found = ends.get(&name);
        let end = found.map(|found| found.end);
        let lag = summary.map_or(UNKNOWN, |summary| lag(&summary, end));
        PartitionLag {
            committed: end.map_or(0, |end| end - lag),
            records: lag.try_into().ok(),
            unread_since: found.and_then(|found| found.times.values().next().copied()).filter(|_| lag > 0),
            topic: name.0,
            partition: name.1,
        }
    });
    Some(lags.collect())
}

/// The number of unfinished records before the high watermark.
pub fn lag(summary: &ShareStateSummary, high_watermark: Option<Offset>) -> i64 {
    let finished = Offset::from(summary.delivery_complete_count);
    match (summary.start_offset, high_watermark) {
        (Some(start), Some(end)) if finished >= 0 => (end - start - finished).max(0),
        _ => UNKNOWN,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::LeaderEpoch;

    #[test]
    fn the_lag_leaves_out_finished_records() {
        let summary = |start_offset, delivery_complete_count| ShareStateSummary {
            state_epoch: 1,
            leader_epoch: LeaderEpoch(0),
            start_offset,
            delivery_complete_count,
            archiving: 0,
        };
        assert_eq!(lag(&summary(Some(4), 3), Some(10)), 3);
        // The leader that responded may be behind.
        assert_eq!(lag(&summary(Some(4), 3), Some(5)), 0);
        for (start, finished, end) in [(None, 0, Some(10)), (Some(4), -1, Some(10)), (Some(4), 3, None)] {
            assert_eq!(lag(&summary(start, finished), end), UNKNOWN);
        }
    }
}
