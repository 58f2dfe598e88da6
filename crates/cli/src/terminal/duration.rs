//! Durations on the command line: `500ms`, `30s`, `5m`, `2h`, `7d`, `1w`.

use std::time::Duration;

/// The units in milliseconds, the longest first.
const UNITS: &[(&str, u64)] = &[("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];
/// Only for input: retention times are commonly shown in days.
const WEEK: (&str, u64) = ("w", 7 * 86_400_000);

/// Parses `90m` or `1h30m`. The error is a message.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let (mut rest, mut total_ms, mut last_unit_ms) = (text, 0_u64, u64::MAX);
    loop {
        let (number, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len()));
        let (unit, after) = after.split_at(after.find(|c: char| c.is_ascii_digit()).unwrap_or(after.len()));
        let unit = UNITS.iter().chain([&WEEK]).find(|(name, ms)| *name == unit && *ms < last_unit_ms);
        let (_, unit_ms) = unit.filter(|_| !number.is_empty()).ok_or(
            "expected a duration such as 30s, 5m or 1h30m: a whole number followed by ms, s, m, h, d or w",
        )?;
        let ms =
            number.parse::<u64>().ok().and_then(|number| number.checked_mul(*unit_ms)?.checked_add(total_ms));
        (rest, total_ms, last_unit_ms) = (after, ms.ok_or("the duration is too long")?, *unit_ms);
        if rest.is_empty() {
            return Ok(Duration::from_millis(total_ms));
        }
    }
}

/// A duration for people, rounded down: in the longest unit of which it has two at least.
pub fn duration_text(ms: u64) -> String {
    let unit = UNITS.iter().find(|(_, unit_ms)| ms >= 2 * unit_ms);
    unit.map_or(format!("{ms}ms"), |(name, unit_ms)| format!("{}{name}", ms / unit_ms))
}

/// Parses a duration as Java writes it: `P1DT2H30M`. The error is a message.
pub fn parse_iso_duration(text: &str) -> Result<Duration, String> {
    let expected = || "expected a duration in the format PnDTnHnMnS".to_owned();
    let text = text.to_ascii_uppercase();
    let (days, time) =
        text.strip_prefix('P').ok_or_else(expected)?.split_once('T').unwrap_or((&text[1..], ""));
    let mut total_ms = 0_f64;
    let mut parts = 0;
    for (mut rest, units) in [(days, &[('D', 86_400_000.0)][..]), (time, TIME_UNITS)] {
        for (unit, unit_ms) in units {
            let Some((number, after)) = rest.split_once(*unit) else { continue };
            let is_number = number.starts_with(|c: char| c.is_ascii_digit());
            let number: f64 = number.parse().ok().filter(|_| is_number).ok_or_else(expected)?;
            (total_ms, parts, rest) = (total_ms + number * unit_ms, parts + 1, after);
        }
        if !rest.is_empty() {
            return Err(expected());
        }
    }
    if parts == 0 { Err(expected()) } else { Ok(Duration::from_millis(total_ms as u64)) }
}

/// The units after the `T` of a duration, in milliseconds.
const TIME_UNITS: &[(char, f64)] = &[('H', 3_600_000.0), ('M', 60_000.0), ('S', 1_000.0)];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_of_java_are_read() {
        assert_eq!(parse_iso_duration("P1DT2H3M4.5S"), Ok(Duration::from_millis(93_784_500)));
        assert_eq!(parse_iso_duration("pt0s"), Ok(Duration::ZERO));
        for text in ["", "P", "PT", "1D", "P1H", "PT1D", "P-1D", "PT1S2M", "P1D2", "PTxS", "PTinfS"] {
            assert!(parse_iso_duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn durations_have_a_unit() {
        assert_eq!(parse_duration("90s"), Ok(Duration::from_secs(90)));
        assert_eq!(parse_duration("2h"), Ok(Duration::from_secs(7_200)));
        assert_eq!(parse_duration("1h30m"), Ok(Duration::from_secs(5_400)));
        for text in ["", "5", "h", "1h30", "1s1h", "-1s", "1.5s", "99999999999999999999d"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
        for (ms, text) in
            [(0, "0ms"), (1_999, "1999ms"), (90_000, "90s"), (86_400_000, "24h"), (180_000_000, "2d")]
        {
            assert_eq!(duration_text(ms), text);
        }
    }
}
