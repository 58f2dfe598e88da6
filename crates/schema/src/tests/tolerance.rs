//! Schemas and values that work with other tools.

use super::formats::encode;
use super::*;
use SchemaType::{Avro, Json, Protobuf};
use serde_json::json;

#[test]
fn protobuf_fields_may_differ_only_in_underscores() {
    for (label, one, other) in
        [("", "deleted", "__deleted"), ("optional", "id", "_id"), ("", "user_name", "username")]
    {
        let text =
            format!("syntax = 'proto3'; message M {{ {label} int32 {one} = 1; {label} int32 {other} = 2; }}");
        let (schema, json) = (parse(Protobuf, &text), format!(r#"{{"{one}":1,"{other}":2}}"#));
        assert_eq!(schema.check_new(), Ok(()));
        assert_eq!(schema.decode(None, &encode(Protobuf, &text, None, &json).unwrap()).unwrap(), json);
        assert!(schema.has_field(other) && parse(Protobuf, &schema.serialized().unwrap()).matches(&schema));
    }
}

#[test]
fn what_only_other_registries_accept_is_readable_but_not_new() {
    let enums =
        "syntax = 'proto3'; message M { A a = 1; B b = 2; } enum A { UNKNOWN = 0; } enum B { UNKNOWN = 0; }";
    let fields = "syntax = 'proto3'; message M { int32 a_b = 1; int32 aB = 2; }";
    for (kind, text, json) in [
        (Protobuf, enums, r#"{"a":"UNKNOWN","b":"UNKNOWN"}"#),
        (Protobuf, fields, r#"{"a_b":0,"aB":0}"#),
        (Avro, r#"{"type":"record","name":"R","fields":[{"name":"a-b","type":"int"}]}"#, r#"{"a-b":0}"#),
    ] {
        let schema = parse(kind, text);
        assert_eq!(schema.decode(None, &[0]).unwrap(), json);
        assert!(schema.check_new().is_err(), "{text}");
        assert!(schema.serialized().is_none_or(|it| parse(kind, &it).matches(&schema)));
    }
}

#[test]
fn comments_do_not_matter_with_any_line_ending() {
    for end in ["\n", "\r\n", "\r"] {
        let avro = format!(r#"/* 1 " */ {{"type":"int", // 2{end}"a":"/* 3 */"}}"#);
        assert_eq!(try_parse(Avro, &avro, TextForm::Canonical).unwrap().1, r#"{"type":"int","a":"/* 3 */"}"#);
        assert!(
            parse(Protobuf, &format!("// a{end}message M {{ optional bool f = 1; }}{end}")).has_field("f")
        );
        assert!(try_parse(Protobuf, &format!("// a{end}message M {{{end}"), TextForm::Canonical).is_err());
    }
}

#[test]
fn an_avro_decimal_may_have_an_exponent() {
    let text = r#"{"type":"bytes","logicalType":"decimal","precision":6,"scale":3}"#;
    let read = |json| encode(Avro, text, None, json).and_then(|it| parse(Avro, text).decode(None, &it)).ok();
    for (json, expected) in
        [("1e-03", "0.001"), ("-1.25E+2", "-125.000"), ("0e-9", "0.000"), ("1200e-5", "0.012")]
    {
        assert_eq!(read(json).as_deref(), Some(expected));
    }
    assert_eq!(["1e-4", "1e3", "1e2000000000"].map(read), [None, None, None]);
}

#[test]
fn an_avro_default_that_does_not_fit_counts_as_missing() {
    let record = |fields: &str| format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#);
    let inner = r#"{"type":"record","name":"I","fields":[{"name":"n","type":"int"}]}"#;
    for (kind, default, fits) in [
        (r#""string""#, "null", false),
        (r#"["string","null"]"#, "null", true),
        (r#""double""#, r#""NaN""#, true),
        (r#"{"type":"enum","name":"E","symbols":["A"]}"#, r#""B""#, false),
        (r#"{"type":"array","items":"int"}"#, r#"["1"]"#, false),
        (inner, r#"{"n":1}"#, true),
        (inner, "{}", false),
    ] {
        let reader = record(&format!(r#"{{"name":"f","type":{kind},"default":{default}}}"#));
        assert_eq!(compare(Avro, &reader, &record("")).take_findings().is_empty(), fits, "{reader}");
    }
}

#[test]
fn a_large_union_of_events_can_grow_at_either_end() {
    let union = |kinds: std::ops::Range<i32>| {
        let event = |kind| {
            let nullable = (0..15)
                .map(|nth| (format!("p{nth}"), json!({"anyOf": [{"type": "string"}, {"type": "null"}]})));
            let properties = nullable.chain([("type".into(), json!({"const": kind}))]);
            json!({"type": "object", "properties": serde_json::Map::from_iter(properties)})
        };
        json!({"oneOf": Vec::from_iter(kinds.map(event))}).to_string()
    };
    for (reader, is_compatible) in [(0..151, true), (-1..150, true), (1..151, false)] {
        let mut comparison = compare(Json, &union(reader), &union(0..150));
        assert!(!comparison.is_exhausted());
        assert_eq!(comparison.take_findings().is_empty(), is_compatible);
    }
}

#[test]
fn a_link_resolves_within_the_nearest_id() {
    let bundle = |zip: &str| {
        let address = json!({"$id": "geo/address", "properties": {"zip": {"$ref": "#/$defs/zip"}, "land": {"$ref": "land"}},
            "$defs": {"zip": {"type": zip}}});
        json!({"$schema": "https://json-schema.org/draft/2020-12/schema", "$id": "https://example.com/customer",
            "$ref": "geo/address", "$defs": {"address": address, "land": {"$id": "geo/land", "type": "string"}}})
        .to_string()
    };
    assert!(encode(Json, &bundle("integer"), None, r#"{"zip":1,"land":"a"}"#).is_ok());
    assert!(encode(Json, &bundle("integer"), None, r#"{"zip":"a"}"#).is_err());
    assert!(compare(Json, &bundle("integer"), &bundle("string")).take_findings().concat().contains("zip"));
}

#[test]
fn a_pattern_may_look_ahead() {
    for (pattern, value, is_valid) in [
        (r"^(?!^[-+.]*$)[+-]?0*\d*\.?\d*$", json!("1.5"), true),
        (r"^(?!^[-+.]*$)[+-]?0*\d*\.?\d*$", json!("."), false),
        (r"^(?!a)", json!(1), true),
        (r"^(?=.*[)0-9])(?=.*(a|b)).{3}$", json!("a1x"), true),
        (r"^(?=.*[)0-9])(?=.*(a|b)).{3}$", json!("axx"), false),
        (r"^(?=a)a|b", json!("b"), true),
        (r"(.)\1(?<!b)", json!("aa"), true),
    ] {
        let encoded = encode(Json, &json!({"pattern": pattern}).to_string(), None, &value.to_string());
        assert_eq!(encoded.is_ok(), is_valid, "{pattern} {value} {encoded:?}");
    }
}
