//! The part of leases that the deliveries of their records do not contain.
//!
//! Most leases end within moments, so their changes are written only with the next other change, or after a delay. A
//! leader that loses its partition writes the rest, and its successor waits for that. In an ordered group, a request
//! waits for the write: see `partition::stored`.

use crate::AcquiredRange;
use crate::lock_holders::MemberNumber;
use crate::offsets::OffsetRange;
use common::types::{Mono, Now, Offset, RangeValues, Wall};
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest time for which a lease is not written. A crash forgets such leases.
const WRITE_DELAY: Duration = Duration::from_millis(500);
/// The most ranges with the time of a first delivery. Further records get theirs with a later delivery, so they are
/// retried for longer.
const MAX_FIRST_DELIVERIES: usize = 22_000;

/// The records that one request has leased in an ordered group.
#[derive(Clone)]
pub(crate) struct Handout {
    /// Tells apart the holders with the same hash. `None` under a later leader, which knows only the hash.
    pub holder: Option<u64>,
    pub at: Mono,
    pub records: Vec<AcquiredRange>,
    pub stage: HandoutStage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HandoutStage {
    /// The request waits for the write of its leases.
    Pending,
    /// The leases would have ended meanwhile. They go on, because no worker has had its attempt yet.
    Overdue,
    /// This request or a repeated one may have returned the records.
    Delivered,
}

#[derive(Default)]
pub struct Leases {
    /// A recent reading of both clocks. Stored times must be valid on other brokers.
    pub clock: Now,
    /// `drave.share.retry.ms`, if it applies and is finite.
    pub retry_duration: Option<Duration>,
    /// The writes tell the next leader to wait for the last one.
    pub is_in_use: bool,
    /// The time of the next write for the leases alone.
    pub write_at: Option<Mono>,
    /// For the unfinished records that have had a lease.
    first_deliveries: RangeValues<Wall>,
    /// By the stored number of their holder. An entry ends with the first change of one of its leases.
    pub handouts: BTreeMap<u32, Handout>,
}

impl Leases {
    pub(crate) fn wall_at(&self, time: Mono) -> Wall {
        self.clock.wall.plus(time.since(self.clock.mono))
    }

    /// These records have a new lease, or their lease has a new end.
    pub fn changed(&mut self, offsets: OffsetRange, now: Mono) {
        self.write_at.get_or_insert(now.plus(WRITE_DELAY));
        for (part, time) in self.first_deliveries(offsets) {
            if time.is_none() && self.first_deliveries.range_count() < MAX_FIRST_DELIVERIES {
                self.set_first_delivery(part, self.wall_at(now));
            }
        }
    }

    pub(crate) fn set_first_delivery(&mut self, offsets: OffsetRange, time: Wall) {
        self.first_deliveries.insert(offsets.first, offsets.last, time);
    }

    /// A lock or lease of this member has ended or changed.
    pub(crate) fn forget_handout(&mut self, member: MemberNumber) {
        self.handouts.remove(&member.stored());
    }

    pub fn ended(&mut self, offsets: OffsetRange) {
        self.first_deliveries.remove(offsets.first, offsets.last);
    }

    /// Splits the offsets by the time of their first lease, where that is known.
    pub fn first_deliveries(&self, offsets: OffsetRange) -> Vec<(OffsetRange, Option<Wall>)> {
        let unknown = |first: Offset, last| (first <= last).then_some((OffsetRange { first, last }, None));
        let (mut parts, mut next) = (vec![], offsets.first);
        for (first, last, time) in self.first_deliveries.within(offsets.first, offsets.last) {
            parts.extend(unknown(next, first - 1));
            parts.push((OffsetRange { first, last }, Some(time)));
            next = last + 1;
        }
        parts.extend(unknown(next, offsets.last));
        parts
    }

    /// Whether some of these records have been retried for less than the group's duration. The attempts of a record
    /// that never had a lease last that long because of their back-offs.
    pub(crate) fn have_time_left(&self, offsets: OffsetRange, is_leased: bool, now: Mono) -> bool {
        self.retry_duration.is_some_and(|duration| {
            let is_recent = |first| self.wall_at(now).since(first) < duration;
            self.first_deliveries(offsets).into_iter().any(|(_, time)| time.map_or(is_leased, is_recent))
        })
    }
}
