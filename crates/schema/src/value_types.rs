//! The types of a decoded value, which its JSON does not show. An export carries them beside that JSON.

use crate::SchemaType;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// Of all paths of one value. A long map key is repeated in the path of each value below it.
const MAX_PATH_BYTES: usize = 16 << 20;
/// In [`ValueTypes::fields`], for the whole value. It is no member of its own, because readers refuse unknown ones.
const ONE_OF_SEVERAL: &str = "one of several";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ValueTypes {
    /// The id or the GUID of the schema. Encoding ignores it, because another registry has other ids.
    pub id: Value,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) format: String,
    /// The full name of the Protobuf message or the Avro type. For a union, it is that of the branch.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// By JSON pointer: the branches of nested unions, and the strings that stand for bytes. A Protobuf field has one
    /// type for all its items, so its pointer omits their indexes and keys.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub fields: BTreeMap<String, String>,
    /// Why the JSON is not the whole value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub incomplete: Option<String>,
}

/// Collects the types during a walk through a value.
#[derive(Default)]
pub(crate) struct TypeCollector {
    pub types: ValueTypes,
    pub path: ValuePath,
    path_bytes: usize,
}

/// A JSON pointer.
#[derive(Default)]
pub(crate) struct ValuePath(pub String);

impl ValueTypes {
    pub(crate) fn of(format: SchemaType) -> ValueTypes {
        ValueTypes { format: format.name().into(), ..ValueTypes::default() }
    }

    /// Whether the schema of the value has other types for records too.
    pub(crate) fn is_one_of_several(&self) -> bool {
        self.fields.contains_key("")
    }

    /// For bytes that could not be decoded.
    pub fn undecoded() -> ValueTypes {
        ValueTypes { incomplete: Some("it was not decoded".into()), ..ValueTypes::default() }
    }
}

impl TypeCollector {
    pub fn new(format: SchemaType) -> TypeCollector {
        TypeCollector { types: ValueTypes::of(format), ..TypeCollector::default() }
    }

    /// Notes the type at the current path.
    pub fn note(&mut self, name: &str) {
        self.path_bytes += self.path.0.len() + name.len();
        if self.path_bytes > MAX_PATH_BYTES {
            self.lacks("it has too many types to list");
        } else if self.path.0.is_empty() {
            self.types.name = Some(name.into());
        } else {
            self.types.fields.insert(self.path.0.clone(), name.into());
        }
    }

    pub(crate) fn note_alternatives(&mut self, has_alternatives: bool) {
        self.types.fields.extend(has_alternatives.then(|| (String::new(), ONE_OF_SEVERAL.into())));
    }

    pub fn lacks(&mut self, why: &str) {
        self.types.incomplete.get_or_insert_with(|| why.into());
    }
}

impl ValuePath {
    pub fn enter(&mut self, name: &str) {
        self.0.push('/');
        for c in name.chars() {
            match c {
                '~' => self.0.push_str("~0"),
                '/' => self.0.push_str("~1"),
                _ => self.0.push(c),
            }
        }
    }

    pub fn leave(&mut self) {
        self.0.truncate(self.0.rfind('/').unwrap_or(0));
    }
}

/// A name without its namespace or package. Types that differ only in those count as the same, as in Avro's rules.
pub(crate) fn simple_name(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}
