//! The effects of an import that may be intended: an export does not say what kind of topic it came from.

use crate::operations::topic_limits::TopicLimits;
use crate::terminal::record_lines::InputRecord;
use common::seam::Clock;
use common::timing::stored_due;
use config::TopicFeature;
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hasher};

/// Bounds the memory of an import. A repetition of any later key goes unnoticed.
const MAX_KEYS: usize = 100_000;

pub(crate) enum ImportWarning {
    None,
    /// The hashes of the first keys.
    RepeatedKey(BTreeSet<u64>),
    Overdue,
}

impl ImportWarning {
    pub fn of(target: &TopicLimits) -> ImportWarning {
        if target.policy.has(TopicFeature::Schedule) {
            ImportWarning::Overdue
        } else if target.is_compacted() {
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
                let hash = hasher.finish();
                let is_repeated =
                    if hashes.len() < MAX_KEYS { !hashes.insert(hash) } else { hashes.contains(&hash) };
                is_repeated.then_some(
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
    fn only_the_first_keys_are_remembered() {
        let mut warning = ImportWarning::RepeatedKey((1..MAX_KEYS as u64).collect());
        let record = |key| InputRecord { key: Some(vec![key]), ..InputRecord::default() };
        assert_eq!(
            [1, 2, 2, 1].map(|key| warning.check(&record(key)).is_some()),
            [false, false, false, true]
        );
    }

    #[test]
    fn repeated_keys_and_overdue_records_are_reported_once() {
        let record = InputRecord { key: Some(vec![1]), timestamp: Some(0), ..InputRecord::default() };
        for (key, value, expected) in [
            ("cleanup.policy", "delete", [false, false, false]),
            ("cleanup.policy", "compact", [false, true, false]),
            (config::SCHEDULE_TARGET, "jobs", [true, false, false]),
        ] {
            let mut warning =
                ImportWarning::of(&TopicLimits::new([(key.to_owned(), value.to_owned())].into()));
            assert_eq!(expected.map(|_| warning.check(&record).is_some()), expected, "{value}");
        }
    }
}
