//! Canonical texts, and values in both directions.

use super::*;
use SchemaType::{Avro, Json, Protobuf};

pub(super) fn encode(
    kind: SchemaType,
    text: &str,
    message: Option<&str>,
    json: &str,
) -> SchemaResult<Vec<u8>> {
    let (mut bytes, encode) = parse(kind, text).into_encoder(message)?;
    encode(json, &mut bytes).map(|()| bytes)
}

#[test]
fn an_avro_record_becomes_json_with_exact_numbers() {
    let largest = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
    let value = [&largest[..], &[2, 4], b"\"a", &[2, 3, 4, 1, 2, 0, 2, 2], b"x", &[1, 0, 0]].concat();
    let json = r#"{"id":9223372036854775807,"note":"\"a","state":"PAID","sizes":[-1,1],"tags":{"x":true},"next":null}"#;
    let decode =
        |value: &[u8]| parse(Avro, AVRO_ORDER).decode(None, value).unwrap_or_else(|error| error.to_string());
    assert_eq!(decode(&value), json);
    assert_eq!(decode(&encode(Avro, AVRO_ORDER, None, json).unwrap()), json);
    assert_eq!(decode(&value[..value.len() - 1]), "field next: a number is malformed or missing");
    assert_eq!(decode(&[&value[..], &[0]].concat()), "1 bytes remain after the value");
}

#[test]
fn logical_types_and_floats_keep_their_values() {
    for (kind, logical, value, json) in [
        ("bytes", "decimal", &[4, 0x32, 0xc3][..], "129.95"),
        ("bytes", "decimal", &[18, 1, 0, 0, 0, 0, 0, 0, 0, 1], "184467440737095516.17"),
        ("fixed", "decimal", &[0xff, 0xfb], "-0.05"),
        ("int", "date", &[1], "\"1969-12-31\""),
        ("int", "time-millis", &[2], "\"00:00:00.001\""),
        ("long", "timestamp-micros", &[1], "\"1969-12-31T23:59:59.999999Z\""),
        ("long", "local-timestamp-millis", &[0], "\"1970-01-01T00:00:00\""),
        (
            "long",
            "timestamp-millis",
            &[0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1],
            "9223372036854775807",
        ),
        ("long", "decimal", &[2], "1"),
        ("fixed", "", b"a\xff", "\"a\u{ff}\""),
        ("float", "", &0.1_f32.to_le_bytes(), "0.1"),
        ("double", "", &f64::INFINITY.to_le_bytes(), "\"inf\""),
    ] {
        let schema =
            format!(r#"{{"type":"{kind}","logicalType":"{logical}","scale":2,"name":"F","size":2}}"#);
        assert_eq!(parse(Avro, &schema).decode(None, value).unwrap(), json);
        assert_eq!(encode(Avro, &schema, None, json).unwrap(), value, "{json}");
    }
}

#[test]
fn a_value_that_does_not_fit_is_refused_with_its_field() {
    let decimal = r#"{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}"#;
    for (kind, schema, json, expected) in [
        (Avro, AVRO_ORDER, r#"{"id":1.5}"#, "field id: expected long"),
        (Avro, AVRO_ORDER, r#"{"id":1,"nott":2}"#, "field nott"),
        (
            Avro,
            AVRO_ORDER,
            r#"{"id":1,"state":"NEW","sizes":[],"tags":{},"next":{}}"#,
            "field next.id: it is missing",
        ),
        (Avro, r#""int""#, "2147483648", "expected int"),
        (Avro, decimal, "1.234", "precision and scale"),
        (Avro, decimal, "123.45", "precision and scale"),
        (Protobuf, PROTOBUF_ORDER, r#"{"nott":1}"#, "nott"),
        (Json, JSON_ORDER, r#"{"id":0}"#, "/id"),
    ] {
        let error = encode(kind, schema, None, json).unwrap_err();
        assert!(error.to_string().contains(expected), "{json}: {error}");
    }
}

#[test]
fn a_default_has_bytes_and_the_first_branch() {
    let decimal = r#""logicalType":"decimal","precision":4,"scale":2"#;
    let bytes = format!(r#"{{"type":"bytes",{decimal}}}"#);
    for (kind, default, expected) in [
        (bytes.clone(), r#""2""#, &[2, b'2'][..]),
        (bytes.clone(), r#""d""#, &[2, b'd']),
        (bytes.clone(), "0.5", &[2, b'2']),
        (format!(r#"{{"type":"fixed","name":"F","size":2,{decimal}}}"#), r#""12""#, b"12"),
        (format!(r#"[{bytes},"null"]"#), r#""2""#, &[0, 2, b'2']),
        (format!(r#"{{"type":"array","items":{bytes}}}"#), r#"["2"]"#, &[2, 2, b'2', 0]),
        (
            format!(r#"{{"type":"record","name":"I","fields":[{{"name":"a","type":{bytes}}}]}}"#),
            r#"{"a":"2"}"#,
            &[2, b'2'],
        ),
        (r#"["float","long"]"#.into(), "0", &[0; 5]),
    ] {
        let schema = format!(
            r#"{{"type":"record","name":"R","fields":[{{"name":"f","type":{kind},"default":{default}}}]}}"#
        );
        assert_eq!(encode(Avro, &schema, None, "{}").unwrap(), expected, "{kind}");
    }
}

#[test]
fn a_protobuf_value_names_its_message_by_position() {
    let (schema, json) = (parse(Protobuf, PROTOBUF_ORDER), r#"{"sizes":[-1]}"#);
    assert_eq!(encode(Protobuf, PROTOBUF_ORDER, Some("shop.Order.Line"), json).unwrap(), [4, 0, 0, 10, 1, 1]);
    assert_eq!(schema.decode(Some(&[4, 0, 0]), &[8, 1]).unwrap(), json);
    assert_eq!(schema.decode(None, &[0, 8, 7]).unwrap(), r#"{"id":7,"lines":{}}"#);
    assert!(schema.decode(None, &[2, 2]).is_err());
}

#[test]
fn only_normalization_changes_the_order() {
    for (kind, text, canonical, normalized) in [
        (
            Avro,
            r#"{"z":1,"fields":[{"type":{"type":"int"},"name":"f"}],"a":2,"name":"n.R","type":"record"}"#,
            r#"{"type":"record","name":"R","namespace":"n","fields":[{"name":"f","type":"int"}],"z":1,"a":2}"#,
            r#"{"type":"record","name":"R","namespace":"n","fields":[{"name":"f","type":"int"}],"a":2,"z":1}"#,
        ),
        (Json, r#"{ "z": 1, "a": 2 }"#, r#"{"z":1,"a":2}"#, r#"{"a":2,"z":1}"#),
        (
            Protobuf,
            "syntax='proto3';message M{M b=2;int32 a=1;}",
            "syntax = \"proto3\";\n\nmessage M {\n  M b = 2;\n  int32 a = 1;\n}\n",
            "syntax = \"proto3\";\n\nmessage M {\n  int32 a = 1;\n  .M b = 2;\n}\n",
        ),
    ] {
        let texts =
            [TextForm::Canonical, TextForm::Normalized].map(|form| try_parse(kind, text, form).unwrap().1);
        assert_eq!(texts, [canonical, normalized]);
    }
}

#[test]
fn a_descriptor_normalizes_like_its_text() {
    let proto2 = "message M { optional group G = 1 { required bytes b = 2 [default = '\\001']; } extensions 5 to max; }
        extend M { optional string s = 5 [default = 'a']; }";
    let plain = PROTOBUF_ORDER.replace("(note) = { doc: \"x\" }, ", "").replace("option java", "// ");
    for text in [proto2, &plain] {
        let (schema, normalized) = try_parse(Protobuf, text, TextForm::Normalized).unwrap();
        assert_eq!(
            try_parse(Protobuf, &schema.serialized().unwrap(), TextForm::Normalized).unwrap().1,
            normalized
        );
    }
}

#[test]
fn numbers_are_neither_rounded_nor_refused_needlessly() {
    for (kind, schema, json) in [
        (Avro, r#"["float","double","long"]"#, "9007199254740993"),
        (Avro, r#"["float","double"]"#, "1234567.891"),
        (Json, r#"{"multipleOf":0.01}"#, "19.99"),
    ] {
        assert_eq!(
            parse(kind, schema).decode(None, &encode(kind, schema, None, json).unwrap()).unwrap(),
            json
        );
    }
}

#[test]
fn a_protobuf_option_may_be_a_list() {
    let text = "message M { optional bool a = 1 [(tags) = /* ] */ ['= [', {b: [1]}]]; }";
    let canonical = try_parse(Protobuf, text, TextForm::Canonical).unwrap().1;
    assert!(canonical.contains(r#"[(tags) = [ "= [" , { b : [ 1 ] } ]];"#), "{canonical}");
    assert_eq!(try_parse(Protobuf, &canonical, TextForm::Canonical).unwrap().1, canonical);
}

#[test]
fn a_well_known_protobuf_type_can_be_the_record_type() {
    let text = "syntax = 'proto3'; package google.protobuf; message Duration { int64 seconds = 1; int32 nanos = 2; }";
    assert_eq!(parse(Protobuf, text).decode(None, &[0, 8, 5]).unwrap(), "\"5s\"");
}
