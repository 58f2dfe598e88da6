//! Hostile and mutated input.

use super::formats::encode;
use super::*;
use SchemaType::{Avro, Json, Protobuf};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::Any;

#[test]
fn hostile_values_end_soon() {
    let huge = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
    let wrap =
        |value, _| Any { type_url: "type.googleapis.com/google.protobuf.Any".into(), value }.encode_to_vec();
    let nested = [vec![0], wrap((0..3000).fold(vec![], wrap), 0)].concat();
    for (kind, schema, value) in [
        (
            Avro,
            r#"{"type":"record","name":"L","fields":[{"name":"n","type":["null","L"]}]}"#,
            &vec![2; 1 << 20][..],
        ),
        (Avro, r#"{"type":"array","items":"null"}"#, &huge),
        (Avro, r#""string""#, &huge),
        (Avro, r#""long""#, &[0xff; 11]),
        (Avro, r#"["null"]"#, &[1]),
        (
            Protobuf,
            "import 'google/protobuf/any.proto'; message M { optional google.protobuf.Any a = 2; }",
            &nested,
        ),
    ] {
        assert!(parse(kind, schema).decode(None, value).is_err(), "{schema}");
    }
}

#[test]
fn hostile_schemas_are_refused() {
    for (kind, text) in [
        (Avro, "[".repeat(100_000)),
        (Avro, " ".repeat(9 << 20) + "[]"),
        (Json, r#"{"not":"#.repeat(100_000)),
        (Json, r#"{"$ref":"http://127.0.0.1:1/schema"}"#.into()),
        (Json, r#"{"$ref":"file:///schema.json"}"#.into()),
        (Protobuf, "message M {".repeat(20_000)),
        (Protobuf, format!("message M {{ {}", "optional group G = 1 {".repeat(20_000))),
        (Protobuf, format!("message M {{ {}", "extend M { optional group G = 1 {".repeat(20_000))),
        (Protobuf, format!("option (a) = {}", "{ a ".repeat(50_000))),
        (Protobuf, format!("package {}a;", "a.".repeat(1000))),
        (
            Protobuf,
            format!(
                "package google.protobuf; message Duration {{ {} }}",
                "optional int32 a = 1;".repeat(5001)
            ),
        ),
        (Protobuf, "import '../Cargo.toml';".into()),
    ] {
        assert!(try_parse(kind, &text, TextForm::Normalized).is_err(), "{text:.100}");
    }
}

#[test]
fn hostile_options_are_not_expanded() {
    let nested = format!("(a) = {}{}", "{ a ".repeat(5000), "}".repeat(5000));
    let long_path = format!("(a){} = 1", ".a".repeat(5000));
    let long_key = format!("(a) = {{ {}: [{}1] }}", "a".repeat(5000), "1,".repeat(5000));
    for option in [nested, long_path, long_key] {
        let (_, text) = try_parse(Protobuf, &format!("option {option};"), TextForm::Normalized).unwrap();
        assert!(text.len() < 2 * option.len());
    }
}

#[test]
fn a_comparison_gives_up_instead_of_exhausting_the_stack() {
    let link = |nth: usize| format!(r##""{nth}":{{"items":{{"$ref":"#/$defs/{}"}}}},"##, nth + 1);
    let chain = format!(
        r##"{{"$ref":"#/$defs/0","$defs":{{{}"2000":{{}}}}}}"##,
        String::from_iter((0..2000).map(link))
    );
    assert!(compare(Json, &chain, &chain).is_exhausted());
    assert!(compare(Json, r##"{"$ref":"#"}"##, r#"{"type":"null"}"#).is_exhausted());
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default() })]

    /// Each mutation replaces a word with another one of the same text, or deletes it.
    #[test]
    fn an_accepted_schema_has_a_stable_text_and_reads_itself(
        (kind, original) in select(&[(Avro, AVRO_ORDER), (Json, JSON_ORDER), (Protobuf, PROTOBUF_ORDER)][..]),
        form in select(&[TextForm::Canonical, TextForm::Normalized][..]),
        mutations in vec(any::<(Index, Option<Index>)>(), 0..3),
        value in vec(0..20_u8, 0..20),
    ) {
        let mut words = Vec::from_iter(original.split_inclusive([' ', '"']));
        for (at, other) in mutations {
            *at.get_mut(&mut words) = other.map_or("", |other| *other.get(&words));
        }
        if let Ok((schema, text)) = try_parse(kind, &words.concat(), form) {
            prop_assert_eq!(&try_parse(kind, &text, form).unwrap().1, &text);
            prop_assert_eq!(compare(kind, &text, &words.concat()).take_findings().concat(), "");
            compare(kind, &text, original);
            if let Ok(json) = schema.decode(None, &value) {
                prop_assert!(serde_json::from_str::<serde_json::Value>(&json).is_ok(), "{json}");
            }
        }
    }
}

#[test]
fn a_deeply_nested_rule_is_encoded_or_called_too_deep() {
    let operators = |form: fn(&str) -> String| ["And", "Or", "Not"].map(form).join(",");
    let json = operators(|name| {
        format!(
            r##"{{"required":["op"],"properties":{{"args":{{"items":{{"$ref":"#"}}}},"op":{{"const":"{name}"}}}}}}"##
        )
    });
    let json = format!(r#"{{"oneOf":[{json},{{"required":["field"]}}]}}"#);
    let json_rule =
        |leaf: &str| (0..20).fold(leaf.to_owned(), |rule, _| format!(r#"{{"args":[{rule}],"op":"Not"}}"#));
    assert!(encode(Json, &json, None, &json_rule(r#"{"field":"x"}"#)).is_ok());
    assert!(encode(Json, &json, None, &json_rule("{}")).is_err());

    let avro = operators(|name| {
        format!(
            r#"{{"type":"record","name":"{name}","fields":[{{"name":"args","type":{{"type":"array","items":"Rule"}}}},
            {{"name":"op","type":{{"type":"enum","name":"{name}Op","symbols":["{name}"]}}}}]}}"#
        )
    });
    let avro =
        format!(r#"{{"type":"record","name":"Rule","fields":[{{"name":"e","type":[{avro},"string"]}}]}}"#);
    let avro_rule = |levels| {
        (0..levels)
            .fold(r#"{"e":"x"}"#.to_owned(), |rule, _| format!(r#"{{"e":{{"args":[{rule}],"op":"Not"}}}}"#))
    };
    let encoded = encode(Avro, &avro, None, &avro_rule(40)).unwrap();
    assert_eq!(parse(Avro, &avro).decode(None, &encoded).unwrap(), avro_rule(40));
    assert_eq!(encode(Avro, &avro, None, &avro_rule(60)), Err(crate::invalid(crate::TOO_DEEP)));
}

#[test]
fn alternatives_that_differ_in_any_member_are_not_all_descended_into() {
    // As large as that of `drave produce`.
    let with_stack = std::thread::Builder::new().stack_size(64 << 20);
    with_stack.spawn(encode_rules_in_each_draft).unwrap().join().unwrap();
}

fn encode_rules_in_each_draft() {
    let rule =
        |leaf: &str| (0..40).fold(leaf.to_owned(), |rule, _| format!(r#"{{"args":[{rule}],"or":"or"}}"#));
    let forms = [
        r#""properties":{ARGS,"or":{"enum":["NAME"]}}"#,
        r#""properties":{ARGS},"required":["NAME"]"#,
        r#""properties":{ARGS,"NAME":{}},"additionalProperties":false"#,
    ];
    for draft in ["draft-04", "draft-06", "draft-07", "draft/2020-12"] {
        for form in forms {
            let form = format!(r#"{{"type":"object",{form}}}"#)
                .replace("ARGS", r##""args":{"items":{"$ref":"#"}}"##);
            let all = ["and", "or", "not"].map(|name| form.replace("NAME", name)).join(",");
            let schema = format!(
                r#"{{"$schema":"http://json-schema.org/{draft}/schema#","oneOf":[{all},{{"type":"null"}}]}}"#
            );
            assert_eq!(encode(Json, &schema, None, &rule("null")).map(drop), Ok(()), "{schema}");
            let why = encode(Json, &schema, None, &rule("1")).unwrap_err().to_string();
            assert!(!why.contains("anyOf") && !why.contains("not failed"), "{why}");
        }
    }
}

#[test]
fn a_long_chain_of_links_is_refused_with_its_limit() {
    let chain = |links: usize| {
        let linked = (1..links).map(|nth| format!(r##""d{nth}":{{"$ref":"#/$defs/d{}"}},"##, nth + 1));
        let schema =
            format!(r##"{{"$ref":"#/$defs/d1","$defs":{{{}"d{links}":{{}}}}}}"##, String::from_iter(linked));
        parse(Json, &schema).into_encoder(None).map(drop).map_err(|error| error.to_string())
    };
    assert_eq!(chain(100), Ok(()));
    assert!([101, 3000].into_iter().all(|links| chain(links).is_err_and(|why| why.contains("limit of 100"))));
}
