//! Durations as people and programs write them, in options, settings and record headers.
//!
//! Results are rounded up to milliseconds, so that nothing happens early. Nothing allocates, because Produce parses the
//! headers of each record. No library accepts all of these spellings.

use std::time::Duration;

const SECOND: u128 = 1_000;
const MINUTE: u128 = 60 * SECOND;
const HOUR: u128 = 60 * MINUTE;
const DAY: u128 = 24 * HOUR;
const WEEK: u128 = 7 * DAY;

/// The spellings of each unit, and its milliseconds, in descending order. Months and years have no fixed length.
type Units = &'static [(&'static [&'static str], u128)];
/// Only in lower case, because `1M` could mean a month.
const UNITS: Units =
    &[(&["w"], WEEK), (&["d"], DAY), (&["h"], HOUR), (&["m", "min"], MINUTE), (&["s"], SECOND), (&["ms"], 1)];
const ISO_DATE_UNITS: Units = &[(&["W", "w"], WEEK), (&["D", "d"], DAY)];
const ISO_TIME_UNITS: Units = &[(&["H", "h"], HOUR), (&["M", "m"], MINUTE), (&["S", "s"], SECOND)];

/// Parses milliseconds (`3600000`), numbers with units (`1h30m`), or ISO 8601 (`PT1H`).
pub fn parse_duration(text: &str) -> Option<Duration> {
    let text = text.trim();
    if let Some(period) = text.strip_prefix(['P', 'p']) {
        return from_ms(iso_period(period)?);
    }
    if text.ends_with(char::is_alphabetic) {
        return from_ms(sum(text, UNITS)?);
    }
    parse_milliseconds(text)
}

/// Parses a number without a unit: `3600000`, `3600000.0` or `3.6E6`.
pub fn parse_milliseconds(text: &str) -> Option<Duration> {
    from_ms(decimal(text, 1)?)
}

/// A duration for people, rounded down: in the longest unit of which it has two at least.
pub fn duration_text(ms: u64) -> String {
    let ms = u128::from(ms);
    // Retention times are commonly shown in days, not in weeks.
    let unit = UNITS.iter().find(|(_, unit)| *unit <= DAY && ms >= 2 * unit);
    match unit {
        Some((names, unit)) => format!("{}{}", ms / unit, names[0]),
        None => format!("{ms}ms"),
    }
}

fn from_ms(ms: u128) -> Option<Duration> {
    let seconds = u64::try_from(ms / SECOND).ok()?;
    Some(Duration::from_secs(seconds) + Duration::from_millis((ms % SECOND) as u64))
}

/// The milliseconds in the text after the `P`.
fn iso_period(period: &str) -> Option<u128> {
    let (date, time) = period.split_once(['T', 't']).unwrap_or((period, ""));
    if date.is_empty() && time.is_empty() {
        return None;
    }
    sum(date, ISO_DATE_UNITS)?.checked_add(sum(time, ISO_TIME_UNITS)?)
}

/// Adds up numbers with units, which must be in descending order.
fn sum(mut text: &str, units: Units) -> Option<u128> {
    let mut units = units.iter();
    let mut total = 0_u128;
    while !text.is_empty() {
        let (number, rest) = text.split_at(text.find(is_in_unit)?);
        let (name, rest) = rest.split_at(rest.find(|c| !is_in_unit(c)).unwrap_or(rest.len()));
        let (_, unit) = units.find(|(names, _)| names.contains(&name))?;
        total = total.checked_add(decimal(number.trim(), *unit)?)?;
        text = rest;
    }
    Some(total)
}

/// An `e` begins the exponent of a number.
fn is_in_unit(c: char) -> bool {
    c.is_alphabetic() && !matches!(c, 'e' | 'E')
}

/// Multiplies a decimal number by `unit`, without the rounding errors of floating point.
fn decimal(text: &str, unit: u128) -> Option<u128> {
    let text = text.strip_prefix('+').unwrap_or(text);
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (integer, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    if integer.is_empty() && fraction.is_empty() {
        return None;
    }
    let mut digits = 0_u128;
    for digit in integer.chars().chain(fraction.chars()) {
        digits = digits.checked_mul(10)?.checked_add(digit.to_digit(10)?.into())?;
    }
    let scaled = digits.checked_mul(unit)?;
    let exponent = exponent.parse::<i32>().ok()?.checked_sub(fraction.len().try_into().ok()?)?;
    let power = 10_u128.checked_pow(exponent.unsigned_abs())?;
    if exponent < 0 { Some(scaled.div_ceil(power)) } else { scaled.checked_mul(power) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_many_spellings() {
        let table: &[(u128, &[&str])] = &[
            (0, &["0", "0s", "pt0s"]),
            (1, &["1", "1ms", "0.2", "PT0.000000001S"]),
            (HOUR, &["3600000", "+3600000", " 3600000 ", "3600000.0", "3599999.2", "3.6E6", "3.6e+06"]),
            (HOUR, &["1h", "1 h", "60m", "60min", "3600s", "0.5h30m0s"]),
            (HOUR, &["PT1H", "pt1h", "P0DT60M", "PT+1H", "PT3600.S", "PT3.6E3S"]),
            (90 * MINUTE, &["1.5h", "1h30m", "1h 30m", "PT1.5H", "PT1H30M"]),
            (WEEK, &["1w", "7d", "P1W", "p1w", "P7D", "P+7D", "P7DT"]),
            (93_784_500, &["1d2h3m4s500ms", "P1DT2H3M4.5S", "p1dt2h3m4.5s"]),
            (i64::MAX as u128 * SECOND, &["PT9223372036854775807S"]),
        ];
        for (ms, spellings) in table {
            for text in *spellings {
                assert_eq!(parse_duration(text).map(|it| it.as_millis()), Some(*ms), "{text}");
            }
        }
    }

    #[test]
    fn other_texts_are_no_durations() {
        let numbers = ["", ".", "-1", "1,5", "NaN", "inf", "1e", "1e30"];
        let with_units = ["h", "-1h", "1M", "1D", "1µs", "1h30", "1s1h", "1h1h", "99999999999999999999d"];
        let periods = ["P", "PT", "P1", "P1M", "P1H", "PT1D", "P-1D", "-PT1H", "PT1S2M", "P1D2", "PTinfS"];
        for text in numbers.iter().chain(&with_units).chain(&periods) {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }
}
