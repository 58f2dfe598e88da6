//! Acknowledgements of ShareAcknowledge and ShareFetch.

use super::{SharePartition, WriteNumber};
use crate::delivery::{DeadLetterReason, Delivery, DeliveryState};
use crate::limits::ShareLimits;
use crate::lock_holders::MemberNumber;
use crate::offsets::OffsetRange;
use crate::ranges::DeliveryRange;
use common::types::{ErrorCode, Mono, Offset};

/// An acknowledgement type: the log has no record at this offset, or a control record.
const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
/// An acknowledgement type: the lock starts again (KIP-1222).
const RENEW: i8 = 4;

/// An AcknowledgementBatch of a request, as it was received.
#[derive(Clone, Copy, Debug)]
pub struct Acknowledgement<'a> {
    pub offsets: OffsetRange,
    /// One type for all offsets, or one for each.
    pub types: &'a [i8],
}

impl SharePartition {
    /// Applies the acknowledgements of a request, or none of them: INVALID_REQUEST if they are malformed, and
    /// INVALID_RECORD_STATE if the member has not acquired one of the records. Offsets below the start offset are
    /// skipped.
    ///
    /// `may_renew` is the request's IsRenewAck. The outcome is final with the outcome of the returned write. `None`:
    /// there is nothing to write.
    pub fn acknowledge(
        &mut self,
        member: &str,
        acknowledgements: &[Acknowledgement<'_>],
        may_renew: bool,
        now: Mono,
    ) -> Result<Option<WriteNumber>, ErrorCode> {
        self.expire(now);
        self.silent.acknowledged(member);
        if !are_valid(acknowledgements, may_renew) {
            return Err(ErrorCode::InvalidRequest);
        }
        let member = self.holders.find(member);
        if !acknowledgements.iter().all(|acknowledgement| self.is_acquired(acknowledgement.offsets, member)) {
            return Err(ErrorCode::InvalidRecordState);
        }
        let mut has_change = false;
        for (offsets, kind) in acknowledgements.iter().flat_map(|acknowledgement| acknowledgement.runs()) {
            if let Some(offsets) = offsets.starting_at(self.ranges.start()) {
                self.apply(offsets, kind, now);
                has_change |= kind != RENEW;
            }
        }
        Ok(has_change.then_some(self.writes.next))
    }

    /// For a queue: applies valid acknowledgements that [`SharePartition::acknowledge`] has refused, as far as no other
    /// member has taken their records. Fails with INVALID_RECORD_STATE if some could not be applied.
    pub(crate) fn acknowledge_late(
        &mut self,
        member: &str,
        acknowledgements: &[Acknowledgement<'_>],
        now: Mono,
    ) -> Result<Option<WriteNumber>, ErrorCode> {
        let mut is_complete = true;
        for (offsets, kind) in acknowledgements.iter().flat_map(|acknowledgement| acknowledgement.runs()) {
            let mut rest = offsets.starting_at(self.ranges.start());
            while let Some(offsets) = rest {
                let DeliveryRange { offsets: found, delivery } = self.ranges.get(offsets.first);
                let part = OffsetRange { last: found.last.min(offsets.last), ..offsets };
                let is_own = delivery.member.is_some() && delivery.member == self.holders.find(member);
                if delivery.is_released() && kind != RELEASE {
                    self.lock_again(member, part, now);
                    self.apply(part, kind, now);
                } else if is_own && delivery.state == DeliveryState::Acquired {
                    self.apply(part, kind, now);
                } else {
                    // The member repeats an acknowledgement, or the record has no use for one.
                    is_complete &=
                        kind != RENEW && (is_own || delivery.is_released() || delivery.is_finished());
                }
                rest = part.last.checked_add(1).and_then(|next| offsets.starting_at(next));
            }
        }
        // The write in flight may contain an earlier acknowledgement of these records.
        self.writes.request();
        if is_complete { Ok(Some(self.writes.next)) } else { Err(ErrorCode::InvalidRecordState) }
    }

    /// Accepts a record even after its lease has ended, or under a new leader that knows of no delivery. A failed write
    /// does not undo that. The returned write also confirms a record that was finished before.
    ///
    /// In an ordered group, fails with INVALID_RECORD_STATE while another worker has the record: its successor would
    /// run beside it.
    pub(crate) fn accept_leased(
        &mut self,
        holder: &str,
        offset: Offset,
        now: Mono,
    ) -> Result<WriteNumber, ErrorCode> {
        self.expire(now);
        let delivery = self.delivery_at(offset);
        if !delivery.is_finished() && !delivery.is_given_up() {
            if self.is_ordered() && delivery.member.is_some_and(|it| it != MemberNumber::of_lease(holder)) {
                return Err(ErrorCode::InvalidRecordState);
            }
            // Invented receipts must not split the undelivered records without a bound.
            if delivery.count == 0 && self.is_fragmented() && !self.follows_finished(offset) {
                return Err(ErrorCode::OffsetNotAvailable);
            }
            self.update(OffsetRange::single(offset), |old| old.ended(DeliveryState::Acknowledged));
            self.breaker.succeeded(1);
        }
        self.writes.request();
        Ok(self.writes.next)
    }

    /// A holder whose lease has ended, or was forgotten in a crash, gets an available record again, and otherwise
    /// changes nothing. That is no error, which would end a Celery worker. In an ordered group, it fails with
    /// INVALID_RECORD_STATE, because the worker must stop.
    pub(crate) fn set_lease_end(
        &mut self,
        holder: &str,
        offset: Offset,
        until: Mono,
        now: Mono,
    ) -> Result<(), ErrorCode> {
        self.expire(now);
        let (delivery, holder) = (self.delivery_at(offset), MemberNumber::of_lease(holder));
        let is_own = delivery.member == Some(holder);
        if !is_own && self.is_ordered() {
            return Err(ErrorCode::InvalidRecordState);
        }
        if is_own || delivery.is_acquirable() && !self.is_fragmented() {
            let same_attempt = Delivery { count: delivery.count.max(1), ..delivery.acquired(holder, until) };
            self.has_leases = true;
            self.update(OffsetRange::single(offset), |_| same_attempt.deferred());
            self.leases.changed(OffsetRange::single(offset), now);
        }
        self.expire(now);
        Ok(())
    }

    pub(super) fn delivery_at(&self, offset: Offset) -> Delivery {
        if offset < self.ranges.start() { Delivery::FINISHED } else { self.ranges.get(offset).delivery }
    }

    /// Returns released records to the member that has processed them, as the same attempt.
    fn lock_again(&mut self, member: &str, offsets: OffsetRange, now: Mono) {
        self.update(offsets, |delivery| Delivery { until: Mono::MIN, ..delivery });
        let (member, until) = (self.holders.find_or_add(member), now.plus(self.limits.lock_duration));
        self.update(offsets, |delivery| Delivery {
            count: delivery.count,
            ..delivery.acquired(member, until)
        });
    }

    fn apply(&mut self, offsets: OffsetRange, kind: i8, now: Mono) {
        let (limits, lock_end) = (self.limits, now.plus(self.limits.lock_duration));
        let own = if kind == RELEASE { self.limits_for(offsets, false, now) } else { limits };
        self.update(offsets, |delivery| acknowledged(delivery, kind, own, lock_end));
        match kind {
            ACCEPT => self.breaker.succeeded(offsets.count()),
            REJECT => self.breaker.rejected(offsets.count(), limits, now),
            RELEASE => self.breaker.failed(offsets.count(), limits, now),
            _ => {}
        }
    }

    /// Whether a member can acknowledge these records, as far as they are not below the start offset.
    fn is_acquired(&self, offsets: OffsetRange, member: Option<MemberNumber>) -> bool {
        let mut rest = offsets.starting_at(self.ranges.start());
        while let Some(offsets) = rest {
            let found = self.ranges.get(offsets.first);
            if found.delivery.state != DeliveryState::Acquired || found.delivery.member != member {
                return false;
            }
            rest = offsets.starting_at(found.offsets.last + 1);
        }
        true
    }
}

impl Acknowledgement<'_> {
    fn is_valid(&self, may_renew: bool) -> bool {
        let OffsetRange { first, last } = self.offsets;
        let has_type_for_each = || usize::try_from(last - first) == Ok(self.types.len() - 1);
        let last_type = if may_renew { RENEW } else { REJECT };
        first <= last
            && (self.types.len() == 1 || !self.types.is_empty() && has_type_for_each())
            && self.types.iter().all(|kind| (GAP..=last_type).contains(kind))
    }

    /// Consecutive offsets with the same type.
    fn runs(&self) -> impl Iterator<Item = (OffsetRange, i8)> {
        let OffsetRange { mut first, last } = self.offsets;
        let has_one_type = self.types.len() == 1;
        self.types.chunk_by(|a, b| a == b).map(move |types| {
            let last = if has_one_type { last } else { first + types.len() as Offset - 1 };
            let run = OffsetRange { first, last };
            first = last + 1;
            (run, types[0])
        })
    }
}

/// Offsets are in ascending order, and none is acknowledged twice.
fn are_valid(acknowledgements: &[Acknowledgement<'_>], may_renew: bool) -> bool {
    let mut next = 0;
    acknowledgements.iter().all(|acknowledgement| {
        let is_next = acknowledgement.offsets.first >= next;
        next = acknowledgement.offsets.last.saturating_add(1);
        is_next && acknowledgement.is_valid(may_renew)
    })
}

fn acknowledged(delivery: Delivery, kind: i8, limits: ShareLimits, lock_end: Mono) -> Delivery {
    match kind {
        RENEW => Delivery { until: lock_end, ..delivery },
        ACCEPT => delivery.acknowledged(DeliveryState::Acknowledged),
        RELEASE => delivery.acknowledged(limits.after_release(delivery.count)),
        REJECT => delivery.acknowledged(limits.after_failure(DeadLetterReason::Rejected)),
        _ => delivery.acknowledged(DeliveryState::Archived),
    }
}
