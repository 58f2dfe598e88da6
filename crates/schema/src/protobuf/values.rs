//! Messages as JSON. A value begins with the positions that lead to its message type in the file.

use super::print::is_map_entry;
use super::{ProtobufSchema, names};
use crate::ordered_json::OrderedJson;
use crate::parsed::check_numbers;
use crate::value_types::{TypeCollector, simple_name};
use crate::{
    EncodedValue, MAX_VALUE_DEPTH, SchemaResult, SchemaType, TOO_DEEP, TypedEncoder, ValueTypes, invalid,
};
use prost_reflect::prost::Message;
use prost_reflect::prost_types::DescriptorProto;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, ReflectMessage, SerializeOptions, Value};
use std::collections::BTreeSet;
use std::io::{self, Write};
use storage::varint::{bytes_of, put_zigzag, zigzag};

/// A decoded message takes up to 50 times as much memory.
const MAX_VALUE_BYTES: usize = 4 << 20;
/// The same limit for a part of a value, which shares its memory with a table's buffers.
const MAX_PART_BYTES: usize = 512 << 10;
const MAX_TEXT_BYTES: usize = 32 << 20;
/// The levels for which an `Any` counts. Each one holds a copy of those within it.
const ANY_DEPTH: usize = 20;

struct BoundedText(Vec<u8>);

impl ProtobufSchema {
    pub fn decode(&self, input: &[u8]) -> SchemaResult<String> {
        json_of(&self.read(input)?)
    }

    pub fn decode_typed(&self, input: &[u8]) -> SchemaResult<(String, ValueTypes)> {
        let (message, mut types) = (self.read(input)?, TypeCollector::new(SchemaType::Protobuf));
        let json = json_of(&message)?;
        types.note(message.descriptor().full_name());
        types.note_alternatives(self.record_types().iter().any(|it| *it != message.descriptor()));
        note_fields(&message, &mut types, &mut |types, name| {
            if name == "bytes" {
                types.note(name);
            }
        });
        let again =
            || OrderedJson::parse(&json).and_then(|it| from_json(&message.descriptor(), &it.into_value()));
        if self.has_ambiguous_json() && again().is_ok_and(|again| !is_same_message(&message, &again)) {
            types.lacks("JSON cannot express one of its values");
        }
        Ok((json, types.types))
    }

    /// The JSON of well-known types, extensions and conflicting names can stand for several values.
    fn has_ambiguous_json(&self) -> bool {
        *self.has_ambiguous_json.get_or_init(|| {
            let (mut open, mut seen) = (self.messages(), BTreeSet::new());
            while let Some(message) = open.pop() {
                if seen.insert(message.full_name().to_owned()) {
                    if is_well_known(message.full_name()) || message.extension_ranges().len() > 0 {
                        return true;
                    }
                    for field in message.fields() {
                        let has_rival =
                            message.get_field_by_json_name(field.name()).is_some_and(|it| it != field);
                        match field.kind() {
                            _ if has_rival || names::original(field.name()) != field.name() => return true,
                            Kind::Enum(part) if is_well_known(part.full_name()) => return true,
                            Kind::Message(part) => open.push(part),
                            _ => {}
                        }
                    }
                }
            }
            false
        })
    }

    fn read(&self, mut input: &[u8]) -> SchemaResult<DynamicMessage> {
        let kind =
            self.read_type(&mut input).ok_or_else(|| invalid("the message index is not in the schema"))?;
        if input.len() > MAX_VALUE_BYTES {
            return Err(invalid(format!("the value exceeds {} MiB", MAX_VALUE_BYTES >> 20)));
        }
        let message = DynamicMessage::decode(kind, input).map_err(invalid)?;
        check_message(&message, MAX_VALUE_DEPTH / 2).ok_or_else(|| invalid(TOO_DEEP))?;
        Ok(message)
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
        // Serializers abbreviate the first message.
        Some(if encoded == [2, 0] { vec![0] } else { encoded })
    }

    /// The declared messages, the top-level ones first.
    fn messages(&self) -> Vec<MessageDescriptor> {
        let (mut all, mut next) = (Vec::from_iter(self.linked.messages()), 0);
        while let Some(message) = all.get(next).cloned() {
            all.extend(message.child_messages().filter(|it| !it.is_map_entry()));
            next += 1;
        }
        all
    }

    pub fn type_names(&self) -> Vec<String> {
        self.messages().iter().map(|it| it.full_name().into()).collect()
    }

    /// The index and the type of the message with this name, or else of the only one with its simple name.
    pub fn message(&self, name: Option<&str>) -> SchemaResult<(Vec<u8>, MessageDescriptor)> {
        let similar = |name| {
            let mut all = self.type_names().into_iter().filter(|it| simple_name(it) == simple_name(name));
            self.positions(&all.next().filter(|_| all.next().is_none())?)
        };
        let index = name.map_or(Some(vec![0]), |name| self.positions(name).or_else(|| similar(name)));
        let kind = index.as_ref().and_then(|index| self.read_type(&mut &index[..]));
        index.zip(kind).ok_or_else(|| match name {
            Some(name) => {
                invalid(format!("the schema has no message {name}, only {}", self.type_names().join(", ")))
            }
            None => invalid("the schema has no message at all"),
        })
    }

    /// The messages that are no part of another one or of a service, and so are meant for records.
    pub(super) fn record_types(&self) -> &[MessageDescriptor] {
        self.record_types.get_or_init(|| self.find_record_types())
    }

    /// Whether a record can be another message than the first one.
    pub(crate) fn has_several_types(&self) -> bool {
        self.message(None).is_ok_and(|(_, first)| self.record_types().iter().any(|it| *it != first))
    }

    fn find_record_types(&self) -> Vec<MessageDescriptor> {
        let (mut all, mut parts) = (self.messages(), BTreeSet::new());
        for (message, field) in all.iter().flat_map(|it| it.fields().map(move |field| (it, field))) {
            if let Kind::Message(part) = item_kind(field.kind())
                && part != *message
            {
                parts.insert(part.full_name().to_owned());
            }
        }
        for method in self.linked.services().flat_map(|it| Vec::from_iter(it.methods())) {
            parts.extend([method.input(), method.output()].map(|it| it.full_name().to_owned()));
        }
        all.retain(|it| !parts.contains(it.full_name()));
        all
    }

    pub fn needs_types(&self, json: &str, types: &ValueTypes) -> bool {
        self.message(None).is_ok_and(|(_, first)| {
            types.name.as_deref() != Some(first.full_name())
                && OrderedJson::parse(json).is_ok_and(|it| from_json(&first, &it.into_value()).is_ok())
        })
    }

    pub fn into_encoder(self: Box<Self>, name: Option<&str>) -> SchemaResult<TypedEncoder> {
        let (default, is_chosen) = (self.message(name)?, name.is_some());
        let mut rivals = if is_chosen { vec![] } else { self.record_types().to_vec() };
        rivals.retain(|it| *it != default.1);
        Ok(Box::new(move |text, types| {
            let exported = types.and_then(|it| it.name.as_deref());
            let (index, kind) = if exported.is_some() { self.message(exported)? } else { default.clone() };
            if is_chosen && kind != default.1 {
                return Err(invalid(format!(
                    "its type is {}, not {}",
                    kind.full_name(),
                    default.1.full_name()
                )));
            }
            let json = OrderedJson::parse(text)?.into_value();
            let message = from_json(&kind, &json)?;
            if let Some(field) = kind.fields().find(|field| field.is_required() && !message.has_field(field))
            {
                return Err(invalid("it is required").in_field(field.name()));
            }
            let ambiguity = rivals.iter().find(|it| exported.is_none() && could_print(it, &json)).map(|rival| {
                format!(
                    "it is ambiguous, because both {} and {} fit; name one with --message or --key-message, or \
                     import the output of drave consume --decode --output json",
                    kind.full_name(),
                    rival.full_name()
                )
            });
            let change = match types {
                Some(types) => {
                    check_bytes(&message, types)?;
                    check_numbers(text, &json_of(&message)?)?
                }
                None => None,
            };
            Ok(EncodedValue { index, content: message.encode_to_vec(), ambiguity, change })
        }))
    }
}

fn is_well_known(name: &str) -> bool {
    name.starts_with("google.protobuf.")
}

/// The JSON of a message within a value. Fails rather than omit unknown fields.
pub(super) fn part_as_json(kind: &MessageDescriptor, input: &[u8]) -> SchemaResult<String> {
    if input.len() > MAX_PART_BYTES {
        return Err(invalid(format!("a message that becomes JSON exceeds {} KiB", MAX_PART_BYTES >> 10)));
    }
    let message = DynamicMessage::decode(kind.clone(), input).map_err(invalid)?;
    check_message(&message, MAX_VALUE_DEPTH / 2).ok_or_else(|| invalid(TOO_DEEP))?;
    let mut types = TypeCollector::default();
    note_fields(&message, &mut types, &mut |_, _| {});
    types.types.incomplete.map_or_else(|| json_of(&message), |why| Err(invalid(why)))
}

fn json_of(message: &DynamicMessage) -> SchemaResult<String> {
    let options = SerializeOptions::new()
        .use_proto_field_name(true)
        .stringify_64_bit_integers(false)
        .skip_default_fields(false);
    let mut json = serde_json::Serializer::new(BoundedText(vec![]));
    message.serialize_with_options(&mut json, &options).map_err(invalid)?;
    String::from_utf8(json.into_inner().0).map(names::restore_in_json).map_err(invalid)
}

fn from_json(kind: &MessageDescriptor, json: &serde_json::Value) -> SchemaResult<DynamicMessage> {
    DynamicMessage::deserialize(kind.clone(), json).map_err(invalid)
}

/// Whether the JSON could be a decoded message of this type, which shows each field that cannot be absent.
fn could_print(kind: &MessageDescriptor, json: &serde_json::Value) -> bool {
    kind.fields().all(|it| it.supports_presence() || json.get(names::original(it.name())).is_some())
        && from_json(kind, json).is_ok()
}

/// For a map, the type of its values.
fn item_kind(kind: Kind) -> Kind {
    kind.as_message()
        .filter(|it| it.is_map_entry())
        .map_or(kind.clone(), |it| it.map_entry_value_field().kind())
}

/// Calls `note` with the type of each field that JSON shows as a non-empty string, and notes unknown fields.
fn note_fields(
    message: &DynamicMessage,
    types: &mut TypeCollector,
    note: &mut dyn FnMut(&mut TypeCollector, &str),
) {
    if message.unknown_fields().next().is_some() {
        types.lacks("it has fields that its schema does not declare");
    }
    if let Some(packed) = unpacked(message) {
        return note_fields(&packed, types, note);
    }
    for (name, value) in members(message) {
        types.path.enter(names::original(&name));
        for item in items(value) {
            match item {
                Value::Message(inner) => note_fields(inner, types, note),
                Value::Bytes(bytes) if !bytes.is_empty() => note(types, "bytes"),
                Value::String(text) if !text.is_empty() => note(types, "string"),
                _ => {}
            }
        }
        types.path.leave();
    }
}

/// A field may change between string and bytes, but JSON has the bytes in Base64.
fn check_bytes(message: &DynamicMessage, exported: &ValueTypes) -> SchemaResult<()> {
    let mut outcome = Ok(());
    note_fields(message, &mut TypeCollector::default(), &mut |types, name| {
        let was = exported.fields.get(&types.path.0).map_or("string", |it| it);
        if was != name {
            outcome = Err(invalid(format!("its type is {was}, not {name}")).in_field(&types.path.0));
        }
    });
    outcome
}

/// The fields and extensions that are set.
fn members(message: &DynamicMessage) -> Vec<(String, &Value)> {
    let extensions = message.extensions().map(|(it, value)| (it.json_name().into(), value));
    message.fields().map(|(it, value)| (it.name().into(), value)).chain(extensions).collect()
}

fn items(value: &Value) -> Vec<&Value> {
    match value {
        Value::List(items) => items.iter().collect(),
        Value::Map(entries) => entries.values().collect(),
        _ => vec![value],
    }
}

/// Unlike `==`, it ignores how a value was written, and takes NaN for itself.
fn is_same_message(one: &DynamicMessage, other: &DynamicMessage) -> bool {
    if let Some((one, other)) = unpacked(one).zip(unpacked(other)) {
        return one.descriptor() == other.descriptor() && is_same_message(&one, &other);
    }
    let (one, other) = (members(one), members(other));
    one.len() == other.len()
        && one.iter().zip(&other).all(|(one, other)| one.0 == other.0 && is_same(one.1, other.1))
}

fn is_same(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Message(one), Value::Message(other)) => is_same_message(one, other),
        (Value::List(one), Value::List(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_same(one, other))
        }
        (Value::Map(one), Value::Map(other)) => {
            one.len() == other.len()
                && one.iter().all(|(key, it)| other.get(key).is_some_and(|other| is_same(it, other)))
        }
        (Value::F32(one), Value::F32(other)) if one.is_nan() => other.is_nan(),
        (Value::F64(one), Value::F64(other)) if one.is_nan() => other.is_nan(),
        _ => one == other,
    }
}

fn declared(scope: &[DescriptorProto]) -> impl Iterator<Item = &DescriptorProto> {
    scope.iter().filter(|message| !is_map_entry(message))
}

/// The content of an `Any`.
fn unpacked(message: &DynamicMessage) -> Option<DynamicMessage> {
    let kind = Some(message.descriptor()).filter(|kind| kind.full_name() == "google.protobuf.Any")?;
    let (url, bytes) = (message.get_field_by_name("type_url")?, message.get_field_by_name("value")?);
    let kind = kind.parent_pool().get_message_by_name(url.as_str()?.rsplit('/').next()?)?;
    DynamicMessage::decode(kind, &bytes.as_bytes()?[..]).ok()
}

/// The decoder's own limit for the depth starts again within each `Any`.
fn check_message(message: &DynamicMessage, depth: usize) -> Option<()> {
    if let Some(packed) = unpacked(message) {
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
