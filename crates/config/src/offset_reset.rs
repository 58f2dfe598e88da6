//! `share.auto.offset.reset`: the place in a partition where a share group begins.

use std::time::Duration;

/// The first record that a share group reads from a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoOffsetReset {
    Earliest,
    Latest,
    /// The first record that is not older than this.
    ByDuration(Duration),
}

/// Units of days, and of times of day, in seconds.
const DAYS: &[(char, u64)] = &[('d', 86_400)];
const TIMES: &[(char, u64)] = &[('h', 3_600), ('m', 60), ('s', 1)];

impl AutoOffsetReset {
    /// Parses `earliest`, `latest`, or `by_duration:` with an ISO-8601 duration, in any case.
    pub(super) fn parse(text: &str) -> Option<AutoOffsetReset> {
        match &*text.to_ascii_lowercase() {
            "earliest" => Some(AutoOffsetReset::Earliest),
            "latest" => Some(AutoOffsetReset::Latest),
            other => parse_duration(other.strip_prefix("by_duration:")?).map(AutoOffsetReset::ByDuration),
        }
    }
}

/// Parses an ISO-8601 duration of days, hours, minutes and seconds, in lower case: `p1dt2h3m4.5s`.
fn parse_duration(text: &str) -> Option<Duration> {
    let body = text.strip_prefix('p').filter(|body| !body.is_empty())?;
    match body.split_once('t') {
        None => sum_of(body, DAYS),
        Some((_, "")) => None,
        Some((days, times)) => sum_of(days, DAYS)?.checked_add(sum_of(times, TIMES)?),
    }
}

/// Adds up numbers, each with one of these units. Units may be missing, but not change places.
fn sum_of(text: &str, units: &[(char, u64)]) -> Option<Duration> {
    let mut units = units.iter();
    let mut sum = Duration::ZERO;
    for part in text.split_inclusive(|c: char| c.is_ascii_alphabetic()) {
        let mut number = part.chars();
        let unit = number.next_back()?;
        let (_, seconds) = units.find(|(name, _)| *name == unit)?;
        // Only seconds have fractions.
        let (whole, fraction) = match number.as_str().split_once('.') {
            Some((whole, fraction)) if unit == 's' => (whole, fraction),
            _ => (number.as_str(), ""),
        };
        let whole = whole.parse::<u64>().ok()?.checked_mul(*seconds)?;
        sum = sum.checked_add(Duration::new(whole, nanos(fraction)?))?;
    }
    Some(sum)
}

/// The nanoseconds in up to nine digits after the decimal point.
fn nanos(fraction: &str) -> Option<u32> {
    let is_valid = fraction.len() <= 9 && fraction.bytes().all(|byte| byte.is_ascii_digit());
    if is_valid { format!("{fraction:0<9}").parse().ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_the_units_of_java() {
        let parsed = |text: &str| match AutoOffsetReset::parse(text) {
            Some(AutoOffsetReset::ByDuration(duration)) => Some(duration.as_millis()),
            _ => None,
        };
        assert_eq!(parsed("by_duration:PT1H"), Some(3_600_000));
        assert_eq!(parsed("BY_DURATION:p1dt2h3m4.5s"), Some(93_784_500));
        assert_eq!(parsed("by_duration:P+2D"), Some(172_800_000));
        for invalid in ["", "P", "PT", "P1", "1D", "P1H", "PT1M1H", "PT1.5M", "PT-1S", "P999999999999999999D"]
        {
            assert_eq!(parsed(&format!("by_duration:{invalid}")), None, "{invalid}");
        }
    }
}
