//! Avro values as JSON. A union appears as its value, without the name of the branch.

use super::{AvroSchema, AvroType, Definition, LogicalType};
use crate::{MAX_VALUE_DEPTH, SchemaResult, TOO_DEEP, invalid};
use serde_json::Value;
use storage::varint::{bytes_of, zigzag};

/// Items can take no bytes at all, so only the size of the text bounds their number.
const BASE_TEXT_BYTES: usize = 1 << 20;
const TEXT_BYTES_PER_BYTE: usize = 8;

struct Decoder<'a> {
    schema: &'a AvroSchema,
    input: &'a [u8],
    out: String,
    max_text_bytes: usize,
}

impl AvroSchema {
    pub fn decode(&self, input: &[u8]) -> SchemaResult<String> {
        let max_text_bytes = BASE_TEXT_BYTES + TEXT_BYTES_PER_BYTE * input.len();
        let mut decoder = Decoder { schema: self, input, out: String::new(), max_text_bytes };
        match self.root {
            // Confluent's serializers write no length here.
            AvroType::Bytes => decoder.bytes(input.len(), None)?,
            _ => decoder.value(&self.root, MAX_VALUE_DEPTH)?,
        }
        match decoder.input.len() {
            0 => Ok(decoder.out),
            left => Err(invalid(format!("{left} bytes remain after the value"))),
        }
    }
}

impl<'a> Decoder<'a> {
    fn value(&mut self, kind: &AvroType, depth: usize) -> SchemaResult<()> {
        let depth = depth.checked_sub(1).ok_or_else(|| invalid(TOO_DEEP))?;
        let logical = if let AvroType::Logical(logical, _) = kind { Some(*logical) } else { None };
        match kind.stored() {
            AvroType::Null | AvroType::Logical(..) => self.push("null"),
            AvroType::Boolean => {
                self.array().and_then(|[byte]| self.push(if byte == 0 { "false" } else { "true" }))
            }
            AvroType::Int | AvroType::Long => {
                let number = self.long()?;
                self.push(&logical.and_then(|it| it.of_number(number)).unwrap_or_else(|| number.to_string()))
            }
            AvroType::Float => self.array().map(f32::from_le_bytes).and_then(|number| self.float(number)),
            AvroType::Double => self.array().map(f64::from_le_bytes).and_then(|number| self.float(number)),
            AvroType::Bytes => self.size().and_then(|len| self.bytes(len, logical)),
            AvroType::Text => self.text(),
            AvroType::Union(branches) => {
                let branch =
                    branches.get(self.size()?).ok_or_else(|| invalid("unknown branch of a union"))?;
                self.value(branch, depth)
            }
            AvroType::Array(items) => self.blocks(["[", "]"], |it| it.value(items, depth)),
            AvroType::Map(values) => self.blocks(["{", "}"], |it| {
                it.text()?;
                it.push(":")?;
                it.value(values, depth)
            }),
            AvroType::Named(place) => self.named(&self.schema.named[*place].definition, depth),
        }
    }

    fn named(&mut self, definition: &Definition, depth: usize) -> SchemaResult<()> {
        match definition {
            Definition::Fixed(len, logical) => self.bytes(*len, *logical),
            Definition::Enum { symbols, .. } => {
                let symbol = symbols.get_index(self.size()?).ok_or_else(|| invalid("unknown enum symbol"))?;
                self.quote(symbol)
            }
            Definition::Record(fields) => {
                self.push("{")?;
                for (nth, (name, field)) in fields.iter().enumerate() {
                    // Valid names need no escaping.
                    self.out.extend([if nth == 0 { "\"" } else { ",\"" }, name, "\":"]);
                    self.value(&field.kind, depth).map_err(|error| error.in_field(name))?;
                }
                self.push("}")
            }
        }
    }

    fn blocks(
        &mut self,
        [open, close]: [&str; 2],
        item: impl Fn(&mut Self) -> SchemaResult<()>,
    ) -> SchemaResult<()> {
        self.push(open)?;
        let mut separator = "";
        loop {
            let count = self.long()?;
            if count == 0 {
                return self.push(close);
            }
            if count < 0 {
                let _block_bytes = self.long()?;
            }
            for _ in 0..count.unsigned_abs() {
                self.push(std::mem::replace(&mut separator, ","))?;
                item(self)?;
            }
        }
    }

    fn text(&mut self) -> SchemaResult<()> {
        let bytes = self.size().and_then(|len| self.take(len))?;
        self.quote(str::from_utf8(bytes).map_err(invalid)?)
    }

    /// As in Avro's own JSON encoding, each byte becomes the character with its number.
    fn bytes(&mut self, len: usize, logical: Option<LogicalType>) -> SchemaResult<()> {
        let bytes = self.take(len)?;
        match logical.and_then(|it| it.of_bytes(bytes)) {
            Some(json) => self.push(&json),
            None => self.quote(&String::from_iter(bytes.iter().copied().map(char::from))),
        }
    }

    /// JSON has no infinity.
    fn float(&mut self, number: impl Into<f64> + std::fmt::Debug) -> SchemaResult<()> {
        let text = format!("{number:?}");
        if number.into().is_finite() { self.push(&text) } else { self.quote(&text) }
    }

    fn quote(&mut self, text: &str) -> SchemaResult<()> {
        self.push(&Value::from(text).to_string())
    }

    fn push(&mut self, json: &str) -> SchemaResult<()> {
        self.out.push_str(json);
        if self.out.len() <= self.max_text_bytes {
            Ok(())
        } else {
            Err(invalid("the value is too large as JSON"))
        }
    }

    fn take(&mut self, len: usize) -> SchemaResult<&'a [u8]> {
        self.input.split_off(..len).ok_or_else(|| invalid("the value ends too early"))
    }

    fn array<const N: usize>(&mut self) -> SchemaResult<[u8; N]> {
        self.take(N)?.try_into().map_err(invalid)
    }

    fn long(&mut self) -> SchemaResult<i64> {
        zigzag(i64::BITS, bytes_of(&mut self.input)).map_err(|_| invalid("a number is malformed or missing"))
    }

    fn size(&mut self) -> SchemaResult<usize> {
        self.long()?.try_into().map_err(|_| invalid("a length or an index is negative"))
    }
}
