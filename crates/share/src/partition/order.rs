//! Order by key: a record is acquired only when the share coordinator has confirmed the end of all earlier records with
//! its key.
//!
//! ```text
//!   next_scan ──► the log ──► scanned ──► KeyIndex ──► heads ──► the log ──► acquire_heads
//! ```

use super::{AcquireMode, AcquiredRange, Acquisition, CopiedRecords, SharePartition};
use crate::budget::OrderBudget;
use crate::delivery::{Delivery, DeliveryState};
use crate::key_index::{HashedKey, KeyIndex};
use crate::offsets::OffsetRange;
use crate::ranges::MAX_RANGES;
use common::types::{Mono, Offset};
use std::iter::successors;
use std::sync::Arc;
use std::time::Duration;

/// The time between a failed scan and the next one.
const RETRY_DELAY: Duration = Duration::from_secs(1);

impl SharePartition {
    /// Orders records by key, with an index of `lookahead` records. `None`: they are unordered.
    pub(crate) fn set_order(&mut self, lookahead: Option<usize>, budget: &Arc<OrderBudget>) {
        let Some(lookahead) = lookahead else {
            self.order = None;
            return;
        };
        let empty = || Box::new(KeyIndex::new(self.ranges.start(), lookahead, budget));
        self.order.get_or_insert_with(empty).lookahead = lookahead;
    }

    pub fn is_ordered(&self) -> bool {
        self.order.is_some()
    }

    /// Whether the acknowledgements of a member can make waiting records available.
    pub(crate) fn awaits_member(&self, member: &str) -> bool {
        self.order.as_ref().is_some_and(|index| index.blocked() > 0) && self.has_locks_of(member)
    }

    /// The offsets whose keys are needed next. `None` if all below `end` are known, or at a bound.
    pub(crate) fn next_scan(&mut self, end: Offset) -> Option<OffsetRange> {
        let first = self.skip_complete()?;
        let index = self.order.as_ref()?;
        let room = index.room() as i64;
        let is_due = first < end && room > 0 && index.retry_at == Mono::MIN;
        is_due.then(|| OffsetRange { first, last: end - 1 }.limited_to(room))
    }

    /// Indexes the records that the log has at `offsets`, and archives the offsets without one. `keys` are in ascending
    /// order. `skipped` and `expired` are as in an [`Acquisition`].
    ///
    /// The state may have changed since `next_scan`.
    pub(crate) fn scanned(
        &mut self,
        offsets: OffsetRange,
        keys: &[(Offset, HashedKey)],
        skipped: &[OffsetRange],
        expired: &[OffsetRange],
    ) {
        let is_scanned = |next: &Offset| (offsets.first..=offsets.last).contains(next);
        let Some(first) = self.skip_complete().filter(is_scanned) else { return };
        let offsets = OffsetRange { last: offsets.last.min(self.next_lost(first + 1) - 1), ..offsets };
        let (mut next, end, mut range) = (first, offsets.last + 1, self.ranges.get(first));
        for &(offset, key) in keys.iter().filter(|(offset, _)| (first..=offsets.last).contains(offset)) {
            self.archive_gap(next, offset);
            // This loop changes no record ahead of it.
            if offset > range.offsets.last {
                range = self.ranges.get(offset);
            }
            self.order.iter_mut().for_each(|index| index.insert(offset, key, range.delivery));
            if !skipped.is_empty() || !expired.is_empty() {
                self.withhold_scanned(offset, key, skipped, expired);
            }
            next = offset + 1;
        }
        self.archive_gap(next, end);
        if let Some(index) = &mut self.order {
            index.scanned = end;
            index.reserve_memory(&self.ranges);
        }
    }

    /// The dead letters of a key keep its order too.
    fn withhold_scanned(
        &mut self,
        offset: Offset,
        key: HashedKey,
        skipped: &[OffsetRange],
        expired: &[OffsetRange],
    ) {
        let head = self.order.as_ref().and_then(|index| index.head_of(key)).filter(|head| *head < offset);
        let may_expire = head.is_none_or(|head| self.ranges.get(head).delivery.has_ended());
        self.withhold(OffsetRange::single(offset), skipped, if may_expire { expired } else { &[] });
    }

    /// The keys cannot be read at the moment. Later records wait, as they may have the same ones.
    pub(crate) fn scan_failed(&mut self, now: Mono) {
        self.order.iter_mut().for_each(|index| index.retry_at = now.plus(RETRY_DELAY));
    }

    /// The first records of a scan that begins at a record which the log lacks, as far as they are in dead letters.
    /// `None` if the first one is not: the scan then passes over it.
    pub(crate) fn copies_to_scan(&mut self, offsets: OffsetRange) -> Option<CopiedRecords> {
        if let Some(lost) = self.without_source(offsets.first) {
            self.scanned(lost, &[], &[], &[]);
            return None;
        }
        let incomplete = successors(Some(offsets.first), |offset| Some(self.next_incomplete(offset + 1)));
        self.copies_of(incomplete.take(offsets.count() as usize))
    }

    /// The records for the next `acquire_heads`, in ascending order.
    pub fn heads(&self, max_records: usize) -> Vec<Offset> {
        let Some(index) = self.order.as_ref().filter(|_| self.delivers()) else { return vec![] };
        let room = max_records.min(self.free_locks());
        let has_retries = index.has_retries();
        let count = |head: &Offset| if has_retries { self.ranges.get(*head).delivery.count } else { 0 };
        let (from, with_retries) = self.heads_in_turn(index);
        let mut heads = index.heads_from(from, with_retries).take(self.limits.record_locks as usize);
        if self.is_probe(with_retries.into()) {
            let sign = if self.breaker.probes_newest() { -1 } else { 1 };
            let probes = heads.filter(|head| self.is_probe(count(head)));
            return probes.min_by_key(|head| (count(head), sign * head)).into_iter().take(room).collect();
        }
        let Some(first) = heads.next() else { return vec![] };
        let others = heads.take_while(|head| !self.is_late(count(head)));
        let room = if self.is_late(count(&first)) { room.min(1) } else { room };
        [first].into_iter().chain(others).take(room).collect()
    }

    /// The offset at which the next heads begin, and whether retries are among them.
    fn heads_in_turn(&self, index: &KeyIndex) -> (Offset, bool) {
        if !self.retries_wait_alone() {
            return (Offset::MIN, true);
        }
        let is_paused = self.breaker.pause_end().is_some();
        if is_paused || !index.has_retries() || self.has_retried && index.has_untried() {
            return (Offset::MIN, false);
        }
        // After a redrive, that record can wait for an earlier one with its key.
        let next = self.sweep.next(&self.ranges).filter(|first| index.are_heads(OffsetRange::single(*first)));
        (next.unwrap_or(Offset::MIN), true)
    }

    /// Whether it is the turn of first attempts, and only a scan can find any.
    pub(crate) fn lacks_untried_heads(&self) -> bool {
        self.retries_wait_alone()
            && self.has_retried
            && self.order.as_ref().is_some_and(|index| !index.has_untried())
    }

    /// Locks those of `heads` that are still deliverable. The offsets between them are no gaps in the log, so the
    /// batches of `acquisition` are ignored. With a duration, the locks are a lease.
    pub(crate) fn acquire_heads(
        &mut self,
        lease: Option<Duration>,
        heads: &[Offset],
        acquisition: &Acquisition<'_>,
        now: Mono,
    ) -> Vec<AcquiredRange> {
        let mut acquired: Vec<AcquiredRange> = vec![];
        let mut rest = heads;
        while let Some(run) = self.first_run(rest).filter(|_| !self.is_isolated(&acquired)) {
            rest = &rest[run.count() as usize..];
            let part = Acquisition {
                max_records: run.count() as i32,
                mode: AcquireMode::RecordLimit,
                read_from: run.first,
                batches: &[run],
                joins_others: acquisition.joins_others || !acquired.is_empty(),
                ..*acquisition
            };
            for next in self.acquire_for(lease, &part, now) {
                match acquired.last_mut().filter(|last| last.is_continued_by(next)) {
                    Some(last) => last.offsets.last = next.offsets.last,
                    None => acquired.push(next),
                }
            }
        }
        self.sweep.delivered(&acquired, &self.ranges);
        acquired
    }

    /// The first of `heads`, with its direct successors if none was delivered before. One change locks them all.
    fn first_run(&self, heads: &[Offset]) -> Option<OffsetRange> {
        let first = *heads.first()?;
        let range = (first >= self.ranges.start()).then(|| self.ranges.get(first));
        let end = range.filter(|range| range.delivery.count == 0).map_or(first, |range| range.offsets.last);
        let run = heads.iter().zip(first..=end).take_while(|(head, next)| *head == next);
        Some(OffsetRange { first, last: run.take(self.free_locks()).last().map_or(first, |(_, last)| last) })
    }

    /// Whether the order, if there is one, permits an acquisition: it must be of consecutive heads.
    pub(super) fn keeps_order(&self, acquisition: &Acquisition<'_>) -> bool {
        let Some(index) = &self.order else { return true };
        let &[run] = acquisition.batches else { return false };
        run.first == acquisition.read_from && run.count() <= self.free_locks() as i64 && index.are_heads(run)
    }

    /// Each leased record counts as a range, because its holder can give it an end of its own. The deliveries of an
    /// ordered group ignore this limit: its look-ahead bounds the unfinished records, and with them the ranges.
    pub(super) fn is_fragmented(&self) -> bool {
        let leased_ranges = self.ranges.summary().leased_ranges as usize;
        self.ranges.count() - leased_ranges + self.holders.leased() as usize >= MAX_RANGES
    }

    /// Earlier scans have already ended the withheld records among the delivered ones.
    pub(super) fn would_fragment(&self, offset: Offset) -> bool {
        self.is_fragmented() && offset >= self.ranges.end()
    }

    /// The end of such a record adds no range.
    pub(super) fn follows_finished(&self, offset: Offset) -> bool {
        offset == self.ranges.start() || self.ranges.get(offset - 1).delivery == Delivery::FINISHED
    }

    /// Leases take no place in the window.
    pub(super) fn free_locks(&self) -> usize {
        let locked = self.holders.records() - self.holders.leased();
        (i64::from(self.limits.record_locks) - locked).max(0) as usize
    }

    /// Moves the scanner past complete records, and returns its position.
    fn skip_complete(&mut self) -> Option<Offset> {
        let next = self.next_incomplete(self.order.as_ref()?.scanned);
        self.order.as_mut()?.scanned = next;
        Some(next)
    }

    fn next_incomplete(&self, from: Offset) -> Offset {
        let found = self.ranges.get(from);
        if found.delivery == Delivery::FINISHED { found.offsets.last + 1 } else { from }
    }

    /// Ends offsets at which the log has no record for a worker. `end` is excluded.
    fn archive_gap(&mut self, first: Offset, end: Offset) {
        if first < end {
            let is_waiting = |old: Delivery| old.member.is_none() && !old.has_ended();
            let archived = |old| if is_waiting(old) { old.ended(DeliveryState::Archived) } else { old };
            self.update(OffsetRange { first, last: end - 1 }, archived);
        }
    }
}
