//! The wall clock for deliveries.

use super::{Clock, DeletionHold};
use crate::types::{Mono, Now};
use std::time::Duration;

/// A view of the node's guarded clock that ignores unconfirmed jumps ahead, but accepts the time that passed while the
/// node was stopped. Otherwise deliveries would pause for an hour after every long stop.
#[derive(Debug)]
pub struct SteadyClock {
    clock: Clock,
}

impl SteadyClock {
    pub fn new(clock: Clock) -> SteadyClock {
        SteadyClock { clock }
    }

    pub fn mono(&self) -> Mono {
        self.clock.mono()
    }

    pub fn now(&self) -> Now {
        let now = self.clock.system_now();
        self.clock.offsets.map_or(now, |offsets| offsets.for_deliveries(now))
    }

    /// How far the time for timestamps is ahead of [`SteadyClock::now`], after a jump in either direction.
    pub fn ignored_jump(&self) -> Duration {
        let (now, Some(offsets)) = (self.clock.system_now(), self.clock.offsets) else {
            return Duration::ZERO;
        };
        offsets.for_timestamps(now).wall.since(offsets.for_deliveries(now).wall)
    }

    pub fn hold(&self) -> DeletionHold {
        self.clock.hold(self.clock.now())
    }
}
