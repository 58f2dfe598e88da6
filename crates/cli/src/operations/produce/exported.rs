//! Parses the lines that `drave consume --output json` prints.

use crate::terminal::record_lines::InputRecord;
use schema::ValueTypes;
use serde::de::{self, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use std::fmt;

/// The start of every exported line.
pub const PREFIX: &[u8] = br#"{"topic":"#;
/// Enough for the names of the fields that precede a large value.
const INSPECTED_BYTES: usize = 16 << 10;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ExportedRecord<C: Default> {
    topic: Option<String>,
    partition: Option<u32>,
    offset: Option<i64>,
    timestamp: Option<i64>,
    #[serde(default)]
    key: C,
    /// Required, so that an omission does not become a tombstone.
    value: C,
    headers: Option<Vec<ExportedHeader<C>>>,
    #[serde(rename = "deliveries")]
    _deliveries: Option<i16>,
    key_schema: Option<Box<ValueTypes>>,
    value_schema: Option<Box<ValueTypes>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ExportedHeader<C> {
    key: String,
    value: C,
}

/// A key or a value: a string, null or `{"hex":"00ff"}`.
#[derive(Default)]
struct Content(Option<Vec<u8>>);

impl<'de> Deserialize<'de> for Content {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Content, D::Error> {
        from.deserialize_any(Content::default())
    }
}

impl<'de> Visitor<'de> for Content {
    type Value = Content;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a key or value")
    }

    fn visit_unit<E>(self) -> Result<Content, E> {
        Ok(Content(None))
    }

    fn visit_str<E>(self, text: &str) -> Result<Content, E> {
        Ok(Content(Some(text.into())))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Content, A::Error> {
        let digits = members.next_entry::<String, String>()?.filter(|(name, _)| name == "hex");
        let bytes = digits.and_then(|(_, digits)| hex::decode(digits).ok());
        Ok(Content(Some(bytes.ok_or_else(|| de::Error::invalid_type(de::Unexpected::Map, &self))?)))
    }
}

/// Whether the line has the fields of an exported record, and no others.
pub(crate) fn is_exported(line: &[u8]) -> bool {
    line.starts_with(PREFIX)
        && matches!(
            serde_json::from_slice(line),
            Ok(ExportedRecord::<Value> {
                topic: Some(_),
                partition: Some(_),
                offset: Some(_),
                timestamp: Some(_),
                headers: Some(_),
                ..
            })
        )
}

/// Whether the start of an input names most fields of an exported record, in any order and layout.
pub(crate) fn resembles_export(start: &[u8]) -> bool {
    let text = String::from_utf8_lossy(&start[..start.len().min(INSPECTED_BYTES)]).to_lowercase();
    let has = |name: &&str| {
        text.split(&format!("\"{name}\"")).skip(1).any(|rest| rest.trim_start().starts_with(':'))
    };
    let (content, place) = (["key", "value", "headers"], ["topic", "partition", "offset", "timestamp"]);
    // A comment or a code fence can come first.
    text.trim_start().lines().take(2).any(|line| line.starts_with(['{', '[']))
        && (content.iter().all(has) || content.into_iter().chain(place).filter(has).count() >= 5)
}

/// The error is a message.
pub fn parse(line: &[u8]) -> Result<InputRecord, String> {
    let record: ExportedRecord<Content> = serde_json::from_slice(line).map_err(|_| fault_of(line))?;
    if record.timestamp.is_some_and(|timestamp| timestamp < -1) {
        return Err("the timestamp is negative".into());
    }
    Ok(InputRecord {
        key: record.key.0,
        value: record.value.0,
        headers: record.headers.into_iter().flatten().map(|it| (it.key.into_bytes(), it.value.0)).collect(),
        timestamp: record.timestamp,
        partition: record.partition.map(|index| index as usize),
        types: [record.key_schema, record.value_schema],
    })
}

fn fault_of(line: &[u8]) -> String {
    let Err(error) = serde_json::from_slice::<ExportedRecord<Value>>(line) else {
        return r#"a key or value must be a string, null or {"hex":"00ff"}"#.into();
    };
    let why = error.to_string().replace(" line 1 column", " column");
    let is_spread = error.is_eof() || line.trim_ascii_start().starts_with(b"[");
    let advice = if is_spread { "; write one record per line, as jq -c does" } else { "" };
    format!("expected a record in the format of drave consume --output json: {}{advice}", why.escape_debug())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_records_are_refused() {
        for line in [
            r#"{"key":"a"}"#,
            r#"{"value":1}"#,
            r#"{"value":"a","vaule":"b"}"#,
            r#"{"value":{"hex":"00","more":"00"}}"#,
            r#"{"value":{"hex":"f"}}"#,
            r#"{"value":{"hex":"+f"}}"#,
            r#"{"value":"a","timestamp":-2}"#,
            r#"{"value":"a""#,
        ] {
            assert!(parse(line.as_bytes()).is_err(), "{line}");
        }
    }

    #[test]
    fn similar_json_is_not_taken_for_an_export() {
        let line = br#"{"topic":"news","key":"a","value":"b"}"#;
        assert!(parse(line).is_ok() && !is_exported(line));
    }

    #[test]
    fn an_edited_export_is_recognised() {
        for (start, expected) in [
            (
                r#"{"headers":[],"key":"a","offset":0,"partition":0,"timestamp":1,"topic":"t","value":"cut"#,
                true,
            ),
            (r#"{"topic":"t","offset":0,"timestamp":1,"key":"a","value":"cut"#, true),
            ("\n[\n  {\n    \"key\" : null,\n    \"value\": \"b\",\n    \"headers\": []\n  }\n]", true),
            (r#"{"topic":"news","timestamp":1,"key":"a","value":"b"}"#, false),
            ("// saved\n{\"key\":null,\"value\":\"b\",\"headers\":[]}", true),
            (r#"{"columns":["key","value","headers"]}"#, false),
            (r#"INFO sent {"key":"a","value":"b","headers":[]}"#, false),
        ] {
            assert_eq!(resembles_export(start.as_bytes()), expected, "{start}");
        }
        assert!(parse(b"{").is_err_and(|why| why.contains("jq -c")));
    }
}
