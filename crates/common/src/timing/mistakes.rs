//! Valid records of a schedule topic that are probably not delivered when their producer intends.

use super::{DELAY, DELIVER_AT, is_due_header, text};
use std::ops::RangeInclusive;
use storage::batch::Header;
use thiserror::Error;

/// The delay header of RabbitMQ, and likely misspellings of those of Drave.
const FOREIGN_HEADERS: &[&str] = &["x-delay", "drave.delay", "drave.deliver.at.ms", "drave.deliver_at"];
/// The years 2001 to 5138 in seconds. In milliseconds, they are the years 1970 to 1973.
const SECONDS: RangeInclusive<i64> = 1_000_000_000..=100_000_000_000;
/// The year 2001 in microseconds. In milliseconds, it is the year 33658.
const MIN_MICROSECONDS: i64 = 1_000_000_000_000_000;

/// A due time that a schedule topic accepts, and that is past whenever `due` is.
pub fn acceptable_due(due: i64) -> i64 {
    if SECONDS.contains(&due) { 0 } else { due.max(0) }
}

/// The time that a producer has meant by a timestamp, even if it has sent seconds.
pub fn meant_time(timestamp: i64) -> i64 {
    if SECONDS.contains(&timestamp) { timestamp * 1000 } else { timestamp }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum TimingMistake {
    #[error("the header {0}, which has no effect")]
    ForeignHeader(&'static str),
    #[error("drave.delay.ms, but no timestamp at which the delay could begin")]
    NoTimestamp,
    /// Produce refuses such a record.
    #[error("a due time in 1970, so its drave.deliver.at or its timestamp is probably in seconds")]
    Seconds,
    #[error("a drave.deliver.at beyond the year 30000, which is probably in microseconds or nanoseconds")]
    Microseconds,
}

impl TimingMistake {
    pub(super) fn of(timestamp: i64, headers: &[Header<'_>]) -> Option<TimingMistake> {
        let Some(&(name, value)) = headers.iter().rfind(|(name, _)| is_due_header(name)) else {
            let is_present = |foreign: &&str| {
                headers.iter().any(|(name, _)| name.eq_ignore_ascii_case(foreign.as_bytes()))
            };
            return FOREIGN_HEADERS.iter().copied().find(is_present).map(TimingMistake::ForeignHeader);
        };
        if name == DELAY && SECONDS.contains(&timestamp) {
            return Some(TimingMistake::Seconds);
        }
        if name != DELIVER_AT {
            return (name == DELAY && timestamp < 0).then_some(TimingMistake::NoTimestamp);
        }
        let written = std::str::from_utf8(value?).ok()?.trim();
        match written.parse().ok().or_else(|| text::instant(written))? {
            due if SECONDS.contains(&due) => Some(TimingMistake::Seconds),
            MIN_MICROSECONDS.. => Some(TimingMistake::Microseconds),
            _ => None,
        }
    }

    pub fn consequence(self) -> &'static str {
        match self {
            TimingMistake::Microseconds => "these records stay pending until they are cancelled",
            _ => "these records are delivered at once",
        }
    }

    pub fn remedy(self) -> &'static str {
        match self {
            TimingMistake::ForeignHeader(_) => "let the producer set drave.delay.ms or drave.deliver.at",
            TimingMistake::NoTimestamp => "let the producer set a timestamp or drave.deliver.at",
            _ => "let the producer set drave.deliver.at in milliseconds since the Unix epoch",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::TimingMistake::*;
    use super::*;

    #[test]
    fn a_time_that_has_no_effect_or_the_wrong_unit_is_noticed() {
        for (timestamp, name, value, expected) in [
            (1_000, "X-Delay", "5000", Some(ForeignHeader("x-delay"))),
            (1_000, "drave.delay", "1h", Some(ForeignHeader("drave.delay"))),
            (-1, "drave.delay.ms", "1h", Some(NoTimestamp)),
            (1_000, "drave.deliver.at", "1800000000", Some(Seconds)),
            (1_000, "drave.deliver.at", "1800000000000000", Some(Microseconds)),
            (-1, "drave.deliver.at", "1800000000000", None),
            (1_000, "drave.deliver.at", "0", None),
            (1_000, "drave.delay.ms", "1h", None),
            (-1, "trace", "1h", None),
        ] {
            let headers = [(name.as_bytes(), Some(value.as_bytes()))];
            assert_eq!(TimingMistake::of(timestamp, &headers), expected, "{name}={value}");
        }
    }
}
