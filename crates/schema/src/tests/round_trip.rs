//! A schema keeps every literal, option and rule in each format that is served, and matches when it is sent again.

use super::*;
use SchemaType::{Avro, Json, Protobuf};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const RULES: &str = "syntax = 'proto2'; package check; import 'google/protobuf/descriptor.proto';
    message Rule { optional double gte = 1; optional sint64 limit = 2; repeated string in = 3; extensions 9; }
    extend Rule { optional bool strict = 9; }
    extend google.protobuf.FieldOptions { optional Rule rule = 50001; }";
const FORMS: [TextForm; 2] = [TextForm::Canonical, TextForm::Normalized];

fn with_options(options: &str) -> String {
    format!("{RULES} message M {{ map<string, M> m = 2; message N {{}} optional string f = 1 [{options}]; }}")
}

/// The options of the field `f`, as a client reads them from a descriptor.
fn compiled_options(schema: &ParsedSchema) -> prost_reflect::DynamicMessage {
    use base64::prelude::{BASE64_STANDARD, Engine};
    let mut pool = prost_reflect::DescriptorPool::global();
    pool.decode_file_descriptor_proto(&BASE64_STANDARD.decode(schema.serialized().unwrap()).unwrap()[..])
        .unwrap();
    pool.get_message_by_name("check.M").unwrap().get_field(1).unwrap().options()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default() })]

    #[test]
    fn protobuf_options_survive_as_text_and_as_a_descriptor(
        gte in prop_oneof![prop::num::f64::NORMAL, Just(f64::NEG_INFINITY), (-99..99).prop_map(f64::from)],
        limit: i64,
        texts in vec(r#"[-a é€"'\\<>./{}\n]{0,8}"#, 1..3),
        is_structured: bool,
    ) {
        let mut fields = vec![("gte", format!("{gte:?}")), ("limit", limit.to_string())];
        fields.extend(texts.iter().map(|text| ("in", format!("{text:?}"))));
        let text = with_options(&if is_structured {
            let fields = String::from_iter(fields.iter().map(|(name, value)| format!("{name}:{value},")));
            format!("(rule) = {{{fields} [check.strict]: true}}")
        } else {
            String::from_iter(fields.iter().map(|(name, value)| format!("(rule).{name} = {value},"))) + "(rule).(strict) = true"
        });
        for form in FORMS {
            let (first, stored) = try_parse(Protobuf, &text, form).unwrap();
            for served in [stored, first.serialized().unwrap()] {
                let again = try_parse(Protobuf, &served, form).unwrap().0;
                prop_assert!(again.matches(&first), "{served}");
                let options = compiled_options(&again);
                let rule = options.extensions().next().unwrap().1.as_message().unwrap();
                let field = |name| rule.get_field_by_name(name).unwrap();
                prop_assert_eq!((field("gte").as_f64(), field("limit").as_i64()), (Some(gte), Some(limit)));
                let listed = field("in");
                prop_assert_eq!(&Vec::from_iter(listed.as_list().unwrap().iter().map(|it| it.as_str().unwrap())), &texts);
                prop_assert_eq!(rule.extensions().count(), 1);
            }
        }
    }

    #[test]
    fn numbers_keep_their_digits(numbers in vec(r"-?[1-9][0-9]{0,40}(\.[0-9]{0,20}[1-9](e-?[0-9]{1,2})?)?", 20)) {
        let list = numbers.join(",");
        for (kind, form) in [Avro, Json].into_iter().flat_map(|kind| FORMS.map(|form| (kind, form))) {
            let text = format!(r#"{{"type":"string","a":"1\"2","z":[{list}]}}"#);
            let (first, stored) = try_parse(kind, &text, form).unwrap();
            let served = stored.split(['[', ']']).nth(1).unwrap().split(',').map(crate::decimal::Decimal::parse);
            prop_assert!(served.eq(numbers.iter().map(|it| crate::decimal::Decimal::parse(it))), "{stored}");
            let (again, text) = try_parse(kind, &stored, form).unwrap();
            prop_assert!(again.matches(&first) && text == stored);
        }
    }
}

#[test]
fn a_tag_is_in_the_descriptor_even_without_its_import() {
    for import in ["", "import 'confluent/meta.proto';"] {
        let text =
            format!("{import} message M {{ optional string f = 1 [(confluent.field_meta).tags = 'PII']; }}");
        let served =
            try_parse(Protobuf, &parse(Protobuf, &text).serialized().unwrap(), TextForm::Canonical).unwrap();
        assert!(served.1.contains(r#"(confluent.field_meta) = { tags : "PII" }"#), "{}", served.1);
        assert!(served.0.matches(&parse(Protobuf, &text)));
    }
}

#[test]
fn normalization_ignores_the_spelling_of_options_with_or_without_a_definition() {
    for name in ["rule", "unknown"] {
        let texts = [
            format!("({name}) = {{gte:-90,limit:9,in:['a','b\\'']}}"),
            format!("({name}) = {{ in: 'a'; limit: 0x9 gte: -90.0 in: 'b' \"'\" }}"),
            format!("({name}).limit = 9, ({name}).gte = -90, ({name}).in = 'a', ({name}).in = \"b'\""),
        ]
        .map(|options| try_parse(Protobuf, &with_options(&options), TextForm::Normalized).unwrap().1);
        assert_eq!([&texts[1], &texts[2]], [&texts[0]; 2]);
    }
}

#[test]
fn the_quotes_that_karapace_puts_around_option_values_do_not_matter() {
    let [sent, stored, other] = [
        "(rule) = {gte: -90.5, limit: 9, in: '1', [check.strict]: true}",
        "(rule) = {gte: '-90.5', limit: '9', in: '1', [check.strict]: 'true'}",
        "(rule) = {gte: '-90.5', limit: '8', in: '1', [check.strict]: 'true'}",
    ]
    .map(|options| parse(Protobuf, &with_options(options)));
    assert!(sent.matches(&stored) && !sent.matches(&other));
    assert_eq!(sent.serialized(), stored.serialized());
}

#[test]
fn a_text_that_an_earlier_release_stored_is_served_readable() {
    let file = |option| {
        format!("syntax = \"proto3\";\n\nmessage M {{\n  map<string, M> f = 1 [(r) = {option}];\n}}\n")
    };
    let stored = file(r#"{ gte : - 90 [ a . b ] < s : "caf\xc3\xa9 - 1" b : "\xff" > }"#);
    let readable = file(r#"{ gte : -90 [ a.b ] { s : "café - 1" b : "\xff" } }"#);
    let source = SchemaSource { kind: Protobuf, text: stored.clone(), ..SchemaSource::default() };
    assert_eq!(source.readable_text(), readable);
    assert_eq!(try_parse(Protobuf, &stored, TextForm::Canonical).unwrap().1, readable);
}

#[test]
fn a_lossy_copy_is_recognised_but_is_another_schema() {
    let descriptor =
        parse(Protobuf, &with_options("(rule).gte = 1, deprecated = true")).serialized().unwrap();
    for (kind, sent, stored) in [
        (Json, format!(r#"{{"maximum":{}}}"#, "9".repeat(38)), r#"{"maximum":1e+38}"#.to_owned()),
        (Protobuf, "message M { extensions 5 [(a) = 1]; }".into(), "message M { extensions 5; }".into()),
        (Protobuf, descriptor, with_options("deprecated = true")),
    ] {
        let (sent, stored) = (parse(kind, &sent), parse(kind, &stored));
        assert!(sent.matches_lossy_copy(&stored) && !sent.matches(&stored));
    }
}

#[test]
fn a_schema_matches_regardless_of_its_order_of_keys_but_not_of_fields_or_positions() {
    let entry = "message MEntry { option map_entry = true; optional string key = 1; optional M value = 2; }";
    let [entry_first, entry_last] = [format!("{entry} message N {{}}"), format!("message N {{}} {entry}")]
        .map(|types| format!("message M {{ repeated MEntry m = 1; {types} }}"));
    let map = "message M { map<string, M> m = 1; message N {} }";
    for (kind, one, other, is_same) in [
        (Json, r#"{"type":"number","maximum":1e-5}"#, r#"{"maximum":0.00001,"type":"number"}"#, true),
        (Json, r#"{"enum":[1,2]}"#, r#"{"enum":[1,3]}"#, false),
        (
            Avro,
            r#"{"type":"int","z":{"b":1,"a":2},"a":1}"#,
            r#"{"a":1,"type":"int","z":{"a":2,"b":1}}"#,
            true,
        ),
        (Avro, AVRO_ORDER, &AVRO_ORDER.replace("shop", "store"), false),
        (
            Avro,
            r#"{"type":"fixed","name":"a.F","size":1}"#,
            r#"{"type":"fixed","name":"b.F","size":1}"#,
            false,
        ),
        (Protobuf, map, &entry_last, true),
        (Protobuf, map, &entry_first, false),
        (Protobuf, "enum E { A = 0; B = 1; C = 2; }", "enum E { A = 0; C = 2; B = 1; }", false),
    ] {
        assert_eq!(parse(kind, one).matches(&parse(kind, other)), is_same, "{other}");
    }
}

#[test]
fn an_avro_reference_matches_its_definition_written_out() {
    let address =
        r#"{"type":"record","name":"Address","namespace":"geo","fields":[{"name":"zip","type":"int"}]}"#;
    let customer = |home: &str| {
        let fields =
            format!(r#"{{"name":"home","type":["null",{home}]}},{{"name":"work","type":"geo.Address"}}"#);
        format!(r#"{{"type":"record","name":"shop.Customer","fields":[{fields}]}}"#)
    };
    let files = [("geo.Address", address), ("Unused", r#"{"type":"fixed","name":"Unused","size":1}"#)];
    let stored = parse_with(Avro, &customer(r#""geo.Address""#), &files, TextForm::Canonical).unwrap().0;
    assert!(parse(Avro, &customer(address)).matches(&stored));
    assert!(!parse(Avro, &customer(&address.replace("int", "long"))).matches(&stored));
}
