//! The account of a share partition. Nodes exchange it, so its fields are final.

use serde::{Deserialize, Serialize};

/// Numbers of records by outcome. Unless the group seeks, they add up:
///
/// ```text
/// produced + redriven = accepted + filtered + skipped + dead_lettered + dropped + lag
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareOutcomes {
    /// The start of the count, in milliseconds since the epoch.
    pub since: i64,
    /// The time at which the share coordinator last stored a dropped record, likewise. 0 if there is none.
    pub dropped_at: i64,
    pub accepted: i64,
    /// In a group with a filter, this includes the offsets without a record.
    pub filtered: i64,
    /// Offsets without a record for a worker: markers, and records that were aborted, compacted or deleted.
    pub skipped: i64,
    pub dead_lettered: i64,
    /// Given up without a dead letter.
    pub dropped: i64,
    /// The part of the records given up that exceeded a time to live.
    pub expired: i64,
    pub redriven: i64,
}

impl ShareOutcomes {
    /// The order in stored records and in responses.
    pub fn numbers(self) -> [i64; 9] {
        let Self {
            since,
            dropped_at,
            accepted,
            filtered,
            skipped,
            dead_lettered,
            dropped,
            expired,
            redriven,
        } = self;
        [since, dropped_at, accepted, filtered, skipped, dead_lettered, dropped, expired, redriven]
    }

    /// `None` if there are too few. Later releases may append more.
    pub fn from_numbers(numbers: &[i64]) -> Option<ShareOutcomes> {
        let [since, dropped_at, accepted, filtered, skipped, dead_lettered, dropped, expired, redriven] =
            *numbers.first_chunk()?;
        Some(Self {
            since,
            dropped_at,
            accepted,
            filtered,
            skipped,
            dead_lettered,
            dropped,
            expired,
            redriven,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_releases_may_append_numbers() {
        let outcomes = ShareOutcomes::from_numbers(&[1, 2, 3, 4, 5, 6, 7, 8, 9, 10]).unwrap();
        assert_eq!((outcomes.accepted, outcomes.dropped), (3, 7));
        assert_eq!(outcomes.numbers(), [1, 2, 3, 4, 5, 6, 7, 8, 9]);
        assert_eq!(ShareOutcomes::from_numbers(&[1; 8]), None);
    }
}
