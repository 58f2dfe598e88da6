//! Options are kept as they were written. As in Confluent's registry, their definitions need not be imported.

use super::option_values::{float, readable};
use super::{names, option_lists};
use crate::{SchemaResult, invalid};
use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FileDescriptorProto, UninterpretedOption,
};
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, Value};
use std::collections::BTreeMap;

/// These affect the encoding, or whether a file is valid.
const ESSENTIAL: [&str; 3] = ["allow_alias", "map_entry", "packed"];

/// The lists and positions that lead from a file to one of its elements.
pub(super) type ElementPath = [(&'static str, usize)];
pub(super) type OptionsByElement = BTreeMap<Box<ElementPath>, Vec<UninterpretedOption>>;
type Visitor<'a> = &'a mut dyn FnMut(&ElementPath, &mut Vec<UninterpretedOption>);

/// Visits the elements in a list of `$owner`. The types of descriptors have no common trait.
macro_rules! visit_list {
    ($owner:ident . $list:ident, $path:expr, $visitor:ident $(, $within:expr)?) => {
        for (nth, element) in $owner.$list.iter_mut().enumerate() {
            let path = [$path, &[(stringify!($list), nth)][..]].concat();
            $visitor(&path, &mut element.options.get_or_insert_default().uninterpreted_option);
            $($within(element, &path, $visitor);)?
        }
    };
}

pub(super) fn visit(file: &mut FileDescriptorProto, visitor: Visitor<'_>) {
    visitor(&[], &mut file.options.get_or_insert_default().uninterpreted_option);
    visit_list!(file.message_type, &[], visitor, visit_message);
    visit_list!(file.enum_type, &[], visitor, visit_enum);
    visit_list!(file.extension, &[], visitor);
    visit_list!(file.service, &[], visitor);
    for (nth, service) in file.service.iter_mut().enumerate() {
        visit_list!(service.method, &[("service", nth)], visitor);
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

pub(super) fn take(file: &mut FileDescriptorProto) -> OptionsByElement {
    let mut taken = BTreeMap::new();
    visit(file, &mut |path, options| {
        taken.extend((!options.is_empty()).then(|| (path.into(), std::mem::take(options))))
    });
    taken
}

pub(super) fn keep_essential(file: &mut FileDescriptorProto) {
    visit(file, &mut |_, options| options.retain(|option| ESSENTIAL.contains(&&*name(option))));
}

/// Unlike a `FileDescriptorProto`, the result includes the custom options that `pool` defines.
pub(super) fn decode_file(encoded: &[u8], pool: &DescriptorPool) -> SchemaResult<DynamicMessage> {
    let kind = pool.get_message_by_name("google.protobuf.FileDescriptorProto");
    DynamicMessage::decode(kind.ok_or_else(|| invalid("no descriptors"))?, encoded).map_err(invalid)
}

/// Gives a file the options of its compiled form, as its text would have them.
pub(super) fn uninterpret(file: &mut FileDescriptorProto, compiled: &DynamicMessage) {
    visit(file, &mut |path, options| {
        let element = path
            .iter()
            .try_fold(compiled, |it, (list, nth)| member(it, list)?.as_list()?.get(*nth)?.as_message());
        let set = element.and_then(|element| member(element, "options")?.as_message()).map(assignments);
        *options = Vec::from_iter(set.into_iter().flatten().map(|(name, value)| assigned(name, value)));
    });
}

/// `value` is printed as it is.
pub(super) fn assigned(name: NamePart, value: String) -> UninterpretedOption {
    UninterpretedOption { name: vec![name], identifier_value: Some(value), ..UninterpretedOption::default() }
}

fn member<'a>(message: &'a DynamicMessage, name: &str) -> Option<&'a Value> {
    message.fields().find(|(field, _)| field.name() == name).map(|(_, value)| value)
}

/// The fields that are set, in the text format. A repeated field appears once for each value.
fn assignments(message: &DynamicMessage) -> Vec<(NamePart, String)> {
    let part = |name: &str, is_extension| NamePart { name_part: names::original(name).into(), is_extension };
    let fields = message.fields().map(|(field, value)| (part(field.name(), false), field.kind(), value));
    let extensions =
        message.extensions().map(|(field, value)| (part(field.full_name(), true), field.kind(), value));
    let all = fields.chain(extensions);
    all.flat_map(|(name, kind, value)| literals(value, &kind).into_iter().map(move |it| (name.clone(), it)))
        .collect()
}

fn literals(value: &Value, kind: &Kind) -> Vec<String> {
    vec![match value {
        Value::List(items) => return items.iter().flat_map(|item| literals(item, kind)).collect(),
        Value::Map(entries) => {
            let kind = kind.as_message().map_or(Kind::String, |entry| entry.map_entry_value_field().kind());
            let text = |value: &Value| literals(value, &kind).concat();
            let sorted = BTreeMap::from_iter(entries).into_iter();
            return sorted
                .map(|(key, it)| format!("{{ key : {} value : {} }}", text(&key.clone().into()), text(it)))
                .collect();
        }
        Value::Message(message) => {
            let members =
                assignments(message).into_iter().map(|(NamePart { name_part, is_extension }, it)| {
                    if is_extension {
                        format!("[ {name_part} ] : {it} ")
                    } else {
                        format!("{name_part} : {it} ")
                    }
                });
            format!("{{ {}}}", String::from_iter(members))
        }
        Value::EnumNumber(number) => kind
            .as_enum()
            .and_then(|it| it.get_value(*number))
            .map_or(number.to_string(), |it| names::original(it.name()).into()),
        Value::String(text) => quoted(text),
        Value::Bytes(bytes) => quoted(bytes),
        Value::Bool(value) => value.to_string(),
        Value::I32(value) => value.to_string(),
        Value::I64(value) => value.to_string(),
        Value::U32(value) => value.to_string(),
        Value::U64(value) => value.to_string(),
        Value::F32(value) => float(*value),
        Value::F64(value) => float(*value),
    }]
}

pub(super) fn name(option: &UninterpretedOption) -> String {
    let part =
        |it: &NamePart| if it.is_extension { format!("({})", it.name_part) } else { it.name_part.clone() };
    Vec::from_iter(option.name.iter().map(part)).join(".")
}

/// `name = value`
pub(super) fn text(option: &UninterpretedOption) -> String {
    format!("{} = {}", name(option), value_text(option))
}

pub(super) fn value_text(option: &UninterpretedOption) -> String {
    let values = [
        option.identifier_value.clone(),
        option.positive_int_value.map(|number| number.to_string()),
        option.negative_int_value.map(|number| number.to_string()),
        option.double_value.map(|number| format!("{number:?}").to_lowercase()),
        option.string_value.as_ref().map(quoted),
        option.aggregate_value.as_ref().map(|members| {
            let text = option_lists::unwrap(members).map_or_else(|| format!("{{ {members} }}"), Into::into);
            readable(&text).into()
        }),
    ];
    values.into_iter().flatten().next().unwrap_or_default()
}

pub(super) fn quoted(bytes: impl AsRef<[u8]>) -> String {
    let escaped =
        |c: char| if c.is_ascii() && c != '\'' { (c as u8).escape_ascii().to_string() } else { c.into() };
    match str::from_utf8(bytes.as_ref()) {
        Ok(text) => format!("\"{}\"", String::from_iter(text.chars().map(escaped))),
        Err(_) => format!("\"{}\"", bytes.as_ref().escape_ascii()),
    }
}
