//! A partition as one share group reads it.

mod acknowledge;
mod acquire;
mod copies;
mod dead_letters;
mod expiry;
mod invariants;
mod order;
mod outcomes;
mod reopen;
mod retry_sweep;
mod stall;
mod stored;
mod writes;

use crate::breaker::Breaker;
use crate::delivery::{Delivery, DeliveryState};
use crate::failures::Failures;
use crate::key_index::KeyIndex;
use crate::leases::Leases;
use crate::limits::ShareLimits;
use crate::lock_holders::{LockHolders, MemberNumber};
use crate::offsets::OffsetRange;
use crate::ranges::{DeliveryRange, RangeTree};
use crate::silent_members::SilentMembers;
pub use acknowledge::Acknowledgement;
pub use acquire::{AcquireMode, AcquiredRange, Acquisition};
use common::types::{GivenUpIndex, LeaderEpoch, Mono, Offset, ShareState};
pub use copies::CopiedRecords;
use dead_letters::DeadLetterQueue;
pub use dead_letters::{DeadLetters, WrittenLetters};
use outcomes::OutcomeTally;
pub use reopen::{Redrive, RedriveCounts, RedriveReply};
use retry_sweep::RetrySweep;
pub use stall::Stall;
use std::iter::successors;
use std::time::Duration;
use writes::Writes;
pub use writes::{ShareWrite, WriteNumber};

pub struct SharePartition {
    state_epoch: i32,
    leader_epoch: LeaderEpoch,
    limits: ShareLimits,
    /// Begins at the start offset: the first record that is not finished, or whose last change is not written.
    pub(crate) ranges: RangeTree,
    holders: LockHolders,
    /// The records from the start offset on that are acknowledged or archived, written or not.
    finished: i64,
    /// The start offset was here before records were reopened. With them, `finished` can be any number.
    reopened_below: Offset,
    /// The end of the postponed records. However many they are, they must not keep later ones from members.
    postponed_below: Offset,
    writes: Writes,
    dead_letters: DeadLetterQueue,
    breaker: Breaker,
    /// The last delivery was a retry. With a back-off, retries and first attempts take turns, so that neither waits for
    /// a backlog of the other.
    has_retried: bool,
    /// A client without a session has asked for records. See [`crate::leader::LeasedPartition`].
    pub(crate) has_leases: bool,
    pub(crate) leases: Leases,
    sweep: RetrySweep,
    silent: SilentMembers,
    failures: Failures,
    /// `None` if the group is unordered.
    pub(crate) order: Option<Box<KeyIndex>>,
    /// The first offset that a bound keeps from members, and the time since when it does.
    stalled: Option<(Offset, Mono)>,
    log_start: Offset,
    /// Deliveries after the first one of each record.
    redelivered: u64,
    /// The records whose locks have expired, and the time of the last expiry.
    timed_out: (i64, Mono),
    tally: OutcomeTally,
}

/// Statistics for metrics and tools. Counters begin when the partition is loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareStats {
    /// Every record below it is finished.
    pub start_offset: Offset,
    /// The same record, if it was delivered. `None` if nothing is in flight.
    pub oldest_unacknowledged: Option<Offset>,
    /// Offsets from the start offset to the last delivered record, without the finished ones if the group has a filter,
    /// a back-off, an order or reopened records.
    pub in_flight: i64,
    /// Records that are locked or leased. Their acknowledgements end the locks once they are written.
    pub locked: i64,
    /// Finished records from the start offset on, which the lag leaves out.
    pub delivery_complete_count: i64,
    pub redelivered: u64,
    /// Records written to the topic for dead letters.
    pub dead_letters: u64,
    /// Nothing is delivered, because dead letters could not be written.
    pub waits_for_dead_letters: bool,
    /// Only single records are delivered, because nearly all have failed.
    pub is_breaker_open: bool,
    /// Members that acquire records and never acknowledge any.
    pub stuck_members: usize,
    /// Scanned records that wait for an earlier one with their key.
    pub blocked: usize,
    /// Keys whose next record can be acquired. Each record without a key counts as one.
    pub available_keys: usize,
}

impl SharePartition {
    /// Continues where the previous leader stopped. Records that it had delivered without an outcome are available
    /// again.
    ///
    /// If the state has no start offset, `start_if_unset` is the one by `share.auto.offset.reset`. Nothing is delivered
    /// until it is written, or a later leader could begin behind delivered records.
    pub fn load(state: ShareState, start_if_unset: Offset, limits: ShareLimits) -> SharePartition {
        let start = state.start_offset.unwrap_or(start_if_unset);
        let mut partition = SharePartition {
            state_epoch: state.state_epoch,
            leader_epoch: state.leader_epoch,
            limits,
            ranges: RangeTree::new(start),
            holders: LockHolders::default(),
            finished: 0,
            reopened_below: start,
            postponed_below: 0,
            writes: Writes::new(state.start_offset.is_some(), state.batches.len()),
            dead_letters: DeadLetterQueue::default(),
            breaker: Breaker::CLOSED,
            has_retried: false,
            has_leases: false,
            leases: Leases::default(),
            sweep: RetrySweep::default(),
            silent: SilentMembers::default(),
            failures: Failures::default(),
            order: None,
            stalled: None,
            log_start: 0,
            redelivered: 0,
            timed_out: (0, Mono::MIN),
            tally: OutcomeTally::default(),
        };
        for batch in state.batches {
            let offsets = OffsetRange { first: batch.first, last: batch.last };
            if let Some(offsets) = offsets.starting_at(start) {
                partition.update(offsets, |_| stored::loaded(batch, limits));
            }
        }
        if partition.finished > Offset::from(limits.record_locks) {
            // So many finished records are behind the first one only if it was reopened.
            partition.reopened_below = start + partition.finished;
        }
        partition.skip_finished();
        partition.failures = Failures::begin(partition.ranges.end());
        partition
    }

    /// Continues the stored index of the records that the group has given up. Without one, it may have given up any
    /// record so far.
    pub(crate) fn restore_failures(&mut self, stored: GivenUpIndex) {
        self.failures = Failures::stored(stored);
    }

    pub fn state_epoch(&self) -> i32 {
        self.state_epoch
    }

    /// A member asks for records, whether there are any or not.
    pub(crate) fn member_fetches(&mut self, member: &str, now: Mono) {
        self.expire(now);
        self.silent.fetched(member, now);
    }

    /// Whether a member acquires nothing for now, because it has acknowledged none of its records.
    pub fn is_paused(&self, member: &str, now: Mono) -> bool {
        self.silent.is_paused(member, now)
    }

    pub fn stuck_members(&self) -> impl Iterator<Item = &str> {
        self.silent.stuck()
    }

    /// The members that have used half of a long lock without any acknowledgement.
    pub(crate) fn slow_members(&self, now: Mono) -> impl Iterator<Item = &str> {
        let half = self.limits.lock_duration / 2;
        let slow = self.silent.with_lock_until(now.plus(half));
        slow.filter(move |member| half >= Duration::from_secs(60) && self.has_locks_of(member))
    }

    pub fn is_breaker_open(&self) -> bool {
        self.breaker.is_open()
    }

    /// Replaces the whole state, such as after an administrator has set the start offset. Acknowledgements that are not
    /// written have failed, and the outcome of a write in flight no longer matters.
    #[cfg(test)]
    pub(crate) fn reset(&mut self, state: ShareState, start_if_unset: Offset) {
        let mut partition = SharePartition::load(state, start_if_unset, self.limits);
        partition.writes.continue_after(&self.writes);
        partition.redelivered = self.redelivered;
        partition.breaker = self.breaker;
        partition.order = self.order.as_ref().map(|index| index.restarted(partition.ranges.start()).into());
        partition.dead_letters.written = self.dead_letters.written;
        *self = partition;
    }

    /// Locks that exist keep their end.
    pub fn set_limits(&mut self, limits: ShareLimits) {
        self.limits = limits;
        if limits.breaker_pause.is_zero() {
            self.breaker = Breaker::CLOSED;
        }
    }

    /// The offsets to read from the log for the next `acquire`. `None` if all records below `end` are locked or
    /// finished, or if too many are in flight.
    ///
    /// The read must return at least one batch if the log has one, even behind these offsets: it shows that compaction
    /// has removed them. If there is none, the ShareFetch waits until the log grows or the first offset changes.
    pub fn next_read(&mut self, now: Mono, end: Offset) -> Option<OffsetRange> {
        self.expire(now);
        if !self.delivers() {
            return None;
        }
        let lockable = self.lockable();
        let first = if self.is_ordered() {
            self.heads(1).pop().or_else(|| Some(self.next_scan(end)?.first))
        } else if self.retries_wait_alone() {
            self.next_in_turn(end)
        } else {
            self.next_available(lockable.first, end.min(lockable.last + 1))
        };
        if first.is_none() {
            self.found_nothing(now, end);
        }
        lockable.starting_at(first?)
    }

    /// While the breaker is open, a record with the fewest deliveries comes first: others may have failed because of
    /// their contents.
    fn next_available(&self, from: Offset, end: Offset) -> Option<Offset> {
        let mut available = self.acquirable(from, end);
        if self.breaker.is_open() {
            self.probe_among(available, end)
        } else {
            Some(available.next()?.offsets.first)
        }
    }

    fn acquirable(&self, from: Offset, end: Offset) -> impl Iterator<Item = DeliveryRange> {
        let next = move |from| {
            let found = self.ranges.next(from, |range| range.has_acquirable);
            found.filter(|range| range.offsets.first < end)
        };
        successors(next(from), move |range| next(range.offsets.last.checked_add(1)?))
    }

    fn probe_among(&self, available: impl Iterator<Item = DeliveryRange>, end: Offset) -> Option<Offset> {
        if self.breaker.probes_newest() {
            let newest = available.min_by_key(|range| (range.delivery.count, -range.offsets.first));
            return newest.map(|range| range.offsets.last.min(end - 1));
        }
        available.min_by_key(|range| range.delivery.count).map(|range| range.offsets.first)
    }

    /// The next record of an unordered group with a back-off.
    fn next_in_turn(&self, end: Offset) -> Option<Offset> {
        if self.free_locks() == 0 {
            return None;
        }
        let untried = || {
            let first = self.ranges.next(self.ranges.start(), |range| range.has_untried)?.offsets.first;
            (first < end && !self.would_fragment(first)).then_some(first)
        };
        if self.has_retried {
            untried().or_else(|| self.next_retry(end))
        } else {
            self.next_retry(end).or_else(untried)
        }
    }

    fn next_retry(&self, end: Offset) -> Option<Offset> {
        let first = self.sweep.next(&self.ranges).filter(|_| self.breaker.pause_end().is_none())?;
        let mut retries = self.acquirable(self.ranges.start(), end).filter(|range| range.delivery.count > 0);
        if self.is_fragmented() {
            let splits_no_range = |range: &DeliveryRange| {
                range.offsets.count() == 1 || self.follows_finished(range.offsets.first)
            };
            retries.find(splits_no_range).map(|range| range.offsets.first)
        } else if self.breaker.is_open() {
            self.probe_among(retries, end)
        } else {
            Some(first).filter(|first| *first < end)
        }
    }

    /// The log has no batch at the offsets of `next_read`. Returns whether a retry may take the turn.
    pub(crate) fn pass_turn(&mut self) -> bool {
        std::mem::take(&mut self.has_retried)
    }

    /// Ends the locks whose time is over, as if their members had released the records, and likewise the back-offs.
    pub fn expire(&mut self, now: Mono) {
        self.breaker.end_pause(now);
        if let Some(index) = self.order.as_mut().filter(|index| index.retry_at <= now) {
            index.retry_at = Mono::MIN;
        }
        while let Some(expired) = self.ranges.next(self.ranges.start(), |range| range.wait_end <= now) {
            if self.extend_if_pending(expired, now) {
                continue;
            }
            if expired.delivery.is_leased() {
                // The holder has chosen this time for the retry.
                let state = self.limits_for(expired.offsets, true, now).after_release(expired.delivery.count);
                self.change(expired, expired.delivery.ended(state));
            } else if let Some(member) = expired.delivery.member {
                self.silent.lock_expired(self.holders.name(member), expired.delivery.until, self.limits, now);
                self.timed_out = (self.timed_out.0 + expired.offsets.count(), now);
                if self.release(expired, now) {
                    self.breaker.failed(expired.offsets.count(), self.limits, now);
                }
            } else {
                self.change(expired, Delivery { until: Mono::MIN, ..expired.delivery });
            }
        }
    }

    /// Releases the records of a member whose session has ended. Their deliveries count, or a record that crashes its
    /// consumers would be delivered for ever (KAFKA-19972).
    pub fn release_member(&mut self, member: &str, now: Mono) {
        self.expire(now);
        if let Some(number) = self.holders.find(member) {
            self.release_all(number, now);
        }
        self.silent.left(member);
    }

    /// For a member that stops in the middle of a poll. It has begun at most `started` (0 or 1) of its records,
    /// so the others use no delivery attempt.
    pub(crate) fn release_unstarted(&mut self, member: &str, mut started: i64, now: Mono) {
        self.expire(now);
        let Some(number) = self.holders.find(member) else { return };
        let mut from = self.ranges.start();
        while let Some(found) = self.ranges.next(from, |range| range.members & number.bit() != 0) {
            let DeliveryRange { offsets, delivery } = found;
            from = offsets.last + 1;
            if delivery.member == Some(number)
                && delivery.state == DeliveryState::Acquired
                && let Some(offsets) = offsets.starting_at(offsets.first + std::mem::take(&mut started))
            {
                self.change(DeliveryRange { offsets, delivery }, delivery.uncounted());
            }
        }
    }

    /// Whether the member has records that it has not acknowledged, or whose acknowledgement is not written.
    pub(crate) fn has_locks_of(&self, member: &str) -> bool {
        self.holders.find(member).is_some()
    }

    /// The number of records whose locks have expired, if the last one did within this period.
    pub(crate) fn timed_out(&self, now: Mono, period: Duration) -> Option<i64> {
        let (records, last) = self.timed_out;
        (records > 0 && now.since(last) < period).then_some(records)
    }

    fn release_all(&mut self, number: MemberNumber, now: Mono) {
        let mut from = self.ranges.start();
        while let Some(found) = self.ranges.next(from, |range| range.members & number.bit() != 0) {
            from = found.offsets.last + 1;
            if found.delivery.member != Some(number) {
                continue;
            }
            if found.delivery.state == DeliveryState::Acquired {
                self.release(found, now);
            } else {
                // The acknowledgement counts if its write succeeds. Otherwise the record does not return to the member.
                self.change(found, Delivery { until: Mono::MIN, ..found.delivery });
            }
        }
    }

    /// Whether the state is needed even without members: for dead letters, and for back-offs and pauses, which are not
    /// saved. A record that crashes the only member would otherwise come back at once.
    pub fn has_work(&self) -> bool {
        let waits = self.ranges.summary().wait_end < Mono::MAX || self.breaker.pause_end().is_some();
        waits || self.has_dead_letters() || self.failures.is_reading()
    }

    /// The next time at which a lock, back-off or pause ends, or at which a failed write or dead letter may be
    /// repeated.
    pub fn next_deadline(&self) -> Option<Mono> {
        let summary = self.ranges.summary();
        let write = self.writes.retry_at(summary.has_change);
        let leases = self.writes.retry_at(summary.has_deferred).zip(self.leases.write_at);
        let leases = leases.map(|(possible, due)| possible.max(due));
        let dead_letter = self.next_letters_at();
        let scan = self.order.as_ref().map(|index| index.retry_at).filter(|at| *at > Mono::MIN);
        let waits = [Some(summary.wait_end), self.breaker.pause_end(), write, leases, dead_letter, scan];
        waits.into_iter().flatten().min().filter(|at| *at < Mono::MAX)
    }

    /// Skips the records that the log has deleted, up to the first one that is delivered from its dead letter. Later
    /// acknowledgements of them have no effect.
    pub(crate) fn log_start_moved(&mut self, log_start: Offset) {
        self.log_start = self.log_start.max(log_start);
        self.failures.log_start_moved(log_start);
        while let Some(lost) = self.without_source(self.ranges.start()) {
            self.skip_below(lost.last + 1);
            self.skip_finished();
            // The lag depends on the stored start offset.
            self.writes.request();
        }
    }

    pub fn stats(&self) -> ShareStats {
        let (start_offset, end) = (self.ranges.start(), self.ranges.end());
        ShareStats {
            start_offset,
            oldest_unacknowledged: (start_offset < end).then_some(start_offset),
            in_flight: end - start_offset - self.passed_over(),
            locked: self.holders.records(),
            delivery_complete_count: self.finished,
            redelivered: self.redelivered,
            dead_letters: self.dead_letters.written,
            waits_for_dead_letters: self.waits_for_dead_letters(),
            is_breaker_open: self.breaker.is_open(),
            stuck_members: self.stuck_members().count(),
            blocked: self.order.as_deref().map_or(0, KeyIndex::blocked),
            available_keys: self.order.as_deref().map_or(0, KeyIndex::available),
        }
    }

    /// With back-offs or leases, a record can wait for hours. Only the locks of members then count towards the
    /// window, and retries take turns with first attempts.
    fn retries_wait_alone(&self) -> bool {
        self.limits.backs_off() || self.has_leases
    }

    fn delivers(&self) -> bool {
        let is_paused = self.breaker.pause_end().is_some() && self.is_probe(0);
        self.writes.has_start && !self.waits_for_dead_letters() && !is_paused
    }

    /// Whether the breaker decides on the delivery after `count` others. With a back-off, a failed record waits alone,
    /// so the breaker only saves the attempts of retries, and lets every record have its first one.
    fn is_probe(&self, count: i16) -> bool {
        self.breaker.is_open() && (count > 0 || !self.retries_wait_alone())
    }

    fn waits_for_dead_letters(&self) -> bool {
        self.dead_letters.has_failed && self.has_dead_letters()
    }

    /// The offsets that may be in flight.
    fn lockable(&self) -> OffsetRange {
        let first = self.ranges.start();
        if self.is_ordered() || self.retries_wait_alone() {
            // The numbers of locks and of ranges are limited instead.
            return OffsetRange { first, last: Offset::MAX - 1 };
        }
        let counted_from = first.max(self.postponed_below) + self.passed_over();
        OffsetRange { first, last: counted_from + Offset::from(self.limits.record_locks) - 1 }
    }

    /// The limits for the release of these records. Their attempts end only once the time for retries has too.
    fn limits_for(&self, offsets: OffsetRange, is_leased: bool, now: Mono) -> ShareLimits {
        let has_time = self.has_leases && self.leases.have_time_left(offsets, is_leased, now);
        if has_time { ShareLimits { delivery_count: i16::MAX, ..self.limits } } else { self.limits }
    }

    /// The delivery count by which the next attempt is isolated.
    fn count_for_isolation(&self, delivery_count: i16) -> i16 {
        if self.has_leases { self.limits.count_for_isolation(delivery_count) } else { delivery_count }
    }

    /// Ends a lock without an outcome. Returns whether that counts as a delivery attempt.
    fn release(&mut self, range: DeliveryRange, now: Mono) -> bool {
        let Delivery { member, until, count, .. } = range.delivery;
        let counts = member
            .is_none_or(|member| self.silent.counts(self.holders.name(member), until, count, self.limits));
        let released = if counts {
            let state = self.limits_for(range.offsets, false, now).after_release(count);
            range.delivery.ended(state).backing_off(self.limits, now)
        } else {
            range.delivery.uncounted()
        };
        self.change(range, released);
        counts
    }

    /// Changes the records of a range, or of a part of one.
    fn change(&mut self, range: DeliveryRange, to: Delivery) {
        self.assert_transition(range, to);
        let DeliveryRange { offsets, delivery: from } = range;
        if let Some(member) = from.member
            && (from.member, from.until, from.state) != (to.member, to.until, to.state)
        {
            self.leases.forget_handout(member);
        }
        if from.member != to.member {
            if let Some(member) = to.member {
                self.holders.lock(member, offsets.count());
            }
            if let Some(member) = from.member {
                self.holders.unlock(member, offsets.count());
            }
        }
        if from.is_finished() != to.is_finished() {
            self.finished += if to.is_finished() { offsets.count() } else { -offsets.count() };
        }
        if to.is_given_up() && !from.is_given_up() {
            self.failures.gave_up(offsets);
        } else if from.state == DeliveryState::Acknowledged && to == Delivery::FINISHED {
            self.failures.accepted(offsets);
        }
        if self.has_leases && to.has_ended() && !from.has_ended() {
            self.leases.ended(offsets);
        }
        self.tally.changed(offsets.count(), from, to, self.limits);
        self.ranges.set(offsets, to);
        self.order.iter_mut().for_each(|index| index.changed(offsets, from, to, &self.ranges));
        self.assert_invariants();
    }

    /// Changes all records between two offsets, range by range.
    fn update(&mut self, offsets: OffsetRange, to: impl Fn(Delivery) -> Delivery) {
        let mut rest = Some(offsets);
        while let Some(offsets) = rest {
            let found = self.ranges.get(offsets.first);
            let last = found.offsets.last.min(offsets.last);
            let part = OffsetRange { first: offsets.first, last };
            self.change(DeliveryRange { offsets: part, ..found }, to(found.delivery));
            rest = offsets.starting_at(last + 1);
        }
    }

    fn skip_finished(&mut self) {
        self.assert_counters();
        loop {
            let first = self.ranges.get(self.ranges.start());
            if first.delivery != Delivery::FINISHED {
                return;
            }
            self.skip_below(first.offsets.last + 1);
        }
    }

    fn skip_below(&mut self, start: Offset) {
        while let Some(DeliveryRange { offsets, delivery }) = self.ranges.remove_below(start) {
            self.tally.passed(offsets.count(), delivery);
            self.leases.ended(offsets);
            if let Some(member) = delivery.member {
                self.holders.unlock(member, offsets.count());
                self.leases.forget_handout(member);
            }
            if delivery.is_finished() {
                self.finished -= offsets.count();
            }
        }
        self.order.iter_mut().for_each(|index| index.start_moved(&self.ranges));
        self.assert_invariants();
    }
}
