//! Produce requests that arrive while this broker's metadata lags behind the client's: the client knows from another
//! broker that the topic exists, or that this broker leads the partition.
//!
//! Such a request waits instead of being refused. A producer has several batches in flight: if the first were refused,
//! an idempotent producer would have to retry all of them, and the batches of any other could be reordered.

use super::context::{Context, TopicLookup};
use common::types::{ErrorCode, Mono, TopicPartition};
use futures_util::FutureExt;
use host::metadata_wait::catch_up;
use metadata::MetadataImage;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long after its arrival a request may wait.
const WAIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether the partition is missing in this broker's metadata.
pub(super) fn is_unknown(topic: &TopicLookup<'_>, partition: i32) -> bool {
    match topic {
        Ok(topic) => topic.partition(partition).is_none(),
        Err(code) => matches!(code, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId),
    }
}

/// The metadata with everything that was decided before the request arrived, or the present image if the controller
/// does not respond in time.
pub(super) async fn refreshed_image(cx: &Context, arrived: Mono) -> Arc<MetadataImage> {
    let wait = &cx.node.metadata_wait;
    let clock = cx.node.clock;
    let refresh = wait.refresh_since(arrived, || clock.mono(), catch_up(&cx.node.metadata));
    within_timeout(cx, arrived, refresh.map(drop)).await;
    cx.image()
}

/// Whether the metadata makes this broker the leader, but its replica is not open yet or has not taken the role.
pub(super) fn is_becoming_leader(cx: &Context, topic: &TopicLookup<'_>, partition: i32) -> bool {
    let Ok(topic) = topic else { return false };
    let led = topic.partition(partition).filter(|partition| partition.leader == Some(cx.node.id));
    led.is_some_and(|led| match cx.node.replicas.get(TopicPartition { topic: topic.id, partition }) {
        Ok(replica) => replica.published_offsets().leader_epoch < led.leader_epoch,
        Err(code) => code == ErrorCode::NotLeaderOrFollower,
    })
}

/// Whether the partitions of this broker match its newest image.
pub(super) fn is_reconciled(cx: &Context) -> bool {
    cx.node.replicas.applied() >= cx.node.metadata.peek().applied.index
}

/// Waits until the partitions of this broker match its newest image.
pub(super) async fn reconciled(cx: &Context, arrived: Mono) {
    within_timeout(cx, arrived, cx.reconciled()).await;
}

/// A request that waits in vain goes on, and gets the error that the present state gives.
async fn within_timeout(cx: &Context, arrived: Mono, change: impl Future<Output = ()>) {
    let left = WAIT_TIMEOUT.saturating_sub(cx.now().mono.since(arrived));
    let _ = timeout(left, change).await;
}
