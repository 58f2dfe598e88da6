//! Warnings about records that a broker accepts, but that do not have the effect that their author expects.

use super::topic_limits::TopicLimits;
use crate::terminal::record_lines::InputRecord;
use common::timing::{DELAY, DELIVER_AT};
use config::SCHEDULE_TARGET;

/// It is shown once, before the first record to which it applies.
pub(crate) struct RecordWarning {
    pub applies: fn(&InputRecord) -> bool,
    pub text: String,
}

pub fn is_tombstone(record: &InputRecord) -> bool {
    record.key.is_some() && record.value.is_none()
}

pub fn has_delay(record: &InputRecord) -> bool {
    record.headers().any(|(name, _)| [DELAY, DELIVER_AT].contains(&name))
}

/// `None` for a schedule, and if the user may not describe the settings.
pub(crate) fn ignored_delay(topic: &str, limits: &TopicLimits) -> Option<RecordWarning> {
    let is_schedule = limits.values.get(SCHEDULE_TARGET).is_some_and(|target| !target.trim().is_empty());
    let text = format!(
        "warning: {topic} is not a schedule, so a header with a delivery time delays nothing; produce to a topic with \
         the setting {SCHEDULE_TARGET}={topic}"
    );
    (!is_schedule && !limits.values.is_empty()).then_some(RecordWarning { applies: has_delay, text })
}
