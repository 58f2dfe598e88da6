//! Queues: topics that keep each record until some groups have finished it, and delete it then.
//!
//! The leader of a partition asks the coordinators for the progress of the groups in `drave.queue.groups`. A group that
//! does not exist has finished nothing. While a queue is full, producers get an error after which they try again.

use super::context::BrokerContext;
use common::config::is_queue;
use common::types::{Offset, SharePartitionKey};
use futures_util::future::join_all;
use replication::partition::replica::Replica;
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::watch;
use tokio::time::{timeout, timeout_at};

const INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait for a coordinator. The next attempt follows soon.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The partitions whose groups are asked for at the same time.
const CONCURRENT_PARTITIONS: usize = 32;

/// A partition of a queue on its leader, at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedQueue {
    pub topic: Arc<str>,
    pub partition: i32,
    /// The group that has finished the fewest records.
    pub slowest: String,
    /// The records that it has not finished.
    pub unfinished: i64,
    pub is_full: bool,
}

/// The partitions of queues that this broker leads.
#[derive(Default)]
pub struct Queues(Mutex<Vec<ObservedQueue>>);

impl Queues {
    pub fn observe(&self) -> Vec<ObservedQueue> {
        self.0.lock().clone()
    }
}

/// Deletes the finished records of queues until the broker stops.
pub async fn delete_finished_records(node: Arc<BrokerContext>, mut stopping: watch::Receiver<bool>) {
    while timeout_at(node.clock.next_tick(INTERVAL), stopping.wait_for(|is_stopping| *is_stopping))
        .await
        .is_err()
    {
        let mut observed = vec![];
        for replicas in led_queues(&node).chunks(CONCURRENT_PARTITIONS) {
            let deletions = replicas.iter().cloned().map(|replica| delete_finished_in(&node, replica));
            observed.extend(join_all(deletions).await.into_iter().flatten());
        }
        *node.queues.0.lock() = observed;
    }
}

fn led_queues(node: &BrokerContext) -> Vec<Arc<Replica>> {
    let image = node.metadata.image();
    let replicas = image.partitions_with(is_queue).filter_map(|at| node.replicas.get(at).ok());
    replicas.filter(|replica| replica.published_offsets().leads).collect()
}

/// `None` if the topic is no queue any more.
async fn delete_finished_in(node: &BrokerContext, replica: Arc<Replica>) -> Option<ObservedQueue> {
    let mut slowest: Option<(Offset, String)> = None;
    for group in replica.queue_groups() {
        let finished = finished_end(node, &group, &replica).await;
        if slowest.as_ref().is_none_or(|(least, _)| finished < *least) {
            slowest = Some((finished, group));
        }
    }
    let (finished, slowest) = slowest?;
    let offsets = replica.published_offsets();
    // A new leader may not know yet that all of them are committed.
    let finished = finished.min(offsets.high_watermark).max(offsets.log_start);
    if finished > offsets.log_start
        && let Err(code) = replica.delete_records(finished)
    {
        tracing::debug!(partition = %replica.name(), %code, "finished records cannot be deleted yet");
    }
    Some(ObservedQueue {
        topic: replica.topic().clone(),
        partition: replica.id().partition,
        slowest,
        unfinished: offsets.log_end - finished,
        is_full: replica.is_full_queue(),
    })
}

/// The offset below which a group has finished all records, 0 if that is unknown.
async fn finished_end(node: &BrokerContext, group: &str, replica: &Replica) -> Offset {
    let offsets = replica.published_offsets();
    if offsets.log_start == offsets.log_end {
        return offsets.log_end;
    }
    let key = SharePartitionKey { group: group.to_owned(), partition: replica.id() };
    let progress = timeout(RESPONSE_TIMEOUT, node.share_state.progress(key)).await;
    let finished = progress.ok().and_then(Result::ok).flatten().unwrap_or_default();
    // After an unclean election, a group can be ahead of the log. It has not read the records that follow.
    if finished > replica.published_offsets().log_end { 0 } else { finished }
}
