//! The effects of an import that may be intended: an export does not say what kind of topic it came from.

use crate::record_lines::InputRecord;
use crate::topic_limits::TopicLimits;
use common::config::SCHEDULE_TARGET;
use common::seam::Clock;
use common::timing::stored_due;
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hasher};

pub enum ImportWarning {
    None,
    /// The hashes of the keys so far.
    RepeatedKey(BTreeSet<u64>),
    Overdue,
}

impl ImportWarning {
    pub fn of(target: &TopicLimits) -> ImportWarning {
        if target.0.get(SCHEDULE_TARGET).is_some_and(|name| !name.is_empty()) {
            ImportWarning::Overdue
        } else if target.has("cleanup.policy", "compact") {
            ImportWarning::RepeatedKey(BTreeSet::new())
        } else {
            ImportWarning::None
        }
    }

    /// Returns a message for the first affected record.
    pub fn check(&mut self, record: &InputRecord) -> Option<&'static str> {
        let message = match self {
            ImportWarning::None => None,
            ImportWarning::RepeatedKey(hashes) => {
                let mut hasher = DefaultHasher::new();
                hasher.write(record.key.as_deref()?);
                (!hashes.insert(hasher.finish())).then_some(
                    "a key is repeated, and compaction will keep only its last record; to keep all records, \
                     import into a topic with cleanup.policy=delete",
                )
            }
            ImportWarning::Overdue => {
                let due = stored_due(record.timestamp?, record.headers())?;
                (due <= Clock::wall().unix_ms()).then_some(
                    "the schedule will deliver overdue records even if their source has already delivered \
                     them; drave topic copy transfers only pending records",
                )
            }
        }?;
        *self = ImportWarning::None;
        Some(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_keys_and_overdue_records_are_reported_once() {
        let record = InputRecord { key: Some(vec![1]), timestamp: Some(0), ..InputRecord::default() };
        for (key, value, expected) in [
            ("cleanup.policy", "delete", [false, false, false]),
            ("cleanup.policy", "compact", [false, true, false]),
            (SCHEDULE_TARGET, "jobs", [true, false, false]),
        ] {
            let mut warning = ImportWarning::of(&TopicLimits([(key.to_owned(), value.to_owned())].into()));
            assert_eq!(expected.map(|_| warning.check(&record).is_some()), expected, "{value}");
        }
    }
}
