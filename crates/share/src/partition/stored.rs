//! The deliveries that a leader derives from the stored state, and the leases that it stores.
//!
//! In an ordered group, leases are written before their holder receives the records. That write also fences a former
//! leader, whose records may have been finished meanwhile.

use super::{AcquiredRange, SharePartition, WriteNumber};
use crate::delivery::{DeadLetterReason, Delivery, DeliveryState};
use crate::leases::{Handout, HandoutStage};
use crate::limits::ShareLimits;
use crate::lock_holders::MemberNumber;
use crate::offsets::OffsetRange;
use crate::ranges::DeliveryRange;
use common::types::{
    LeaseHold, Mono, Now, Offset, ShareLeases, ShareStateBatch, StoredDeliveryState, StoredLease, Wall,
};
use std::time::Duration;

/// The longest lease. It bounds the effect of a wrong clock on the previous leader.
const MAX_LEASE: Duration = Duration::from_hours(12);
/// AWS's limit for repeating a `ReceiveRequestAttemptId`.
const REPEAT_TIME: Duration = Duration::from_mins(5);
const PENDING_EXTENSION: Duration = Duration::from_secs(1);

/// The name of a holder, and the number from which it is derived.
type NamedHolder<'a> = (&'a str, u64);

impl SharePartition {
    /// Begins the back-offs anew after a change of the leader, because their ends are not stored. Otherwise a few
    /// changes would use up all attempts of a record.
    pub(crate) fn restart_backoffs(&mut self, now: Mono) {
        let (limits, delivered) = (self.limits, OffsetRange { first: 0, last: self.ranges.end() - 1 });
        if let Some(offsets) = delivered.starting_at(self.ranges.start()) {
            self.update(offsets, |old| if old.count > 0 { old.backing_off(limits, now) } else { old });
        }
    }

    /// Continues the stored leases. A record whose lease has ended has no back-off.
    pub(crate) fn restore_leases(&mut self, stored: &ShareLeases, now: Now) {
        self.leases.clock = now;
        for (first, last, lease) in stored.records.within(self.ranges.start(), Offset::MAX) {
            let offsets = OffsetRange { first, last };
            self.has_leases = true;
            self.update(offsets, |old| Delivery { until: Mono::MIN, ..old });
            if let Some(time) = lease.first_delivery {
                self.leases.set_first_delivery(offsets, Wall::from_unix_ms(time));
            }
            let Some(LeaseHold { holder, end, delivery_count: count }) = lease.hold else { continue };
            let until = now.mono.plus(Wall::from_unix_ms(end).since(now.wall).min(MAX_LEASE));
            let holder = MemberNumber::from_stored(holder);
            // A delayed write can have stored the lease of an earlier delivery.
            let is_current = |old: Delivery| old.is_acquirable() && old.count.max(1) <= count;
            let leased = |old: Delivery| Delivery { count, ..old.acquired(holder, until) };
            self.update(offsets, |old| if is_current(old) { leased(old) } else { old });
        }
    }

    /// The leases for the batches of a write that has just begun.
    pub(crate) fn leases_of(&self, batches: &[ShareStateBatch]) -> ShareLeases {
        let mut leases = ShareLeases { is_incomplete: self.leases.is_in_use, ..ShareLeases::default() };
        for batch in batches.iter().filter(|it| self.has_leases && it.state == StoredDeliveryState::Available)
        {
            let mut rest = Some(OffsetRange { first: batch.first, last: batch.last });
            while let Some(offsets) = rest {
                let DeliveryRange { offsets: found, delivery } = self.ranges.get(offsets.first);
                let hold = delivery.member.filter(|member| member.is_lease()).map(|holder| LeaseHold {
                    holder: holder.stored(),
                    end: self.leases.wall_at(delivery.until).unix_ms(),
                    delivery_count: delivery.count,
                });
                let last = found.last.min(offsets.last);
                for (part, time) in self.leases.first_deliveries(OffsetRange { last, ..offsets }) {
                    if hold.is_some() || time.is_some() {
                        let lease = StoredLease { first_delivery: time.map(Wall::unix_ms), hold };
                        leases.records.insert(part.first, part.last, lease);
                    }
                }
                rest = offsets.starting_at(last + 1);
            }
        }
        leases
    }

    pub(crate) fn leased_records(&self) -> i64 {
        self.holders.leased()
    }

    /// Returns the write with all changes of leases so far.
    pub(crate) fn write_leases(&mut self) -> WriteNumber {
        self.writes.request();
        self.writes.next
    }

    /// Remembers the records that a request has just leased, unless one of these leases has ended already.
    pub(crate) fn hand_out(&mut self, (name, id): NamedHolder<'_>, records: Vec<AcquiredRange>, now: Mono) {
        let number = MemberNumber::of_lease(name);
        let mut offsets = records.iter().flat_map(|it| it.offsets.first..=it.offsets.last);
        if offsets.all(|offset| self.delivery_at(offset).member == Some(number)) {
            let handout = Handout { holder: Some(id), at: now, records, stage: HandoutStage::Pending };
            self.leases.handouts.insert(number.stored(), handout);
        }
    }

    /// The leases are written. If that has outlasted them, they begin again.
    pub(crate) fn handed_out(&mut self, (name, _): NamedHolder<'_>, duration: Duration, now: Mono) {
        let number = MemberNumber::of_lease(name).stored();
        let Some(handout) = self.leases.handouts.get_mut(&number) else { return };
        if std::mem::replace(&mut handout.stage, HandoutStage::Delivered) == HandoutStage::Overdue {
            let handout = handout.clone();
            self.renew(number, handout, duration, now);
        }
    }

    /// Starts the leases again, and keeps the handout, which a change of its leases would end.
    fn renew(&mut self, number: u32, handout: Handout, duration: Duration, now: Mono) {
        for range in &handout.records {
            self.update(range.offsets, |old| Delivery { until: now.plus(duration), ..old }.deferred());
            self.leases.changed(range.offsets, now);
        }
        self.leases.handouts.insert(number, handout);
    }

    /// Lets an expired lease go on if its holder still waits for it. Returns whether it does.
    pub(super) fn extend_if_pending(&mut self, expired: DeliveryRange, now: Mono) -> bool {
        let number = expired.delivery.member.map_or(0, MemberNumber::stored);
        let is_pending =
            self.leases.handouts.get(&number).is_some_and(|it| it.stage != HandoutStage::Delivered);
        let Some(handout) = is_pending.then(|| self.leases.handouts.remove(&number)).flatten() else {
            return false;
        };
        self.change(expired, Delivery { until: now.plus(PENDING_EXTENSION), ..expired.delivery });
        self.leases.handouts.insert(number, Handout { stage: HandoutStage::Overdue, ..handout });
        true
    }

    /// Releases the records of a request that has failed. No worker has seen them, so they use no attempt.
    pub(crate) fn take_back(&mut self, (name, id): NamedHolder<'_>) {
        let found = self.leases.handouts.get(&MemberNumber::of_lease(name).stored());
        let own = found.filter(|it| it.holder == Some(id) && it.stage != HandoutStage::Delivered);
        for range in own.map_or(vec![], |it| it.records.clone()) {
            self.update(range.offsets, Delivery::uncounted);
            if range.delivery_count == 1 {
                self.leases.ended(range.offsets);
            }
        }
    }

    /// The records of the holder's earlier request, if their leases are unchanged. The leases begin again.
    pub(crate) fn repeat(
        &mut self,
        (name, id): NamedHolder<'_>,
        duration: Duration,
        now: Mono,
    ) -> Option<Vec<AcquiredRange>> {
        let number = MemberNumber::of_lease(name).stored();
        let found =
            self.leases.handouts.get(&number).filter(|it| it.holder.is_none_or(|known| known == id))?;
        let (at, records) = (found.at, found.records.clone());
        if now.since(at) >= REPEAT_TIME {
            return None;
        }
        let handout =
            Handout { holder: Some(id), at, records: records.clone(), stage: HandoutStage::Delivered };
        self.renew(number, handout, duration, now);
        Some(records)
    }

    /// Lets the holders of the previous leader's leases repeat their requests, whose responses it may not have sent.
    pub(crate) fn restore_handouts(&mut self, now: Mono) {
        let leased = self.ranges.iter().filter(|range| self.order.is_some() && range.delivery.is_leased());
        for range in leased {
            let number = range.delivery.member.map_or(0, MemberNumber::stored);
            let empty = || Handout { holder: None, at: now, records: vec![], stage: HandoutStage::Delivered };
            let records = AcquiredRange { offsets: range.offsets, delivery_count: range.delivery.count };
            self.leases.handouts.entry(number).or_insert_with(empty).records.push(records);
        }
    }
}

pub fn loaded(batch: ShareStateBatch, limits: ShareLimits) -> Delivery {
    let state = match batch.state {
        StoredDeliveryState::Available => DeliveryState::Available,
        StoredDeliveryState::Acknowledged | StoredDeliveryState::Archived => return Delivery::FINISHED,
        StoredDeliveryState::Archiving if batch.delivery_count >= limits.delivery_count => {
            DeliveryState::Archiving(DeadLetterReason::DeliveryLimit)
        }
        StoredDeliveryState::Archiving if batch.delivery_count == 0 => {
            DeliveryState::Archiving(DeadLetterReason::Expired)
        }
        // The reason is not saved. Most records that were delivered before, and given up early, were rejected.
        StoredDeliveryState::Archiving => DeliveryState::Archiving(DeadLetterReason::Rejected),
    };
    Delivery::saved(state, batch.delivery_count)
}
