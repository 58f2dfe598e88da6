//! Avro's logical types: decimals, UUIDs, dates and times.

use crate::decimal::Decimal;
use crate::ordered_json::JsonMembers;
use chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime, SecondsFormat};
use num_bigint::{BigInt, Sign};
use uuid::Uuid;

/// Both bound the time and the text for one decimal.
const MAX_SCALE: u64 = 1_000;
const MAX_DECIMAL_BYTES: usize = 512;
const NANOS: i64 = 1_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum LogicalType {
    Decimal { precision: u64, scale: usize },
    Uuid,
    Date,
    Time { per_second: i64 },
    Timestamp { per_second: i64, is_local: bool },
}

impl LogicalType {
    /// The specification requires readers to ignore an unknown or invalid logical type.
    pub fn of(schema: &JsonMembers) -> Option<LogicalType> {
        let name = schema.get("logicalType")?.scalar().as_str()?;
        let (kind, unit) = name.rsplit_once('-').unwrap_or((name, ""));
        let units = [("millis", 1_000), ("micros", 1_000_000), ("nanos", NANOS)];
        match (kind, units.into_iter().find(|(name, _)| *name == unit)) {
            _ if name == "decimal" => {
                let scale = schema.get("scale").map_or(Some(0), |it| it.scalar().as_u64())?;
                let precision = schema.get("precision").map_or(Some(u64::MAX), |it| it.scalar().as_u64())?;
                (scale <= MAX_SCALE).then_some(LogicalType::Decimal { precision, scale: scale as usize })
            }
            _ if name == "uuid" => Some(LogicalType::Uuid),
            _ if name == "date" => Some(LogicalType::Date),
            ("time", Some((_, per_second))) => Some(LogicalType::Time { per_second }),
            ("timestamp" | "local-timestamp", Some((_, per_second))) => {
                Some(LogicalType::Timestamp { per_second, is_local: kind != "timestamp" })
            }
            _ => None,
        }
    }

    /// A decimal as a JSON number, or a UUID as a string.
    pub fn of_bytes(self, bytes: &[u8]) -> Option<String> {
        if self == LogicalType::Uuid {
            return Some(format!("\"{}\"", Uuid::from_slice(bytes).ok()?));
        }
        let (LogicalType::Decimal { scale, .. }, ..=MAX_DECIMAL_BYTES) = (self, bytes.len()) else {
            return None;
        };
        let (sign, magnitude) = BigInt::from_signed_bytes_be(bytes).into_parts();
        let mut digits = format!("{magnitude:00$}", scale + 1);
        if scale > 0 {
            digits.insert(digits.len() - scale, '.');
        }
        Some(if sign == Sign::Minus { format!("-{digits}") } else { digits })
    }

    /// A date or time as a JSON string in ISO 8601. `None` if it is out of range.
    pub(crate) fn of_number(self, number: i64) -> Option<String> {
        let nanos = |per_second: i64| (number.rem_euclid(per_second) * (NANOS / per_second)) as u32;
        let text = match self {
            LogicalType::Decimal { .. } | LogicalType::Uuid => return None,
            LogicalType::Date => {
                DateTime::from_timestamp(number.checked_mul(86_400)?, 0)?.date_naive().to_string()
            }
            LogicalType::Time { per_second } => {
                let seconds = number.div_euclid(per_second).try_into().ok()?;
                NaiveTime::from_num_seconds_from_midnight_opt(seconds, nanos(per_second))?.to_string()
            }
            LogicalType::Timestamp { per_second, is_local } => {
                let time = DateTime::from_timestamp(number.div_euclid(per_second), nanos(per_second))?;
                let text = time.to_rfc3339_opts(SecondsFormat::AutoSi, true);
                if is_local { text.replace('Z', "") } else { text }
            }
        };
        Some(format!("\"{text}\""))
    }

    /// The reverse of [`LogicalType::of_bytes`]. Never rounds.
    pub fn to_bytes(self, json: &str, len: Option<usize>) -> Option<Vec<u8>> {
        let text = Some(json.trim_matches('"')).filter(|text| text.len() <= 4 * MAX_DECIMAL_BYTES)?;
        let LogicalType::Decimal { precision, scale } = self else {
            return Some(text.parse::<Uuid>().ok()?.as_bytes().into());
        };
        let Decimal { is_negative, digits, exponent } = Decimal::parse(text)?;
        let zeros =
            usize::try_from(exponent + scale as i64).ok().filter(|it| *it <= 4 * MAX_DECIMAL_BYTES)?;
        let number: BigInt =
            format!("{}0{digits}{}", if is_negative { "-" } else { "" }, "0".repeat(zeros)).parse().ok()?;
        let bytes = number.to_signed_bytes_be();
        let padding = len.map_or(0, |len| len.min(MAX_DECIMAL_BYTES).saturating_sub(bytes.len()));
        let sign = if number.sign() == Sign::Minus { 0xff } else { 0 };
        (number.magnitude().to_string().len() as u64 <= precision)
            .then(|| [vec![sign; padding], bytes].concat())
    }

    /// The reverse of [`LogicalType::of_number`]. Never rounds.
    pub(crate) fn to_number(self, text: &str) -> Option<i64> {
        let epoch = DateTime::UNIX_EPOCH.naive_utc();
        let (time, per_second): (NaiveDateTime, _) = match self {
            LogicalType::Decimal { .. } | LogicalType::Uuid => return None,
            LogicalType::Date => return Some((text.parse::<NaiveDate>().ok()? - epoch.date()).num_days()),
            LogicalType::Time { per_second } => (epoch.date().and_time(text.parse().ok()?), per_second),
            LogicalType::Timestamp { per_second, is_local: true } => (text.parse().ok()?, per_second),
            LogicalType::Timestamp { per_second, .. } => {
                (DateTime::parse_from_rfc3339(text).ok()?.naive_utc(), per_second)
            }
        };
        let (time, unit) = (time.and_utc(), NANOS / per_second);
        let nanos = Some(i64::from(time.timestamp_subsec_nanos())).filter(|nanos| nanos % unit == 0)?;
        time.timestamp().checked_mul(per_second)?.checked_add(nanos / unit)
    }

    /// The accepted input, for messages.
    pub fn form(self) -> &'static str {
        match self {
            LogicalType::Decimal { .. } => "a decimal within the schema's precision and scale",
            LogicalType::Uuid => "a UUID",
            LogicalType::Date => "a date such as 2026-01-31",
            LogicalType::Time { .. } => "a time such as 12:00:00.250",
            LogicalType::Timestamp { is_local: true, .. } => "a timestamp such as 2026-01-31T12:00:00.250",
            LogicalType::Timestamp { .. } => "a timestamp such as 2026-01-31T12:00:00.250Z",
        }
    }
}
