//! The guard of a node's wall clock. The system clock may be wrong by days, and deleted data cannot be restored.
//!
//! A node goes by its system clock, or by that of the majority if it is outvoted. The *trusted time* advances only by
//! what the node sees pass. While the two are far apart, a [`DeletionHold`] applies. Restored
//! metadata has the same hold, with a trusted time at which nothing has expired.
//!
//! Each time is kept as an *offset* from the monotonic clock in milliseconds, so it advances without updates.

#[cfg(test)]
mod tests;

use super::Clock;
use crate::types::{Mono, Now, Wall};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use storage::checkpoint::ClockCheckpoint;

/// Times that differ by no more than this agree.
const TOLERANCE_MS: u64 = 60 * 60 * 1000;
/// The running time after which a doubted system clock is accepted.
const CONFIRMATION_TIME: Duration = Duration::from_secs(60 * 60);
/// A jump is noticed with a delay, and the clocks of producers differ a little.
const JUMP_MARGIN: Duration = Duration::from_secs(60);
/// No offset. It is before all timestamps, so nothing expires without a trusted time.
const UNKNOWN: i64 = i64::MIN;
const NEVER: Wall = Wall::from_unix_ms(i64::MAX);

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

/// The time by which data is deleted: it advances only with elapsed time.
#[derive(Clone, Copy, Debug)]
pub struct DeletionHold {
    /// See [`Clock::agreed_now`].
    pub now: Wall,
    pub trusted: Wall,
    /// Timestamps from here on come from the later of the two times.
    pub later_from: Wall,
    /// The trusted time of a jump in the running node. Later timestamps are from after it, whichever clock made them.
    pub jumped_at: Wall,
    /// The settings may be outdated, so not even a limit of size applies.
    pub is_total: bool,
}

impl DeletionHold {
    /// Holds nothing back.
    pub const fn none(now: Wall) -> DeletionHold {
        DeletionHold { now, trusted: now, later_from: now, jumped_at: now, is_total: false }
    }

    /// The time that is safe for any data.
    pub fn earlier(self) -> Wall {
        self.now.min(self.trusted)
    }

    /// The time for data without a timestamp before `oldest`, which is not called while the clock is trusted.
    pub fn time_for(self, oldest: impl FnOnce() -> Option<i64>) -> Wall {
        let is_later = self.now != self.trusted && oldest() >= Some(self.later_from.unix_ms());
        if is_later { self.now.max(self.trusted) } else { self.earlier() }
    }
}

/// The guard's offsets. Each reading of the system clock is compared with them, so a jump is ignored even before the
/// guard has seen it.
#[derive(Debug)]
pub(super) struct ClockOffsets {
    trusted: AtomicI64,
    /// Known while the system clock disagrees with it.
    majority: AtomicI64,
    /// That of the system clock at startup, until this clock is trusted for the first time.
    at_start: AtomicI64,
    /// The monotonic time at which the doubt may end. `u64::MAX` without a jump.
    confirmed_at: AtomicU64,
    /// See [`ClockGuard::hold_all`].
    pub holds_all: AtomicBool,
}

impl ClockOffsets {
    pub fn is_outvoted(&self) -> bool {
        self.majority.load(Relaxed) != UNKNOWN
    }

    pub fn agreed(&self, now: Now) -> Now {
        if self.is_outvoted() { Now { wall: time_at(self.majority.load(Relaxed), now), ..now } } else { now }
    }

    pub(crate) fn for_timestamps(&self, now: Now) -> Now {
        let now = self.agreed(now);
        Now { wall: now.wall.max(time_at(self.trusted.load(Relaxed), now)), ..now }
    }

    pub(crate) fn for_deliveries(&self, now: Now) -> Now {
        let (now, steady) = (self.agreed(now), self.at_start.load(Relaxed).max(self.trusted.load(Relaxed)));
        Now { wall: now.wall.min(time_at(steady, now)), ..now }
    }

    pub fn hold(&self, now: Now) -> DeletionHold {
        let now = self.agreed(now);
        if self.holds_all.load(Relaxed) {
            return DeletionHold {
                now: now.wall,
                trusted: Wall::from_unix_ms(0),
                later_from: NEVER,
                jumped_at: NEVER,
                is_total: true,
            };
        }
        let trusted = time_at(self.trusted.load(Relaxed), now);
        let later_from = if trusted > now.wall {
            now.wall.plus(trusted.since(now.wall) / 2)
        } else {
            // Earlier timestamps may come from right clocks, and be new.
            now.wall.minus(self.doubted(now) + JUMP_MARGIN)
        };
        let later_from = if self.trusted.load(Relaxed) == UNKNOWN { NEVER } else { later_from };
        let jumped_at =
            if self.at_start.load(Relaxed) == UNKNOWN { trusted.minus(self.doubted(now)) } else { NEVER };
        DeletionHold { now: now.wall, trusted, later_from, jumped_at, is_total: false }
    }

    /// The running time since the jump, up to [`CONFIRMATION_TIME`].
    fn doubted(&self, now: Now) -> Duration {
        CONFIRMATION_TIME.saturating_sub(Mono::from_ms(self.confirmed_at.load(Relaxed)).since(now.mono))
    }

    pub fn trusted(&self, now: Now) -> Option<Wall> {
        (self.trusted.load(Relaxed) != UNKNOWN).then(|| {
            let trusted = time_at(self.trusted.load(Relaxed), now);
            if self.is_outvoted() { trusted.min(self.agreed(now).wall) } else { trusted }
        })
    }

    pub fn trust(&self, wall: Wall, now: Now) {
        self.trusted.store(offset(wall, now.mono), Relaxed);
    }

    pub fn doubt(&self, now: Now) -> Option<ClockDoubt> {
        let other = [self.agreed(now).wall, self.trusted(now)?].into_iter().find(|time| *time != now.wall)?;
        let ahead_ms = now.wall.unix_ms().saturating_sub(other.unix_ms());
        Some(ClockDoubt { ahead_ms, is_outvoted: self.is_outvoted() })
    }
}

/// Decides which time a node trusts. Its methods take readings of [`Clock::system_now`].
#[derive(Debug)]
pub struct ClockGuard {
    clock: Clock,
    offsets: &'static ClockOffsets,
    /// The offset of a system clock that disagrees with the trusted time.
    jump: Option<i64>,
}

impl ClockGuard {
    /// Guards a copy of `clock`. Nothing expires before [`Self::resume`] or [`Self::compare`].
    pub fn new(mut clock: Clock) -> ClockGuard {
        // 32 bytes for each start of a node keep `Clock` a `Copy` type. Simulated nodes would share a static.
        let offsets: &ClockOffsets = Box::leak(Box::new(ClockOffsets {
            trusted: UNKNOWN.into(),
            majority: UNKNOWN.into(),
            at_start: offset(Clock::wall(), clock.mono()).into(),
            confirmed_at: u64::MAX.into(),
            holds_all: false.into(),
        }));
        clock.offsets = Some(offsets);
        ClockGuard { clock, offsets, jump: None }
    }

    pub fn clock(&self) -> Clock {
        self.clock
    }

    /// Holds back all deletions by settings, for as long as those may be outdated.
    pub fn hold_all(&self, is_held: bool) {
        self.offsets.holds_all.store(is_held, Relaxed);
    }

    /// Continues from the previous process. A long stop cannot be told from a jump.
    pub fn resume(&mut self, stored: ClockCheckpoint, now: Now) {
        self.begin_wait(CONFIRMATION_TIME.saturating_sub(stored.doubted), now);
        self.offsets.trust(stored.trusted, now);
        self.observe(now);
    }

    fn begin_wait(&mut self, wait: Duration, now: Now) {
        self.jump = Some(offset(now.wall, now.mono));
        self.offsets.confirmed_at.store(now.mono.plus(wait).ms(), Relaxed);
    }

    /// Counts a suspend of the machine, in which the monotonic clock pauses, as elapsed time.
    pub fn add_suspend(&mut self, ms: i64) {
        for offset in [&self.offsets.trusted, &self.offsets.majority, &self.offsets.at_start] {
            _ = offset.try_update(Relaxed, Relaxed, |old| (old != UNKNOWN).then(|| old.saturating_add(ms)));
        }
        self.jump = self.jump.map(|jump| jump.saturating_add(ms));
    }

    /// Notes a jump of the system clock, or its correction. Each further jump starts a new wait.
    pub fn observe(&mut self, now: Now) {
        let (own, offsets) = (offset(now.wall, now.mono), self.offsets);
        if agree(offsets.majority.load(Relaxed), own) {
            offsets.majority.store(UNKNOWN, Relaxed);
        }
        if agree(offsets.trusted.load(Relaxed), own) {
            // Small steps, such as the pauses of a virtual machine, must not add up to a jump.
            offsets.trust(now.wall, now);
            offsets.at_start.store(UNKNOWN, Relaxed);
            offsets.confirmed_at.store(u64::MAX, Relaxed);
            self.jump = None;
        } else if offsets.trusted(now).is_some() && self.jump.is_none_or(|jump| !agree(jump, own)) {
            self.begin_wait(CONFIRMATION_TIME, now);
        }
    }

    /// Compares the system clock with those of the other nodes; a single node passes none. Only this and
    /// [`Clock::confirm`] accept a jump, so neither a restart nor a network partition evades the majority.
    pub fn compare(&mut self, others: &[ClockReading], now: Now) {
        let agrees = |time: &Wall| agree(time.unix_ms(), now.wall.unix_ms());
        let system_times = || others.iter().map(|other| other.system).chain([now.wall]);
        let majority = Some(lower_median(system_times())).filter(|time| !agrees(time));
        self.offsets.majority.store(majority.map_or(UNKNOWN, |time| offset(time, now.mono)), Relaxed);
        if self.offsets.trusted(now).is_none() {
            let times = others.iter().map(|other| other.trusted.unwrap_or(other.system));
            self.offsets.trust(lower_median(times.chain([now.wall])), now);
        }
        self.observe(now);
        let has_majority = 2 * system_times().filter(agrees).count() > others.len() + 1;
        // Nodes that kept running show that a gap was a stop of this node, and no jump.
        let is_known =
            2 * others.iter().filter_map(|other| other.trusted).filter(agrees).count() > others.len();
        if has_majority && (is_known || self.offsets.doubted(now) == CONFIRMATION_TIME) {
            self.offsets.trust(now.wall, now);
            self.observe(now);
        }
    }

    /// The state for [`Self::resume`]. `None` without a trusted time.
    pub fn checkpoint(&self, now: Now) -> Option<ClockCheckpoint> {
        Some(ClockCheckpoint { trusted: self.offsets.trusted(now)?, doubted: self.offsets.doubted(now) })
    }
}

fn offset(wall: Wall, mono: Mono) -> i64 {
    wall.unix_ms().saturating_sub_unsigned(mono.ms())
}

/// The time with this offset, or that of `now` if they agree.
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
