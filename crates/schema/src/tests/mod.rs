mod compatibility;
mod exports;
mod formats;
mod limits;
mod real_files;
mod registry;
mod round_trip;
mod tolerance;

use crate::comparison::SchemaComparison;
use crate::parsed::TextForm;
use crate::{ParsedSchema, SchemaImports, SchemaReference, SchemaResult, SchemaSource, SchemaType};

const AVRO_ORDER: &str = r#"{"type": "record", "name": "Order", "namespace": "shop", "fields": [
    {"name": "id", "type": "long"},
    {"name": "note", "type": ["null", "string"], "default": null},
    {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}},
    {"name": "sizes", "type": {"type": "array", "items": {"type": "int", "logicalType": "size"}}},
    {"name": "tags", "type": {"type": "map", "values": "boolean"}},
    {"name": "next", "type": ["null", "Order"], "default": null}
]}"#;
const PROTOBUF_ORDER: &str = r#"syntax = "proto3"; package shop; import "google/type/date.proto";
    option java_package = "a\"b";
    message Order {
        reserved 7 to 9, 11; reserved "old";
        int64 id = 1 [(note) = { doc: "x" }, json_name = "ID"]; // a comment
        map<string, Line> lines = 3;
        optional google.type.Date day = 2;
        oneof payment { string card = 4; State state = 5; }
        message Line { repeated sint32 sizes = 1 [packed = false]; }
    }
    enum State { NEW = 0; PAID = 1; }
    service Shop { rpc Watch (Order) returns (stream Order); }"#;
const JSON_ORDER: &str = r##"{"type": "object", "required": ["id"], "additionalProperties": false, "properties": {
    "id": {"type": ["integer", "null"], "minimum": 1}, "next": {"oneOf": [{"$ref": "#"}, {"enum": [1, 2]}]},
    "sizes": {"items": [{"$ref": "#/definitions/size"}]}}, "definitions": {"size": {"not": {"pattern": "a"}}}}"##;

fn try_parse(kind: SchemaType, text: &str, form: TextForm) -> SchemaResult<(ParsedSchema, String)> {
    parse_with(kind, text, &[], form)
}

/// Each of `files` is a name and a text, and follows those that it needs.
fn parse_with(
    kind: SchemaType,
    text: &str,
    files: &[(&str, &str)],
    form: TextForm,
) -> SchemaResult<(ParsedSchema, String)> {
    let source = |text: &str| SchemaSource { kind, text: text.into(), ..SchemaSource::default() };
    let reference = |name: &str| SchemaReference { name: name.into(), subject: name.into(), version: 1 };
    let references = files.iter().map(|(name, _)| reference(name)).collect();
    let mut imports = SchemaImports::of(SchemaSource { references, ..source(text) })?;
    while let Some(missing) = imports.next_missing() {
        let (_, text) = files.iter().find(|(name, _)| *name == missing.name).unwrap();
        imports.add(missing.name, source(text))?;
    }
    ParsedSchema::with_text(&imports, form)
}

#[track_caller]
fn parse(kind: SchemaType, text: &str) -> ParsedSchema {
    try_parse(kind, text, TextForm::Canonical).unwrap_or_else(|error| panic!("{error}: {text:.500}")).0
}

fn compare(kind: SchemaType, reader: &str, writer: &str) -> SchemaComparison {
    let mut comparison = SchemaComparison::default();
    parse(kind, reader).check_reads(&parse(kind, writer), &mut comparison);
    comparison
}
