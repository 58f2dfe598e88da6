//! Avro values as JSON. A union appears as its value, without the name of the branch.

use super::{AvroSchema, AvroType, Definition, LogicalType};
use crate::value_types::TypeCollector;
use crate::{MAX_VALUE_DEPTH, SchemaResult, SchemaType, TOO_DEEP, ValueTypes, invalid};
use serde_json::Value;
use storage::varint::{bytes_of, zigzag};

/// Items can take no bytes at all, so only the size of the text bounds their number.
const BASE_TEXT_BYTES: usize = 1 << 20;
const TEXT_BYTES_PER_BYTE: usize = 8;

pub(super) struct AvroDecoder<'a> {
    pub schema: &'a AvroSchema,
    pub input: &'a [u8],
    out: String,
    max_text_bytes: usize,
    types: Option<&'a mut TypeCollector>,
}

impl AvroSchema {
    pub fn decode(&self, input: &[u8]) -> SchemaResult<String> {
        self.read(input, None)
    }

    pub fn decode_typed(&self, input: &[u8]) -> SchemaResult<(String, ValueTypes)> {
        let mut types = TypeCollector::new(SchemaType::Avro);
        types.note(self.name_of(&self.root));
        types.note_alternatives(self.has_several_types());
        Ok((self.read(input, Some(&mut types))?, types.types))
    }

    fn read(&self, input: &[u8], types: Option<&mut TypeCollector>) -> SchemaResult<String> {
        let mut decoder = AvroDecoder { types, ..AvroDecoder::new(self, input) };
        match self.root {
            // Confluent's serializers write no length here.
            AvroType::Bytes => decoder.bytes("bytes", input.len(), None)?,
            _ => decoder.value(&self.root, MAX_VALUE_DEPTH)?,
        }
        decoder.check_end().map(|()| decoder.out)
    }
}

impl<'a> AvroDecoder<'a> {
    #[inline]
    pub fn new(schema: &'a AvroSchema, input: &'a [u8]) -> AvroDecoder<'a> {
        let max_text_bytes = BASE_TEXT_BYTES + TEXT_BYTES_PER_BYTE * input.len();
        AvroDecoder { schema, input, out: String::new(), max_text_bytes, types: None }
    }

    /// Reads the next value alone, into at most `max_bytes` of text.
    pub fn part_as_json(&mut self, kind: &AvroType, max_bytes: usize) -> SchemaResult<&str> {
        self.out.clear();
        self.max_text_bytes = self.max_text_bytes.min(max_bytes);
        self.value(kind, MAX_VALUE_DEPTH).map(|()| &*self.out)
    }

    pub fn check_end(&self) -> SchemaResult<()> {
        match self.input.len() {
            0 => Ok(()),
            left => Err(invalid(format!("{left} bytes remain after the value"))),
        }
    }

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
            AvroType::Bytes => self.size().and_then(|len| self.bytes("bytes", len, logical)),
            AvroType::Text => self.text().map(drop),
            AvroType::Union(branches) => self.union(branches, depth),
            AvroType::Array(items) => {
                let mut count = 0_usize;
                self.blocks(["[", "]"], |it| {
                    let index = it.types.as_ref().map(|_| count.to_string());
                    count += 1;
                    it.member(&index.unwrap_or_default(), items, depth)
                })
            }
            AvroType::Map(values) => self.blocks(["{", "}"], |it| {
                let key = it.text()?;
                it.push(":")?;
                it.member(key, values, depth)
            }),
            AvroType::Named(place) => {
                self.named(&self.schema.named[*place].definition, self.schema.name_of(kind), depth)
            }
        }
    }

    fn member(&mut self, name: &str, kind: &AvroType, depth: usize) -> SchemaResult<()> {
        self.types.iter_mut().for_each(|types| types.path.enter(name));
        self.value(kind, depth).map(|()| self.types.iter_mut().for_each(|types| types.path.leave()))
    }

    /// Notes the branch, unless the union only makes a field optional.
    fn union(&mut self, branches: &[AvroType], depth: usize) -> SchemaResult<()> {
        let branch = branches.get(self.size()?).ok_or_else(|| invalid("unknown branch of a union"))?;
        let (schema, start) = (self.schema, self.out.len());
        self.value(branch, depth)?;
        let Some(types) = &mut self.types else { return Ok(()) };
        let is_choice =
            *branch != AvroType::Null && branches.iter().filter(|it| **it != AvroType::Null).nth(1).is_some();
        // In input, such a member would select a branch.
        let first_member = self.out[start..].strip_prefix("{\"").and_then(|rest| rest.split('"').next());
        if is_choice
            || types.path.0.is_empty()
            || branches.iter().any(|it| first_member == Some(schema.name_of(it)))
        {
            types.note(schema.name_of(branch));
        }
        Ok(())
    }

    fn named(&mut self, definition: &Definition, name: &str, depth: usize) -> SchemaResult<()> {
        match definition {
            Definition::Fixed(len, logical) => self.bytes(name, *len, *logical),
            Definition::Enum { symbols, .. } => {
                let symbol = symbols.get_index(self.size()?).ok_or_else(|| invalid("unknown enum symbol"))?;
                self.quote(symbol)
            }
            Definition::Record(fields) => {
                self.push("{")?;
                for (nth, (name, field)) in fields.iter().enumerate() {
                    // Valid names need no escaping.
                    self.out.extend([if nth == 0 { "\"" } else { ",\"" }, name, "\":"]);
                    self.member(name, &field.kind, depth).map_err(|error| error.in_field(name))?;
                }
                self.push("}")
            }
        }
    }

    fn blocks(
        &mut self,
        [open, close]: [&str; 2],
        mut item: impl FnMut(&mut Self) -> SchemaResult<()>,
    ) -> SchemaResult<()> {
        self.push(open)?;
        let mut separator = "";
        loop {
            let count = self.block()?;
            if count == 0 {
                return self.push(close);
            }
            for _ in 0..count {
                self.push(std::mem::replace(&mut separator, ","))?;
                item(self)?;
            }
        }
    }

    fn text(&mut self) -> SchemaResult<&'a str> {
        let text = str::from_utf8(self.size().and_then(|len| self.take(len))?).map_err(invalid)?;
        self.quote(text).map(|()| text)
    }

    /// As in Avro's own JSON encoding, each byte becomes the character with its number.
    fn bytes(&mut self, name: &str, len: usize, logical: Option<LogicalType>) -> SchemaResult<()> {
        let bytes = self.take(len)?;
        if let Some(json) = logical.and_then(|it| it.of_bytes(bytes)) {
            return self.push(&json);
        }
        let text = String::from_iter(bytes.iter().copied().map(char::from));
        if let Some(types) = &mut self.types {
            types.note(name);
            if logical.is_some_and(|it| it == LogicalType::Uuid && it.to_bytes(&text, None).is_some()) {
                types.lacks("it has a UUID as text in the place of its 16 bytes");
            }
        }
        self.quote(&text)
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

    /// The number of items in the next block of an array or a map. The last block has none.
    #[inline]
    pub fn block(&mut self) -> SchemaResult<u64> {
        let count = self.long()?;
        if count < 0 {
            let _block_bytes = self.long()?;
        }
        Ok(count.unsigned_abs())
    }

    #[inline(always)]
    pub fn take(&mut self, len: usize) -> SchemaResult<&'a [u8]> {
        self.input.split_off(..len).ok_or_else(|| invalid("the value ends too early"))
    }

    pub fn array<const N: usize>(&mut self) -> SchemaResult<[u8; N]> {
        self.take(N)?.try_into().map_err(invalid)
    }

    #[inline(always)]
    pub fn long(&mut self) -> SchemaResult<i64> {
        zigzag(i64::BITS, bytes_of(&mut self.input)).map_err(|_| invalid("a number is malformed or missing"))
    }

    #[inline(always)]
    pub fn size(&mut self) -> SchemaResult<usize> {
        self.long()?.try_into().map_err(|_| invalid("a length or an index is negative"))
    }
}
