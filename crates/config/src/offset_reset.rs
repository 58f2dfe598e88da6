//! `share.auto.offset.reset`: the place in a partition where a share group begins.

use crate::{parse_duration, parse_milliseconds};
use regex::Regex;
use std::sync::LazyLock;
use std::time::Duration;

const BY_DURATION: &str = "by_duration:";

/// The durations that may be stored, in lower case. Kafka and nodes of 0.8.0 understand no other spelling.
static STORED_DURATION: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^p(\+?[0-9]+d)?(t(\+?[0-9]+h)?(\+?[0-9]+m)?(\+?[0-9]+(\.[0-9]{0,9})?s)?)?$")
        .expect("a valid pattern")
});

/// The first record that a share group reads from a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoOffsetReset {
    Earliest,
    Latest,
    /// The first record that is not older than this.
    ByDuration(Duration),
}

impl AutoOffsetReset {
    /// Parses `earliest`, `latest`, or `by_duration:` with an ISO-8601 duration, in any case.
    pub(super) fn parse(text: &str) -> Option<AutoOffsetReset> {
        match &*text.to_ascii_lowercase() {
            "earliest" => Some(AutoOffsetReset::Earliest),
            "latest" => Some(AutoOffsetReset::Latest),
            other => {
                let age = other.strip_prefix(BY_DURATION)?;
                if age.ends_with('t') || !STORED_DURATION.is_match(age) {
                    return None;
                }
                parse_duration(age).map(AutoOffsetReset::ByDuration)
            }
        }
    }

    /// Rewrites a value such as `by_duration:1h` as brokers accept it. `None` if it needs no change, or is invalid.
    pub fn respelled(text: &str) -> Option<String> {
        let (prefix, age) = text.split_at_checked(BY_DURATION.len())?;
        if !prefix.eq_ignore_ascii_case(BY_DURATION) || AutoOffsetReset::parse(text).is_some() {
            return None;
        }
        // Nothing in the setting's name gives a number its unit.
        if parse_milliseconds(age.trim()).is_some() {
            return None;
        }
        let seconds = parse_duration(age)?.as_millis() as f64 / 1_000.0;
        Some(format!("{BY_DURATION}PT{seconds}S"))
    }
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

    #[test]
    fn other_spellings_are_never_stored() {
        for (age, stored) in [
            ("1h", "PT3600S"),
            ("P1W", "PT604800S"),
            ("P1DT", "PT86400S"),
            ("PT1.5M", "PT90S"),
            ("1001ms", "PT1.001S"),
        ] {
            let written = format!("by_duration:{age}");
            assert_eq!(AutoOffsetReset::parse(&written), None, "{age}");
            let respelled = AutoOffsetReset::respelled(&written).unwrap();
            assert_eq!(respelled, format!("by_duration:{stored}"));
            assert_eq!(
                AutoOffsetReset::parse(&respelled),
                parse_duration(age).map(AutoOffsetReset::ByDuration)
            );
        }
        for unchanged in
            ["earliest", "by_duration:PT1H", "by_duration:soon", "by_duration:1M", "by_duration:3600"]
        {
            assert_eq!(AutoOffsetReset::respelled(unchanged), None, "{unchanged}");
        }
    }
}
