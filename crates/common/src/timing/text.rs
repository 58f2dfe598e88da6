//! Times as people and programs write them. Results are in milliseconds, rounded up so that nothing happens early.

use chrono::DateTime;

const SECOND: i64 = 1_000;
const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;
const WEEK: i64 = 7 * DAY;

/// Units in descending order. Months and years have no fixed length.
type Units = &'static [(&'static str, i64)];
const UNITS: Units =
    &[("w", WEEK), ("d", DAY), ("h", HOUR), ("min", MINUTE), ("m", MINUTE), ("s", SECOND), ("ms", 1)];
const ISO_DATE_UNITS: Units = &[("W", WEEK), ("D", DAY)];
const ISO_TIME_UNITS: Units = &[("H", HOUR), ("M", MINUTE), ("S", SECOND)];

/// A time in 1973. A smaller number with a fraction is almost certainly in seconds, as from Python's `time.time()`.
const EARLIEST_FRACTIONAL: i64 = 100_000_000_000;

/// Parses `3600000`, `3600000.0`, `3.6E6`, `1h`, `1h30m` or `PT1H`.
pub(super) fn duration(text: &str) -> Option<i64> {
    if text.is_empty() || text.ends_with(['P', 'T']) {
        return None;
    }
    if let Some(period) = text.strip_prefix('P') {
        let (date, time) = period.split_once('T').unwrap_or((period, ""));
        return sum(date, ISO_DATE_UNITS)?.checked_add(sum(time, ISO_TIME_UNITS)?);
    }
    whole(text).or_else(|| decimal(text, 1)).or_else(|| sum(text, UNITS))
}

/// Parses milliseconds since the epoch, or RFC 3339.
pub(super) fn instant(text: &str) -> Option<i64> {
    let fractional = || decimal(text, 1).filter(|ms| *ms >= EARLIEST_FRACTIONAL);
    whole(text).or_else(fractional).or_else(|| {
        let time = DateTime::parse_from_rfc3339(text).ok()?;
        let has_fraction = !time.timestamp_subsec_nanos().is_multiple_of(1_000_000);
        Some((time.timestamp_millis() + i64::from(has_fraction)).max(0))
    })
}

fn whole(text: &str) -> Option<i64> {
    text.parse().ok().filter(|number| *number >= 0)
}

/// Multiplies a decimal number by `unit`, without the rounding errors of floating point.
fn decimal(text: &str, unit: i64) -> Option<i64> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (integer, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    if integer.is_empty() && fraction.is_empty() {
        return None;
    }
    let append = |number: u128, digit: char| number.checked_mul(10)?.checked_add(digit.to_digit(10)?.into());
    let scaled = integer.chars().chain(fraction.chars()).try_fold(0, append)?.checked_mul(unit as u128)?;
    let exponent = exponent.parse::<i32>().ok()?.checked_sub(fraction.len().try_into().ok()?)?;
    let power = 10_u128.checked_pow(exponent.unsigned_abs())?;
    let ms = if exponent < 0 { scaled.div_ceil(power) } else { scaled.checked_mul(power)? };
    ms.try_into().ok()
}

/// Adds up numbers with units, which must be in descending order.
fn sum(mut text: &str, units: Units) -> Option<i64> {
    let mut units = units.iter();
    let mut total = 0_i64;
    while !text.is_empty() {
        let (number, with_unit) = text.split_at(text.find(char::is_alphabetic)?);
        text = with_unit.trim_start_matches(char::is_alphabetic);
        let name = &with_unit[..with_unit.len() - text.len()];
        let (_, unit) = units.find(|(known, _)| *known == name)?;
        total = total.checked_add(decimal(number.trim(), *unit)?)?;
    }
    Some(total)
}
