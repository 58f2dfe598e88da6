//! The delivery of a record: its state, its lock, and whether the share coordinator knows them.

use crate::limits::ShareLimits;
use crate::lock_holders::MemberNumber;
use common::types::{Mono, StoredDeliveryState};

/// Above the delivery count of every record that has an attempt left.
pub(crate) const NO_RETRY: i16 = i16::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeliveryState {
    /// Includes records that a previous leader delivered for the first time, as members' locks are not saved.
    Undelivered,
    /// Delivered before, and released.
    Available,
    Acquired,
    Acknowledged,
    /// On its way to the topic for dead letters (KIP-1191).
    Archiving(DeadLetterReason),
    /// Given up by a group without a dead-letter topic.
    Dropped,
    Archived,
    /// Acknowledged or archived, and written.
    Finished,
}

/// The reason why a group gives up a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeadLetterReason {
    Rejected,
    /// The record was delivered `share.delivery.count.limit` times.
    DeliveryLimit,
    Expired,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Saved {
    Yes,
    /// The change of a lease, which causes no write at once.
    Deferred,
    InNextWrite,
    InFlight,
}

/// Takes 16 bytes, as there can be one for each record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The end of the lock. For an available record: the end of its back-off, `Mono::MIN` if there is none.
    pub until: Mono,
    /// The member that has acquired the record. An acknowledged record keeps its lock until the acknowledgement is
    /// written, and returns to the member if the write fails.
    pub member: Option<MemberNumber>,
    pub count: i16,
    pub state: DeliveryState,
    /// For an acquired record: whether its state before is saved, and its lease if it has one.
    pub saved: Saved,
}

impl Delivery {
    pub(crate) const UNDELIVERED: Delivery = Delivery::saved(DeliveryState::Undelivered, 0);
    pub(crate) const FINISHED: Delivery = Delivery::saved(DeliveryState::Finished, 0);

    pub const fn saved(state: DeliveryState, count: i16) -> Delivery {
        Delivery { until: Mono::MIN, member: None, count, state, saved: Saved::Yes }
    }

    /// A change that no failed write undoes.
    pub fn ended(self, state: DeliveryState) -> Delivery {
        Delivery { saved: Saved::InNextWrite, ..Delivery::saved(state, self.count) }
    }

    /// The end of a lock that was no delivery attempt.
    pub(crate) fn uncounted(self) -> Delivery {
        Delivery { count: self.count - 1, ..self }.ended(DeliveryState::Available)
    }

    /// Adds the back-off of a record that is released now.
    pub(crate) fn backing_off(self, limits: ShareLimits, now: Mono) -> Delivery {
        match self.state {
            DeliveryState::Available => Delivery { until: limits.backoff_end(self.count, now), ..self },
            _ => self,
        }
    }

    /// A change that is undone if its write fails.
    pub fn acknowledged(self, state: DeliveryState) -> Delivery {
        Delivery { state, saved: Saved::InNextWrite, ..self }
    }

    pub fn acquired(self, member: MemberNumber, until: Mono) -> Delivery {
        // Without a delivery limit, the count stops here.
        let count = self.count.saturating_add(1).min(NO_RETRY - 1);
        Delivery { until, member: Some(member), count, state: DeliveryState::Acquired, ..self }
    }

    /// Notes that the lease of an acquired record has changed.
    pub fn deferred(self) -> Delivery {
        if self.saved == Saved::InNextWrite { self } else { Delivery { saved: Saved::Deferred, ..self } }
    }

    pub(crate) fn is_leased(self) -> bool {
        self.member.is_some_and(MemberNumber::is_lease)
    }

    pub(crate) fn is_acquirable(self) -> bool {
        self.member.is_none()
            && self.until == Mono::MIN
            && matches!(self.state, DeliveryState::Undelivered | DeliveryState::Available)
    }

    fn is_backing_off(self) -> bool {
        self.member.is_none() && self.until > Mono::MIN && self.state == DeliveryState::Available
    }

    /// A member has had the record, and none has it now.
    pub fn is_released(self) -> bool {
        self.member.is_none() && self.state == DeliveryState::Available && self.count > 0
    }

    /// Also while the change is not yet written.
    pub fn is_finished(self) -> bool {
        matches!(
            self.state,
            DeliveryState::Acknowledged
                | DeliveryState::Dropped
                | DeliveryState::Archived
                | DeliveryState::Finished
        )
    }

    pub fn is_given_up(self) -> bool {
        matches!(self.state, DeliveryState::Archiving(_) | DeliveryState::Dropped)
    }

    /// No member can get or acknowledge the record, even if a write fails.
    pub fn has_ended(self) -> bool {
        self.member.is_none() && (self.is_finished() || matches!(self.state, DeliveryState::Archiving(_)))
    }

    /// The state and delivery count for the share coordinator.
    pub fn stored(self) -> (StoredDeliveryState, i16) {
        match self.state {
            DeliveryState::Undelivered | DeliveryState::Available => {
                (StoredDeliveryState::Available, self.count)
            }
            DeliveryState::Acquired => (StoredDeliveryState::Available, self.count - 1),
            DeliveryState::Acknowledged => (StoredDeliveryState::Acknowledged, self.count),
            DeliveryState::Archiving(_) => (StoredDeliveryState::Archiving, self.count),
            DeliveryState::Dropped | DeliveryState::Archived | DeliveryState::Finished => {
                (StoredDeliveryState::Archived, self.count)
            }
        }
    }

    pub fn summary(self) -> DeliverySummary {
        let waits = self.state == DeliveryState::Acquired || self.is_backing_off();
        let has_acquirable = self.is_acquirable();
        DeliverySummary {
            wait_end: if waits { self.until } else { Mono::MAX },
            members: self.member.map_or(0, MemberNumber::bit),
            leased_ranges: self.is_leased().into(),
            has_acquirable,
            has_untried: has_acquirable && self.count == 0,
            fewest_attempts: if has_acquirable && self.count > 0 { self.count } else { NO_RETRY },
            has_change: self.saved == Saved::InNextWrite,
            has_deferred: self.saved == Saved::Deferred,
            has_write: self.saved == Saved::InFlight,
            has_dead_letter: self.saved == Saved::Yes && matches!(self.state, DeliveryState::Archiving(_)),
        }
    }
}

/// The answers for several deliveries at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DeliverySummary {
    /// The first end of a lock or back-off, `Mono::MAX` if there is none.
    pub wait_end: Mono,
    /// The bits of the members with locks. Members may share a bit.
    pub members: u64,
    pub leased_ranges: u32,
    pub has_acquirable: bool,
    /// An acquirable record that has used no delivery attempt.
    pub has_untried: bool,
    /// The lowest delivery count of the other acquirable records, `NO_RETRY` if there are none.
    pub fewest_attempts: i16,
    /// A change for the next write.
    pub has_change: bool,
    /// A change of a lease that is not written.
    pub has_deferred: bool,
    /// A change in the write in flight.
    pub has_write: bool,
    /// A record in state archiving, which is written.
    pub has_dead_letter: bool,
}

impl DeliverySummary {
    pub const NONE: DeliverySummary = DeliverySummary {
        wait_end: Mono::MAX,
        members: 0,
        leased_ranges: 0,
        has_acquirable: false,
        has_untried: false,
        fewest_attempts: NO_RETRY,
        has_change: false,
        has_deferred: false,
        has_write: false,
        has_dead_letter: false,
    };

    pub fn and(self, other: DeliverySummary) -> DeliverySummary {
        DeliverySummary {
            wait_end: self.wait_end.min(other.wait_end),
            members: self.members | other.members,
            leased_ranges: self.leased_ranges + other.leased_ranges,
            has_acquirable: self.has_acquirable | other.has_acquirable,
            has_untried: self.has_untried | other.has_untried,
            fewest_attempts: self.fewest_attempts.min(other.fewest_attempts),
            has_change: self.has_change | other.has_change,
            has_deferred: self.has_deferred | other.has_deferred,
            has_write: self.has_write | other.has_write,
            has_dead_letter: self.has_dead_letter | other.has_dead_letter,
        }
    }
}
