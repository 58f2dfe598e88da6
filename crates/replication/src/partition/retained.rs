//! Finds the first record that retention keeps, for the comparison of a mirror with its source.

use super::replica::{Isolation, Replica};
use common::types::{LeaderEpoch, Offset};
use std::ops::RangeInclusive;
use storage::sync::Mutex;

/// The result of the last search.
#[derive(Debug, Default)]
pub(super) struct RetainedStart(Mutex<Option<RetainedRecord>>);

/// The first record at or after any of these times, in milliseconds since the epoch.
#[derive(Clone, Debug)]
struct RetainedRecord {
    times: RangeInclusive<i64>,
    offset: Offset,
    epoch: LeaderEpoch,
}

impl RetainedStart {
    /// The first offset with a timestamp from `oldest` on. Reads one block, unless the last result still applies.
    pub fn find(&self, replica: &Replica, oldest: i64) -> Option<Offset> {
        let offsets = replica.published_offsets();
        let epoch = offsets.leader_epoch;
        let known = self.0.lock().clone().filter(|it| it.epoch == epoch && it.times.contains(&oldest));
        if let Some(known) = known.filter(|it| it.offset >= offsets.log_start) {
            return Some(known.offset);
        }
        // Records without a timestamp expire by the time of their file.
        if replica.timestamp_at(offsets.log_start).ok()?.is_none_or(|time| time < 0) {
            return Some(offsets.log_start);
        }
        let Some(found) = replica.at_time(oldest, Isolation::ReadUncommitted).ok()? else {
            return Some(offsets.high_watermark);
        };
        let (times, offset) = (oldest..=found.timestamp, found.offset);
        *self.0.lock() = Some(RetainedRecord { times, offset, epoch });
        Some(offset)
    }
}
