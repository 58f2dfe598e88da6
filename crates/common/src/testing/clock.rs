//! The clocks of unit tests.

use crate::seam::{Clock, ClockGuard};
use crate::types::{Mono, Now, Wall};
use std::time::Duration;

pub const START: Now = Now { mono: Mono::FIRST, wall: Wall::from_unix_ms(1_700_000_000_000) };

/// The time `ms` after the start.
pub fn time(ms: u64) -> Mono {
    START.mono.plus(Duration::from_millis(ms))
}

/// A guard that trusts the time [`START`], so that the system clock is years ahead.
pub fn guard_at_start() -> ClockGuard {
    let mut guard = ClockGuard::new(Clock::start());
    guard.compare(&[], START);
    guard
}
