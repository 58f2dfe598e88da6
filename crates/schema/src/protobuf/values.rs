//! Messages as JSON. A value begins with the positions that lead to its message type in the file.

use super::print::is_map_entry;
use super::{ProtobufSchema, names};
use crate::{MAX_VALUE_DEPTH, SchemaResult, TOO_DEEP, ValueEncoder, invalid};
use prost_reflect::prost::Message;
use prost_reflect::prost_types::DescriptorProto;
use prost_reflect::{DynamicMessage, MessageDescriptor, ReflectMessage, SerializeOptions, Value};
use std::io::{self, Write};
use storage::varint::{bytes_of, put_zigzag, zigzag};

/// A decoded message takes up to 50 times as much memory.
const MAX_VALUE_BYTES: usize = 4 << 20;
const MAX_TEXT_BYTES: usize = 32 << 20;
/// The levels for which an `Any` counts. Each one holds a copy of those within it.
const ANY_DEPTH: usize = 20;

struct BoundedText(Vec<u8>);

impl ProtobufSchema {
    pub fn decode(&self, mut input: &[u8]) -> SchemaResult<String> {
        let kind =
            self.read_type(&mut input).ok_or_else(|| invalid("the message index is not in the schema"))?;
        if input.len() > MAX_VALUE_BYTES {
            return Err(invalid(format!("the value exceeds {} MiB", MAX_VALUE_BYTES >> 20)));
        }
        let message = DynamicMessage::decode(kind, input).map_err(invalid)?;
        check_message(&message, MAX_VALUE_DEPTH / 2).ok_or_else(|| invalid(TOO_DEEP))?;
        let options = SerializeOptions::new()
            .use_proto_field_name(true)
            .stringify_64_bit_integers(false)
            .skip_default_fields(false);
        let mut json = serde_json::Serializer::new(BoundedText(vec![]));
        message.serialize_with_options(&mut json, &options).map_err(invalid)?;
        String::from_utf8(json.into_inner().0).map(names::restore_in_json).map_err(invalid)
    }

    fn read_type(&self, input: &mut &[u8]) -> Option<MessageDescriptor> {
        let mut next = || usize::try_from(zigzag(i32::BITS, bytes_of(input)).ok()?).ok();
        let (count, mut name, mut scope) =
            (next()?, self.written.package().to_owned(), &self.written.message_type);
        // No position at all stands for the first message.
        for _ in 0..count.max(1) {
            let message = declared(scope).nth(if count == 0 { 0 } else { next()? })?;
            (name, scope) = (format!("{name}.{}", message.name()), &message.nested_type);
        }
        self.linked.parent_pool().get_message_by_name(&name)
    }

    fn positions(&self, name: &str) -> Option<Vec<u8>> {
        let name = name.strip_prefix(&format!("{}.", self.written.package())).unwrap_or(name);
        let (mut encoded, mut scope) = (vec![], &self.written.message_type);
        put_zigzag(&mut encoded, name.split('.').count() as i64);
        for part in name.split('.') {
            let (nth, message) = (0..).zip(declared(scope)).find(|(_, message)| message.name() == part)?;
            put_zigzag(&mut encoded, nth);
            scope = &message.nested_type;
        }
        Some(encoded)
    }

    pub fn encoder(&self, name: Option<&str>) -> SchemaResult<(Vec<u8>, ValueEncoder)> {
        let missing = || invalid(format!("the schema has no message {}", name.unwrap_or("at all")));
        let positions = name.map_or(Some(vec![0]), |name| self.positions(name)).ok_or_else(missing)?;
        let kind = self.read_type(&mut &positions[..]).ok_or_else(missing)?;
        let encode = move |json: &str, out: &mut Vec<u8>| {
            let mut json = serde_json::Deserializer::from_str(json);
            let message = DynamicMessage::deserialize(kind.clone(), &mut json).map_err(invalid)?;
            json.end().map_err(invalid)?;
            match kind.fields().find(|field| field.is_required() && !message.has_field(field)) {
                Some(field) => Err(invalid("it is required").in_field(field.name())),
                None => message.encode(out).map_err(invalid),
            }
        };
        Ok((positions, Box::new(encode)))
    }
}

fn declared(scope: &[DescriptorProto]) -> impl Iterator<Item = &DescriptorProto> {
    scope.iter().filter(|message| !is_map_entry(message))
}

/// The decoder's own limit for the depth starts again within each `Any`.
fn check_message(message: &DynamicMessage, depth: usize) -> Option<()> {
    let unpack = || {
        let kind = Some(message.descriptor()).filter(|kind| kind.full_name() == "google.protobuf.Any")?;
        let (url, bytes) = (message.get_field_by_name("type_url")?, message.get_field_by_name("value")?);
        let kind = kind.parent_pool().get_message_by_name(url.as_str()?.rsplit('/').next()?)?;
        DynamicMessage::decode(kind, &bytes.as_bytes()?[..]).ok()
    };
    if let Some(packed) = unpack() {
        return check_message(&packed, depth.checked_sub(ANY_DEPTH)?);
    }
    let mut values = message.fields().map(|field| field.1).chain(message.extensions().map(|field| field.1));
    values.try_for_each(|value| check_value(value, depth.checked_sub(1)?))
}

fn check_value(value: &Value, depth: usize) -> Option<()> {
    match value {
        Value::Message(message) => check_message(message, depth),
        Value::List(items) => items.iter().try_for_each(|item| check_value(item, depth)),
        Value::Map(entries) => entries.values().try_for_each(|item| check_value(item, depth)),
        _ => Some(()),
    }
}

impl Write for BoundedText {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() < MAX_TEXT_BYTES {
            self.0.write(bytes)
        } else {
            Err(io::Error::other("the value is too large as JSON"))
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
