//! Schemas as text, in the form of Confluent's REST API and of the records in `_schemas`.

use crate::ordered_json::OrderedJson;
use crate::{SchemaError, SchemaResult, invalid};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::str::FromStr;
use uuid::Uuid;

/// Direct and indirect references of one schema.
const MAX_REFERENCES: usize = 500;
/// A schema together with everything that it references.
const MAX_SCHEMA_BYTES: usize = 8 << 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SchemaType {
    #[default]
    Avro,
    Json,
    Protobuf,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SchemaReference {
    pub name: String,
    pub subject: String,
    pub version: i32,
}

/// Everything that a schema id stands for.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SchemaSource {
    pub kind: SchemaType,
    pub text: String,
    pub references: Box<[SchemaReference]>,
    pub metadata: Option<Box<Value>>,
    /// Clients execute these rules.
    pub rule_set: Option<Box<Value>>,
}

/// A schema in a request, a response or a record. Each of them uses some of the fields.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SubjectVersion {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guid: Option<Uuid>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_type: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub references: Option<Box<[SchemaReference]>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Box<Value>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<Box<Value>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted: Option<bool>,
}

/// Collects the schemas that a schema references, directly or not. The caller looks up each missing one.
pub struct SchemaImports {
    /// The path from the root to the schema whose references are being resolved.
    open: Vec<(String, SchemaSource)>,
    /// Names and texts, each after its own references. The root is the last.
    pub(crate) resolved: Vec<(String, String)>,
    pub(crate) kind: SchemaType,
    pub(crate) bytes: usize,
}

impl SchemaType {
    pub const ALL: [SchemaType; 3] = [SchemaType::Json, SchemaType::Protobuf, SchemaType::Avro];

    pub fn name(self) -> &'static str {
        match self {
            SchemaType::Avro => "AVRO",
            SchemaType::Json => "JSON",
            SchemaType::Protobuf => "PROTOBUF",
        }
    }
}

impl FromStr for SchemaType {
    type Err = SchemaError;

    fn from_str(name: &str) -> SchemaResult<SchemaType> {
        let found = SchemaType::ALL.into_iter().find(|kind| kind.name() == name);
        found.ok_or_else(|| invalid(format!("unknown schema type {name}: expected AVRO, JSON or PROTOBUF")))
    }
}

impl SchemaSource {
    pub(crate) fn property(&self, name: &str) -> Option<&str> {
        self.metadata.as_ref()?["properties"][name].as_str()
    }

    /// `collected` counts the schemas that were resolved before this one.
    pub(crate) fn check_reference_count(&self, collected: usize) -> SchemaResult<()> {
        if self.references.len().max(collected) > MAX_REFERENCES {
            return Err(invalid(format!(
                "the schema has more than {MAX_REFERENCES} direct and indirect references"
            )));
        }
        Ok(())
    }

    /// The text with one field on each line.
    pub fn pretty(&self) -> String {
        OrderedJson::parse(&self.text).map_or_else(|_| self.text.trim_end().to_owned(), |json| json.pretty())
    }
}

impl SubjectVersion {
    pub fn into_source(self) -> SchemaResult<SchemaSource> {
        let kind = self.schema_type.filter(|name| !name.is_empty());
        Ok(SchemaSource {
            kind: kind.map_or(Ok(SchemaType::Avro), |name| name.parse())?,
            text: self
                .schema
                .filter(|text| !text.trim().is_empty())
                .ok_or_else(|| invalid("the schema is empty"))?,
            references: self.references.unwrap_or_default(),
            metadata: self.metadata,
            rule_set: self.rule_set,
        })
    }
}

impl From<SchemaSource> for SubjectVersion {
    fn from(SchemaSource { kind, text, references, metadata, rule_set }: SchemaSource) -> SubjectVersion {
        SubjectVersion {
            schema_type: (kind != SchemaType::Avro).then(|| kind.name().into()),
            references: Some(references).filter(|all| !all.is_empty()),
            schema: Some(text),
            metadata,
            rule_set,
            ..SubjectVersion::default()
        }
    }
}

impl SchemaImports {
    pub fn of(root: SchemaSource) -> SchemaResult<SchemaImports> {
        let mut imports = SchemaImports { open: vec![], resolved: vec![], kind: root.kind, bytes: 0 };
        imports.add(String::new(), root).map(|()| imports)
    }

    /// The next reference to [add](SchemaImports::add). The first reference with a name applies, which ends cycles.
    pub fn next_missing(&mut self) -> Option<SchemaReference> {
        loop {
            let names = self.open.iter().map(|it| &it.0).chain(self.resolved.iter().map(|it| &it.0));
            let names = std::collections::BTreeSet::from_iter(names);
            if let Some(missing) = self.open.last()?.1.references.iter().find(|it| !names.contains(&it.name))
            {
                return Some(missing.clone());
            }
            self.resolved.extend(self.open.pop().map(|(name, source)| (name, source.text)));
        }
    }

    pub fn add(&mut self, name: String, source: SchemaSource) -> SchemaResult<()> {
        self.bytes += name.len() + source.text.len();
        if self.bytes > MAX_SCHEMA_BYTES {
            return Err(invalid(format!(
                "the schema and its references exceed {} MiB",
                MAX_SCHEMA_BYTES >> 20
            )));
        }
        source.check_reference_count(self.open.len() + self.resolved.len())?;
        if source.references.iter().any(|reference| reference.name.is_empty()) {
            return Err(invalid("a reference has no name"));
        }
        self.open.push((name, source));
        Ok(())
    }
}
