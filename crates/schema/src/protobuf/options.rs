//! Options are kept as they were written. As in Confluent's registry, their definitions need not be imported.

use super::option_values::{float, readable};
use super::{names, option_lists};
use crate::{SchemaResult, invalid};
use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FileDescriptorProto, UninterpretedOption,
};
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MapKey, Value};
use std::collections::{BTreeMap, HashMap};

/// The options that affect the encoding, or whether a file is valid.
const ESSENTIAL: [&str; 3] = ["allow_alias", "map_entry", "packed"];

/// The lists and positions that lead from a file to one of its elements.
pub(super) type ElementPath = [(&'static str, usize)];
pub(super) type OptionsByElement = BTreeMap<Box<ElementPath>, Vec<UninterpretedOption>>;
type Visitor<'a> = &'a mut dyn FnMut(&ElementPath, &mut Vec<UninterpretedOption>);

/// Visits the options of each element in a list of `$owner`, such as `message.field`. `$visit_parts` continues inside
/// the element. This is a macro, because the types of descriptors have no common trait.
macro_rules! visit_list {
    ($owner:ident . $list:ident, $owner_path:expr, $visitor:ident $(, $visit_parts:expr)?) => {
        for (position, element) in $owner.$list.iter_mut().enumerate() {
            let mut path = <ElementPath>::to_vec($owner_path);
            path.push((stringify!($list), position));
            let options = element.options.get_or_insert_default();
            $visitor(&path, &mut options.uninterpreted_option);
            $($visit_parts(element, &path, $visitor);)?
        }
    };
}

/// Calls `visitor` with the options of the file, and with those of each of its elements.
pub(super) fn visit(file: &mut FileDescriptorProto, visitor: Visitor<'_>) {
    let options = file.options.get_or_insert_default();
    visitor(&[], &mut options.uninterpreted_option);
    visit_list!(file.message_type, &[], visitor, visit_message);
    visit_list!(file.enum_type, &[], visitor, visit_enum);
    visit_list!(file.extension, &[], visitor);
    visit_list!(file.service, &[], visitor);
    for (position, service) in file.service.iter_mut().enumerate() {
        visit_list!(service.method, &[("service", position)], visitor);
    }
}

fn visit_message(message: &mut DescriptorProto, path: &ElementPath, visitor: Visitor<'_>) {
    visit_list!(message.field, path, visitor);
    visit_list!(message.extension, path, visitor);
    visit_list!(message.extension_range, path, visitor);
    visit_list!(message.oneof_decl, path, visitor);
    visit_list!(message.enum_type, path, visitor, visit_enum);
    visit_list!(message.nested_type, path, visitor, visit_message);
}

fn visit_enum(enumeration: &mut EnumDescriptorProto, path: &ElementPath, visitor: Visitor<'_>) {
    visit_list!(enumeration.value, path, visitor);
}

/// Removes all options from a file, and returns them.
pub(super) fn take(file: &mut FileDescriptorProto) -> OptionsByElement {
    let mut taken = BTreeMap::new();
    visit(file, &mut |path, options| {
        if !options.is_empty() {
            taken.insert(path.into(), std::mem::take(options));
        }
    });
    taken
}

pub(super) fn keep_essential(file: &mut FileDescriptorProto) {
    visit(file, &mut |_, options| options.retain(is_essential));
}

fn is_essential(option: &UninterpretedOption) -> bool {
    ESSENTIAL.contains(&name(option).as_str())
}

/// Unlike a `FileDescriptorProto`, the result includes the custom options that `pool` defines.
pub(super) fn decode_file(encoded: &[u8], pool: &DescriptorPool) -> SchemaResult<DynamicMessage> {
    let Some(file_type) = pool.get_message_by_name("google.protobuf.FileDescriptorProto") else {
        return Err(invalid("no descriptors"));
    };
    DynamicMessage::decode(file_type, encoded).map_err(invalid)
}

/// Gives a file the options of its compiled form, as its text would have them.
pub(super) fn uninterpret(file: &mut FileDescriptorProto, compiled: &DynamicMessage) {
    visit(file, &mut |path, options| {
        options.clear();
        if let Some(found) = compiled_options(compiled, path) {
            for (name, value) in assignments(found) {
                options.push(assigned(name, value));
            }
        }
    });
}

/// The options of the element at `path` in a compiled file. `None` if it has none.
fn compiled_options<'a>(file: &'a DynamicMessage, path: &ElementPath) -> Option<&'a DynamicMessage> {
    let mut element = file;
    for (list, position) in path {
        let elements = field_value(element, list)?.as_list()?;
        element = elements.get(*position)?.as_message()?;
    }
    field_value(element, "options")?.as_message()
}

/// `None` if the field is not set.
fn field_value<'a>(message: &'a DynamicMessage, name: &str) -> Option<&'a Value> {
    let (_, value) = message.fields().find(|(field, _)| field.name() == name)?;
    Some(value)
}

/// The option `name = value`. The value is stored as an identifier, so that it is printed as it is.
pub(super) fn assigned(name: NamePart, value: String) -> UninterpretedOption {
    UninterpretedOption { name: vec![name], identifier_value: Some(value), ..UninterpretedOption::default() }
}

/// The fields and extensions that are set, in the text format. A repeated field appears once for each value.
fn assignments(message: &DynamicMessage) -> Vec<(NamePart, String)> {
    let mut all = vec![];
    for (field, value) in message.fields() {
        let name = NamePart { name_part: names::original(field.name()).into(), is_extension: false };
        for literal in literals(value, &field.kind()) {
            all.push((name.clone(), literal));
        }
    }
    for (extension, value) in message.extensions() {
        let name = NamePart { name_part: names::original(extension.full_name()).into(), is_extension: true };
        for literal in literals(value, &extension.kind()) {
            all.push((name.clone(), literal));
        }
    }
    all
}

/// A value in the text format. A list has a literal for each item, and a map has one for each entry.
fn literals(value: &Value, kind: &Kind) -> Vec<String> {
    match value {
        Value::List(items) => items.iter().flat_map(|item| literals(item, kind)).collect(),
        Value::Map(entries) => entry_literals(entries, kind),
        Value::Message(message) => vec![message_literal(message)],
        Value::EnumNumber(number) => vec![enum_literal(*number, kind)],
        Value::String(text) => vec![quoted(text)],
        Value::Bytes(bytes) => vec![quoted(bytes)],
        Value::Bool(value) => vec![value.to_string()],
        Value::I32(number) => vec![number.to_string()],
        Value::I64(number) => vec![number.to_string()],
        Value::U32(number) => vec![number.to_string()],
        Value::U64(number) => vec![number.to_string()],
        Value::F32(number) => vec![float(*number)],
        Value::F64(number) => vec![float(*number)],
    }
}

/// `{ key : "a" value : 1 }` for each entry of a map, in the order of the keys.
fn entry_literals(entries: &HashMap<MapKey, Value>, entry_kind: &Kind) -> Vec<String> {
    let value_kind = match entry_kind.as_message() {
        Some(entry) => entry.map_entry_value_field().kind(),
        None => Kind::String,
    };
    let mut all = vec![];
    for (key, value) in BTreeMap::from_iter(entries) {
        // Only an enum needs its kind, and a key is never one.
        let key = literals(&key.clone().into(), &value_kind).concat();
        let value = literals(value, &value_kind).concat();
        all.push(format!("{{ key : {key} value : {value} }}"));
    }
    all
}

/// `{ field : 1 [ package.extension ] : 2 }`
fn message_literal(message: &DynamicMessage) -> String {
    let mut text = String::from("{ ");
    for (name, value) in assignments(message) {
        if name.is_extension {
            text += &format!("[ {} ] : {value} ", name.name_part);
        } else {
            text += &format!("{} : {value} ", name.name_part);
        }
    }
    text + "}"
}

/// The name of an enum's value, or its number if the enum has no such value.
fn enum_literal(number: i32, kind: &Kind) -> String {
    match kind.as_enum().and_then(|enumeration| enumeration.get_value(number)) {
        Some(value) => names::original(value.name()).into(),
        None => number.to_string(),
    }
}

/// `(package.extension).field`
pub(super) fn name(option: &UninterpretedOption) -> String {
    let mut parts = vec![];
    for part in &option.name {
        if part.is_extension {
            parts.push(format!("({})", part.name_part));
        } else {
            parts.push(part.name_part.clone());
        }
    }
    parts.join(".")
}

/// `name = value`
pub(super) fn text(option: &UninterpretedOption) -> String {
    format!("{} = {}", name(option), value_text(option))
}

/// An option has its value in one of six fields.
pub(super) fn value_text(option: &UninterpretedOption) -> String {
    if let Some(identifier) = &option.identifier_value {
        identifier.clone()
    } else if let Some(number) = option.positive_int_value {
        number.to_string()
    } else if let Some(number) = option.negative_int_value {
        number.to_string()
    } else if let Some(number) = option.double_value {
        // The debug format keeps the fraction of `1.0`. Protobuf spells `nan` in lower case.
        format!("{number:?}").to_lowercase()
    } else if let Some(bytes) = &option.string_value {
        quoted(bytes)
    } else if let Some(members) = &option.aggregate_value {
        aggregate_text(members)
    } else {
        String::new()
    }
}

/// A message in braces, or the list that [`option_lists::wrap`] has turned into a message.
fn aggregate_text(members: &str) -> String {
    match option_lists::unwrap(members) {
        Some(list) => readable(list).into(),
        None => readable(&format!("{{ {members} }}")).into(),
    }
}

/// A string literal. Valid UTF-8 keeps its apostrophes, and its characters beyond ASCII.
pub(super) fn quoted(bytes: impl AsRef<[u8]>) -> String {
    let bytes = bytes.as_ref();
    let Ok(text) = str::from_utf8(bytes) else {
        return format!("\"{}\"", bytes.escape_ascii());
    };
    let mut escaped = String::new();
    for character in text.chars() {
        if character.is_ascii() && character != '\'' {
            escaped += &(character as u8).escape_ascii().to_string();
        } else {
            escaped.push(character);
        }
    }
    format!("\"{escaped}\"")
}
