//! The retention and the cleanup policy that apply to a topic, whatever its settings request.

use super::{TopicFeature, TopicPolicy};
use crate::{Overrides, TieringConfig, TopicConfig, TopicSetting, Value, is_queue, schedule_target};

/// The segments of a queue with `drave.queue.max.bytes`.
const SEGMENTS_OF_QUEUE: i64 = 8;

/// The maximum age of records and size of a partition. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetentionLimits {
    pub ms: Option<u64>,
    pub bytes: Option<u64>,
}

impl RetentionLimits {
    /// Negative values set no limit.
    fn new(ms: i64, bytes: i64) -> RetentionLimits {
        RetentionLimits { ms: ms.try_into().ok(), bytes: bytes.try_into().ok() }
    }

    fn at_most(self, other: RetentionLimits) -> RetentionLimits {
        let lower = |a: Option<u64>, b| a.into_iter().chain(b).min();
        RetentionLimits { ms: lower(self.ms, other.ms), bytes: lower(self.bytes, other.bytes) }
    }
}

impl TopicPolicy {
    /// Whether the leader deletes records once they are finished or delivered. Retention does not apply then, because
    /// it cannot tell them from pending ones.
    pub fn deletes_finished_records(&self) -> bool {
        self.has(TopicFeature::Queue) || self.has(TopicFeature::Schedule)
    }

    /// A remark for people, if this topic ignores the setting `key`.
    pub fn why_ignored(&self, key: &str) -> Option<&'static str> {
        let is_ignored = self.deletes_finished_records()
            && [TopicSetting::RETENTION_MS.name, TopicSetting::RETENTION_BYTES.name].contains(&key);
        is_ignored
            .then_some("Not in effect, because this topic keeps records until they are settled or delivered.")
    }

    pub(super) fn with_retention(mut self, topic: &TopicConfig) -> TopicPolicy {
        if topic.cleanup.delete && !self.deletes_finished_records() {
            self.retention = RetentionLimits::new(topic.retention_ms, topic.retention_bytes);
        }
        self.local_retention = self.retention;
        if self.has(TopicFeature::Tiering) {
            self.local_retention = self.retention.at_most(uploaded_retention(topic));
        }
        self
    }
}

/// The limits for local copies of uploaded segments. These are not compacted, so by default a compacted topic keeps
/// about one of them.
fn uploaded_retention(topic: &TopicConfig) -> RetentionLimits {
    let (mut ms, mut bytes) = (topic.tiering.local_retention_ms, topic.tiering.local_retention_bytes);
    if !topic.cleanup.compact {
        return RetentionLimits::new(ms, bytes);
    }
    if [ms, bytes] == [TieringConfig::LIKE_TOTAL; 2] {
        (ms, bytes) = (topic.segment_ms, topic.effective_segment_bytes().into());
    }
    RetentionLimits::new(ms, bytes).at_most(RetentionLimits::new(topic.compaction.max_lag_ms, -1))
}

impl TopicConfig {
    /// Only whole segments are deleted. A full queue with a single segment would have no room until it is empty.
    pub fn effective_segment_bytes(&self) -> i32 {
        let wanted = self.internal_segment_bytes.unwrap_or(self.segment_bytes);
        if self.queue_max_bytes < 0 {
            return wanted;
        }
        let most = (self.queue_max_bytes / SEGMENTS_OF_QUEUE).max(self.max_message_bytes.into());
        i32::try_from(most).map_or(wanted, |most| most.min(wanted))
    }
}

/// Whether a default of compaction applies to a topic with its own values `own`. The default can change at any time and
/// on any broker, so it must never remove records that are still needed.
pub fn inherits_compaction(own: &Overrides) -> bool {
    !needs_deletion(own) && !TopicSetting::DEAD_LETTER_GROUP_ENABLE.is_on(own)
}

fn needs_deletion(own: &Overrides) -> bool {
    is_queue(own) || schedule_target(own).is_some()
}

/// The cleanup policy that a topic with its own values `own` inherits from the broker's `default`.
pub(crate) fn inherited_cleanup(own: &Overrides, default: Value) -> Value {
    match default {
        _ if needs_deletion(own) => Value::List(vec!["delete".into()]),
        // Adding `delete` would expire records that the default has kept so far.
        Value::List(policies) if !inherits_compaction(own) => {
            Value::List(policies.into_iter().filter(|policy| policy != "compact").collect())
        }
        default => default,
    }
}
