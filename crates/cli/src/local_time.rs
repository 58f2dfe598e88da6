//! Times of day in the time zone of the user.

use chrono::{DateTime, Days, Local, NaiveDate, NaiveTime, TimeZone};
use common::seam::Clock;

/// Parses `2026-12-21`, `yesterday` or `today`, each perhaps with a time such as `14:00`, or the time alone. Returns
/// milliseconds since the epoch.
pub fn parse_local_time(text: &str) -> Option<i64> {
    let today = local(Clock::wall().unix_ms())?.date_naive();
    let (day, time) = match text.split_once([' ', 'T']) {
        Some(parts) => parts,
        None if text.contains(':') => ("today", text),
        None => (text, "00:00"),
    };
    let day = match day {
        "today" => today,
        "yesterday" => today.checked_sub_days(Days::new(1))?,
        day => NaiveDate::parse_from_str(day, "%Y-%m-%d").ok()?,
    };
    let time =
        NaiveTime::parse_from_str(time, "%H:%M").or_else(|_| NaiveTime::parse_from_str(time, "%H:%M:%S"));
    // An hour that a clock change repeats means the first one, and a skipped one does not exist.
    Some(Local.from_local_datetime(&day.and_time(time.ok()?)).earliest()?.timestamp_millis())
}

/// `2026-12-21 14:00:00 +01:00`
pub fn local_text(unix_ms: i64) -> String {
    local(unix_ms).map_or(format!("@{unix_ms}"), |time| time.format("%Y-%m-%d %H:%M:%S %:z").to_string())
}

fn local(unix_ms: i64) -> Option<DateTime<Local>> {
    Some(DateTime::from_timestamp_millis(unix_ms)?.with_timezone(&Local))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: i64 = 86_400_000;
    /// The longest and the shortest day, with a change of the clocks.
    const DAY_MS_RANGE: std::ops::RangeInclusive<i64> = DAY_MS - 7_200_000..=DAY_MS + 7_200_000;

    #[test]
    fn local_times_are_read_as_they_are_shown() {
        let parsed = |text: &str| parse_local_time(text).unwrap_or_else(|| panic!("{text}"));
        assert!(local_text(parsed("2026-12-21")).starts_with("2026-12-21 00:00:00 "));
        assert!(local_text(parsed("2026-12-21 14:05")).starts_with("2026-12-21 14:05:00 "));
        assert_eq!(parsed("2026-12-21T14:05:00"), parsed("2026-12-21 14:05"));
        assert!(DAY_MS_RANGE.contains(&(parsed("today") - parsed("yesterday"))));
        assert!(DAY_MS_RANGE.contains(&(parsed("14:00") - parsed("yesterday 14:00"))));
        for wrong in ["", "2026-13-01", "2026-12-21 25:00", "tomorrow", "12", "today noon", "2026-12-21 1"] {
            assert_eq!(parse_local_time(wrong), None, "{wrong}");
        }
    }
}
