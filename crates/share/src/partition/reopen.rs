//! Redrive: records that the group has given up are delivered again.

use super::{Acknowledgement, SharePartition, WriteNumber};
use crate::delivery::{Delivery, Saved};
use crate::failures::IndexRead;
use crate::offsets::OffsetRange;
use crate::ranges::RangeTree;
use common::types::{DISCARD, ErrorCode, GivenUpRange, LIST_GIVEN_UP, Offset, REOPEN, RedriveSource};

/// The most ranges with reopened records, beyond those of a look-ahead. One write has all of them.
const MAX_RANGES: usize = 26_000;

/// A request of an administrator about records that the group has given up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Redrive {
    Reopen(Vec<OffsetRange>),
    /// The records can no longer return, and a queue does not retain them.
    Discard(Vec<OffsetRange>),
    List(Vec<OffsetRange>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RedriveReply {
    Counts(RedriveCounts),
    /// The dead-lettered records that wait for a redrive. Those below `log_start` depend on their copies. Of the
    /// records in a span, only some have failed.
    Listed {
        start: Offset,
        log_start: Offset,
        given_up: Vec<GivenUpRange>,
    },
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
        all(REOPEN)
            .map(Redrive::Reopen)
            .or_else(|| all(DISCARD).map(Redrive::Discard))
            .or_else(|| all(LIST_GIVEN_UP).map(Redrive::List))
    }
}

impl SharePartition {
    /// A span whose dead letters must be read before a request can be applied. Fails like [`SharePartition::reopen`],
    /// so that no request unpacks more records than can return.
    pub(crate) fn span_to_unpack(&self, request: &Redrive) -> Result<Option<GivenUpRange>, ErrorCode> {
        let failures = &self.failures;
        match request {
            Redrive::Reopen(wanted) => {
                let packed = wanted.iter().flat_map(|offsets| failures.within(*offsets));
                let records: i64 = packed.filter(GivenUpRange::is_span).map(|part| part.max_records()).sum();
                self.check_room(records as usize)?;
                Ok(wanted.iter().find_map(|offsets| failures.spans_at(*offsets).next()))
            }
            Redrive::Discard(wanted) => Ok(wanted.iter().find_map(|offsets| {
                failures
                    .spans_at(*offsets)
                    .find(|span| span.first < offsets.first || span.last > offsets.last)
            })),
            Redrive::List(_) => Ok(None),
        }
    }

    /// Begins to take the records of a request out of a span. `None` while another read is in flight.
    pub(crate) fn unpack(&mut self, span: GivenUpRange, request: &Redrive) -> Option<IndexRead> {
        let (Redrive::Reopen(wanted) | Redrive::Discard(wanted) | Redrive::List(wanted)) = request;
        self.failures.begin_unpack(span, wanted)
    }

    pub(crate) fn is_unpacking(&self) -> bool {
        self.failures.is_unpacking()
    }

    /// Applies a request. It is final with the outcome of the returned write. Records in spans do not return.
    pub fn redrive(&mut self, request: &Redrive) -> Result<(WriteNumber, RedriveReply), ErrorCode> {
        match request {
            Redrive::Reopen(wanted) => {
                let failed: Vec<_> = wanted.iter().flat_map(|offsets| self.recoverable(*offsets)).collect();
                let deleted = count_below(wanted, self.log_start) - count_below(&failed, self.log_start);
                let changed = count_below(&failed, Offset::MAX);
                let skipped = count_below(wanted, Offset::MAX) - changed - deleted;
                Ok((self.reopen(&failed)?, RedriveReply::Counts(RedriveCounts { changed, deleted, skipped })))
            }
            Redrive::Discard(wanted) => {
                let found = self.dead_lettered(wanted);
                for range in &found {
                    self.failures.set(GivenUpRange { source: None, ..*range });
                }
                self.writes.request();
                let changed = found.iter().map(GivenUpRange::max_records).sum();
                Ok((
                    self.writes.next,
                    RedriveReply::Counts(RedriveCounts { changed, ..RedriveCounts::default() }),
                ))
            }
            Redrive::List(wanted) => {
                let mut given_up = self.dead_lettered(wanted);
                given_up.retain(|range| !range.is_merged());
                Ok((
                    self.writes.next,
                    RedriveReply::Listed { start: self.ranges.start(), log_start: self.log_start, given_up },
                ))
            }
        }
    }

    /// Like [`SharePartition::redrive`], for a log that has no records at the `missing` offsets of the request.
    pub(crate) fn redrive_without(
        &mut self,
        request: &Redrive,
        missing: &[OffsetRange],
    ) -> Result<(WriteNumber, RedriveReply), ErrorCode> {
        let mut lost = 0;
        for offsets in missing {
            let without_copy = self.failures.within(*offsets).filter(|range| range.letters().is_none());
            lost += without_copy.map(|range| OffsetRange::from(range).count()).sum::<i64>();
            self.failures.missing(*offsets);
        }
        let (write, mut reply) = self.redrive(request)?;
        if let RedriveReply::Counts(counts) = &mut reply {
            (counts.deleted, counts.skipped) = (counts.deleted + lost, (counts.skipped - lost).max(0));
        }
        Ok((write, reply))
    }

    /// The records with a dead letter that have not returned.
    fn dead_lettered(&self, wanted: &[OffsetRange]) -> Vec<GivenUpRange> {
        let mut found = vec![];
        let given_up = wanted.iter().flat_map(|offsets| self.failures.within(*offsets));
        for mut rest in given_up.filter(|range| range.source != Some(RedriveSource::Log)) {
            while rest.first <= rest.last {
                let known = (rest.first >= self.ranges.start()).then(|| self.ranges.get(rest.first));
                let last = rest.last.min(known.map_or(self.ranges.start() - 1, |range| range.offsets.last));
                if known.is_none_or(|range| range.delivery.has_ended()) {
                    found.push(GivenUpRange { last, ..rest });
                }
                rest.first = last + 1;
            }
        }
        found
    }

    /// The records that the group has given up, or may have, and that still exist.
    fn recoverable(&self, offsets: OffsetRange) -> Vec<OffsetRange> {
        self.failures.within(offsets).filter(|range| !range.is_span()).map(OffsetRange::from).collect()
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
        self.check_room(offsets.len())?;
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

    fn check_room(&self, reopened_ranges: usize) -> Result<(), ErrorCode> {
        // Each of them can split another range, as can each record in the look-ahead.
        let limit = MAX_RANGES + 2 * self.order.as_ref().map_or(0, |index| index.capacity());
        let has_room = self.ranges.count() + 2 * reopened_ranges <= limit;
        has_room.then_some(()).ok_or(ErrorCode::ThrottlingQuotaExceeded)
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

    /// The finished records between those that are reopened, pass a filter, back off or wait for their key. They are
    /// not in flight, however many they are.
    pub(super) fn passed_over(&self) -> i64 {
        let has_gaps = self.limits.has_filter || self.retries_wait_alone() || self.is_ordered();
        if has_gaps || self.ranges.start() < self.reopened_below.max(self.postponed_below) {
            self.finished
        } else {
            0
        }
    }
}

fn count_below(ranges: &[OffsetRange], end: Offset) -> i64 {
    let below = OffsetRange { first: 0, last: end - 1 };
    ranges.iter().filter_map(|range| range.overlap(below)).map(OffsetRange::count).sum()
}
