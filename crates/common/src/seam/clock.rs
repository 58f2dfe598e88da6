//! Clocks.

use super::clock_guard::{ClockDoubt, ClockOffsets, ClockReading, DeletionHold};
use crate::types::{Mono, Now, Wall};
use rustix::time::{ClockId, clock_gettime};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::Instant;

/// Reads the monotonic clock and the wall clock. The former is tokio's, so that a paused runtime also pauses it.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    origin: Instant,
    first: Mono,
    /// `None` without a [`super::ClockGuard`].
    pub(super) offsets: Option<&'static ClockOffsets>,
}

impl Clock {
    /// A clock that trusts the system clock. That of a node comes from its [`super::ClockGuard`].
    pub fn start() -> Clock {
        Clock { origin: Instant::now(), first: first_reading(), offsets: None }
    }

    /// The time for timestamps. It does not follow a system clock that is far behind, because the stamped data would
    /// expire early. Deletions need [`Clock::for_expiry`].
    pub fn now(&self) -> Now {
        let now = self.system_now();
        self.offsets.map_or(now, |offsets| offsets.for_timestamps(now))
    }

    /// The system clock, or that of the majority while this node is outvoted.
    pub fn agreed_now(&self) -> Now {
        let now = self.system_now();
        self.offsets.map_or(now, |offsets| offsets.agreed(now))
    }

    /// The times by which data is deleted at a reading of [`Clock::now`].
    pub fn hold(&self, now: Now) -> DeletionHold {
        let hold = |offsets: &ClockOffsets| offsets.hold(Now { wall: now.wall.min(wall()), ..now });
        self.offsets.map_or(DeletionHold::none(now.wall), hold)
    }

    /// Converts a reading to the time by which any data may be deleted.
    pub fn for_expiry(&self, now: Now) -> Now {
        Now { wall: self.hold(now).earlier(), ..now }
    }

    /// Whether deletions that depend on no time are held back too.
    pub fn holds_all(&self) -> bool {
        self.offsets.is_some_and(|offsets| offsets.holds_all.load(std::sync::atomic::Ordering::Relaxed))
    }

    /// Trusts the system clock on an administrator's word. Returns `false` if the node is outvoted.
    pub fn confirm(&self) -> bool {
        let now = self.system_now();
        let Some(offsets) = self.offsets else { return true };
        let is_agreed = offsets.agreed(now) == now;
        if is_agreed {
            offsets.trust(now.wall, now);
        }
        is_agreed
    }

    /// The time for which the machine was suspended since its boot, in milliseconds.
    pub fn suspended_ms() -> i64 {
        #[cfg(feature = "simulation")]
        if super::simulation::host().is_some() {
            return 0;
        }
        kernel_clock_ms(ClockId::Boottime) - kernel_clock_ms(ClockId::Monotonic)
    }

    /// How far [`Clock::for_expiry`] is behind a reading. Zero while the system clock is trusted.
    pub fn expiry_lag(&self, now: Now) -> Duration {
        now.wall.since(self.for_expiry(now).wall)
    }

    /// Both clocks, without the guard.
    pub fn system_now(&self) -> Now {
        Now { mono: self.mono(), wall: wall() }
    }

    /// The times with which other nodes compare theirs.
    pub fn reading(&self) -> ClockReading {
        let now = self.system_now();
        ClockReading { system: now.wall, trusted: self.offsets.and_then(|offsets| offsets.trusted(now)) }
    }

    /// `None` while the system clock is trusted.
    pub fn doubt(&self) -> Option<ClockDoubt> {
        self.offsets?.doubt(self.system_now())
    }

    /// The system's wall clock alone.
    pub fn wall() -> Wall {
        wall()
    }

    pub fn mono(&self) -> Mono {
        self.mono_at(Instant::now())
    }

    /// The monotonic time at an instant that was read already.
    pub fn mono_at(&self, instant: Instant) -> Mono {
        self.first.plus(instant.duration_since(self.origin))
    }

    /// The next multiple of `period` since the start of this clock. Periodic tasks wait for it instead of sleeping for
    /// `period`, so that an idle node wakes up once for all of them.
    pub fn next_tick(&self, period: Duration) -> Instant {
        let elapsed_ms = self.origin.elapsed().as_millis() as u64;
        let tick_ms = (elapsed_ms + 1).checked_next_multiple_of(period.as_millis() as u64);
        self.origin + Duration::from_millis(tick_ms.unwrap_or(elapsed_ms))
    }
}

fn first_reading() -> Mono {
    #[cfg(feature = "simulation")]
    if let Some(host) = super::simulation::host() {
        return host.first_reading();
    }
    Mono::FIRST
}

fn kernel_clock_ms(id: ClockId) -> i64 {
    let time = clock_gettime(id);
    time.tv_sec * 1000 + time.tv_nsec / 1_000_000
}

/// The wall clock; readings before 1970 count as 1970.
fn wall() -> Wall {
    #[cfg(feature = "simulation")]
    if let Some(host) = super::simulation::host() {
        return host.wall();
    }
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Wall::from_unix_ms(since_epoch.as_millis() as i64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    #[tokio::test(start_paused = true)]
    async fn tasks_that_begin_at_different_times_get_the_same_ticks() {
        let clock = Clock::start();
        let tick = |period| (clock.next_tick(Duration::from_millis(period)) - clock.origin).as_millis();
        assert_eq!([tick(500), tick(1000)], [500, 1000]);
        advance(Duration::from_millis(700)).await;
        assert_eq!([tick(500), tick(1000), tick(0)], [1000, 1000, 700]);
        advance(Duration::from_millis(300)).await;
        assert_eq!([tick(500), tick(1000)], [1500, 2000]);
    }
}
