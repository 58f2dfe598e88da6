//! Times as people and programs write them. Results are in milliseconds, rounded up so that nothing happens early.

use chrono::DateTime;
use config::{parse_duration, parse_milliseconds};
use std::time::Duration;

/// A time in 1973. A smaller number with a fraction is almost certainly in seconds, as from Python's `time.time()`.
const EARLIEST_FRACTIONAL: i64 = 100_000_000_000;

pub(super) fn duration(text: &str) -> Option<i64> {
    whole(text).or_else(|| in_ms(parse_duration(text)?))
}

/// Parses milliseconds since the epoch, or RFC 3339.
pub(super) fn instant(text: &str) -> Option<i64> {
    let fractional = || in_ms(parse_milliseconds(text)?).filter(|ms| *ms >= EARLIEST_FRACTIONAL);
    whole(text).or_else(fractional).or_else(|| {
        let time = DateTime::parse_from_rfc3339(text).ok()?;
        let has_fraction = !time.timestamp_subsec_nanos().is_multiple_of(1_000_000);
        Some((time.timestamp_millis() + i64::from(has_fraction)).max(0))
    })
}

fn whole(text: &str) -> Option<i64> {
    text.parse().ok().filter(|number| *number >= 0)
}

fn in_ms(duration: Duration) -> Option<i64> {
    duration.as_millis().try_into().ok()
}
