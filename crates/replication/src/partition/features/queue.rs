//! Queues: topics that keep each record until some groups have finished it.

use super::fifo::FifoSettings;
use super::{ReplicaTiering, ReplicaView};
use crate::partition::replica::AppendRejected;
use common::types::{ErrorCode, LeaderEpoch, Offset};
use config::TopicConfig;
use storage::sync::Mutex;
use tokio::sync::Notify;
use transport::wire::queues::QUEUE_FULL;

/// Deleted segments wait up to a second for their removal. Beyond this size, or the limit if that is higher, they count
/// towards `drave.queue.max.bytes`, so that they cannot fill the disk.
const MAX_DELETED_BYTES: u64 = 64 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueSettings {
    /// `drave.queue.groups`
    groups: Vec<String>,
    /// `drave.queue.max.bytes`
    max_bytes: u64,
    /// `drave.queue.max.records`
    max_records: u64,
    pub(super) fifo: Option<FifoSettings>,
}

/// The part of the log to which the limits of a queue apply. Records before it are finished or aborted, but cannot be
/// deleted yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueBacklog {
    /// In any other leader epoch, the limits apply to the whole log.
    pub epoch: LeaderEpoch,
    /// All groups have finished the records below it.
    pub finished: Offset,
    /// The same, after the aborted records and markers that follow.
    pub records_from: Offset,
    /// `records_from`, plus the later records that the group with the most incomplete ones has completed.
    pub completed: i64,
    /// Also covers the records that are retained for a redrive, so that they cannot fill the disk.
    pub bytes_from: Offset,
    /// The position of the batch with `bytes_from` in its segment, if it is known.
    pub position: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct QueueState {
    backlog: Mutex<QueueBacklog>,
    room_wanted: Notify,
}

/// A replica as a part of a queue. For any other topic, it has no groups and no limits.
pub struct ReplicaQueue<'a> {
    state: &'a QueueState,
    replica: ReplicaView<'a>,
    tiering: ReplicaTiering<'a>,
}

impl QueueSettings {
    /// `None` if the topic names no groups.
    pub(in crate::partition) fn of(topic: &TopicConfig) -> Option<QueueSettings> {
        let limit = |value: i64| u64::try_from(value).unwrap_or(u64::MAX);
        (!topic.queue_groups.is_empty()).then(|| QueueSettings {
            groups: topic.queue_groups.clone(),
            max_bytes: limit(topic.queue_max_bytes),
            max_records: limit(topic.queue_max_records),
            fifo: FifoSettings::of(topic),
        })
    }

    fn is_reached_by(&self, (records, bytes): (u64, u64)) -> bool {
        records >= self.max_records || bytes >= self.max_bytes
    }

    fn is_half_reached_by(&self, (records, bytes): (u64, u64)) -> bool {
        self.is_reached_by((2 * records, 2 * bytes))
    }
}

impl<'a> ReplicaQueue<'a> {
    pub(super) fn new(state: &'a QueueState, replica: ReplicaView<'a>, tiering: ReplicaTiering<'a>) -> Self {
        ReplicaQueue { state, replica, tiering }
    }

    pub fn is_enabled(&self) -> bool {
        self.replica.settings.load().queue.is_some()
    }

    /// `drave.queue.groups`
    pub fn groups(&self) -> Vec<String> {
        self.replica.settings.load().queue.as_ref().map_or(vec![], |queue| queue.groups.clone())
    }

    /// Whether records of this topic can reach a queue: it is one, or is a schedule.
    pub fn may_have_recipients(&self) -> bool {
        let settings = self.replica.settings.load();
        settings.queue.is_some() || settings.timing.as_ref().is_some_and(|timing| timing.is_schedule)
    }

    pub fn backlog(&self) -> QueueBacklog {
        let epoch = self.replica.published.current().leader_epoch;
        Some(*self.state.backlog.lock()).filter(|backlog| backlog.epoch == epoch).unwrap_or_default()
    }

    pub fn set_backlog(&self, backlog: QueueBacklog) {
        *self.state.backlog.lock() = backlog;
    }

    pub fn limits_records(&self) -> bool {
        self.replica.settings.load().queue.as_ref().is_some_and(|queue| queue.max_records < u64::MAX)
    }

    pub fn limits_bytes(&self) -> bool {
        self.replica.settings.load().queue.as_ref().is_some_and(|queue| queue.max_bytes < u64::MAX)
    }

    /// Whether so many bytes of deleted records leave most of `drave.queue.max.bytes` free. They count towards it from
    /// the next append to their segment until the next check of the groups.
    pub(in crate::partition) fn can_spare(&self, bytes: u64) -> bool {
        self.replica.settings.load().queue.as_ref().is_some_and(|queue| bytes < queue.max_bytes / 4)
    }

    /// Whether producers have to wait until records are finished and deleted.
    pub fn is_full(&self) -> bool {
        self.replica
            .settings
            .load()
            .queue
            .as_ref()
            .is_some_and(|queue| queue.is_reached_by(self.usage(queue)))
    }

    /// Whether the queue has reached `drave.queue.max.bytes`.
    pub fn lacks_bytes(&self) -> bool {
        self.replica
            .settings
            .load()
            .queue
            .as_ref()
            .is_some_and(|queue| self.usage(queue).1 >= queue.max_bytes)
    }

    pub fn is_half_full(&self) -> bool {
        self.replica
            .settings
            .load()
            .queue
            .as_ref()
            .is_some_and(|queue| queue.is_half_reached_by(self.usage(queue)))
    }

    /// Waits until a producer finds the queue at least half full.
    pub async fn room_wanted(&self) {
        self.state.room_wanted.notified().await;
    }

    /// Refuses records while the queue is full. Clients repeat their requests after this error. `ahead` has the records
    /// and bytes that are admitted, but not written yet.
    pub(super) fn admit(&self, queue: &QueueSettings, ahead: (u64, u64)) -> Result<(), AppendRejected> {
        let (records, bytes) = self.usage(queue);
        let usage = (records + ahead.0, bytes + ahead.1);
        if queue.is_half_reached_by(usage) {
            self.state.room_wanted.notify_one();
        }
        if !queue.is_reached_by(usage) {
            return Ok(());
        }
        let groups = queue.groups.join(", ");
        let message = format!("{QUEUE_FULL} until each of these groups has processed more records: {groups}");
        Err(AppendRejected { message: Some(message), ..ErrorCode::NotEnoughReplicas.into() })
    }

    /// The limits that the queue has reached, as `key=value` with twice the current usage.
    pub fn raised_limits(&self) -> Vec<String> {
        let settings = self.replica.settings.load();
        let Some(queue) = &settings.queue else { return vec![] };
        let (records, bytes) = self.usage(queue);
        let limits = [("records", records, queue.max_records), ("bytes", bytes, queue.max_bytes)];
        let reached = limits.into_iter().filter(|(_, used, limit)| used >= limit);
        reached.map(|(unit, used, _)| format!("drave.queue.max.{unit}={}", 2 * used.max(1))).collect()
    }

    /// The records and bytes that count towards the limits.
    fn usage(&self, queue: &QueueSettings) -> (u64, u64) {
        let (offsets, view) = (self.replica.published.current(), self.replica.reader.view());
        let QueueBacklog { completed, bytes_from, position, .. } = self.backlog();
        let records = (offsets.log_end - completed.max(offsets.log_start)).max(0) as u64;
        let first = bytes_from.max(offsets.log_start);
        let segments =
            view.size_from(first) + self.tiering.remote_bytes(first, view.local_log_start_offset());
        let before_first = position.filter(|_| first == bytes_from).unwrap_or(0);
        let deleted = view.size() - view.size_from(offsets.log_start);
        let excess = deleted.saturating_sub(queue.max_bytes.max(MAX_DELETED_BYTES));
        // A backup must not slow the producers of an untiered topic. It gives way once the disk is nearly full.
        let is_excused = excess > 0 && !self.tiering.is_tiered() && self.tiering.reserved_from().is_some();
        (records, segments.saturating_sub(before_first) + if is_excused { 0 } else { excess })
    }
}
