//! The form in which records are printed: `%t %p %o %k %v\n`, as with rpk and kcat.

use super::error::CommandError;
use super::java_type::JavaType;
use super::output::warn;
use super::record_lines::PartTypes;
use bytes::Bytes;
use client::ConsumedRecord;
use std::io::{self, Write};
use storage::schema_id::RecordPart;

/// The parts of a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    Text(String),
    Topic,
    Partition,
    Offset,
    Timestamp,
    Key,
    Value,
    Headers,
    /// How often a share group has delivered the record. The text stands for no share group.
    Deliveries(&'static str),
    /// As Kafka's tool prints them.
    JavaTimestamp,
    JavaKey(JavaFormat),
    JavaValue(JavaFormat),
    JavaHeaders {
        separator: String,
        value: JavaFormat,
    },
}

/// The form of a key or value that Kafka's tool prints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct JavaFormat {
    pub kind: JavaType,
    /// Stands for an absent value.
    pub null: String,
}

impl JavaFormat {
    fn text(&self, value: Option<&[u8]>) -> io::Result<Vec<u8>> {
        let Some(value) = value else { return Ok(self.null.clone().into_bytes()) };
        let wrong = || {
            let why =
                format!("cannot deserialize a key or value of {} bytes as {:?}", value.len(), self.kind);
            io::Error::new(io::ErrorKind::InvalidData, why)
        };
        self.kind.text(value).ok_or_else(wrong)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RecordFormat {
    Json,
    Parts(Vec<Part>),
}

impl RecordFormat {
    /// Only the value, on a line of its own.
    pub fn value() -> RecordFormat {
        RecordFormat::Parts(vec![Part::Value, Part::Text("\n".into())])
    }

    /// The error is a message.
    pub fn parse(text: &str) -> Result<RecordFormat, String> {
        let mut parts = vec![];
        let mut chars = text.chars();
        let mut literal = String::new();
        while let Some(c) = chars.next() {
            let part = match (c, c == '%' || c == '\\') {
                (_, false) => Err(c),
                ('%', _) => match chars.next() {
                    Some('t') => Ok(Part::Topic),
                    Some('p') => Ok(Part::Partition),
                    Some('o') => Ok(Part::Offset),
                    Some('T' | 'd') => Ok(Part::Timestamp),
                    Some('k') => Ok(Part::Key),
                    Some('v' | 's') => Ok(Part::Value),
                    Some('h') => Ok(Part::Headers),
                    Some('c') => Ok(Part::Deliveries("-")),
                    Some('%') => Err('%'),
                    _ => return Err("after %, expected t, p, o, T, k, v, h, c or %".into()),
                },
                _ => match chars.next() {
                    Some('n') => Err('\n'),
                    Some('t') => Err('\t'),
                    Some('\\') => Err('\\'),
                    _ => return Err("after \\, expected n, t or \\".into()),
                },
            };
            match part {
                Err(c) => literal.push(c),
                Ok(part) => parts.extend([Part::Text(std::mem::take(&mut literal)), part]),
            }
        }
        parts.push(Part::Text(literal));
        parts.retain(|part| *part != Part::Text(String::new()));
        Ok(RecordFormat::Parts(parts))
    }

    /// A text without a field may be meant as the name of a format, or as the template of another program.
    /// `consumes`: the records do not come again.
    pub fn checked(self, consumes: bool) -> Result<RecordFormat, CommandError> {
        let RecordFormat::Parts(parts) = &self else { return Ok(self) };
        let [Part::Text(text)] = &parts[..] else { return Ok(self) };
        let word = text.trim().to_lowercase();
        let is_name = text.len() > 2 && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
        let is_mistake = word.contains(['{', '$']) || word.contains("json") || is_name;
        let why = format!(
            "--format {text:?} prints only that text for each record: use a template such as '%k %v\\n', or \
             --output json"
        );
        match &*word {
            "json" => return Ok(RecordFormat::Json),
            _ if is_mistake && consumes => return Err(CommandError::Usage(why)),
            // Scripts count records by printing one character for each.
            _ if word.len() <= 1 => {}
            _ => warn(&format!("warning: {why}")),
        }
        Ok(self)
    }

    pub fn prints(&self, part: RecordPart) -> bool {
        let RecordFormat::Parts(parts) = self else { return true };
        parts.contains(if part == RecordPart::Key { &Part::Key } else { &Part::Value })
    }

    /// Appends a record. For a terminal, control characters in the record are escaped, but not those of the format.
    pub fn write(
        &self,
        record: &ConsumedRecord,
        types: &PartTypes,
        is_terminal: bool,
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        let parts = match self {
            RecordFormat::Json => {
                let start = out.len();
                write_json(record, types, out)?;
                if is_terminal {
                    escape_from(start, out);
                }
                return Ok(());
            }
            RecordFormat::Parts(parts) => parts,
        };
        for part in parts {
            let start = out.len();
            part.write(record, out)?;
            if is_terminal && !matches!(part, Part::Text(_)) {
                escape_from(start, out);
            }
        }
        Ok(())
    }
}

fn escape_from(start: usize, out: &mut Vec<u8>) {
    let raw = out.split_off(start);
    out.extend(escaped(&raw).as_bytes());
}

/// Escapes invalid UTF-8, and control characters other than tabs and line feeds. Valid JSON stays valid.
fn escaped(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            if c.is_control() && !matches!(c, '\n' | '\t') {
                text += &format!("\\u{:04x}", u32::from(c));
            } else {
                text.push(c);
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

impl Part {
    fn write(&self, record: &ConsumedRecord, out: &mut Vec<u8>) -> io::Result<()> {
        match self {
            Part::Text(text) => out.write_all(text.as_bytes()),
            Part::Topic => out.write_all(record.topic.as_bytes()),
            Part::Partition => write_number(record.partition.into(), out),
            Part::Offset => write_number(record.offset, out),
            Part::Timestamp => write_number(record.timestamp, out),
            Part::JavaTimestamp => write!(out, "{:?}:{}", record.timestamp_type, record.timestamp),
            Part::Key => out.write_all(record.key.as_deref().unwrap_or_default()),
            Part::Value => out.write_all(record.value.as_deref().unwrap_or_default()),
            Part::Headers => out.write_all(&headers(record)),
            Part::Deliveries(absent) => match record.deliveries {
                Some(count) => write!(out, "{count}"),
                None => out.write_all(absent.as_bytes()),
            },
            Part::JavaKey(format) => out.write_all(&format.text(record.key.as_deref())?),
            Part::JavaValue(format) => out.write_all(&format.text(record.value.as_deref())?),
            Part::JavaHeaders { .. } if record.headers.is_empty() => out.write_all(b"NO_HEADERS"),
            Part::JavaHeaders { separator, value: format } => {
                let header = |(name, value): &(String, Option<Bytes>)| {
                    Ok([name.as_bytes(), b":", &format.text(value.as_deref())?].concat())
                };
                let headers = record.headers.iter().map(header).collect::<io::Result<Vec<_>>>()?;
                out.write_all(&headers.join(separator.as_bytes()))
            }
        }
    }
}

fn headers(record: &ConsumedRecord) -> Vec<u8> {
    let header = |(name, value): &(String, Option<Bytes>)| {
        [name.as_bytes(), b"=", value.as_deref().unwrap_or_default()].concat()
    };
    record.headers.iter().map(header).collect::<Vec<_>>().join(&b',')
}

fn write_number(number: i64, out: &mut Vec<u8>) -> io::Result<()> {
    out.write_all(itoa::Buffer::new().format(number).as_bytes())
}

fn write_json(record: &ConsumedRecord, types: &PartTypes, out: &mut Vec<u8>) -> io::Result<()> {
    out.extend_from_slice(br#"{"topic":"#);
    serde_json::to_writer(&mut *out, &*record.topic)?;
    out.extend_from_slice(br#","partition":"#);
    write_number(record.partition.into(), out)?;
    out.extend_from_slice(br#","offset":"#);
    write_number(record.offset, out)?;
    out.extend_from_slice(br#","timestamp":"#);
    write_number(record.timestamp, out)?;
    out.push(b',');
    write_json_pair(record.key.as_deref(), record.value.as_deref(), out)?;
    out.extend_from_slice(br#","headers":["#);
    for (nth, (name, value)) in record.raw_headers().enumerate() {
        out.extend_from_slice(if nth == 0 { b"{" } else { b",{" });
        write_json_pair(Some(name), value, out)?;
        out.push(b'}');
    }
    out.push(b']');
    if let Some(deliveries) = record.deliveries {
        write!(out, r#","deliveries":{deliveries}"#)?;
    }
    for (name, types) in ["key_schema", "value_schema"].into_iter().zip(types).filter(|it| it.1.is_some()) {
        write!(out, r#","{name}":{}"#, serde_json::json!(types))?;
    }
    out.write_all(b"}\n")
}

fn write_json_pair(key: Option<&[u8]>, value: Option<&[u8]>, out: &mut Vec<u8>) -> io::Result<()> {
    out.extend_from_slice(br#""key":"#);
    write_json_content(key, out)?;
    out.extend_from_slice(br#","value":"#);
    write_json_content(value, out)
}

/// Other bytes than text are shown in hexadecimal.
fn write_json_content(bytes: Option<&[u8]>, out: &mut Vec<u8>) -> io::Result<()> {
    let Some(bytes) = bytes else { return out.write_all(b"null") };
    match std::str::from_utf8(bytes) {
        Ok(text) => Ok(serde_json::to_writer(out, text)?),
        Err(_) => write!(out, r#"{{"hex":"{}"}}"#, hex::encode(bytes)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::batch::TimestampType;

    #[test]
    fn records_cannot_control_a_terminal() {
        assert_eq!(escaped(b"\x1b[2J\r\xc2\x9b\x9b\x7f"), r"\u001b[2J\u000d\u009b\x9b\u007f");
        assert_eq!(escaped("größer\t\n".as_bytes()), "größer\t\n");
    }

    #[test]
    fn records_have_the_form_that_the_user_wants() {
        let record = ConsumedRecord {
            topic: "orders".into(),
            partition: 1,
            offset: i64::MAX,
            timestamp: 5,
            timestamp_type: TimestampType::CreateTime,
            key: None,
            value: Some(Bytes::from_static(b"\xff")),
            headers: vec![("a".into(), Some(Bytes::from_static(b"b")))],
            deliveries: None,
            is_transactional: false,
        };
        let written_of = |record: &ConsumedRecord, format: RecordFormat| {
            let mut out = vec![];
            format.write(record, &PartTypes::default(), false, &mut out).unwrap();
            String::from_utf8_lossy(&out).into_owned()
        };
        let written = |format| written_of(&record, format);
        assert_eq!(
            written(RecordFormat::parse("%t-%p\\t%o%% %h\\n").unwrap()),
            "orders-1\t9223372036854775807% a=b\n"
        );
        let json = r#"{"topic":"orders","partition":1,"offset":9223372036854775807,"timestamp":5,"key":null,"value":{"hex":"ff"},"headers":[{"key":"a","value":"b"}]}"#;
        assert_eq!(written(RecordFormat::Json), format!("{json}\n"));
        let shared = ConsumedRecord { deliveries: Some(2), ..record.clone() };
        let json = json.replace("}]}", "}],\"deliveries\":2}");
        assert_eq!(written_of(&shared, RecordFormat::Json), format!("{json}\n"));
        let deliveries = || RecordFormat::parse("%c").unwrap();
        assert_eq!((written(deliveries()), written_of(&shared, deliveries())), ("-".into(), "2".into()));
        assert!(RecordFormat::parse("%x").is_err() && RecordFormat::parse("a\\").is_err());
    }

    #[test]
    fn the_name_of_a_format_consumes_no_record_unseen() {
        let checked = |text| RecordFormat::parse(text).unwrap().checked(true).ok();
        assert_eq!([checked("json"), checked("csv")], [Some(RecordFormat::Json), None]);
        assert!(["json-pretty", "{{.Value}}", "$value\\n"].into_iter().all(|text| checked(text).is_none()));
        assert!(["%v", "x", "ok", "done\\n"].into_iter().all(|text| checked(text).is_some()));
    }
}
