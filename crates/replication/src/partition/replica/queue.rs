//! Queues: topics that keep each record until some groups have finished it.

use super::{AppendRejected, Replica, ReplicaSettings};
use common::types::{ErrorCode, LeaderEpoch, Offset};
use config::TopicConfig;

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
    /// Also covers the records that are retained for a redrive, so that they cannot fill the disk.
    pub bytes_from: Offset,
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

    /// Whether producers have to wait until records are finished and deleted.
    pub fn is_full_queue(&self) -> bool {
        self.settings.load().queue.as_ref().is_some_and(|queue| self.reaches_limit(queue))
    }

    /// Refuses records while the queue is full. Clients repeat their requests after this error.
    pub(super) fn check_queue(&self, settings: &ReplicaSettings) -> Result<(), AppendRejected> {
        let Some(queue) = settings.queue.as_ref().filter(|queue| self.reaches_limit(queue)) else {
            return Ok(());
        };
        let groups = queue.groups.join(", ");
        let message =
            format!("the queue is full until each of these groups has processed more records: {groups}");
        Err(AppendRejected { message: Some(message), ..ErrorCode::NotEnoughReplicas.into() })
    }

    /// The limits that the queue has reached, as `key=value` with twice the current usage.
    pub fn raised_queue_limits(&self) -> Vec<String> {
        let settings = self.settings.load();
        let Some(queue) = &settings.queue else { return vec![] };
        let (records, bytes) = self.queue_usage();
        let limits = [("records", records, queue.max_records), ("bytes", bytes, queue.max_bytes)];
        let reached = limits.into_iter().filter(|(_, used, limit)| used >= limit);
        reached.map(|(unit, used, _)| format!("drave.queue.max.{unit}={}", 2 * used.max(1))).collect()
    }

    fn reaches_limit(&self, queue: &QueueSettings) -> bool {
        let (records, bytes) = self.queue_usage();
        records >= queue.max_records || bytes >= queue.max_bytes
    }

    /// The records and bytes that count towards the limits.
    fn queue_usage(&self) -> (u64, u64) {
        let offsets = self.published_offsets();
        let QueueBacklog { records_from, bytes_from, .. } = self.queue_backlog();
        let records = (offsets.log_end - records_from.max(offsets.log_start)).max(0) as u64;
        let bytes = if bytes_from > offsets.log_start {
            self.reader.view().size_from(bytes_from)
        } else {
            self.size()
        };
        (records, bytes + self.remote_bytes(bytes_from.max(offsets.log_start), self.local_log_start()))
    }
}
