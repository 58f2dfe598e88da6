//! Protocol Buffers, on `protox-parse` and `prost-reflect`. A schema is text, or a `FileDescriptorProto` in Base64.

mod compatibility;
mod known_files;
mod option_lists;
mod options;
mod print;
mod values;

use crate::parsed::TextForm;
use crate::{SchemaResult, invalid};
use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::prost::Message;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};
use prost_reflect::{DescriptorPool, FileDescriptor};

/// The name that Confluent's clients give to the file of a subject.
const ROOT_FILE: &str = "default";
/// The pool repeats a scope in the full name of each element within it.
const MAX_SCOPE_BYTES: usize = 500;
/// Of each kind in one message or enum. Some checks compare all pairs.
const MAX_MEMBERS: usize = 5000;

pub(crate) struct ProtobufSchema {
    /// With relative type names and uninterpreted options.
    written: FileDescriptorProto,
    linked: FileDescriptor,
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
        let mut file = schema.written.clone();
        if form == TextForm::Normalized {
            let mut written = options::take(&mut file);
            file = schema.linked.file_descriptor_proto().clone();
            options::visit(&mut file, &mut |path, options| {
                *options = written.remove(path).unwrap_or_default()
            });
        }
        Ok((schema, print::file(&file, form)))
    }

    pub fn serialized(&self) -> String {
        BASE64_STANDARD.encode(self.linked.encode_to_vec())
    }

    pub fn has_field(&self, name: &str) -> bool {
        self.linked.messages().any(|message| message.get_field_by_name(name).is_some())
    }
}

fn add_file(pool: &mut DescriptorPool, name: &str, text: &str) -> SchemaResult<ProtobufSchema> {
    let printed =
        BASE64_STANDARD.decode(text.trim()).ok().map(|bytes| descriptor_as_text(pool, &bytes)).transpose()?;
    let mut written = parse_text(name, printed.as_deref().unwrap_or(text))?;
    written.source_code_info = None;
    check_limits(&written)?;
    if let Some(linked) = well_known_file(&written) {
        return Ok(ProtobufSchema { written, linked });
    }
    add_known_imports(pool, &written)?;
    let mut file = written.clone();
    options::keep_essential(&mut file);
    pool.add_file_descriptor_proto(file).map_err(invalid)?;
    Ok(ProtobufSchema {
        written,
        linked: pool.get_file_by_name(name).ok_or_else(|| invalid("invalid file name"))?,
    })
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
    parse(text).or_else(|_| parse(&option_lists::wrap(text)))
}

fn descriptor_as_text(pool: &mut DescriptorPool, bytes: &[u8]) -> SchemaResult<String> {
    let mut file =
        FileDescriptorProto::decode(bytes).map_err(|_| invalid("expected the text of a .proto file"))?;
    check_limits(&file)?;
    add_known_imports(pool, &file)?;
    options::uninterpret(&mut file, bytes, pool)?;
    Ok(print::file(&file, TextForm::Canonical))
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
