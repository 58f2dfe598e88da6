//! Durations on the command line: `500ms`, `30s`, `5m`, `2h`, `7d`, `1w`.

pub use config::duration_text;
use std::time::Duration;

/// Parses the value of an option. It needs a unit: `--ttl 3600` is hardly meant as 3.6 s. The error is a message.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    if config::parse_milliseconds(text.trim()).is_some() {
        return Err(format!("a duration needs a unit, as in {text}s or {text}ms"));
    }
    parse_duration_or_ms(text)
}

/// Parses the value of a setting, whose name gives a number its unit.
pub(crate) fn parse_duration_or_ms(text: &str) -> Result<Duration, String> {
    let duration = config::parse_duration(text).ok_or(
        "expected a duration such as 30s, 1.5h, 1h30m or PT1H: numbers followed by ms, s, m, h, d or w",
    )?;
    // Requests and settings have milliseconds in 64 bits.
    if duration.as_millis() > i64::MAX as u128 {
        return Err("the duration is too long".into());
    }
    Ok(duration)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_setting_takes_a_number_without_a_unit() {
        assert_eq!(parse_duration("30"), Err("a duration needs a unit, as in 30s or 30ms".into()));
        assert_eq!(parse_duration_or_ms("3E1"), Ok(Duration::from_millis(30)));
    }

    #[test]
    fn a_duration_must_fit_into_a_request() {
        assert_eq!(parse_duration("pt1.5h"), Ok(Duration::from_secs(5_400)));
        assert_eq!(parse_duration("9223372036854775808ms"), Err("the duration is too long".into()));
    }

    #[test]
    fn durations_are_shown_in_one_unit() {
        for (ms, text) in [
            (0, "0ms"),
            (1_999, "1999ms"),
            (90_000, "90s"),
            (86_400_000, "24h"),
            (180_000_000, "2d"),
            (1_814_400_000, "21d"),
        ] {
            assert_eq!(duration_text(ms), text);
        }
    }
}
