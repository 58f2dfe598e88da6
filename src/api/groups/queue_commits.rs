//! Commits beyond the end of a queue.
//!
//! Once the log has grown past such an offset, it looks like progress, and the queue would delete unread records. So it
//! is checked before it is stored. As in Kafka the commit succeeds, but the group continues at the log start offset,
//! like any group of a queue without a valid offset.

use super::start_offsets::CONCURRENT_REQUESTS;
use crate::api::context::BrokerContext;
use common::types::{ErrorCode, LeaderEpoch, SharePartitionKey, TopicPartition};
use coordinator::group::command::{CommitOffsets, CommitPartition, CommitTopic};
use futures_util::future::try_join_all;
use host::metadata_wait::catch_up;
use std::time::Duration;
use tokio::time::timeout;

/// The longest wait for a leader. The member's heartbeats wait on the same connection.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Clients retry a commit after this error.
const RETRY: ErrorCode = ErrorCode::CoordinatorLoadInProgress;

/// Replaces offsets beyond the log end. Does not wait unless a queue names the group.
pub(super) async fn reset_invalid_offsets(
    node: &BrokerContext,
    commit: &mut CommitOffsets,
) -> Result<(), ErrorCode> {
    let image = node.metadata.image();
    let (mut checks, mut epochs) = (vec![], vec![]);
    for CommitTopic { name, id, partitions } in &mut commit.topics {
        if !image.configs.is_queue_of(name, &commit.group) {
            continue;
        }
        for offset in partitions {
            let at = TopicPartition { topic: *id, partition: offset.partition };
            let Some(partition) = image.topics.partition(at) else { continue };
            let epoch = partition.leader_epoch;
            epochs.push((at, epoch));
            // A commit counts only up to the end of its leader epoch, so it is harmless if that gets no more records.
            let has_ended = (LeaderEpoch(0)..epoch).contains(&offset.leader_epoch)
                || (partition.leader.is_none() && offset.leader_epoch <= epoch);
            if !has_ended {
                let key = SharePartitionKey { group: commit.group.clone(), partition: at };
                checks.push(reset_if_invalid(node, name, key, epoch, offset));
            }
        }
    }
    while !checks.is_empty() {
        let batch = checks.split_off(checks.len().saturating_sub(CONCURRENT_REQUESTS));
        timeout(RESPONSE_TIMEOUT, try_join_all(batch)).await.map_err(|_| RETRY)??;
    }
    // A new leader may have a log of another length.
    let image = node.metadata.image();
    let is_current = |(at, epoch)| image.topics.partition(at).is_none_or(|now| now.leader_epoch == epoch);
    if epochs.into_iter().all(is_current) { Ok(()) } else { Err(RETRY) }
}

async fn reset_if_invalid(
    node: &BrokerContext,
    topic: &str,
    key: SharePartitionKey,
    epoch: LeaderEpoch,
    commit: &mut CommitPartition,
) -> Result<(), ErrorCode> {
    let (start, end) = node.services.share_state.bounds(key.clone(), Some(epoch)).await.map_err(|_| RETRY)?;
    let CommitPartition { partition, offset, .. } = *commit;
    if offset > end {
        // The consumer may have read from a new leader that this broker does not know yet.
        catch_up(&node.metadata).await.map_err(|_| RETRY)?;
        if node.metadata.image().topics.partition(key.partition).is_none_or(|now| now.leader_epoch != epoch) {
            return Err(RETRY);
        }
        tracing::warn!(
            group = key.group,
            "offset {offset} committed for queue {topic}-{partition} is beyond the log end offset {end}; \
             using the log start offset {start} instead. To skip records, use `drave group seek`"
        );
        (commit.offset, commit.leader_epoch) = (start, LeaderEpoch::NONE);
    }
    Ok(())
}
