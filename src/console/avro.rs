//! Avro values as JSON, by the schema with which they were written.
//!
//! Anyone who may write to a topic chooses these bytes. Nested values, long lists and false lengths must not use up the
//! stack, the memory or the time of the broker, so that the decoder has limits for all of them.

use super::avro_logical::LogicalType;
use serde_json::Value;
use std::collections::HashMap;
use std::fmt::Write;
use storage::varint::{bytes_of, zigzag};

/// Levels of nested values.
const MAX_DEPTH: usize = 64;
/// Bytes of the JSON text.
const MAX_TEXT: usize = 1 << 20;

/// A schema whose named types refer to each other by number.
#[derive(Debug, PartialEq)]
pub struct AvroSchema {
    root: AvroType,
    named: Vec<AvroType>,
}

#[derive(Debug, PartialEq)]
enum AvroType {
    Null,
    Boolean,
    /// Also `int`, which has the same bytes.
    Long,
    Float,
    Double,
    Bytes,
    Text,
    Fixed(usize),
    Enum(Vec<String>),
    Array(Box<AvroType>),
    Map(Box<AvroType>),
    Union(Vec<AvroType>),
    /// The names and types of the fields.
    Record(Vec<(String, AvroType)>),
    /// A place in [`AvroSchema::named`].
    Named(usize),
    Logical(LogicalType, Box<AvroType>),
}

/// Reads a schema in JSON.
#[derive(Default)]
struct SchemaReader {
    /// The places of named types, by full name.
    places: HashMap<String, usize>,
    named: Vec<AvroType>,
}

impl AvroSchema {
    /// `None` if the schema is malformed, or refers to types of other schemas.
    pub fn parse(text: &str) -> Option<AvroSchema> {
        // serde_json limits the depth.
        let json = serde_json::from_str(text).ok()?;
        let mut reader = SchemaReader::default();
        let root = reader.read(&json, "")?;
        Some(AvroSchema { root, named: reader.named })
    }

    /// The value as JSON. `None` if the schema does not fit, or if the value is too large.
    pub fn decode(&self, mut value: &[u8]) -> Option<String> {
        let mut text = String::new();
        self.write(&self.root, &mut value, &mut text, MAX_DEPTH)?;
        value.is_empty().then_some(text)
    }

    fn write(&self, kind: &AvroType, input: &mut &[u8], out: &mut String, depth: usize) -> Option<()> {
        let depth = depth.checked_sub(1)?;
        match kind {
            AvroType::Null => out.push_str("null"),
            AvroType::Boolean => out.push_str(if take(input, 1)?[0] == 0 { "false" } else { "true" }),
            AvroType::Long => write!(out, "{}", long(input)?).ok()?,
            AvroType::Float => {
                let bytes = take(input, 4)?.try_into().ok()?;
                write_float(out, f64::from(f32::from_le_bytes(bytes)), f32::from_le_bytes(bytes))?;
            }
            AvroType::Double => {
                let number = f64::from_le_bytes(take(input, 8)?.try_into().ok()?);
                write_float(out, number, number)?;
            }
            AvroType::Bytes => write_bytes(out, sized(input)?),
            AvroType::Fixed(len) => write_bytes(out, take(input, *len)?),
            AvroType::Text => write_text(out, str::from_utf8(sized(input)?).ok()?),
            AvroType::Enum(names) => write_text(out, names.get(usize::try_from(long(input)?).ok()?)?),
            AvroType::Union(kinds) => {
                let kind = kinds.get(usize::try_from(long(input)?).ok()?)?;
                self.write(kind, input, out, depth)?;
            }
            AvroType::Logical(logical, stored) => {
                let before = *input;
                let text = match **stored {
                    AvroType::Long => logical.of_number(long(input)?),
                    AvroType::Bytes => logical.of_bytes(sized(input)?),
                    AvroType::Fixed(len) => logical.of_bytes(take(input, len)?),
                    _ => None,
                };
                if let Some(text) = text {
                    out.push_str(&text);
                } else {
                    *input = before;
                    self.write(stored, input, out, depth)?;
                }
            }
            AvroType::Named(place) => self.write(self.named.get(*place)?, input, out, depth)?,
            AvroType::Array(items) => {
                write_blocks(input, out, ['[', ']'], |input, out| self.write(items, input, out, depth))?;
            }
            AvroType::Map(values) => write_blocks(input, out, ['{', '}'], |input, out| {
                write_text(out, str::from_utf8(sized(input)?).ok()?);
                out.push(':');
                self.write(values, input, out, depth)
            })?,
            AvroType::Record(fields) => {
                out.push('{');
                for (at, (name, kind)) in fields.iter().enumerate() {
                    out.push_str(if at == 0 { "" } else { "," });
                    write_text(out, name);
                    out.push(':');
                    self.write(kind, input, out, depth)?;
                }
                out.push('}');
            }
        }
        (out.len() <= MAX_TEXT).then_some(())
    }
}

/// Writes the items of a list or map. Each one adds to the text, so that its limit bounds their number.
fn write_blocks(
    input: &mut &[u8],
    out: &mut String,
    signs: [char; 2],
    item: impl Fn(&mut &[u8], &mut String) -> Option<()>,
) -> Option<()> {
    out.push(signs[0]);
    let mut is_first = true;
    loop {
        let mut count = long(input)?;
        if count == 0 {
            out.push(signs[1]);
            return Some(());
        }
        if count < 0 {
            // The size of the block follows.
            long(input)?;
            count = count.checked_neg()?;
        }
        for _ in 0..count {
            out.push_str(if is_first { "" } else { "," });
            is_first = false;
            item(input, out)?;
        }
    }
}

impl SchemaReader {
    fn read(&mut self, json: &Value, namespace: &str) -> Option<AvroType> {
        match json {
            Value::String(name) => self.by_name(name, namespace),
            Value::Array(kinds) => {
                let kinds = kinds.iter().map(|kind| self.read(kind, namespace));
                Some(AvroType::Union(kinds.collect::<Option<_>>()?))
            }
            Value::Object(fields) => match fields.get("type")? {
                Value::String(kind) => self.complex(kind, json, namespace),
                kind => self.read(kind, namespace),
            },
            _ => None,
        }
    }

    fn by_name(&self, name: &str, namespace: &str) -> Option<AvroType> {
        Some(match name {
            "null" => AvroType::Null,
            "boolean" => AvroType::Boolean,
            "int" | "long" => AvroType::Long,
            "float" => AvroType::Float,
            "double" => AvroType::Double,
            "bytes" => AvroType::Bytes,
            "string" => AvroType::Text,
            name => AvroType::Named(*self.places.get(&full_name(name, namespace))?),
        })
    }

    fn complex(&mut self, kind: &str, json: &Value, namespace: &str) -> Option<AvroType> {
        match kind {
            "array" => Some(AvroType::Array(Box::new(self.read(json.get("items")?, namespace)?))),
            "map" => Some(AvroType::Map(Box::new(self.read(json.get("values")?, namespace)?))),
            "record" | "error" | "enum" | "fixed" => {
                let namespace = json.get("namespace").and_then(Value::as_str).unwrap_or(namespace);
                let name = full_name(json.get("name")?.as_str()?, namespace);
                let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace).to_owned();
                let place = self.named.len();
                // Its own fields can refer to it.
                self.named.push(AvroType::Null);
                self.places.insert(name, place);
                self.named[place] = match kind {
                    "enum" => {
                        let symbols = json.get("symbols")?.as_array()?.iter();
                        let symbols = symbols.map(|symbol| symbol.as_str().map(str::to_owned));
                        AvroType::Enum(symbols.collect::<Option<_>>()?)
                    }
                    "fixed" => {
                        annotated(AvroType::Fixed(usize::try_from(json.get("size")?.as_u64()?).ok()?), json)
                    }
                    _ => {
                        let fields = json.get("fields")?.as_array()?.iter();
                        let fields = fields.map(|field| {
                            let name = field.get("name")?.as_str()?.to_owned();
                            Some((name, self.read(field.get("type")?, &namespace)?))
                        });
                        AvroType::Record(fields.collect::<Option<_>>()?)
                    }
                };
                Some(AvroType::Named(place))
            }
            name => Some(annotated(self.by_name(name, namespace)?, json)),
        }
    }
}

fn annotated(stored: AvroType, json: &Value) -> AvroType {
    match LogicalType::of(json) {
        Some(logical) => AvroType::Logical(logical, Box::new(stored)),
        None => stored,
    }
}

fn full_name(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() { name.to_owned() } else { format!("{namespace}.{name}") }
}

fn take<'a>(input: &mut &'a [u8], len: usize) -> Option<&'a [u8]> {
    input.split_off(..len)
}

/// A number in the variable-length zigzag format.
fn long(input: &mut &[u8]) -> Option<i64> {
    zigzag(i64::BITS, bytes_of(input)).ok()
}

/// Bytes behind their length.
fn sized<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = usize::try_from(long(input)?).ok()?;
    take(input, len)
}

fn write_text(out: &mut String, text: &str) {
    out.push_str(&Value::from(text).to_string());
}

/// As Avro's own JSON has them: each byte is the character with its number.
fn write_bytes(out: &mut String, bytes: &[u8]) {
    write_text(out, &bytes.iter().copied().map(char::from).collect::<String>());
}

/// `shown` has the precision of the type. JSON has no infinity.
fn write_float(out: &mut String, number: f64, shown: impl std::fmt::Display) -> Option<()> {
    if number.is_finite() { write!(out, "{shown}").ok() } else { write!(out, "\"{shown}\"").ok() }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORDER: &str = r#"{"type": "record", "name": "Order", "namespace": "shop", "fields": [
        {"name": "id", "type": "long"},
        {"name": "note", "type": ["null", "string"]},
        {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}},
        {"name": "sizes", "type": {"type": "array", "items": {"type": "int", "logicalType": "size"}}},
        {"name": "tags", "type": {"type": "map", "values": "boolean"}},
        {"name": "next", "type": ["null", "Order"]}
    ]}"#;

    #[test]
    fn a_record_becomes_json_with_exact_numbers() {
        let largest = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
        let rest = [&[2, 4][..], b"\"a", &[2, 3, 4, 1, 2, 0, 2, 2], b"x", &[1, 0, 0]].concat();
        let value = [&largest[..], &rest].concat();
        let expected = r#"{"id":9223372036854775807,"note":"\"a","state":"PAID","sizes":[-1,1],"tags":{"x":true},"next":null}"#;
        let schema = AvroSchema::parse(ORDER).unwrap();
        assert_eq!(schema.decode(&value).as_deref(), Some(expected));
        assert_eq!(schema.decode(&value[..value.len() - 1]), None, "a field is missing");
        assert_eq!(schema.decode(&[&value[..], &[0]].concat()), None, "more bytes than the schema has");
    }

    #[test]
    fn hostile_values_end_soon() {
        let schema = |text: &str| AvroSchema::parse(text).unwrap();
        let list =
            schema(r#"{"type": "record", "name": "L", "fields": [{"name": "n", "type": ["null", "L"]}]}"#);
        assert_eq!(list.decode(&vec![2; 1_000_000]), None, "a million levels");
        let huge = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
        assert_eq!(
            schema(r#"{"type": "array", "items": "null"}"#).decode(&huge),
            None,
            "endless items of no bytes"
        );
        assert_eq!(schema(r#""bytes""#).decode(&huge), None, "a false length");
        assert_eq!(schema(r#""long""#).decode(&[0xff; 11]), None);
        assert_eq!(schema(r#"["null"]"#).decode(&[1]), None, "a negative place");
        for malformed in ["", "{}", r#""Unknown""#, r#"{"type": "record", "name": "R"}"#] {
            assert_eq!(AvroSchema::parse(malformed), None, "{malformed}");
        }
    }

    #[test]
    fn numbers_keep_the_precision_of_their_type() {
        let decode = |kind: &str, value: &[u8]| AvroSchema::parse(kind).unwrap().decode(value);
        assert_eq!(decode(r#""float""#, &0.1_f32.to_le_bytes()).as_deref(), Some("0.1"));
        assert_eq!(decode(r#""double""#, &f64::INFINITY.to_le_bytes()).as_deref(), Some("\"inf\""));
        let fixed = r#"{"type": "fixed", "name": "F", "size": 2}"#;
        assert_eq!(decode(fixed, b"a\xff").as_deref(), Some("\"a\u{ff}\""));
    }
}
