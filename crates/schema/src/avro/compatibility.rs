//! Avro's schema resolution. As in Java, it ignores namespaces and logical types.

use super::AvroType::{Array, Boolean, Bytes, Double, Float, Int, Long, Map, Named, Null, Text, Union};
use super::{AvroSchema, AvroType, Definition, Field, split_name};
use crate::comparison::SchemaComparison;
use indexmap::IndexMap;
use serde_json::Value;

struct Resolution<'a> {
    reader: &'a AvroSchema,
    writer: &'a AvroSchema,
}

impl AvroSchema {
    pub(crate) fn check_reads(&self, writer: &AvroSchema, cx: &mut SchemaComparison) {
        Resolution { reader: self, writer }.types(&self.root, &writer.root, cx);
    }

    fn has_valid_default(&self, field: &Field, cx: &mut SchemaComparison) -> bool {
        let text = field.default.as_ref().filter(|text| cx.spend(text.len() / 16));
        text.and_then(|text| serde_json::from_str(text).ok())
            .is_some_and(|it| self.fits(&field.kind, &it, cx))
    }

    /// Any branch of a union will do, although the specification once required the first.
    fn fits(&self, kind: &AvroType, value: &Value, cx: &mut SchemaComparison) -> bool {
        let mut fits = false;
        cx.within("", |cx| {
            fits = match (kind.stored(), value) {
                (Null, Value::Null) | (Boolean, Value::Bool(_)) | (Bytes | Text, Value::String(_)) => true,
                (Int | Long | Float | Double, Value::Number(_)) => true,
                (Float | Double, Value::String(text)) => text.parse::<f64>().is_ok(),
                (Array(kind), Value::Array(items)) => items.iter().all(|it| self.fits(kind, it, cx)),
                (Map(kind), Value::Object(members)) => members.values().all(|it| self.fits(kind, it, cx)),
                (Union(branches), _) => branches.iter().any(|it| self.fits(it, value, cx)),
                (Named(place), _) => match (&self.named[*place].definition, value) {
                    (Definition::Fixed(..), Value::String(_)) => true,
                    (Definition::Enum { symbols, .. }, Value::String(symbol)) => symbols.contains(symbol),
                    (Definition::Record(fields), Value::Object(members)) => {
                        fields.iter().all(|(name, field)| match members.get(name) {
                            Some(member) => self.fits(&field.kind, member, cx),
                            None => self.has_valid_default(field, cx),
                        })
                    }
                    _ => false,
                },
                _ => false,
            }
        });
        fits
    }
}

impl Resolution<'_> {
    fn types(&self, reader: &AvroType, writer: &AvroType, cx: &mut SchemaComparison) {
        let (read, written) = (self.reader.name_of(reader), self.writer.name_of(writer));
        match (reader.stored(), writer.stored()) {
            (_, Union(branches)) => {
                branches.iter().for_each(|it| cx.within("", |cx| self.types(reader, it, cx)))
            }
            (Union(branches), _) if branches.iter().any(|it| cx.passes(|cx| self.types(it, writer, cx))) => {}
            (Union(branches), _) => match branches.iter().find(|it| self.reader.name_of(it) == written) {
                Some(branch) => self.types(branch, writer, cx),
                None => cx.report(
                    "MISSING_UNION_BRANCH",
                    format_args!("the reader's union lacks {written}; keep the same branches"),
                ),
            },
            (Array(reader), Array(writer)) | (Map(reader), Map(writer)) => {
                cx.within("*", |cx| self.types(reader, writer, cx))
            }
            (&Named(reader), &Named(writer)) => {
                if split_name(read).1 == split_name(written).1
                    || self.reader.named[reader].aliases.contains(written)
                {
                    cx.once((reader, writer), |cx| self.definitions(reader, writer, cx));
                } else {
                    cx.report(
                        "NAME_MISMATCH",
                        format_args!("{read} cannot read {written}; keep the name, or add an alias"),
                    );
                }
            }
            (Long, Int)
            | (Float, Int | Long)
            | (Double, Int | Long | Float)
            | (Bytes, Text)
            | (Text, Bytes) => {}
            (reader, writer) if reader == writer => {}
            _ => cx.report(
                "TYPE_MISMATCH",
                format_args!("{read} cannot read {written}; keep the type, and add a new field instead"),
            ),
        }
    }

    fn definitions(&self, reader: usize, writer: usize, cx: &mut SchemaComparison) {
        match (&self.reader.named[reader].definition, &self.writer.named[writer].definition) {
            (Definition::Record(reader), Definition::Record(writer)) => {
                reader
                    .iter()
                    .for_each(|(name, field)| cx.within(name, |cx| self.field(name, field, writer, cx)));
            }
            (Definition::Enum { symbols, has_default }, Definition::Enum { symbols: written, .. }) => {
                if !has_default
                    && cx.spend(written.len())
                    && let Some(symbol) = written.difference(symbols).next()
                {
                    cx.report(
                        "MISSING_ENUM_SYMBOLS",
                        format_args!(
                            "the reader lacks {symbol}; keep the symbols, or give the enum a default"
                        ),
                    );
                }
            }
            (Definition::Fixed(read, _), Definition::Fixed(written, _)) => {
                if read != written {
                    cx.report(
                        "FIXED_SIZE_MISMATCH",
                        format_args!("{read} bytes cannot read {written}; keep the size"),
                    );
                }
            }
            _ => cx.report(
                "TYPE_MISMATCH",
                format_args!("the name stands for another kind of type; add a new field instead"),
            ),
        }
    }

    fn field(
        &self,
        name: &String,
        field: &Field,
        writer: &IndexMap<String, Field>,
        cx: &mut SchemaComparison,
    ) {
        cx.spend(field.aliases.len());
        match [name].into_iter().chain(&field.aliases).find_map(|name| writer.get(name)) {
            Some(written) => self.types(&field.kind, &written.kind, cx),
            None if self.reader.has_valid_default(field, cx) => {}
            None if field.default.is_some() => cx.report(
                "READER_FIELD_MISSING_DEFAULT_VALUE",
                format_args!(
                    "the writer lacks this field, and its default does not fit its type; correct the default"
                ),
            ),
            None => cx.report(
                "READER_FIELD_MISSING_DEFAULT_VALUE",
                format_args!(
                    "the writer lacks this field; only a field with a default can be added or removed"
                ),
            ),
        }
    }
}
