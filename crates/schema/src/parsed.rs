//! The operations that all three formats share.

use crate::avro::AvroSchema;
use crate::comparison::SchemaComparison;
use crate::json::JsonSchema;
use crate::protobuf::ProtobufSchema;
use crate::{SchemaImports, SchemaResult, SchemaSource, SchemaType, invalid};
use md5::{Digest, Md5};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::OnceLock;

pub struct ParsedSchema {
    format: Format,
    form: TextForm,
    /// A hash of the names and texts of its references.
    references: [u8; 16],
    /// The exact one and the lossy one.
    identities: [OnceLock<String>; 2],
    /// The size of its text, including references.
    pub text_bytes: usize,
}

enum Format {
    Avro(AvroSchema),
    Json(JsonSchema),
    Protobuf(Box<ProtobufSchema>),
}

/// Appends the encoding of a JSON text, without the schema id.
pub type ValueEncoder = Box<dyn Fn(&str, &mut Vec<u8>) -> SchemaResult<()> + Send>;

/// The form of the text by which a registry recognises a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TextForm {
    Canonical,
    /// Also sorts whatever has no meaningful order.
    Normalized,
}

impl SchemaSource {
    /// The text for clients. The GUID depends on the stored one.
    pub(crate) fn readable_text(&self) -> Cow<'_, str> {
        match self.kind {
            SchemaType::Protobuf => ProtobufSchema::readable_text(&self.text),
            SchemaType::Avro | SchemaType::Json => Cow::Borrowed(&self.text),
        }
    }
}

impl ParsedSchema {
    /// No reference of `imports` may be missing. Tolerates what other registries accept.
    pub fn new(imports: &SchemaImports) -> SchemaResult<ParsedSchema> {
        ParsedSchema::with_text(imports, TextForm::Canonical).map(|(parsed, _)| parsed)
    }

    pub(crate) fn with_text(imports: &SchemaImports, form: TextForm) -> SchemaResult<(ParsedSchema, String)> {
        let ((_, text), files) =
            imports.resolved.split_last().ok_or_else(|| invalid("a reference is missing"))?;
        let (format, text) = match imports.kind {
            SchemaType::Avro => {
                AvroSchema::parse(text, files, form).map(|(it, text)| (Format::Avro(it), text))?
            }
            SchemaType::Json => {
                JsonSchema::parse(text, files, form).map(|(it, text)| (Format::Json(it), text))?
            }
            SchemaType::Protobuf => ProtobufSchema::parse(text, files, form)
                .map(|(it, text)| (Format::Protobuf(it.into()), text))?,
        };
        let mut hash = Md5::new();
        for part in BTreeSet::from_iter(files).into_iter().flat_map(|(name, text)| [name, text]) {
            hash = hash.chain_update(part.len().to_be_bytes()).chain_update(part);
        }
        let (references, identities) = (hash.finalize().into(), Default::default());
        Ok((ParsedSchema { format, form, references, identities, text_bytes: imports.bytes }, text))
    }

    /// Refuses what is tolerated only in the schemas of another registry.
    pub(crate) fn check_new(&self) -> SchemaResult<()> {
        let flaw = match &self.format {
            Format::Avro(schema) => schema.flaw.clone(),
            Format::Json(_) => None,
            Format::Protobuf(schema) => schema.flaw.clone(),
        };
        flaw.map_or(Ok(()), Err)
    }

    /// Whether both are the same schema, whatever their layout and their order of keys. They need the same form.
    pub fn matches(&self, stored: &ParsedSchema) -> bool {
        self.identity(false) == stored.identity(false)
    }

    /// Whether `stored` is the copy of a release up to 0.4.0, which rounded numbers and dropped some options.
    pub(crate) fn matches_lossy_copy(&self, stored: &ParsedSchema) -> bool {
        self.identity(true) == stored.identity(false)
    }

    fn identity(&self, is_lossy: bool) -> &str {
        self.identities[usize::from(is_lossy)].get_or_init(|| match &self.format {
            Format::Avro(schema) => schema.identity(is_lossy),
            Format::Json(schema) => format!("{:?}{}", self.references, schema.written.identity(is_lossy)),
            Format::Protobuf(schema) => {
                format!("{:?}{}", self.references, schema.identity(self.form, is_lossy))
            }
        })
    }

    /// Returns JSON. `suffix` is the rest of the header that contains the schema id, if the id is not in the value.
    pub fn decode(&self, suffix: Option<&[u8]>, content: &[u8]) -> SchemaResult<String> {
        match &self.format {
            Format::Avro(schema) => schema.decode(content),
            Format::Json(_) => JsonSchema::decode(content),
            Format::Protobuf(schema) => schema.decode(&[suffix.unwrap_or_default(), content].concat()),
        }
    }

    /// Also returns the bytes that follow the schema id. `message` selects a Protobuf message other than the first.
    pub fn into_encoder(self, message: Option<&str>) -> SchemaResult<(Vec<u8>, ValueEncoder)> {
        match self.format {
            Format::Protobuf(schema) => schema.encoder(message),
            _ if message.is_some() => Err(invalid("only a Protobuf schema has messages")),
            Format::Avro(schema) => Ok((vec![], Box::new(move |json, out| schema.encode(json, out)))),
            Format::Json(schema) => Ok((vec![], schema.into_encoder()?)),
        }
    }

    /// Reports why this schema cannot read the records of `writer`.
    pub(crate) fn check_reads(&self, writer: &ParsedSchema, comparison: &mut SchemaComparison) {
        match (&self.format, &writer.format) {
            (Format::Avro(reader), Format::Avro(writer)) => reader.check_reads(writer, comparison),
            (Format::Json(reader), Format::Json(writer)) => reader.check_reads(writer, comparison),
            (Format::Protobuf(reader), Format::Protobuf(writer)) => reader.check_reads(writer, comparison),
            _ => comparison
                .report("SCHEMA_TYPE_CHANGED", format_args!("the formats differ; use a new subject")),
        }
    }

    pub(crate) fn has_field(&self, name: &str) -> bool {
        match &self.format {
            Format::Avro(schema) => schema.has_field(name),
            Format::Json(schema) => schema.has_field(name),
            Format::Protobuf(schema) => schema.has_field(name),
        }
    }

    /// A Protobuf schema as a `FileDescriptorProto` in Base64.
    pub(crate) fn serialized(&self) -> Option<String> {
        if let Format::Protobuf(schema) = &self.format { Some(schema.serialized()) } else { None }
    }
}
