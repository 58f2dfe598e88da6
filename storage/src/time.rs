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
}
