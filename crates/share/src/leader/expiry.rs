//! Records that are too old for a share group.
//!
//! Only the batches that a ShareFetch reads are looked at, and the log keeps the records: other groups may want them.

use crate::OffsetRange;
use common::seam::DeletionHold;
use common::timing::{meant_time, stored_ttl};
use common::types::Wall;
use std::time::Duration;
use storage::batch::Record;
use storage::log::BatchRead;

#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordExpiry {
    pub hold: DeletionHold,
    /// `drave.share.ttl.ms`
    pub time_to_live: Option<Duration>,
    /// `drave.record.ttl.enable`
    pub reads_headers: bool,
}

impl RecordExpiry {
    pub fn is_enabled(self) -> bool {
        self.reads_headers || self.time_to_live.is_some()
    }

    /// The batches that have expired as a whole, in ascending order.
    pub(crate) fn expired_batches(self, read: &BatchRead) -> Vec<OffsetRange> {
        let Some(time_to_live) = self.time_to_live else { return vec![] };
        let has_expired = |newest| has_expired(newest, time_to_live, self.hold.time_for(|| Some(newest)));
        let expired = read.batches.iter().filter(|batch| has_expired(batch.newest));
        expired.map(|batch| OffsetRange { first: batch.first, last: batch.last }).collect()
    }

    /// Whether the node has seen the record outlive its time to live.
    pub(crate) fn has_record_expired(self, record: &Record<'_>) -> bool {
        self.is_too_old(record, self.hold.time_for(|| Some(record.timestamp)))
    }

    /// Whether the record is too old by a clock that is in doubt. The age of one from after the jump is known.
    pub(crate) fn is_record_held(self, record: &Record<'_>) -> bool {
        let DeletionHold { now, trusted, jumped_at, .. } = self.hold;
        now > trusted && record.timestamp < jumped_at.unix_ms() && self.is_too_old(record, now)
    }

    /// Whether the record is older than the group's time to live, or than its own.
    fn is_too_old(self, record: &Record<'_>, now: Wall) -> bool {
        let exceeds = |limit| has_expired(record.timestamp, limit, now);
        self.time_to_live.is_some_and(exceeds)
            || self.reads_headers && stored_ttl(record.headers).is_some_and(exceeds)
    }
}

/// A record without a timestamp does not expire.
fn has_expired(timestamp: i64, time_to_live: Duration, now: Wall) -> bool {
    timestamp >= 0 && meant_time(timestamp) <= now.minus(time_to_live).unix_ms()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_in_seconds_expires_at_the_time_that_it_means() {
        let now = Wall::from_unix_ms(1_800_000_000_000);
        let expired =
            [1_799_999_941, 1_799_999_940].map(|sent| has_expired(sent, Duration::from_mins(1), now));
        assert_eq!(expired, [false, true]);
    }
}
