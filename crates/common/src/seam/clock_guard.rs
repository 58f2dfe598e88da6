//! The guard of a node's wall clock. The system clock may be wrong by days, and deleted data cannot be restored.
//!
//! A node knows up to three times: the system clock, its last trusted time, and the time of the majority of the nodes.
//! While they are far apart, data expires by the earliest and is stamped with the latest, which is safe whichever is
//! right.
//!
//! Each time is kept as an *offset* from the monotonic clock in milliseconds, so it advances without updates.

#[cfg(test)]
mod tests;

use super::Clock;
use crate::types::{Mono, Now, Wall};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::time::Duration;
use storage::checkpoint::ClockCheckpoint;

/// Times that differ by no more than this agree.
const TOLERANCE_MS: u64 = 60 * 60 * 1000;
/// The running time after which a doubted system clock is accepted.
const CONFIRMATION_TIME: Duration = Duration::from_secs(60 * 60);
/// The offset of a node without a trusted time. It is before all timestamps, so nothing expires.
const UNKNOWN: i64 = i64::MIN;

/// The clock of another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockReading {
    pub system: Wall,
    pub trusted: Option<Wall>,
}

/// The reason why the system clock is not trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockDoubt {
    /// Negative if the system clock is behind.
    pub ahead_ms: i64,
    /// The majority of the nodes disagrees, so waiting does not end the doubt.
    pub is_outvoted: bool,
}

/// The offsets that the guard publishes. Each reading is compared with them, so a jump is ignored even before the guard
/// has seen it.
#[derive(Debug, Default)]
pub(super) struct TimeBounds {
    earliest: AtomicI64,
    latest: AtomicI64,
    deliveries: AtomicI64,
    is_outvoted: AtomicBool,
}

impl TimeBounds {
    pub fn for_timestamps(&self, now: Now) -> Now {
        Now { wall: now.wall.max(time_at(self.latest.load(Relaxed), now)), ..now }
    }

    pub fn for_expiry(&self, now: Now) -> Now {
        Now { wall: now.wall.min(time_at(self.earliest.load(Relaxed), now)), ..now }
    }

    pub fn for_deliveries(&self, now: Now) -> Now {
        Now { wall: now.wall.min(time_at(self.deliveries.load(Relaxed), now)), ..now }
    }

    pub fn trusted(&self, now: Now) -> Option<Wall> {
        let earliest = self.earliest.load(Relaxed);
        (earliest != UNKNOWN).then(|| time_at(earliest, now))
    }

    pub fn doubt(&self, now: Now) -> Option<ClockDoubt> {
        let times = [self.trusted(now)?, self.for_timestamps(now).wall];
        let other = times.into_iter().find(|time| *time != now.wall)?;
        let ahead_ms = now.wall.unix_ms().saturating_sub(other.unix_ms());
        Some(ClockDoubt { ahead_ms, is_outvoted: self.is_outvoted.load(Relaxed) })
    }
}

/// Decides which time a node trusts. Its methods take readings of [`Clock::system_now`].
#[derive(Debug)]
pub struct ClockGuard {
    clock: Clock,
    bounds: &'static TimeBounds,
    trusted: Option<i64>,
    /// The offset of the majority, while the system clock disagrees with it.
    majority: Option<i64>,
    /// The offset of the system clock at startup, until that clock is trusted for the first time.
    at_start: Option<i64>,
    jump: Option<Jump>,
}

/// A system clock that disagrees with the trusted time.
#[derive(Clone, Copy, Debug)]
struct Jump {
    offset: i64,
    confirmed_at: Mono,
}

impl ClockGuard {
    /// Guards a copy of `clock`. Nothing expires before [`Self::resume`] or [`Self::compare`].
    pub fn new(mut clock: Clock) -> ClockGuard {
        // 32 bytes for each start of a node keep `Clock` a `Copy` type. Simulated nodes would share a static.
        let bounds: &TimeBounds = Box::leak(Box::default());
        clock.bounds = Some(bounds);
        let at_start = Some(offset(Clock::wall(), clock.mono()));
        let guard = ClockGuard { clock, bounds, trusted: None, majority: None, at_start, jump: None };
        guard.publish();
        guard
    }

    pub fn clock(&self) -> Clock {
        self.clock
    }

    /// Continues from the previous process. A long stop cannot be told from a jump.
    pub fn resume(&mut self, stored: ClockCheckpoint, now: Now) {
        let confirmed_at = now.mono.plus(CONFIRMATION_TIME.saturating_sub(stored.doubted));
        self.jump = Some(Jump { offset: offset(now.wall, now.mono), confirmed_at });
        self.begin(offset(stored.trusted, now.mono), now);
    }

    /// For a node with records but no checkpoint. A record can raise a doubt, but cannot confirm the clock that may
    /// have stamped it.
    pub fn resume_from_record(&mut self, newest: Wall, now: Now) {
        if now.wall.since(newest) > Duration::from_millis(TOLERANCE_MS) {
            self.begin(offset(newest, now.mono), now);
        }
    }

    fn begin(&mut self, trusted: i64, now: Now) {
        self.trusted = Some(offset(time_at(trusted, now), now.mono));
        self.observe(now);
    }

    /// Notes a jump of the system clock, or its correction. Each further jump starts a new wait.
    pub fn observe(&mut self, now: Now) {
        let own = offset(now.wall, now.mono);
        self.majority.take_if(|majority| agree(*majority, own));
        match self.trusted {
            Some(trusted) if agree(trusted, own) => (self.jump, self.at_start) = (None, None),
            Some(_) if self.jump.is_none_or(|jump| !agree(jump.offset, own)) => {
                self.jump = Some(Jump { offset: own, confirmed_at: now.mono.plus(CONFIRMATION_TIME) });
            }
            _ => {}
        }
        self.publish();
    }

    /// Compares the system clock with those of the other nodes; a single node passes none. Only this accepts a jump, so
    /// neither a restart nor a network partition evades the majority.
    pub fn compare(&mut self, others: &[ClockReading], now: Now) {
        let system_times = || others.iter().map(|other| other.system).chain([now.wall]);
        self.majority = Some(offset(lower_median(system_times()), now.mono));
        if self.trusted.is_none() {
            let times = others.iter().map(|other| other.trusted.unwrap_or(other.system));
            self.begin(offset(lower_median(times.chain([now.wall])), now.mono), now);
        }
        self.observe(now);
        let agrees = |time: &Wall| agree(time.unix_ms(), now.wall.unix_ms());
        let has_majority = 2 * system_times().filter(agrees).count() > others.len() + 1;
        // Nodes that kept running show that a gap was a stop of this node, and no jump.
        let is_known =
            2 * others.iter().filter_map(|other| other.trusted).filter(agrees).count() > others.len();
        if has_majority && self.jump.is_some_and(|jump| is_known || jump.confirmed_at <= now.mono) {
            self.begin(offset(now.wall, now.mono), now);
        }
    }

    /// The state for [`Self::resume`]. `None` without a trusted time.
    pub fn checkpoint(&self, now: Now) -> Option<ClockCheckpoint> {
        let left = self.jump.map_or(CONFIRMATION_TIME, |jump| jump.confirmed_at.since(now.mono));
        Some(ClockCheckpoint {
            trusted: self.bounds.trusted(now)?,
            doubted: CONFIRMATION_TIME.saturating_sub(left),
        })
    }

    fn publish(&self) {
        let (trusted, limit) = (self.trusted.unwrap_or(UNKNOWN), self.majority.unwrap_or(i64::MAX));
        self.bounds.earliest.store(trusted.min(limit), Relaxed);
        self.bounds.latest.store(trusted.max(self.majority.unwrap_or(UNKNOWN)), Relaxed);
        self.bounds.deliveries.store(self.at_start.unwrap_or(trusted).min(limit), Relaxed);
        self.bounds.is_outvoted.store(self.majority.is_some(), Relaxed);
    }
}

fn offset(wall: Wall, mono: Mono) -> i64 {
    wall.unix_ms().saturating_sub_unsigned(mono.ms())
}

/// The time with this offset, or the system clock's if they agree.
fn time_at(offset: i64, now: Now) -> Wall {
    let unix_ms = offset.saturating_add_unsigned(now.mono.ms()).max(0);
    if agree(unix_ms, now.wall.unix_ms()) { now.wall } else { Wall::from_unix_ms(unix_ms) }
}

fn agree(one_ms: i64, other_ms: i64) -> bool {
    one_ms.abs_diff(other_ms) <= TOLERANCE_MS
}

/// In a tie the earlier time wins, which deletes less. `times` must not be empty.
fn lower_median(times: impl Iterator<Item = Wall>) -> Wall {
    let mut times: Vec<_> = times.collect();
    times.sort_unstable();
    times[(times.len() - 1) / 2]
}
