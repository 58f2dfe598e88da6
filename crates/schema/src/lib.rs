//! Avro, Protobuf and JSON Schema, and the rules of a schema registry. No I/O and no clock.
//!
//! Schemas and records are untrusted, so their size, their depth and the work that they cause are all bounded.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod avro;
mod comparison;
mod decimal;
mod guid;
mod json;
mod json_outline;
mod ordered_json;
mod parsed;
mod protobuf;
pub mod registry;
mod source;
#[cfg(test)]
mod tests;
mod typed;
mod value_types;

pub use parsed::{EncodedValue, ParsedSchema, TypedEncoder, ValueEncoder};
pub use source::{SchemaImports, SchemaReference, SchemaSource, SchemaType, SubjectVersion};
pub use typed::{Scalar, ScalarType, SinkError, StructMember, TypeNode, TypeTree, ValueSink};
pub use value_types::ValueTypes;

/// A schema or a value is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}{text}", if *.has_path { "field " } else { "" })]
pub struct SchemaError {
    text: Box<str>,
    /// The text begins with the path of a field.
    has_path: bool,
}

type SchemaResult<T> = Result<T, SchemaError>;

/// Levels of nested values.
const MAX_VALUE_DEPTH: usize = 200;
const TOO_DEEP: &str = "the value is nested too deeply";

fn invalid(why: impl ToString) -> SchemaError {
    SchemaError { text: abridged(why.to_string()).into(), has_path: false }
}

/// Messages quote their input, which can be huge.
fn abridged(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(1000));
    text
}

impl SchemaError {
    fn in_field(self, name: &str) -> SchemaError {
        let separator = if self.has_path { "." } else { ": " };
        SchemaError { has_path: true, ..invalid(format!("{name}{separator}{}", self.text)) }
    }
}
