//! Encodes JSON as Avro. Values stay text until their type is known, so that decimals keep all their digits.

use super::{AvroSchema, AvroType, Definition, LogicalType};
use crate::{MAX_VALUE_DEPTH, SchemaError, SchemaResult, TOO_DEEP, invalid};
use serde::Deserialize;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::str::FromStr;
use storage::varint::put_zigzag;

/// The JSON that one value may cause to be read. Defaults and the branches of unions multiply it.
const MAX_READ_BYTES: usize = 256 << 20;
const MIN_CHARGE: usize = 64;

type Members<'a> = BTreeMap<String, &'a RawValue>;

struct Encoder<'a> {
    schema: &'a AvroSchema,
    out: &'a mut Vec<u8>,
    read_bytes: usize,
}

impl AvroSchema {
    pub fn encode(&self, json: &str, out: &mut Vec<u8>) -> SchemaResult<()> {
        let json: &RawValue =
            serde_json::from_str(json).map_err(|error| invalid(format!("malformed JSON: {error}")))?;
        if self.root == AvroType::Bytes {
            return bytes(json.get(), None, None).map(|bytes| out.extend(bytes));
        }
        Encoder { schema: self, out, read_bytes: 0 }.value(&self.root, json.get(), MAX_VALUE_DEPTH)
    }
}

impl Encoder<'_> {
    fn value(&mut self, kind: &AvroType, json: &str, depth: usize) -> SchemaResult<()> {
        self.read_bytes += json.len().max(MIN_CHARGE);
        let depth = depth
            .checked_sub(1)
            .filter(|_| self.read_bytes < MAX_READ_BYTES)
            .ok_or_else(|| invalid(TOO_DEEP))?;
        let logical = if let AvroType::Logical(logical, _) = kind { Some(*logical) } else { None };
        let name = self.schema.name_of(kind);
        match kind.stored() {
            AvroType::Null | AvroType::Logical(..) => parse(json, name)?,
            AvroType::Boolean => self.out.push(parse::<bool>(json, name)?.into()),
            AvroType::Int | AvroType::Long => {
                let number = json.parse().ok().or_else(|| logical?.to_number(parse(json, name).ok()?));
                let number =
                    number.filter(|it| *kind.stored() == AvroType::Long || i32::try_from(*it).is_ok());
                put_zigzag(
                    self.out,
                    number.ok_or_else(|| expected(logical.map_or(name, |it| it.form()), json))?,
                );
            }
            AvroType::Float => self.out.extend(float::<f32>(json, name)?.to_le_bytes()),
            AvroType::Double => self.out.extend(float::<f64>(json, name)?.to_le_bytes()),
            AvroType::Bytes => self.sized(&bytes(json, logical, None)?),
            AvroType::Text => self.sized(parse::<String>(json, name)?.as_bytes()),
            AvroType::Array(kind) => {
                let items: Vec<&RawValue> = parse(json, name)?;
                self.block(items.iter(), |it, item| it.value(kind, item.get(), depth))?;
            }
            AvroType::Map(kind) => {
                self.block(parse::<Members<'_>>(json, name)?.iter(), |it, (key, value)| {
                    it.sized(key.as_bytes());
                    it.value(kind, value.get(), depth).map_err(|error| error.in_field(key))
                })?
            }
            AvroType::Union(branches) => self.union(branches, json, depth)?,
            AvroType::Named(place) => self.named(&self.schema.named[*place].definition, name, json, depth)?,
        }
        Ok(())
    }

    /// Takes the first branch that fits, but those that round last. Avro's
    /// own JSON encoding, `{"branch": value}`, selects one.
    fn union(&mut self, branches: &[AvroType], json: &str, depth: usize) -> SchemaResult<()> {
        let (schema, len, mut error) = (self.schema, self.out.len(), None);
        let wrapper =
            parse::<Members<'_>>(json, "").ok().filter(|members| members.len() == 1).unwrap_or_default();
        let named = (0..).zip(branches).filter_map(|it| Some((it, wrapper.get(schema.name_of(it.1))?.get())));
        let mut plain = Vec::from_iter((0..).zip(branches));
        plain.sort_by_key(|(_, branch)| {
            [AvroType::Double, AvroType::Float].iter().position(|it| it == *branch)
        });
        for ((index, branch), json) in named.chain(plain.into_iter().map(|it| (it, json))) {
            put_zigzag(self.out, index);
            let Err(reason) = self.value(branch, json, depth) else { return Ok(()) };
            self.out.truncate(len);
            error = error.or(Some(reason).filter(|_| *branch != AvroType::Null));
        }
        Err(error.unwrap_or_else(|| expected("null", json)))
    }

    fn named(&mut self, definition: &Definition, name: &str, json: &str, depth: usize) -> SchemaResult<()> {
        match definition {
            Definition::Fixed(len, logical) => self.out.extend(bytes(json, *logical, Some(*len))?),
            Definition::Enum { symbols, .. } => {
                let index = symbols.get_index_of(&parse::<String>(json, name)?);
                put_zigzag(
                    self.out,
                    index.ok_or_else(|| expected(&format!("a symbol of {name}"), json))? as i64,
                );
            }
            Definition::Record(fields) => {
                let members: Members<'_> = parse(json, name)?;
                if let Some(unknown) = members.keys().find(|key| !fields.contains_key(*key)) {
                    return Err(invalid(format!("{name} has no such field")).in_field(unknown));
                }
                for (name, field) in fields {
                    let json = members.get(name).map(|json| json.get()).or(field.default.as_deref());
                    let json = json.ok_or_else(|| invalid("it is missing, and has no default"));
                    json.and_then(|json| self.value(&field.kind, json, depth))
                        .map_err(|it| it.in_field(name))?;
                }
            }
        }
        Ok(())
    }

    fn block<T>(
        &mut self,
        mut items: impl ExactSizeIterator<Item = T>,
        write: impl Fn(&mut Self, T) -> SchemaResult<()>,
    ) -> SchemaResult<()> {
        if items.len() > 0 {
            put_zigzag(self.out, items.len() as i64);
        }
        items.try_for_each(|item| write(self, item)).map(|()| self.out.push(0))
    }

    fn sized(&mut self, bytes: &[u8]) {
        put_zigzag(self.out, bytes.len() as i64);
        self.out.extend(bytes);
    }
}

fn bytes(json: &str, logical: Option<LogicalType>, len: Option<usize>) -> SchemaResult<Vec<u8>> {
    let plain = || parse::<String>(json, "").ok()?.chars().map(|c| u8::try_from(c).ok()).collect();
    // The digits in "1.50" must not be taken for bytes. Defaults of decimals are bytes, though.
    let is_printable = json.is_ascii() && !json.contains('\\');
    let (bytes, form) = match logical {
        Some(decimal @ LogicalType::Decimal { .. }) if is_printable => {
            (decimal.to_bytes(json, len), decimal.form())
        }
        Some(uuid @ LogicalType::Uuid) => (uuid.to_bytes(json, len).or_else(plain), uuid.form()),
        _ => (plain(), "a string with one character for each byte"),
    };
    bytes.filter(|bytes| len.is_none_or(|len| bytes.len() == len)).ok_or_else(|| expected(form, json))
}

/// Only infinity and NaN are strings.
fn float<T: FromStr + Into<f64> + Copy>(json: &str, name: &str) -> SchemaResult<T> {
    let number = json.trim_matches('"').parse::<T>().ok();
    number.filter(|it| (*it).into().is_finite() != json.starts_with('"')).ok_or_else(|| expected(name, json))
}

fn parse<'a, T: Deserialize<'a>>(json: &'a str, name: &str) -> SchemaResult<T> {
    serde_json::from_str(json).map_err(|_| expected(name, json))
}

fn expected(what: &str, json: &str) -> SchemaError {
    invalid(format!("expected {what}, but found {json:.60}"))
}
