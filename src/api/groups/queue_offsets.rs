//! The offsets that OffsetFetch returns to the consumer groups of a queue.
//!
//! A consumer without a valid offset applies `auto.offset.reset`, which by default skips the backlog. Its next commit
//! would let the queue delete these records. So the group receives the offset of its first unfinished record instead.

use crate::api::context::BrokerContext;
use common::types::{ErrorCode, LeaderEpoch, Offset, SharePartitionKey, TopicPartition};
use coordinator::group::command::{FetchOffsets, FetchOffsetsReply, FetchedOffset, FetchedTopic};
use futures_util::future::join_all;
use host::metadata_wait::catch_up;

/// Requests to the leaders at a time. The connections to other brokers are shared.
pub(super) const CONCURRENT_REQUESTS: usize = 32;

pub(super) async fn within_queues(
    node: &BrokerContext,
    fetch: &FetchOffsets,
    reply: FetchOffsetsReply,
) -> FetchOffsetsReply {
    let mut topics = reply?;
    let mut image = node.metadata.image();
    let is_known = |topic: &FetchedTopic| {
        let count = image.topics.by_name(&topic.name).map_or(0, |found| found.partition_count());
        topic.partitions.iter().all(|offset| offset.partition < count || offset.offset >= 0)
    };
    // The consumer may know a new queue or partition before this broker does.
    if !topics.iter().all(is_known) && catch_up(&node.metadata).await.is_ok() {
        image = node.metadata.image();
    }
    for FetchedTopic { name, partitions } in &mut topics {
        let Some(topic) =
            image.topics.by_name(name).filter(|_| image.configs.is_queue_of(name, &fetch.group))
        else {
            continue;
        };
        for offsets in partitions.chunks_mut(CONCURRENT_REQUESTS) {
            let mut checks = vec![];
            for offset in offsets {
                if offset.error.is_none() && topic.partition(offset.partition).is_some() {
                    let at = TopicPartition { topic: topic.id, partition: offset.partition };
                    checks.push(check(node, fetch, at, offset));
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
