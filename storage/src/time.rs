//! The monotonic clock and the wall clock. Their values do not convert into each other.

use std::time::Duration;

/// A reading of the monotonic clock, for sessions, deadlines and lag. Only readings of the same process are comparable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Mono {
    ms: u64,
}

/// A reading of the wall clock, for timestamps in records. May jump forward and backward.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Wall {
    unix_ms: i64,
}

/// One reading of both clocks, taken at the outermost layer and passed down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    pub mono: Mono,
    pub wall: Wall,
}

impl Mono {
    /// The first reading of a process. It is far from 0, so that a calculation in a wrong unit fails at once, not only
    /// on nodes that have run for weeks.
    pub const FIRST: Mono = Mono { ms: 30 * 24 * 60 * 60 * 1000 };
    /// Before every reading.
    pub const MIN: Mono = Mono { ms: 0 };
    /// After every reading.
    pub const MAX: Mono = Mono { ms: u64::MAX };

    pub const fn from_ms(ms: u64) -> Mono {
        Mono { ms }
    }

    pub const fn ms(self) -> u64 {
        self.ms
    }

    /// The time `delay` from here.
    pub fn plus(self, delay: Duration) -> Mono {
        Mono { ms: self.ms.saturating_add(delay.as_millis() as u64) }
    }

    /// The time since `earlier`, zero if `earlier` is in the future.
    pub fn since(self, earlier: Mono) -> Duration {
        Duration::from_millis(self.ms.saturating_sub(earlier.ms))
    }
}

impl Wall {
    pub const fn from_unix_ms(unix_ms: i64) -> Wall {
        Wall { unix_ms }
    }

    /// Milliseconds since the Unix epoch, as in records.
    pub const fn unix_ms(self) -> i64 {
        self.unix_ms
    }

    /// The time `delay` from here.
    pub fn plus(self, delay: Duration) -> Wall {
        Wall { unix_ms: self.unix_ms.saturating_add(as_ms(delay)) }
    }

    /// The time `age` before this one.
    pub fn minus(self, age: Duration) -> Wall {
        Wall { unix_ms: self.unix_ms.saturating_sub(as_ms(age)) }
    }

    /// The time since `earlier`, zero if the clock was set back.
    pub fn since(self, earlier: Wall) -> Duration {
        Duration::from_millis(self.unix_ms.saturating_sub(earlier.unix_ms).max(0) as u64)
    }
}

fn as_ms(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

impl Now {
    /// Both clocks after the same `delay`.
    pub fn plus(self, delay: Duration) -> Now {
        Now { mono: self.mono.plus(delay), wall: self.wall.plus(delay) }
    }

    /// How far the wall clock has advanced relative to the monotonic clock since `earlier`, in milliseconds. Negative
    /// if it was set back.
    fn gained_ms_since(self, earlier: Now) -> i64 {
        let passed = as_ms(self.mono.since(earlier.mono));
        self.wall.unix_ms.saturating_sub(earlier.wall.unix_ms).saturating_sub(passed)
    }
}

/// The clock for expiry. A wall clock may jump forward by days, rightly or not, and deleted data cannot be restored. A
/// jump therefore counts only after [`ExpiryClock::JUMP_CONFIRMATION_MS`]. The same applies to a clock that is far
/// ahead of the newest known record.
///
/// For programs that use this crate alone. A node has `seam::ClockGuard` instead, which also survives restarts.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExpiryClock {
    /// The last trusted reading.
    trusted: Now,
    /// The first reading after an unconfirmed jump.
    suspect: Option<Now>,
}

impl ExpiryClock {
    /// The jump that is accepted at once, and the time after which a larger one is accepted.
    const JUMP_CONFIRMATION_MS: i64 = 60 * 60 * 1000;

    /// Starts with the time of the newest known record.
    pub fn begin(newest: Option<Wall>, now: Now) -> ExpiryClock {
        let wall = newest.unwrap_or(now.wall);
        let mut calendar = ExpiryClock { trusted: Now { wall, ..now }, suspect: None };
        calendar.time(now);
        calendar
    }

    /// The current time for expiry, at most the wall clock's.
    pub fn time(&mut self, now: Now) -> Wall {
        let ahead = now.gained_ms_since(self.trusted);
        if ahead > Self::JUMP_CONFIRMATION_MS && !self.is_confirmed(now) {
            return Wall { unix_ms: now.wall.unix_ms - ahead };
        }
        if !(0..=Self::JUMP_CONFIRMATION_MS).contains(&ahead) {
            self.trusted = now;
        }
        self.suspect = None;
        now.wall
    }

    fn is_confirmed(&mut self, now: Now) -> bool {
        let steady =
            self.suspect.filter(|suspect| now.gained_ms_since(*suspect).abs() <= Self::JUMP_CONFIRMATION_MS);
        let suspect = *self.suspect.insert(steady.unwrap_or(now));
        as_ms(now.mono.since(suspect.mono)) >= Self::JUMP_CONFIRMATION_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = ExpiryClock::JUMP_CONFIRMATION_MS;

    #[test]
    fn forward_jumps_count_after_one_hour() {
        let at = |hours: i64, step: i64| Now {
            mono: Mono::from_ms((hours * HOUR) as u64),
            wall: Wall::from_unix_ms((hours + step) * HOUR),
        };
        let mut calendar = ExpiryClock::begin(None, at(0, 0));
        // Hours since the start, hours that the clock is ahead, and the expected hours.
        let steps = [
            (3, 0, 3),
            (4, 1, 5),
            (5, -1, 4),
            // A wrong clock that is corrected.
            (6, 99, 5),
            (7, 0, 7),
            // A clock that jumps again before it is confirmed, and is then stable.
            (8, 99, 7),
            (8, 999, 7),
            (9, 999, 1008),
            (10, 999, 1009),
        ];
        for (hours, step, expected) in steps {
            assert_eq!(calendar.time(at(hours, step)), Wall::from_unix_ms(expected * HOUR), "{hours} {step}");
        }
    }

    #[test]
    fn clocks_far_ahead_of_the_newest_record_are_not_trusted() {
        let now = Now { mono: Mono::MIN, wall: Wall::from_unix_ms(99 * HOUR) };
        let expected = |newest| ExpiryClock::begin(newest, now).time(now);
        assert_eq!(expected(None), now.wall);
        assert_eq!(expected(Some(Wall::from_unix_ms(100 * HOUR))), now.wall);
        assert_eq!(expected(Some(Wall::from_unix_ms(98 * HOUR))), now.wall);
        assert_eq!(expected(Some(Wall::from_unix_ms(7 * HOUR))), Wall::from_unix_ms(7 * HOUR));
    }
}
