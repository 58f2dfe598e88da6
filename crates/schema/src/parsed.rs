//! The operations that all three formats share.

use crate::avro::{AvroPlan, AvroSchema};
use crate::comparison::SchemaComparison;
use crate::json::{JsonPlan, JsonSchema};
use crate::ordered_json::OrderedJson;
use crate::protobuf::{ProtobufPlan, ProtobufSchema};
use crate::typed::{TypeTree, ValueSink};
use crate::{SchemaError, SchemaImports, SchemaResult, SchemaSource, SchemaType, ValueTypes, invalid};
use md5::{Digest, Md5};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hasher};
use std::sync::OnceLock;

pub struct ParsedSchema {
    format: Format,
    form: TextForm,
    /// A hash of the names and texts of its references.
    references: [u8; 16],
    /// The exact one and the lossy one.
    identities: [OnceLock<String>; 2],
    /// Only a schema that a table uses has one.
    plan: OnceLock<Box<(TypeTree, Plan)>>,
    /// The size of its text, including references.
    pub text_bytes: usize,
}

enum Format {
    Avro(AvroSchema),
    Json(JsonSchema),
    Protobuf(Box<ProtobufSchema>),
}

enum Plan {
    Avro(AvroPlan),
    Json(JsonPlan),
    Protobuf(ProtobufPlan),
}

/// Appends the encoding of a JSON text, without the schema id.
pub type ValueEncoder = Box<dyn Fn(&str, &mut Vec<u8>) -> SchemaResult<()> + Send>;

/// Encodes a JSON text. With the types from [`ParsedSchema::decode_typed`], the result keeps them, or says why not.
pub type TypedEncoder = Box<dyn Fn(&str, Option<&ValueTypes>) -> SchemaResult<EncodedValue> + Send>;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct EncodedValue {
    /// The message index of Protobuf, which follows the schema id.
    pub index: Vec<u8>,
    pub content: Vec<u8>,
    /// Why JSON without types could also mean another Avro record or Protobuf message than the one that was chosen.
    pub ambiguity: Option<String>,
    /// How the result differs from the exported types and value, in a way that a conversion may intend.
    pub change: Option<String>,
}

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
        let (references, identities, plan) = (hash.finalize().into(), Default::default(), OnceLock::new());
        Ok((ParsedSchema { format, form, references, identities, plan, text_bytes: imports.bytes }, text))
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

    /// Schemas whose hashes differ do not match.
    pub(crate) fn identity_hash(&self, is_lossy: bool) -> u32 {
        let mut hasher = DefaultHasher::new();
        hasher.write(self.identity(is_lossy).as_bytes());
        hasher.finish() as u32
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

    /// Like [`ParsedSchema::decode`], with the types that an encoder needs to restore the value.
    pub fn decode_typed(&self, suffix: Option<&[u8]>, content: &[u8]) -> SchemaResult<(String, ValueTypes)> {
        match &self.format {
            Format::Avro(schema) => schema.decode_typed(content),
            Format::Json(_) => Ok((JsonSchema::decode(content)?, ValueTypes::of(SchemaType::Json))),
            Format::Protobuf(schema) => schema.decode_typed(&[suffix.unwrap_or_default(), content].concat()),
        }
    }

    /// The types of the values that [`ParsedSchema::visit`] reports.
    pub fn type_tree(&self) -> &TypeTree {
        &self.plan().0
    }

    /// Like [`ParsedSchema::decode`], but passes each part of the value to `sink`. It can fail halfway.
    pub fn visit(
        &self,
        suffix: Option<&[u8]>,
        content: &[u8],
        sink: &mut impl ValueSink,
    ) -> SchemaResult<()> {
        match (&self.plan().1, &self.format) {
            (Plan::Avro(plan), Format::Avro(schema)) => plan.visit(schema, content, sink),
            (Plan::Avro(_), _) => unreachable!("a plan has the format of its schema"),
            (Plan::Json(plan), _) => plan.visit(content, sink),
            (Plan::Protobuf(plan), _) => plan.visit(suffix.unwrap_or_default(), content, sink),
        }
    }

    fn plan(&self) -> &(TypeTree, Plan) {
        self.plan.get_or_init(|| {
            let mut tree = TypeTree::new();
            let plan = match &self.format {
                Format::Avro(schema) => Plan::Avro(AvroPlan::new(schema, &mut tree)),
                Format::Json(schema) => Plan::Json(JsonPlan::new(schema, &mut tree)),
                Format::Protobuf(schema) => Plan::Protobuf(ProtobufPlan::new(schema, &mut tree)),
            };
            Box::new((tree, plan))
        })
    }

    /// Whether decoded JSON would become another value if it were encoded without its types.
    pub fn needs_types(&self, json: &str, types: &ValueTypes) -> bool {
        match &self.format {
            _ if types.incomplete.is_some() => true,
            Format::Avro(schema) => schema.needs_types(json, types),
            Format::Json(_) => false,
            Format::Protobuf(schema) => schema.needs_types(json, types),
        }
    }

    /// The types that a record can have: the Protobuf messages, or the branches of an Avro union.
    pub fn type_names(&self) -> Vec<String> {
        match &self.format {
            Format::Avro(schema) => schema.type_names(),
            Format::Json(_) => vec![],
            Format::Protobuf(schema) => schema.type_names(),
        }
    }

    /// Also returns the bytes that follow the schema id. `message` is one of [`ParsedSchema::type_names`].
    pub fn into_encoder(self, message: Option<&str>) -> SchemaResult<(Vec<u8>, ValueEncoder)> {
        let index =
            if let Format::Protobuf(schema) = &self.format { schema.message(message)?.0 } else { vec![] };
        let encode = self.into_typed_encoder(message)?;
        Ok((index, Box::new(move |json, out| encode(json, None).map(|it| out.extend(it.content)))))
    }

    /// `message` is one of [`ParsedSchema::type_names`], and applies to all values.
    pub fn into_typed_encoder(self, message: Option<&str>) -> SchemaResult<TypedEncoder> {
        let has_one_type = match &self.format {
            Format::Avro(schema) => !schema.has_several_types() && schema.type_names() != ["bytes"],
            Format::Protobuf(schema) => !schema.has_several_types(),
            Format::Json(_) => false,
        };
        let (format, encode): (_, TypedEncoder) = match self.format {
            Format::Avro(schema) => (SchemaType::Avro, schema.into_encoder(message)?),
            Format::Protobuf(schema) => (SchemaType::Protobuf, schema.into_encoder(message)?),
            Format::Json(_) if message.is_some() => return Err(invalid("a JSON schema has no messages")),
            Format::Json(schema) => (SchemaType::Json, schema.into_encoder()?),
        };
        let is_chosen = message.is_some();
        Ok(Box::new(move |json, types| {
            if let Some(why) = types.and_then(|it| it.incomplete.as_ref()) {
                return Err(invalid(format!("the export is incomplete, because {why}")));
            }
            // The types of another format mean nothing here.
            let types = types.filter(|it| it.format == format.name());
            match (encode(json, types), types) {
                (Ok(EncodedValue { ambiguity: Some(why), .. }), Some(_)) => Err(invalid(why)),
                // Another type is used if the user names it, or if neither schema has a choice. Bytes would turn into
                // other text.
                (Err(error), Some(types))
                    if (is_chosen || has_one_type && !types.is_one_of_several())
                        && types.name.as_deref() != Some("bytes") =>
                {
                    convert(&encode, json, types, error)
                }
                (outcome, _) => outcome,
            }
        }))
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

/// Encodes an exported value as the type that a plain line would get, because its own type fails with `error`.
fn convert(
    encode: &TypedEncoder,
    json: &str,
    types: &ValueTypes,
    error: SchemaError,
) -> SchemaResult<EncodedValue> {
    match encode(json, Some(&ValueTypes { name: None, ..types.clone() })) {
        Ok(encoded) if encoded.ambiguity.is_none() => {
            Ok(EncodedValue { change: Some(error.to_string()), ..encoded })
        }
        Err(other) if other != error => Err(invalid(format!("{error}; as another type, {other}"))),
        _ => Err(error),
    }
}

/// `stored` is the encoding of `given`, decoded again. Fails if it rounds an integer, and describes any other rounding,
/// which most results of arithmetic need.
pub(crate) fn check_numbers(given: &str, stored: &str) -> SchemaResult<Option<String>> {
    if given == stored {
        return Ok(None);
    }
    let (given, stored) = (OrderedJson::parse(given)?, OrderedJson::parse(stored)?);
    let Err(rounding) = given.check_numbers(&stored, false) else { return Ok(None) };
    given.check_numbers(&stored, true).map(|()| Some(rounding.to_string()))
}
