//! Settings on the command line. Kafka knows times in milliseconds and sizes in bytes; people write `7d` and `10GiB`.

use super::arguments::assignment;
use super::duration::parse_duration_or_ms;
use config::{AutoOffsetReset, GroupSetting, SettingUnit, keys};

pub(crate) const EXPECTED_SIZE: &str = "expected a whole number of bytes, optionally followed by KB, MB, \
    GB, TB (powers of 1000) or K, M, G, T, KiB, MiB, GiB, TiB (powers of 1024)";

/// Parses `key=value`. The key shows whether the value is a time, size or rate. All others are left to the broker.
pub fn setting(text: &str) -> Result<(String, String), String> {
    let (key, value) = assignment(text)?;
    let trimmed = value.trim();
    let value = match keys::unit(&key) {
        _ if trimmed.is_empty() || trimmed.parse::<i128>().is_ok() => value,
        Some(SettingUnit::Milliseconds) => parse_duration_or_ms(trimmed)?.as_millis().to_string(),
        Some(SettingUnit::Bytes) => parse_size(trimmed).ok_or(EXPECTED_SIZE)?.to_string(),
        // The rate of the log cleaner is a floating-point number.
        Some(SettingUnit::BytesPerSecond) if trimmed.parse::<f64>().is_err() => {
            parse_size(trimmed.strip_suffix("/s").unwrap_or(trimmed)).ok_or(EXPECTED_SIZE)?.to_string()
        }
        _ if key == GroupSetting::SHARE_AUTO_OFFSET_RESET.name => {
            AutoOffsetReset::respelled(trimmed).unwrap_or(value)
        }
        _ => value,
    };
    Ok((key, value))
}

/// Units ignore case. A single letter is a power of 1024, as for the JVM and coreutils.
pub(crate) fn parse_size(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    let unit = unit.trim_start().to_ascii_lowercase();
    let (prefix, suffix) = unit.split_at_checked(1)?;
    let power = "bkmgt".find(prefix)? as u32;
    let base: u64 = match (power, suffix) {
        (_, "") | (1.., "i" | "ib") => 1024,
        (1.., "b") => 1000,
        _ => return None,
    };
    number.parse::<u64>().ok()?.checked_mul(base.pow(power))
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
            ("retention.ms=1w", "604800000"),
            ("retention.ms=P1W", "604800000"),
            ("retention.ms=1.5h", "5400000"),
            ("share.auto.offset.reset=by_duration:1h", "by_duration:PT3600S"),
            ("share.auto.offset.reset=by_duration:PT1H", "by_duration:PT1H"),
            ("retention.bytes=10G", "10737418240"),
            ("retention.bytes=10gb", "10000000000"),
            ("retention.bytes=10B", "10"),
            ("drave.balancer.max.bytes.per.second=50MiB", "52428800"),
            ("follower.replication.throttled.rate=5 MB/s", "5000000"),
            ("log.cleaner.io.max.bytes.per.second=1.5E6", "1.5E6"),
            ("log.cleaner.dedupe.buffer.size=1K", "1024"),
            ("listener.name.users.connections.max.reauth.ms=1s", "1000"),
            ("group.max.size=1K", "1K"),
            ("cleanup.policy=7d", "7d"),
            ("drave.ready.message=1GiB", "1GiB"),
        ] {
            assert_eq!(setting(text).map(|(_, value)| value).as_deref(), Ok(expected), "{text}");
        }
        for value in ["10X", "1.5G", "G", "1é", "1bb", "99999999999TiB"] {
            assert!(setting(&format!("retention.bytes={value}")).unwrap_err().contains("GiB"), "{value}");
            assert!(setting(&format!("retention.ms={value}")).unwrap_err().contains("d or w"), "{value}");
        }
        assert!(setting("retention.ms").is_err());
    }
}
