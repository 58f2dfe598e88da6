//! The wall clock for decisions that cannot be undone.

use super::Clock;
use crate::types::{ExpiryClock, Mono, Now};
use storage::sync::Mutex;

/// A clock whose wall time ignores jumps ahead until they are confirmed, like retention. Its owners share it, so that a
/// jump is logged once.
#[derive(Debug)]
pub struct SteadyClock {
    clock: Clock,
    expiry: Mutex<ExpiryClock>,
}

impl SteadyClock {
    pub fn new(clock: Clock) -> SteadyClock {
        SteadyClock { clock, expiry: Mutex::new(ExpiryClock::begin(None, clock.now())) }
    }

    pub fn mono(&self) -> Mono {
        self.clock.mono()
    }

    pub fn now(&self) -> Now {
        let now = self.clock.now();
        let mut expiry = self.expiry.lock();
        let was_in_doubt = expiry.ignores_clock_jump();
        let wall = expiry.time(now);
        if expiry.ignores_clock_jump() && !was_in_doubt {
            let ahead_hours = now.wall.since(wall).as_secs() / 3600;
            tracing::warn!(
                ahead_hours,
                "system clock has jumped ahead; queues ignore the jump for one hour. If the clock is wrong, \
                 correct it within that hour"
            );
        }
        Now { wall, ..now }
    }
}
