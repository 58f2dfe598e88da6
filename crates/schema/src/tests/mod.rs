mod compatibility;
mod formats;
mod limits;
mod registry;

use crate::comparison::SchemaComparison;
use crate::parsed::TextForm;
use crate::{ParsedSchema, SchemaImports, SchemaResult, SchemaSource, SchemaType};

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
    let mut imports = SchemaImports::of(SchemaSource { kind, text: text.into(), ..SchemaSource::default() })?;
    assert_eq!(imports.next_missing(), None);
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
