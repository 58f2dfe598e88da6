//! Records for a ShareFetch.

use super::SharePartition;
use crate::delivery::{DeadLetterReason, Delivery, DeliveryState};
use crate::lock_holders::MemberNumber;
use crate::offsets::{OffsetRange, overlaps};
use crate::ranges::DeliveryRange;
use common::types::{Mono, Offset};
use std::time::Duration;

/// Between two checks of a record that may be neither delivered nor given up.
const POSTPONEMENT: Duration = Duration::from_secs(5);
const CHECKS_PER_MS: u64 = 10;

/// The use of MaxRecords (KIP-1206).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcquireMode {
    /// Whole batches of the log, until there are at least so many records. Redeliveries do not exceed the limit: a
    /// batch that took one member longer than its lock would take the next one as long.
    BatchOptimized,
    /// At most so many records.
    RecordLimit,
}

impl AcquireMode {
    pub fn from_code(code: i8) -> Option<AcquireMode> {
        match code {
            0 => Some(AcquireMode::BatchOptimized),
            1 => Some(AcquireMode::RecordLimit),
            _ => None,
        }
    }
}

/// A read of the log, from which a member wants to acquire records.
#[derive(Clone, Copy, Debug)]
pub struct Acquisition<'a> {
    pub member: &'a str,
    pub max_records: i32,
    pub mode: AcquireMode,
    /// The response already has other records, so it takes no late attempts.
    pub joins_others: bool,
    /// The offset at which the read began: the first one of `next_read`.
    pub read_from: Offset,
    /// The base offset and last offset of each batch that was read, in ascending order.
    pub batches: &'a [OffsetRange],
    /// Records in these batches that must not be delivered: those of aborted transactions, and those that the filter of
    /// the group leaves out. By their last offset in ascending order.
    pub skipped: &'a [OffsetRange],
    /// Records in these batches that are too old for the group. In ascending order.
    pub expired: &'a [OffsetRange],
}

/// Consecutive records that a member has acquired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcquiredRange {
    pub offsets: OffsetRange,
    pub delivery_count: i16,
}

#[derive(Default)]
struct Selection {
    ranges: Vec<AcquiredRange>,
    records: i64,
    /// The most records, if they are delivered in smaller parts than before.
    isolated_part: Option<i64>,
    has_redelivery: bool,
}

impl SharePartition {
    /// Locks available records for a member. Records that were read but cannot be delivered are archived, and those
    /// that are too old are given up.
    ///
    /// The state may have changed since `next_read`: every record is checked again.
    pub fn acquire(&mut self, acquisition: &Acquisition<'_>, now: Mono) -> Vec<AcquiredRange> {
        self.acquire_for(None, acquisition, now)
    }

    /// The same. With a duration, the locks are a lease.
    pub(crate) fn acquire_for(
        &mut self,
        lease: Option<Duration>,
        acquisition: &Acquisition<'_>,
        now: Mono,
    ) -> Vec<AcquiredRange> {
        self.expire(now);
        let mut selection = Selection::default();
        let has_room = acquisition.max_records > 0 && self.keeps_order(acquisition);
        if !has_room || !self.delivers() || self.is_paused(acquisition.member, now) {
            return selection.ranges;
        }
        let acquisition = &self.restricted(acquisition);
        // A record that only its dead letter contains is read separately. It is no gap.
        let readable = OffsetRange { first: 0, last: self.next_lost(acquisition.read_from + 1) - 1 };
        let mut next = acquisition.read_from;
        for batch in acquisition.batches {
            // Compaction has removed the records before the batch. Without an end, they would stop the start offset
            // (KAFKA-17351).
            let gap = OffsetRange { first: next, last: readable.last.min(batch.first - 1) };
            self.end_available(gap, DeliveryState::Archived);
            let Some(batch) = batch.overlap(readable).filter(|batch| batch.first <= self.lockable().last)
            else {
                break;
            };
            self.withhold(batch, acquisition.skipped, acquisition.expired);
            if !self.select(batch, acquisition, &mut selection) {
                break;
            }
            next = batch.last + 1;
        }
        self.lock(acquisition.member, lease, &selection.ranges, now);
        if !self.is_ordered() {
            self.sweep.delivered(&selection.ranges, &self.ranges);
        }
        selection.ranges
    }

    /// The first `count` records among `offsets` that no member has, and that wait for nothing but their keys.
    pub(crate) fn next_acquirable(&self, offsets: OffsetRange, mut count: i64) -> Vec<OffsetRange> {
        let ranges = self.acquirable(offsets.first.max(self.ranges.start()), offsets.last.saturating_add(1));
        let taken = ranges.filter_map(|range| range.offsets.overlap(offsets)).map_while(|offsets| {
            let part = (count > 0).then(|| offsets.limited_to(count))?;
            count -= part.count();
            Some(part)
        });
        taken.collect()
    }

    /// The acquisition, with no more records than the partition allows.
    fn restricted<'a>(&self, acquisition: &Acquisition<'a>) -> Acquisition<'a> {
        let counts_locks = self.retries_wait_alone() && !self.is_ordered();
        // Acknowledgements can split the range of several records.
        let is_single = self.is_probe(0)
            || self.silent.is_stuck(acquisition.member)
            || counts_locks && self.is_fragmented();
        let (max_records, mode) = if is_single {
            (1, AcquireMode::RecordLimit)
        } else {
            (acquisition.max_records, acquisition.mode)
        };
        let free = if counts_locks { self.free_locks() as i32 } else { i32::MAX };
        Acquisition { max_records: max_records.min(free), mode, ..*acquisition }
    }

    /// Whether acquired records are a late attempt, which no others may join.
    pub fn is_isolated(&self, acquired: &[AcquiredRange]) -> bool {
        acquired.first().is_some_and(|range| self.is_late(range.delivery_count - 1))
    }

    pub(super) fn is_late(&self, delivery_count: i16) -> bool {
        self.limits.is_late(self.count_for_isolation(delivery_count))
    }

    /// Ends the available records among `offsets` that no member may get.
    pub(super) fn withhold(
        &mut self,
        offsets: OffsetRange,
        skipped: &[OffsetRange],
        expired: &[OffsetRange],
    ) {
        for skipped in overlaps(skipped, offsets) {
            self.end_available(skipped, DeliveryState::Archived);
        }
        for expired in overlaps(expired, offsets) {
            self.end_available(expired, self.limits.after_failure(DeadLetterReason::Expired));
        }
    }

    /// Selects the available records of a batch. Returns whether the next batch may follow.
    fn select(&self, batch: OffsetRange, acquisition: &Acquisition<'_>, selection: &mut Selection) -> bool {
        let max_records = i64::from(acquisition.max_records);
        let limit = match acquisition.mode {
            AcquireMode::BatchOptimized => batch,
            AcquireMode::RecordLimit => OffsetRange { last: batch.last.min(self.lockable().last), ..batch },
        };
        // The breaker and the turns of a back-off may have left out records before this one.
        let skips_some = self.breaker.is_open() || self.retries_wait_alone();
        let first = if skips_some { acquisition.read_from } else { Offset::MIN };
        let mut rest = limit.starting_at(first.max(self.ranges.start()));
        while let Some(offsets) = rest {
            let Some(found) = self.ranges.next(offsets.first, |range| range.has_acquirable) else { break };
            let Some(available) = found.offsets.overlap(offsets) else { break };
            let is_probe = self.is_probe(found.delivery.count);
            if max_records == 0 || is_probe && (selection.records > 0 || self.breaker.pause_end().is_some()) {
                return false;
            }
            let most = max_records.max(batch.count());
            let attempts = self.count_for_isolation(found.delivery.count);
            let isolated_part =
                self.limits.isolated_part(attempts, || self.count_delivered_together(found, most));
            let delivery_count = found.delivery.count.saturating_add(1);
            let next = AcquiredRange { offsets: available, delivery_count };
            if selection.records == 0 && !acquisition.joins_others {
                selection.isolated_part = isolated_part;
            } else if isolated_part.or(selection.isolated_part).is_some() && !selection.is_continued_by(next)
            {
                return false;
            }
            selection.has_redelivery |= delivery_count > 1;
            let is_strict = acquisition.mode == AcquireMode::RecordLimit || selection.has_redelivery;
            let room = if is_strict { max_records - selection.records } else { i64::MAX };
            if room <= 0 {
                return false;
            }
            let room = room.min(selection.isolated_part.map_or(i64::MAX, |part| part - selection.records));
            let room = if is_probe { 1 } else { room };
            let acquired = available.limited_to(room);
            selection.add(AcquiredRange { offsets: acquired, ..next });
            if acquired.count() == room {
                return false;
            }
            rest = offsets.starting_at(acquired.last + 1);
        }
        selection.records < max_records
    }

    /// The number of consecutive unfinished records that were delivered at least as often as these, or `most`.
    fn count_delivered_together(&self, found: DeliveryRange, most: i64) -> i64 {
        let DeliveryRange { mut offsets, delivery } = found;
        let belongs = |range: &DeliveryRange| {
            let is_unfinished =
                range.delivery.is_acquirable() || range.delivery.state == DeliveryState::Acquired;
            is_unfinished && range.delivery.count >= delivery.count
        };
        while offsets.count() < most
            && offsets.first > self.ranges.start()
            && let Some(before) = Some(self.ranges.get(offsets.first - 1)).filter(belongs)
        {
            offsets.first = before.offsets.first;
        }
        while offsets.count() < most
            && let Some(after) = Some(self.ranges.get(offsets.last + 1)).filter(belongs)
        {
            offsets.last = after.offsets.last;
        }
        offsets.count().min(most)
    }

    fn lock(&mut self, member: &str, lease: Option<Duration>, ranges: &[AcquiredRange], now: Mono) {
        let Some(first) = ranges.first() else { return };
        self.has_retried = first.delivery_count > 1;
        // No worker sees the record of a stuck member, so it is no probe of the breaker.
        if self.is_probe(first.delivery_count - 1) && !self.silent.is_stuck(member) {
            self.breaker.delivered(self.limits, now);
        }
        let until = now.plus(lease.unwrap_or(self.limits.lock_duration));
        let member = if lease.is_some() {
            MemberNumber::of_lease(member)
        } else {
            self.silent.acquired(member, until);
            self.holders.find_or_add(member)
        };
        for range in ranges {
            if member.is_lease() {
                self.update(range.offsets, |delivery| delivery.acquired(member, until).deferred());
                self.leases.changed(range.offsets, now);
            } else {
                self.update(range.offsets, |delivery| delivery.acquired(member, until));
            }
            if range.delivery_count > 1 {
                self.redelivered += range.offsets.count() as u64;
            }
        }
    }

    /// Lets available records wait as in a back-off, without counting a delivery. They are then read and checked again.
    pub fn postpone(&mut self, ranges: &[OffsetRange], now: Mono) {
        // A lock or back-off that has ended would otherwise be released after this, by `acquire`.
        self.expire(now);
        for offsets in ranges {
            // A long backlog is checked less often, or reading it again would leave no time for new records.
            let reading = Duration::from_millis(offsets.last.abs_diff(self.ranges.start()) / CHECKS_PER_MS);
            let (state, until) = (DeliveryState::Available, now.plus(POSTPONEMENT.max(reading)));
            self.change_available(*offsets, |delivery| Delivery { state, until, ..delivery });
            self.postponed_below = self.postponed_below.max(offsets.last + 1);
        }
    }

    /// Ends available records without another delivery.
    pub(super) fn end_available(&mut self, offsets: OffsetRange, state: DeliveryState) {
        self.change_available(offsets, |delivery| delivery.ended(state));
    }

    pub(super) fn change_available(&mut self, offsets: OffsetRange, change: impl Fn(Delivery) -> Delivery) {
        let mut rest = offsets.starting_at(self.ranges.start());
        while let Some(offsets) = rest {
            let Some(found) = self.ranges.next(offsets.first, |range| range.has_acquirable) else { return };
            let Some(available) = found.offsets.overlap(offsets) else { return };
            self.change(DeliveryRange { offsets: available, ..found }, change(found.delivery));
            rest = offsets.starting_at(available.last + 1);
        }
    }
}

impl Selection {
    fn add(&mut self, range: AcquiredRange) {
        self.records += range.offsets.count();
        let is_continued = self.is_continued_by(range);
        match self.ranges.last_mut().filter(|_| is_continued) {
            Some(last) => last.offsets.last = range.offsets.last,
            None => self.ranges.push(range),
        }
    }

    fn is_continued_by(&self, next: AcquiredRange) -> bool {
        self.ranges.last().is_some_and(|last| last.is_continued_by(next))
    }
}

impl AcquiredRange {
    /// Whether the next records follow these, and were delivered as often.
    pub(super) fn is_continued_by(self, next: AcquiredRange) -> bool {
        self.offsets.last + 1 == next.offsets.first && self.delivery_count == next.delivery_count
    }
}
