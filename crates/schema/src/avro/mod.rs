//! Avro, with the results of its Java library. The crate `apache-avro` differs from them in the canonical text, in
//! aliases and in decimals, and does not limit the depth of values.

mod compatibility;
mod decode;
mod encode;
mod identity;
mod logical;
mod parse;
mod plan;
mod visit;

use crate::SchemaError;
use crate::ordered_json::OrderedJson;
use indexmap::{IndexMap, IndexSet};
use logical::LogicalType;
pub(crate) use plan::AvroPlan;

/// Its named types refer to each other by position.
pub(crate) struct AvroSchema {
    root: AvroType,
    /// By full name.
    named: IndexMap<String, NamedType>,
    /// The canonical form of each reference, and then of the schema itself.
    files: Vec<OrderedJson>,
    /// Why it is acceptable only from another registry.
    pub flaw: Option<SchemaError>,
}

#[derive(Clone, PartialEq)]
enum AvroType {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    Text,
    Array(Box<AvroType>),
    Map(Box<AvroType>),
    Union(Vec<AvroType>),
    Named(usize),
    Logical(LogicalType, Box<AvroType>),
}

struct NamedType {
    /// Full names.
    aliases: IndexSet<String>,
    definition: Definition,
}

enum Definition {
    Record(IndexMap<String, Field>),
    Enum { symbols: IndexSet<String>, has_default: bool },
    Fixed(usize, Option<LogicalType>),
}

struct Field {
    kind: AvroType,
    aliases: IndexSet<String>,
    /// JSON.
    default: Option<String>,
}

static PRIMITIVES: [(&str, AvroType); 8] = [
    ("null", AvroType::Null),
    ("boolean", AvroType::Boolean),
    ("int", AvroType::Int),
    ("long", AvroType::Long),
    ("float", AvroType::Float),
    ("double", AvroType::Double),
    ("bytes", AvroType::Bytes),
    ("string", AvroType::Text),
];

impl AvroType {
    fn stored(&self) -> &AvroType {
        if let AvroType::Logical(_, stored) = self { stored } else { self }
    }
}

impl AvroSchema {
    fn name_of(&self, kind: &AvroType) -> &str {
        match kind.stored() {
            AvroType::Array(_) => "array",
            AvroType::Map(_) => "map",
            AvroType::Named(place) => self.named.get_index(*place).map_or("", |(name, _)| name),
            other => PRIMITIVES.iter().find(|(_, kind)| kind == other).map_or("union", |(name, _)| name),
        }
    }

    /// The branches of a union, or else the type itself.
    fn root_types(&self) -> &[AvroType] {
        if let AvroType::Union(branches) = &self.root { branches } else { std::slice::from_ref(&self.root) }
    }

    pub(crate) fn has_several_types(&self) -> bool {
        self.root_types().iter().filter(|it| **it != AvroType::Null).nth(1).is_some()
    }

    pub fn type_names(&self) -> Vec<String> {
        self.root_types()
            .iter()
            .filter(|it| **it != AvroType::Null)
            .map(|it| self.name_of(it).into())
            .collect()
    }

    pub fn has_field(&self, name: &str) -> bool {
        let AvroType::Named(place) = self.root else { return false };
        matches!(&self.named[place].definition, Definition::Record(fields) if fields.contains_key(name))
    }
}

/// The namespace and the simple name.
fn split_name(full_name: &str) -> (&str, &str) {
    full_name.rsplit_once('.').unwrap_or(("", full_name))
}
