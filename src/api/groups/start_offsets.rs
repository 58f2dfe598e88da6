//! The offsets that OffsetFetch returns in place of missing or invalid ones.
//!
//! A consumer without a valid offset applies `auto.offset.reset`, which by default skips the backlog. In a queue, its
//! next commit would let the topic delete these records. So the group receives the offset of its first unfinished
//! record instead. Likewise, it receives the log start offset of a partition that was added while it read the topic.

use crate::api::context::BrokerContext;
use common::types::{ErrorCode, LeaderEpoch, Offset, SharePartitionKey, TopicPartition};
use coordinator::group::command::{FetchOffsets, FetchOffsetsReply, FetchedOffset, FetchedTopic};
use futures_util::future::join_all;
use host::metadata_wait::catch_up;
use std::collections::BTreeSet;

/// Requests to the leaders at a time. The connections to other brokers are shared.
pub(super) const CONCURRENT_REQUESTS: usize = 32;

/// Waits for the metadata if the consumer knows a topic or partition before this broker does.
pub(super) async fn know_partitions(node: &BrokerContext, fetches: &[FetchOffsets]) {
    let image = node.metadata.image();
    let is_known = |(name, partitions): &(String, Vec<i32>)| {
        let count = image.topics.by_name(name).map_or(0, |found| found.partition_count());
        partitions.iter().all(|partition| *partition < count)
    };
    let mut named = fetches.iter().flat_map(|fetch| fetch.topics.iter().flatten());
    if !named.all(is_known) && catch_up(&node.metadata).await.is_ok() {
        node.replicas.caught_up(node.metadata.image().applied.index).await;
    }
}

pub(super) async fn within_logs(
    node: &BrokerContext,
    fetch: &FetchOffsets,
    reply: FetchOffsetsReply,
) -> FetchOffsetsReply {
    let mut topics = reply?;
    let image = node.metadata.image();
    let queues = BTreeSet::from_iter(image.configs.queues_listing(&fetch.group));
    for FetchedTopic { name, partitions } in &mut topics {
        let is_queue = queues.contains(name.as_str());
        if !is_queue && !partitions.iter().any(|offset| offset.is_start) {
            continue;
        }
        let Some(topic) = image.topics.by_name(name) else { continue };
        for offsets in partitions.chunks_mut(CONCURRENT_REQUESTS) {
            let mut checks = vec![];
            for offset in offsets {
                if (is_queue || offset.is_start)
                    && offset.error.is_none()
                    && topic.partition(offset.partition).is_some()
                {
                    let at = TopicPartition { topic: topic.id, partition: offset.partition };
                    checks.push(check(node, fetch, at, offset, is_queue));
                }
            }
            join_all(checks).await.into_iter().collect::<Result<(), _>>()?;
        }
    }
    Ok(topics)
}

async fn check(
    node: &BrokerContext,
    fetch: &FetchOffsets,
    partition: TopicPartition,
    found: &mut FetchedOffset,
    is_queue: bool,
) -> Result<(), ErrorCode> {
    let key = SharePartitionKey { group: fetch.group.clone(), partition };
    let epoch = found.log_epoch.filter(|_| found.offset >= 0);
    let valid = match node.services.share_state.bounds(key, epoch).await {
        Ok((start, end)) => {
            let current = node.metadata.image().topics.partition(partition).map(|known| known.leader_epoch);
            valid_offset(found.offset, start, end, epoch.is_some() && epoch < current)
        }
        // The consumer validates an offset with an epoch itself (KIP-320), and only tools ask for all offsets.
        Err(_) if (found.offset >= 0 && found.leader_epoch.known().is_some()) || fetch.topics.is_none() => {
            found.offset
        }
        // An added partition usually still starts at 0, and its outage must not hold up the others.
        Err(_) if !is_queue => found.offset,
        Err(_) => return Err(ErrorCode::CoordinatorLoadInProgress),
    };
    if valid != found.offset {
        (found.offset, found.leader_epoch) = (valid, LeaderEpoch::NONE);
    }
    Ok(())
}

/// `end` is that of the log, or that of the commit's leader epoch if this `has_ended`.
fn valid_offset(committed: Offset, start: Offset, end: Offset, has_ended: bool) -> Offset {
    if committed > end && !has_ended { start } else { committed.min(end).max(start) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_continues_at_its_first_unfinished_record() {
        let valid =
            |has_ended| [-1, 3, 7, 10, 110].map(|committed| valid_offset(committed, 5, 10, has_ended));
        assert_eq!(valid(false), [5, 5, 7, 10, 5]);
        assert_eq!(valid(true), [5, 5, 7, 10, 10]);
    }
}
