//! The canonical text of a file, without comments. Messages keep their order, because records name them by position.

use super::options::{self, quoted};
use crate::parsed::TextForm;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, ServiceDescriptorProto,
    UninterpretedOption,
};
use std::collections::BTreeMap;

const MAX_FIELD_NUMBER: i32 = (1 << 29) - 1;

/// The types in a scope that are printed as part of a field: groups and the entries of maps.
type InlineTypes<'a> = BTreeMap<&'a str, &'a DescriptorProto>;

struct Printer {
    is_normalized: bool,
    /// Every field has a JSON name, even if its text had none.
    is_resolved: bool,
    is_proto3: bool,
}

macro_rules! options_of {
    ($element:expr) => {
        $element.options.as_ref().map_or(&[][..], |options| &options.uninterpreted_option)
    };
}

pub(super) fn file(file: &FileDescriptorProto) -> String {
    print(file, TextForm::Canonical, false)
}

pub(super) fn resolved_file(file: &FileDescriptorProto, form: TextForm) -> String {
    print(file, form, true)
}

fn print(file: &FileDescriptorProto, form: TextForm, is_resolved: bool) -> String {
    let printer = Printer {
        is_normalized: form == TextForm::Normalized,
        is_resolved,
        is_proto3: file.syntax() == "proto3",
    };
    let syntax = quoted(Some(file.syntax()).filter(|name| !name.is_empty()).unwrap_or("proto2"));
    let package =
        file.package.iter().filter(|name| !name.is_empty()).map(|name| format!("package {name};\n"));
    let mut imports = Vec::from_iter(
        (0..).zip(&file.dependency).map(|(nth, it)| (file.public_dependency.contains(&nth), it)),
    );
    imports.sort_by_key(|(is_public, name)| (*is_public, printer.is_normalized.then_some(*name)));
    let import =
        |(is_public, name)| format!("import {}{};\n", if is_public { "public " } else { "" }, quoted(name));
    let mut inline = printer.inline_types(&file.message_type, file.extension.iter());
    sections([
        format!("syntax = {syntax};\n{}", String::from_iter(package)),
        imports.into_iter().map(import).collect(),
        printer.statements(options_of!(file)),
        printer.types(&file.message_type, &file.enum_type, &inline),
        printer.extensions(&file.extension, &mut inline),
        file.service.iter().map(|service| printer.service(service)).collect(),
    ])
}

impl Printer {
    /// The entry of a compiled map stays a message of its own, so that the positions of its neighbours do not change.
    fn inline_types<'a>(
        &self,
        types: &'a [DescriptorProto],
        fields: impl Iterator<Item = &'a FieldDescriptorProto>,
    ) -> InlineTypes<'a> {
        let groups =
            Vec::from_iter(fields.filter(|field| field.r#type() == Type::Group).map(simple_type_name));
        let is_map = |it: &DescriptorProto| is_map_entry(it) && options_of!(it).is_empty();
        types
            .iter()
            .filter(|it| is_map(it) || groups.contains(&it.name()))
            .map(|it| (it.name(), it))
            .collect()
    }

    fn types(
        &self,
        messages: &[DescriptorProto],
        enums: &[EnumDescriptorProto],
        inline: &InlineTypes<'_>,
    ) -> String {
        let messages = messages.iter().filter(|message| !inline.contains_key(message.name()));
        let messages =
            messages.map(|message| block(&format!("message {}", message.name()), &self.body(message)));
        messages.chain(enums.iter().map(|it| self.enumeration(it))).collect()
    }

    fn body(&self, message: &DescriptorProto) -> String {
        let mut inline =
            self.inline_types(&message.nested_type, message.field.iter().chain(&message.extension));
        let types = self.types(&message.nested_type, &message.enum_type, &inline);
        let fields = self.sorted(&message.field, |field| field.number());
        let mut members = |oneof| {
            let own = fields.iter().filter(|field| oneof_of(field) == oneof);
            String::from_iter(own.map(|field| self.field(field, &mut inline)))
        };
        let mut oneofs = indexmap::IndexSet::new();
        oneofs.extend(fields.iter().filter_map(|field| oneof_of(field)));
        let oneofs = oneofs.into_iter().filter_map(|nth| Some((nth, message.oneof_decl.get(nth as usize)?)));
        let oneofs = String::from_iter(oneofs.map(|(nth, oneof)| {
            block(
                &format!("oneof {}", oneof.name()),
                &sections([self.statements(options_of!(oneof)), members(Some(nth))]),
            )
        }));
        let reserved =
            message.reserved_range.iter().map(|it| (it.start(), it.end().saturating_sub(1), vec![]));
        let extensible = message
            .extension_range
            .iter()
            .map(|it| (it.start(), it.end().saturating_sub(1), self.options(options_of!(it))));
        sections([
            self.ranges("reserved", reserved, MAX_FIELD_NUMBER)
                + &self.reserved_names(&message.reserved_name),
            self.statements(options_of!(message)),
            members(None),
            oneofs,
            self.ranges("extensions", extensible, MAX_FIELD_NUMBER),
            types,
            self.extensions(&message.extension, &mut inline),
        ])
    }

    /// Each inline type is printed only once.
    fn field(&self, field: &FieldDescriptorProto, inline: &mut InlineTypes<'_>) -> String {
        let label = match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if field.proto3_optional() || !self.is_proto3 && field.oneof_index.is_none() => {
                "optional "
            }
            Label::Optional => "",
        };
        let mut settings = self.options(options_of!(field));
        settings.extend(field.default_value.as_ref().map(|value| match field.r#type() {
            Type::String => format!("default = {}", quoted(value)),
            Type::Bytes => format!("default = \"{value}\""),
            _ => format!("default = {value}"),
        }));
        let json_name =
            field.json_name.as_ref().filter(|it| !self.is_resolved || **it != camel_case(field.name()));
        settings.extend(json_name.map(|name| format!("json_name = {}", quoted(name))));
        let (name, number) = (field.name(), format!("{}{}", field.number(), bracketed(&settings)));
        let entry_name = camel_case(&format!("_{name}Entry"));
        let own =
            Some(simple_type_name(field)).filter(|it| field.r#type() == Type::Group || *it == entry_name);
        match own.and_then(|name| inline.remove(name)) {
            Some(entry) if is_map_entry(entry) => {
                format!(
                    "map<{}> {name} = {number};\n",
                    Vec::from_iter(entry.field.iter().map(type_name)).join(", ")
                )
            }
            Some(group) => block(&format!("{label}group {} = {number}", group.name()), &self.body(group)),
            None => format!("{label}{} {name} = {number};\n", type_name(field)),
        }
    }

    fn extensions(&self, fields: &[FieldDescriptorProto], inline: &mut InlineTypes<'_>) -> String {
        let blocks = fields.chunk_by(|a, b| a.extendee == b.extendee).map(|same| {
            block(
                &format!("extend {}", same[0].extendee()),
                &String::from_iter(same.iter().map(|it| self.field(it, inline))),
            )
        });
        blocks.collect()
    }

    fn enumeration(&self, kind: &EnumDescriptorProto) -> String {
        // The first value is the default.
        let values = self.sorted(kind.value.iter().enumerate(), |(nth, value)| (*nth > 0, value.number()));
        let values = values.iter().map(|(_, it)| {
            format!("{} = {}{};\n", it.name(), it.number(), bracketed(&self.options(options_of!(it))))
        });
        let reserved = self.ranges(
            "reserved",
            kind.reserved_range.iter().map(|it| (it.start(), it.end(), vec![])),
            i32::MAX,
        );
        let body = [
            reserved,
            self.reserved_names(&kind.reserved_name),
            self.statements(options_of!(kind)),
            values.collect(),
        ];
        block(&format!("enum {}", kind.name()), &body.concat())
    }

    fn service(&self, service: &ServiceDescriptorProto) -> String {
        let methods = service.method.iter().map(|method| {
            let [input, output] = [
                (method.client_streaming(), method.input_type()),
                (method.server_streaming(), method.output_type()),
            ]
            .map(|(is_stream, name)| if is_stream { format!("stream {name}") } else { name.into() });
            let (head, body) = (
                format!("rpc {} ({input}) returns ({output})", method.name()),
                self.statements(options_of!(method)),
            );
            if body.is_empty() { format!("{head};\n") } else { block(&head, &body) }
        });
        block(
            &format!("service {}", service.name()),
            &sections([self.statements(options_of!(service)), methods.collect()]),
        )
    }

    /// Each range is inclusive, and has its options.
    fn ranges(&self, keyword: &str, all: impl Iterator<Item = (i32, i32, Vec<String>)>, max: i32) -> String {
        let line = |(first, last, options): (_, _, Vec<_>)| {
            let range = match last {
                _ if last == first => format!("{first}"),
                _ if last == max => format!("{first} to max"),
                _ => format!("{first} to {last}"),
            };
            format!("{keyword} {range}{};\n", bracketed(&options))
        };
        self.sorted(all, |range| (range.0, range.1)).into_iter().map(line).collect()
    }

    fn reserved_names(&self, names: &[String]) -> String {
        self.sorted(names, |name| *name)
            .into_iter()
            .map(|name| format!("reserved {};\n", quoted(name)))
            .collect()
    }

    fn statements(&self, all: &[UninterpretedOption]) -> String {
        self.options(all).iter().map(|option| format!("option {option};\n")).collect()
    }

    fn options(&self, all: &[UninterpretedOption]) -> Vec<String> {
        self.sorted(all.iter().map(options::text), |text| text.split(' ').next().map(str::to_owned))
    }

    fn sorted<T, K: Ord>(&self, items: impl IntoIterator<Item = T>, key: impl Fn(&T) -> K) -> Vec<T> {
        let mut items = Vec::from_iter(items);
        if self.is_normalized {
            items.sort_by_key(key);
        }
        items
    }
}

pub(super) fn is_map_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|options| options.map_entry())
}

/// An optional field of proto3 has a oneof that is not declared.
fn oneof_of(field: &FieldDescriptorProto) -> Option<i32> {
    field.oneof_index.filter(|_| !field.proto3_optional())
}

pub(super) fn type_name(field: &FieldDescriptorProto) -> String {
    field
        .type_name
        .clone()
        .unwrap_or_else(|| field.r#type().as_str_name().trim_start_matches("TYPE_").to_lowercase())
}

fn simple_type_name(field: &FieldDescriptorProto) -> &str {
    field.type_name().rsplit('.').next().unwrap_or_default()
}

pub(super) fn camel_case(name: &str) -> String {
    let pairs = name.chars().zip([' '].into_iter().chain(name.chars())).filter(|(c, _)| *c != '_');
    pairs.map(|(c, before)| if before == '_' { c.to_ascii_uppercase() } else { c }).collect()
}

fn bracketed(settings: &[String]) -> String {
    match settings {
        [] => String::new(),
        [only] => format!(" [{only}]"),
        _ => format!(" [\n  {}\n]", settings.join(",\n  ")),
    }
}

fn sections(all: impl IntoIterator<Item = String>) -> String {
    Vec::from_iter(all.into_iter().filter(|section| !section.is_empty())).join("\n")
}

fn block(head: &str, body: &str) -> String {
    let lines = body.lines().flat_map(|line| [if line.is_empty() { "" } else { "  " }, line, "\n"]);
    if body.is_empty() {
        format!("{head} {{}}\n")
    } else {
        format!("{head} {{\n{}}}\n", String::from_iter(lines))
    }
}
