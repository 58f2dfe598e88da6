//! Avro's logical types: decimals, dates and times.

use chrono::{DateTime, NaiveTime, SecondsFormat};
use num_bigint::{BigInt, Sign};
use serde_json::Value;

/// Both bound the time and the text for one decimal.
const MAX_SCALE: u64 = 1_000;
const MAX_DECIMAL_BYTES: usize = 512;
const NANOS: i64 = 1_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum LogicalType {
    Decimal { scale: usize },
    Date,
    Time { per_second: i64 },
    Timestamp { per_second: i64, is_local: bool },
}

impl LogicalType {
    /// The specification requires readers to ignore an unknown or invalid logical type.
    pub fn of(schema: &Value) -> Option<LogicalType> {
        let name = schema.get("logicalType")?.as_str()?;
        let (kind, unit) = name.rsplit_once('-').unwrap_or((name, ""));
        let units = [("millis", 1_000), ("micros", 1_000_000), ("nanos", NANOS)];
        match (kind, units.into_iter().find(|(name, _)| *name == unit)) {
            _ if name == "decimal" => {
                let scale = schema.get("scale").map_or(Some(0), Value::as_u64)?;
                (scale <= MAX_SCALE).then_some(LogicalType::Decimal { scale: scale as usize })
            }
            _ if name == "date" => Some(LogicalType::Date),
            ("time", Some((_, per_second))) => Some(LogicalType::Time { per_second }),
            ("timestamp" | "local-timestamp", Some((_, per_second))) => {
                Some(LogicalType::Timestamp { per_second, is_local: kind != "timestamp" })
            }
            _ => None,
        }
    }

    /// A decimal as a JSON number.
    pub fn of_bytes(self, bytes: &[u8]) -> Option<String> {
        let (LogicalType::Decimal { scale }, ..=MAX_DECIMAL_BYTES) = (self, bytes.len()) else { return None };
        let (sign, magnitude) = BigInt::from_signed_bytes_be(bytes).into_parts();
        let mut digits = format!("{magnitude:00$}", scale + 1);
        if scale > 0 {
            digits.insert(digits.len() - scale, '.');
        }
        Some(if sign == Sign::Minus { format!("-{digits}") } else { digits })
    }

    /// A date or time as a JSON string in ISO 8601. `None` if it is out of range.
    pub fn of_number(self, number: i64) -> Option<String> {
        let nanos = |per_second: i64| (number.rem_euclid(per_second) * (NANOS / per_second)) as u32;
        let text = match self {
            LogicalType::Decimal { .. } => return None,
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
}

#[cfg(test)]
mod tests {
    use crate::console::avro::AvroSchema;

    #[test]
    fn logical_types_are_readable() {
        let largest = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
        for (kind, logical, value, expected) in [
            ("bytes", "decimal", &[4, 0x32, 0xc3][..], "129.95"),
            ("fixed", "decimal", &[0xfb], "-0.05"),
            ("int", "date", &[1], "\"1969-12-31\""),
            ("int", "time-millis", &[2], "\"00:00:00.001\""),
            ("long", "timestamp-micros", &[1], "\"1969-12-31T23:59:59.999999Z\""),
            ("long", "local-timestamp-millis", &[0], "\"1970-01-01T00:00:00\""),
            ("long", "timestamp-millis", &largest, "9223372036854775807"),
            ("long", "decimal", &[2], "1"),
        ] {
            let schema =
                format!(r#"{{"type":"{kind}","logicalType":"{logical}","scale":2,"name":"F","size":1}}"#);
            assert_eq!(AvroSchema::parse(&schema).unwrap().decode(value).as_deref(), Some(expected));
        }
    }
}
