//! Settings on the command line. Kafka knows times in milliseconds and sizes in bytes; people write `7d` and `10GiB`.

use super::duration::parse_duration;
use super::topic::assignment;

/// The units in bytes.
const UNITS: &[(&str, u64)] = &[
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
    ("KB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("TB", 1_000_000_000_000),
];

/// Parses `key=value`. The key shows whether the value is a time or a size. All others are left to the broker.
pub fn setting(text: &str) -> Result<(String, String), String> {
    let (key, value) = assignment(text)?;
    let number = match key.rsplit('.').next() {
        Some("ms") => parse_duration(&value).ok().map(|time| time.as_millis().to_string()),
        Some("bytes") => parse_size(&value).map(|bytes| bytes.to_string()),
        _ => None,
    };
    Ok((key, number.unwrap_or(value)))
}

pub(super) fn parse_size(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    let (_, bytes) = UNITS.iter().find(|(name, _)| *name == unit)?;
    number.parse::<u64>().ok()?.checked_mul(*bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_sizes_become_numbers() {
        for (text, expected) in [
            ("retention.ms=7d", "604800000"),
            ("retention.ms=-1", "-1"),
            ("retention.ms=604800000", "604800000"),
            ("retention.bytes=10GiB", "10737418240"),
            ("retention.bytes=5MB", "5000000"),
            ("retention.bytes=99999999999TiB", "99999999999TiB"),
            ("retention.bytes=10gb", "10gb"),
            ("cleanup.policy=7d", "7d"),
            ("drave.ready.message=1GiB", "1GiB"),
        ] {
            assert_eq!(setting(text).map(|(_, value)| value).as_deref(), Ok(expected), "{text}");
        }
        assert!(setting("retention.ms").is_err());
    }
}
