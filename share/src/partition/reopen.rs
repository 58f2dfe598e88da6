//! Redrive: records that the group has given up are delivered again.

use super::{Acknowledgement, SharePartition, WriteNumber};
use crate::delivery::{Delivery, Saved};
use crate::offsets::OffsetRange;
use crate::ranges::RangeTree;
use common::types::{DISCARD, ErrorCode, GivenUpRange, Offset, REOPEN, RedriveSource};

/// The most ranges with reopened records. The share coordinator gets all of them in one write.
const MAX_RANGES: usize = 20_000;

/// A request of an administrator about records that the group has given up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Redrive {
    Reopen(Vec<OffsetRange>),
    /// A queue no longer retains the records.
    Discard(Vec<OffsetRange>),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RedriveCounts {
    /// Returned or discarded records.
    pub changed: i64,
    pub deleted: i64,
    /// Records whose last outcome is no failure.
    pub skipped: i64,
}

impl Redrive {
    /// `None` for the acknowledgements of a member, and for malformed ones.
    pub fn of(acknowledgements: &[Acknowledgement<'_>]) -> Option<Redrive> {
        let all = |kind| {
            let mut next = 0;
            let offsets = acknowledgements.iter().map(|Acknowledgement { offsets, types }| {
                let is_valid = *types == [kind] && next <= offsets.first && offsets.first <= offsets.last;
                next = offsets.last.checked_add(1)?;
                is_valid.then_some(*offsets)
            });
            offsets.collect::<Option<Vec<_>>>()
        };
        all(REOPEN).map(Redrive::Reopen).or_else(|| all(DISCARD).map(Redrive::Discard))
    }
}

impl SharePartition {
    /// Applies a request. It is final with the outcome of the returned write.
    pub fn redrive(&mut self, request: &Redrive) -> Result<(WriteNumber, RedriveCounts), ErrorCode> {
        match request {
            Redrive::Reopen(wanted) => {
                let failed: Vec<_> = wanted.iter().flat_map(|offsets| self.recoverable(*offsets)).collect();
                let deleted = count_below(wanted, self.log_start) - count_below(&failed, self.log_start);
                let changed = count_below(&failed, Offset::MAX);
                let skipped = count_below(wanted, Offset::MAX) - changed - deleted;
                Ok((self.reopen(&failed)?, RedriveCounts { changed, deleted, skipped }))
            }
            Redrive::Discard(wanted) => {
                let failures = self.failures.as_mut().ok_or(ErrorCode::UnsupportedVersion)?;
                let found = wanted.iter().flat_map(|offsets| failures.within(*offsets));
                let retained: Vec<_> =
                    found.filter(GivenUpRange::is_retained).map(OffsetRange::from).collect();
                retained
                    .iter()
                    .for_each(|offsets| failures.set(offsets.with_source(Some(RedriveSource::Log))));
                self.writes.request();
                let changed = count_below(&retained, Offset::MAX);
                Ok((self.writes.next, RedriveCounts { changed, ..RedriveCounts::default() }))
            }
        }
    }

    /// The records that the group has given up, or may have, and that still exist.
    fn recoverable(&self, offsets: OffsetRange) -> Vec<OffsetRange> {
        match &self.failures {
            Some(failures) => failures.within(offsets).map(OffsetRange::from).collect(),
            None => offsets
                .overlap(OffsetRange { first: self.log_start, last: self.ranges.end() - 1 })
                .into_iter()
                .collect(),
        }
    }

    /// Delivers records again that are finished or given up, as if they were new. Other records stay as they are. This
    /// is final with the outcome of the returned write. Fails with THROTTLING_QUOTA_EXCEEDED if the group has to finish
    /// others first.
    ///
    /// Consumers can see the dead letter of a record before this leader knows that it is written.
    ///
    /// The start offset may move back, with the records between still finished. No other change does that, so the next
    /// write has the complete state and replaces the stored one.
    pub(crate) fn reopen(&mut self, offsets: &[OffsetRange]) -> Result<WriteNumber, ErrorCode> {
        // Each of them can split another range.
        if self.ranges.iter().count() + 2 * offsets.len() > MAX_RANGES {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        if let Some(first) = offsets.iter().map(|range| range.first).min() {
            self.move_start_back(first);
        }
        let reopened = Delivery { saved: Saved::InNextWrite, ..Delivery::UNDELIVERED };
        for range in offsets {
            self.update(*range, |delivery| if delivery.has_ended() { reopened } else { delivery });
        }
        self.writes.replace_from = Some(self.writes.next);
        Ok(self.writes.next)
    }

    fn move_start_back(&mut self, first: Offset) {
        let start = self.ranges.start();
        if first >= start {
            return;
        }
        self.reopened_below = self.reopened_below.max(start);
        let old = std::mem::replace(&mut self.ranges, RangeTree::new(first));
        self.ranges.set(OffsetRange { first, last: start - 1 }, Delivery::FINISHED);
        self.finished += start - first;
        old.iter().for_each(|range| self.ranges.set(range.offsets, range.delivery));
    }

    /// The finished records between reopened ones, or between those that pass a filter. They are not in flight, however
    /// many they are.
    pub(super) fn passed_over(&self) -> i64 {
        if self.limits.has_filter || self.ranges.start() < self.reopened_below { self.finished } else { 0 }
    }
}

fn count_below(ranges: &[OffsetRange], end: Offset) -> i64 {
    let below = OffsetRange { first: 0, last: end - 1 };
    ranges.iter().filter_map(|range| range.overlap(below)).map(OffsetRange::count).sum()
}
