//! The wall clock for deliveries.

use super::Clock;
use crate::types::{Mono, Now};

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
        self.clock.bounds.map_or(now, |bounds| bounds.for_deliveries(now))
    }

    /// The time by which records expire: see [`Clock::for_expiry`].
    pub fn expiry_now(&self) -> Now {
        self.clock.for_expiry(self.clock.now())
    }
}
