//! Queues: topics that keep each record until some groups have finished it.

use super::{AppendRejected, Replica, ReplicaSettings};
use common::types::{ErrorCode, LeaderEpoch, Offset};
use config::TopicConfig;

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

impl QueueSettings {
    /// `None` if the topic names no groups.
    pub(super) fn of(topic: &TopicConfig) -> Option<QueueSettings> {
        let limit = |value: i64| u64::try_from(value).unwrap_or(u64::MAX);
        (!topic.queue_groups.is_empty()).then(|| QueueSettings {
            groups: topic.queue_groups.clone(),
            max_bytes: limit(topic.queue_max_bytes),
            max_records: limit(topic.queue_max_records),
        })
    }

    fn is_reached_by(&self, (records, bytes): (u64, u64)) -> bool {
        records >= self.max_records || bytes >= self.max_bytes
    }

    fn is_half_reached_by(&self, (records, bytes): (u64, u64)) -> bool {
        self.is_reached_by((2 * records, 2 * bytes))
    }
}

impl Replica {
    pub fn is_queue(&self) -> bool {
        self.settings.load().queue.is_some()
    }

    /// `drave.queue.groups`
    pub fn queue_groups(&self) -> Vec<String> {
        self.settings.load().queue.as_ref().map_or(vec![], |queue| queue.groups.clone())
    }

    pub fn queue_backlog(&self) -> QueueBacklog {
        let epoch = self.published_offsets().leader_epoch;
        Some(*self.backlog.lock()).filter(|backlog| backlog.epoch == epoch).unwrap_or_default()
    }

    pub fn set_queue_backlog(&self, backlog: QueueBacklog) {
        *self.backlog.lock() = backlog;
    }

    pub fn limits_queue_records(&self) -> bool {
        self.settings.load().queue.as_ref().is_some_and(|queue| queue.max_records < u64::MAX)
    }

    pub fn limits_queue_bytes(&self) -> bool {
        self.settings.load().queue.as_ref().is_some_and(|queue| queue.max_bytes < u64::MAX)
    }

    /// Whether producers have to wait until records are finished and deleted.
    pub fn is_full_queue(&self) -> bool {
        self.settings.load().queue.as_ref().is_some_and(|queue| queue.is_reached_by(self.queue_usage(queue)))
    }

    pub fn is_half_full_queue(&self) -> bool {
        self.settings
            .load()
            .queue
            .as_ref()
            .is_some_and(|queue| queue.is_half_reached_by(self.queue_usage(queue)))
    }

    /// Waits until a producer finds the queue at least half full.
    pub async fn room_wanted(&self) {
        self.room_wanted.notified().await;
    }

    /// Refuses records while the queue is full. Clients repeat their requests after this error.
    pub(super) fn check_queue(&self, settings: &ReplicaSettings) -> Result<(), AppendRejected> {
        let Some(queue) = &settings.queue else { return Ok(()) };
        let usage = self.queue_usage(queue);
        if queue.is_half_reached_by(usage) {
            self.room_wanted.notify_one();
        }
        if !queue.is_reached_by(usage) {
            return Ok(());
        }
        let groups = queue.groups.join(", ");
        let message =
            format!("the queue is full until each of these groups has processed more records: {groups}");
        Err(AppendRejected { message: Some(message), ..ErrorCode::NotEnoughReplicas.into() })
    }

    /// The limits that the queue has reached, as `key=value` with twice the current usage.
    pub fn raised_queue_limits(&self) -> Vec<String> {
        let settings = self.settings.load();
        let Some(queue) = &settings.queue else { return vec![] };
        let (records, bytes) = self.queue_usage(queue);
        let limits = [("records", records, queue.max_records), ("bytes", bytes, queue.max_bytes)];
        let reached = limits.into_iter().filter(|(_, used, limit)| used >= limit);
        reached.map(|(unit, used, _)| format!("drave.queue.max.{unit}={}", 2 * used.max(1))).collect()
    }

    /// The records and bytes that count towards the limits.
    fn queue_usage(&self, queue: &QueueSettings) -> (u64, u64) {
        let (offsets, view) = (self.published_offsets(), self.reader.view());
        let QueueBacklog { completed, bytes_from, position, .. } = self.queue_backlog();
        let records = (offsets.log_end - completed.max(offsets.log_start)).max(0) as u64;
        let first = bytes_from.max(offsets.log_start);
        let segments = view.size_from(first) + self.remote_bytes(first, self.local_log_start());
        let before_first = position.filter(|_| first == bytes_from).unwrap_or(0);
        let deleted = view.size() - view.size_from(offsets.log_start);
        let excess = deleted.saturating_sub(queue.max_bytes.max(MAX_DELETED_BYTES));
        (records, segments.saturating_sub(before_first) + excess)
    }
}
