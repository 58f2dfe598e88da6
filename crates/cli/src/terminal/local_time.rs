//! Times of day in the time zone of the user.

use chrono::{DateTime, Days, Local, MappedLocalTime, NaiveDate, NaiveTime, TimeZone};
use common::seam::Clock;

/// Parses `2026-12-21`, `yesterday` or `today`, each with an optional time such as `14:00`, or a time alone. The time
/// is local unless `Z`, `UTC` or an offset follows it. Returns milliseconds since the epoch.
pub(crate) fn parse_local_time(text: &str) -> Option<i64> {
    let text = text.trim().to_ascii_uppercase();
    let day_len = match ["TODAY", "YESTERDAY"].iter().find(|day| text.starts_with(**day)) {
        Some(day) => day.len(),
        // A year with two digits would be one of the first century.
        None if text.find(|c: char| !c.is_ascii_digit()) == Some(4) => {
            text.find([' ', 'T']).unwrap_or(text.len())
        }
        None => 0,
    };
    let (day, time) = match text.split_at(day_len) {
        ("", time) => ("TODAY", time),
        (day, "") => (day, "00:00"),
        (day, time) => (day, time.strip_prefix([' ', 'T'])?),
    };
    let (time, zone) = time.split_at(time.find(['Z', 'U', '+', '-']).unwrap_or(time.len()));
    let time = time.trim().replace(',', ".");
    let time = NaiveTime::parse_from_str(&time, "%H:%M")
        .or_else(|_| NaiveTime::parse_from_str(&time, "%H:%M:%S%.f"))
        .ok()?;
    let today = local(Clock::wall().unix_ms())?.date_naive();
    let day = match day {
        "TODAY" => today,
        "YESTERDAY" => today.checked_sub_days(Days::new(1))?,
        day => NaiveDate::parse_from_str(day, "%Y-%m-%d").ok()?,
    };
    if !zone.is_empty() {
        let text = format!("{day} {time} {}", if zone == "UTC" { "Z" } else { zone });
        return Some(DateTime::parse_from_str(&text, "%F %T%.f %#z").ok()?.timestamp_millis());
    }
    let wanted = day.and_time(time);
    match Local.from_local_datetime(&wanted) {
        // A repeated hour means its first occurrence. chrono does not order the two, and includes the end of the hour.
        MappedLocalTime::Ambiguous(a, b) => {
            let is_exact =
                |ms: &i64| local(*ms).is_some_and(|time| (time.naive_local() - wanted).num_seconds() == 0);
            [a, b].iter().map(DateTime::timestamp_millis).filter(is_exact).min()
        }
        mapped => Some(mapped.single()?.timestamp_millis()),
    }
}

/// `2026-12-21 14:00:00 +01:00`
pub(crate) fn local_text(unix_ms: i64) -> String {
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
    fn times_can_have_a_zone() {
        let ms = 1_761_438_600_000;
        for text in [
            "2025-10-26T00:30:00Z",
            "2025-10-26t00:30z",
            "2025-10-26 00:30 UTC",
            "2025-10-26T02:30+02",
            "2025-10-25T19:30:00.000123-0500",
            &local_text(ms),
        ] {
            assert_eq!(parse_local_time(text), Some(ms), "{text}");
        }
        for wrong in ["26-10-25", "26-10-25 10:00", "2025-10-26 00:30 CET", "2025-10-26T00:30+02:00x"] {
            assert_eq!(parse_local_time(wrong), None, "{wrong}");
        }
    }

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
