//! Writes to the share coordinator, one at a time.

use super::SharePartition;
use crate::delivery::{Delivery, DeliveryState, Saved};
use crate::limits::ShareLimits;
use crate::ranges::DeliveryRange;
use common::types::{Mono, Offset, ShareState, ShareStateBatch, ShareStateChange};
use std::time::Duration;

/// The time between a failed write and the next one.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// While a slow record holds the start offset, the share coordinator keeps a batch for each outcome behind it. After
/// so many, the complete state replaces them, in which finished neighbours are one batch.
const MAX_ADDED_BATCHES: usize = 5_000;

/// Numbers the writes of a partition. An acknowledgement has the outcome of the write with its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WriteNumber(u64);

/// A write for the share coordinator. Its outcome goes to `write_committed` or `write_failed`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareWrite {
    pub number: WriteNumber,
    pub change: ShareStateChange,
}

pub(crate) struct Writes {
    pub next: WriteNumber,
    in_flight: Option<WriteNumber>,
    retry_at: Mono,
    /// Whether the share coordinator has a start offset.
    pub has_start: bool,
    /// From this write on, the next one that succeeds must have the complete state.
    pub replace_from: Option<WriteNumber>,
    /// From this write on, one must succeed even if no record has changed.
    requested_from: Option<WriteNumber>,
    /// The batches since the last complete state.
    added_batches: usize,
}

impl Writes {
    pub fn new(has_start: bool, added_batches: usize) -> Writes {
        Writes {
            next: WriteNumber(1),
            in_flight: None,
            retry_at: Mono::MIN,
            has_start,
            replace_from: None,
            requested_from: None,
            added_batches,
        }
    }

    pub fn request(&mut self) {
        self.requested_from = Some(self.next);
    }

    fn is_requested(&self) -> bool {
        !self.has_start || self.requested_from.is_some()
    }

    /// Uses no number on which an acknowledgement of `previous` waits.
    #[cfg(test)]
    pub(crate) fn continue_after(&mut self, previous: &Writes) {
        self.next = WriteNumber(previous.next.0 + 1);
    }

    /// The time of the next write, if there is a reason for one.
    pub fn retry_at(&self, has_change: bool) -> Option<Mono> {
        (self.in_flight.is_none() && (has_change || self.is_requested())).then_some(self.retry_at)
    }

    fn is_in_flight(&self, write: WriteNumber) -> bool {
        self.in_flight == Some(write)
    }
}

impl SharePartition {
    /// All changes since the last write, or the whole state. `None` if there are no changes, while a write is in
    /// flight, and for a moment after a failed one.
    pub fn next_write(&mut self, now: Mono) -> Option<ShareWrite> {
        self.expire(now);
        let summary = self.ranges.summary();
        let are_leases_due = summary.has_deferred && self.leases.write_at <= Some(now);
        self.writes.retry_at(summary.has_change || are_leases_due).filter(|at| *at <= now)?;
        self.leases.write_at = None;
        if self.writes.added_batches > MAX_ADDED_BATCHES && self.passed_over() > MAX_ADDED_BATCHES as i64 {
            self.writes.replace_from = Some(self.writes.next);
        }
        let replaces = self.writes.replace_from.is_some();
        let (mut batches, mut accepted) = (vec![], vec![]);
        let (mut from, end) = (self.ranges.start(), self.ranges.end());
        while let Some(written) =
            self.ranges.next(from, |range| range.has_change || range.has_deferred || replaces)
            && written.offsets.first < end
        {
            add_batch(&mut batches, written);
            if written.delivery.state == DeliveryState::Acknowledged {
                accepted.push(written.offsets);
            }
            if matches!(written.delivery.saved, Saved::InNextWrite | Saved::Deferred) {
                self.change(written, Delivery { saved: Saved::InFlight, ..written.delivery });
            }
            from = written.offsets.last + 1;
        }
        self.writes.added_batches = if replaces { 0 } else { self.writes.added_batches + batches.len() };
        self.failures.limit(self.limits.has_dead_letter_topic, self.ranges.start());
        let given_up = self.failures.begin_write(accepted);
        let number = self.writes.next;
        self.writes.next = WriteNumber(number.0 + 1);
        self.writes.in_flight = Some(number);
        let state = ShareState {
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch,
            start_offset: Some(self.ranges.start()),
            delivery_complete_count: i32::try_from(self.finished).unwrap_or(i32::MAX),
            batches,
        };
        Some(ShareWrite { number, change: ShareStateChange { state, replaces, given_up } })
    }

    /// Skips the records below `end`, and leaves later ones as they are. Returns the write that stores this.
    pub(crate) fn purge(&mut self, end: Offset) -> WriteNumber {
        if end > self.ranges.start() {
            self.skip_below(end);
            self.skip_finished();
        }
        self.writes.request();
        self.writes.next
    }

    /// While leases are in use, the next leader waits for [`SharePartition::last_write`].
    pub(crate) fn set_leases_in_use(&mut self, is_in_use: bool) {
        if std::mem::replace(&mut self.leases.is_in_use, is_in_use) != is_in_use {
            self.writes.request();
        }
    }

    /// All changes that the share coordinator may lack, from a leader that has lost the partition.
    pub(crate) fn last_write(&mut self, now: Mono) -> Option<ShareWrite> {
        self.writes.in_flight.into_iter().for_each(|write| self.write_postponed(write, now));
        self.writes.retry_at = Mono::MIN;
        self.set_leases_in_use(false);
        self.next_write(now)
    }

    /// Whether there is anything for the next write.
    pub fn has_changes(&self) -> bool {
        self.ranges.summary().has_change || self.writes.is_requested()
    }

    /// The acknowledgements with this number are final. The back-off of released records begins.
    pub fn write_committed(&mut self, write: WriteNumber, now: Mono) {
        if !self.writes.is_in_flight(write) {
            return;
        }
        self.writes.in_flight = None;
        self.writes.has_start = true;
        self.writes.replace_from = self.writes.replace_from.filter(|first| *first > write);
        self.writes.requested_from = self.writes.requested_from.filter(|first| *first > write);
        let limits = self.limits;
        self.end_write(|delivery| committed(delivery, limits, now));
        self.skip_finished();
    }

    /// The acknowledgements with this number have failed: their records return to the members, or are available if the
    /// locks have ended. Other changes become part of the next write.
    pub fn write_failed(&mut self, write: WriteNumber, now: Mono) {
        self.repeat_write(write, failed, now);
    }

    /// The same for a queue, whose acknowledgements also become part of the next write. Few clients repeat them, so the
    /// records would stay with their members for the whole lock duration, and then be processed again.
    pub(crate) fn write_postponed(&mut self, write: WriteNumber, now: Mono) {
        self.repeat_write(write, |delivery| Delivery { saved: Saved::InNextWrite, ..delivery }, now);
    }

    fn repeat_write(&mut self, write: WriteNumber, outcome: fn(Delivery) -> Delivery, now: Mono) {
        if !self.writes.is_in_flight(write) {
            return;
        }
        self.writes.in_flight = None;
        self.writes.retry_at = now.plus(RETRY_DELAY);
        self.failures.write_failed();
        self.end_write(outcome);
        self.expire(now);
    }

    fn end_write(&mut self, outcome: impl Fn(Delivery) -> Delivery) {
        let mut from = self.ranges.start();
        while let Some(written) = self.ranges.next(from, |range| range.has_write) {
            self.change(written, outcome(written.delivery));
            from = written.offsets.last + 1;
        }
    }
}

fn committed(delivery: Delivery, limits: ShareLimits, now: Mono) -> Delivery {
    match delivery.state {
        // The write had the state before the lock.
        DeliveryState::Acquired => Delivery { saved: Saved::Yes, ..delivery },
        _ if delivery.is_finished() => Delivery::FINISHED,
        // The lock ended before the write, and with it the back-off began.
        _ if delivery.member.is_none() => Delivery { saved: Saved::Yes, ..delivery },
        state => Delivery::saved(state, delivery.count).backing_off(limits, now),
    }
}

/// The next write repeats the state even of a record that returns to its member: the share coordinator may have applied
/// the failed write.
fn failed(delivery: Delivery) -> Delivery {
    let state = if delivery.member.is_some() { DeliveryState::Acquired } else { delivery.state };
    Delivery { state, saved: Saved::InNextWrite, ..delivery }
}

/// Neighbours that differ only for this leader are one batch.
fn add_batch(batches: &mut Vec<ShareStateBatch>, changed: DeliveryRange) {
    let (state, delivery_count) = changed.delivery.stored();
    let batch =
        ShareStateBatch { first: changed.offsets.first, last: changed.offsets.last, state, delivery_count };
    let is_next = |last: &&mut ShareStateBatch| {
        last.last + 1 == batch.first && (last.state, last.delivery_count) == (state, delivery_count)
    };
    match batches.last_mut().filter(is_next) {
        Some(last) => last.last = batch.last,
        None => batches.push(batch),
    }
}
