//! Records that are too old for a share group.
//!
//! Only the batches that a ShareFetch reads are looked at, and the log keeps the records: other groups may want them.

use crate::OffsetRange;
use common::timing::stored_ttl;
use common::types::Wall;
use std::time::Duration;
use storage::batch::Record;
use storage::log::BatchRead;

#[derive(Clone, Copy, Debug)]
pub struct RecordExpiry {
    pub now: Wall,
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
    pub fn expired_batches(self, read: &BatchRead) -> Vec<OffsetRange> {
        let Some(time_to_live) = self.time_to_live else { return vec![] };
        let expired = read.batches.iter().filter(|batch| self.has_expired(batch.newest, time_to_live));
        expired.map(|batch| OffsetRange { first: batch.first, last: batch.last }).collect()
    }

    /// Whether the record is older than the group's time to live, or than its own.
    pub fn has_record_expired(self, record: &Record<'_>) -> bool {
        if self.time_to_live.is_some_and(|limit| self.has_expired(record.timestamp, limit)) {
            return true;
        }
        self.reads_headers
            && stored_ttl(record.headers).is_some_and(|own| self.has_expired(record.timestamp, own))
    }

    /// A record without a timestamp does not expire.
    fn has_expired(self, timestamp: i64, time_to_live: Duration) -> bool {
        timestamp >= 0 && timestamp <= self.now.minus(time_to_live).unix_ms()
    }
}
