//! Protocol Buffers, on `protox-parse` and `prost-reflect`. A schema is text, or a `FileDescriptorProto` in Base64.

mod compatibility;
mod interpret;
mod known_files;
mod names;
mod option_lists;
mod option_values;
mod options;
mod plan;
mod print;
mod resolved;
mod values;
mod visit;

use crate::parsed::TextForm;
use crate::{SchemaError, SchemaResult, invalid};
use base64::prelude::{BASE64_STANDARD, Engine};
pub(crate) use plan::ProtobufPlan;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};
use prost_reflect::{DescriptorPool, FileDescriptor};
use std::borrow::Cow;

/// The name that Confluent's clients give to the file of a subject.
const ROOT_FILE: &str = "default";
const META_FILE: &str = "confluent/meta.proto";
/// The pool repeats a scope in the full name of each element within it.
const MAX_SCOPE_BYTES: usize = 500;
/// Of each kind in one message or enum. Some checks compare all pairs.
const MAX_MEMBERS: usize = 5000;

pub(crate) struct ProtobufSchema {
    /// With relative type names and uninterpreted options.
    written: FileDescriptorProto,
    linked: FileDescriptor,
    is_from_descriptor: bool,
    record_types: std::sync::OnceLock<Vec<prost_reflect::MessageDescriptor>>,
    has_ambiguous_json: std::sync::OnceLock<bool>,
    /// Why it is acceptable only from another registry.
    pub flaw: Option<SchemaError>,
}

impl ProtobufSchema {
    pub fn parse(
        text: &str,
        imports: &[(String, String)],
        form: TextForm,
    ) -> SchemaResult<(ProtobufSchema, String)> {
        // It contains the files of google/protobuf.
        let mut pool = DescriptorPool::global();
        for (name, text) in imports {
            if pool.get_file_by_name(name).is_none() {
                add_file(&mut pool, name, text)
                    .map_err(|error| invalid(format!("reference {name}: {error}")))?;
            }
        }
        let schema = add_file(&mut pool, ROOT_FILE, text)?;
        let text = match form {
            TextForm::Canonical => print::file(&schema.written),
            TextForm::Normalized => print::resolved_file(&schema.resolved(), form),
        };
        Ok((schema, text))
    }

    /// Releases up to 0.4.0 stored each structured option with a space after every token.
    pub(crate) fn readable_text(text: &str) -> Cow<'_, str> {
        if Self::has_structured_option(text) { option_values::readable(text) } else { text.into() }
    }

    /// Recognises only the layout in which this registry prints them.
    pub(crate) fn has_structured_option(text: &str) -> bool {
        text.starts_with("syntax = \"proto") && (text.contains("= { ") || text.contains("= [ "))
    }

    pub fn has_field(&self, name: &str) -> bool {
        self.linked.messages().any(|message| message.fields().any(|it| names::original(it.name()) == name))
    }
}

fn add_file(pool: &mut DescriptorPool, name: &str, text: &str) -> SchemaResult<ProtobufSchema> {
    let descriptor = BASE64_STANDARD.decode(text.trim()).ok();
    let printed = descriptor.map(|bytes| descriptor_as_text(pool, name, &bytes)).transpose()?;
    let (mut written, is_from_descriptor) =
        (parse_text(name, printed.as_deref().unwrap_or(text))?, printed.is_some());
    written.source_code_info = None;
    check_limits(&written)?;
    written.message_type.iter_mut().for_each(move_map_entries_last);
    if let Some(linked) = well_known_file(&written) {
        return Ok(ProtobufSchema {
            written,
            linked,
            is_from_descriptor,
            record_types: Default::default(),
            has_ambiguous_json: Default::default(),
            flaw: None,
        });
    }
    let mut file = written.clone();
    add_known_imports(pool, &file)?;
    if lacks_meta_import(&mut file, pool) {
        file.dependency.push(META_FILE.into());
        add_known_imports(pool, &file)?;
    }
    options::keep_essential(&mut file);
    let flaw = names::separate(&mut file, pool);
    pool.add_file_descriptor_proto(file).map_err(invalid)?;
    let linked = pool.get_file_by_name(name).ok_or_else(|| invalid("invalid file name"))?;
    Ok(ProtobufSchema {
        written,
        linked,
        is_from_descriptor,
        record_types: Default::default(),
        has_ambiguous_json: Default::default(),
        flaw,
    })
}

/// Each declared message then has the same position in the descriptor as in the text.
fn move_map_entries_last(message: &mut DescriptorProto) {
    message.nested_type.sort_by_key(print::is_map_entry);
    message.nested_type.iter_mut().for_each(move_map_entries_last);
}

/// Java clients honour tags even if the file does not import their definition, so the others must see them too.
fn lacks_meta_import(file: &mut FileDescriptorProto, pool: &DescriptorPool) -> bool {
    let mut is_used = false;
    options::visit(file, &mut |_, all| {
        let mut names =
            all.iter().flat_map(|option| &option.name).map(|it| it.name_part.trim_start_matches('.'));
        is_used |= names.any(|name| name.starts_with("confluent.") && name.ends_with("_meta"));
    });
    is_used
        && file.package() != "confluent"
        && file.dependency.iter().all(|name| name != META_FILE)
        && (pool.get_file_by_name(META_FILE).is_some()
            || pool.get_message_by_name("confluent.Meta").is_none())
}

/// Serializers register such a file if it declares the type of their records. The built-in definition applies, because
/// the JSON mapping and its limits depend on it.
fn well_known_file(file: &FileDescriptorProto) -> Option<FileDescriptor> {
    let first = format!("{}.{}", file.package(), file.message_type.first()?.name());
    DescriptorPool::global()
        .files()
        .find(|known| known.messages().next().is_some_and(|it| it.full_name() == first))
}

fn parse_text(name: &str, text: &str) -> SchemaResult<FileDescriptorProto> {
    let parse = |text: &str| {
        protox_parse::parse(name, text).map_err(|error| {
            let before = text.bytes().take(error.span().map_or(text.len(), |span| span.start));
            invalid(format!("line {}: {error}", 1 + before.filter(|byte| *byte == b'\n').count()))
        })
    };
    let parse = |text: &str| parse(text).or_else(|_| parse(&option_lists::wrap(text)));
    if !text.contains('\r') {
        return parse(text);
    }
    // The parser ends a comment only at a line feed. A carriage return may also be part of a string.
    let has_one_line = !text.trim_end().contains('\n');
    parse(&text.replace("\r\n", "\n").replace('\r', "\n"))
        .or_else(|error| if has_one_line && text.contains("//") { Err(error) } else { parse(text) })
}

fn descriptor_as_text(pool: &mut DescriptorPool, name: &str, bytes: &[u8]) -> SchemaResult<String> {
    let mut file =
        FileDescriptorProto::decode(bytes).map_err(|_| invalid("expected the text of a .proto file"))?;
    check_limits(&file)?;
    add_known_imports(pool, &file)?;
    let mut print = |pool: &DescriptorPool| {
        options::uninterpret(&mut file, &options::decode_file(bytes, pool)?);
        Ok(print::file(&file))
    };
    let text = print(pool)?;
    if !text.contains("extend ") {
        return Ok(text);
    }
    // The file may use options that it defines itself.
    let mut with_own = pool.clone();
    add_file(&mut with_own, name, &text)?;
    print(&with_own)
}

fn check_limits(file: &FileDescriptorProto) -> SchemaResult<()> {
    let service = file.service.iter().map(|service| service.name().len()).max().unwrap_or(0);
    let top = DescriptorProto {
        enum_type: file.enum_type.clone(),
        extension: file.extension.clone(),
        ..Default::default()
    };
    let fits =
        file.message_type.iter().chain([&top]).all(|it| is_within_limits(it, file.package().len() + service));
    if !fits || file.dependency.len() > MAX_MEMBERS {
        return Err(invalid(format!(
            "a full name exceeds {MAX_SCOPE_BYTES} bytes, or a type {MAX_MEMBERS} members"
        )));
    }
    Ok(())
}

/// Adds the imports that need no reference.
fn add_known_imports(pool: &mut DescriptorPool, file: &FileDescriptorProto) -> SchemaResult<()> {
    for name in &file.dependency {
        if pool.get_file_by_name(name).is_none() {
            let missing = || invalid(format!("cannot import {name}: add a reference with that name"));
            add_file(pool, name, &known_files::text(name).ok_or_else(missing)?)?;
        }
    }
    Ok(())
}

fn is_within_limits(message: &DescriptorProto, scope_bytes: usize) -> bool {
    let DescriptorProto {
        field, nested_type, oneof_decl, extension, reserved_range, extension_range, ..
    } = message;
    let counts = [
        field.len(),
        nested_type.len(),
        oneof_decl.len(),
        extension.len(),
        reserved_range.len(),
        extension_range.len(),
    ];
    let enums = message.enum_type.iter().map(|it| it.value.len() + it.reserved_range.len());
    let scope_bytes = scope_bytes + message.name().len();
    scope_bytes <= MAX_SCOPE_BYTES
        && enums.chain(counts).all(|count| count <= MAX_MEMBERS)
        && nested_type.iter().all(|nested| is_within_limits(nested, scope_bytes))
}
