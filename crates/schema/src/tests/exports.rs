//! Encoding a decoded export gives the same type and value, or fails. An edited value may get a warning.

use super::*;
use crate::{EncodedValue, ValueTypes};
use SchemaType::{Avro, Json, Protobuf};
use prost_reflect::prost::encoding::encode_varint;
use serde_json::{Value, json};
use storage::disk::fault::Rng;
use storage::varint::put_zigzag;

const SCHEMAS: u64 = 150;
const VALUES: usize = 8;
/// Texts that also fit other types.
const TEXTS: [&str; 9] = ["", "A", "12", "é", "NaN", "a/~", "string", "1970-01-01", "fooBar"];
const INTEGERS: [i64; 7] = [0, 1, -1, 50, i32::MAX as i64, (1 << 53) + 1, i64::MIN];

struct Random(Rng);

impl Random {
    fn below(&mut self, count: usize) -> usize {
        self.0.below(count)
    }

    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())].clone()
    }

    fn double(&mut self) -> f64 {
        let any = f64::from_bits(self.0.next_u64() % f64::MAX.to_bits());
        self.pick(&[any, any, 1.0, 0.1, f64::NAN, f64::NEG_INFINITY])
    }

    /// With few names, so that the branches of a union resemble each other.
    fn avro_type(&mut self, depth: usize, names: &mut usize) -> Value {
        *names += 1;
        let name = format!("n.T{names}");
        match self.below(if depth == 0 { 5 } else { 11 }) {
            0..3 => {
                json!(self.pick(&["null", "boolean", "int", "long", "float", "double", "bytes", "string"]))
            }
            3 => {
                let pairs =
                    [("int", "date"), ("long", "timestamp-micros"), ("bytes", "decimal"), ("string", "uuid")];
                let (stored, logical) = self.pick(&pairs);
                json!({"type": stored, "logicalType": logical, "scale": self.below(3)})
            }
            4 if self.below(2) == 0 => json!({"type": "enum", "name": name, "symbols": ["A", "NaN"]}),
            4 => {
                json!({"type": "fixed", "name": name, "size": 2, "logicalType": self.pick(&["", "decimal"])})
            }
            5 => json!({"type": "array", "items": self.avro_type(depth - 1, names)}),
            6 => json!({"type": "map", "values": self.avro_type(depth - 1, names)}),
            7 => {
                let count = self.below(3);
                let field = |name| json!({"name": name, "type": self.avro_type(depth - 1, names)});
                json!({"type": "record", "name": name, "fields": Vec::from_iter(["string", "A"][..count].iter().map(field))})
            }
            _ => {
                let mut branches = Vec::from_iter((0..4).map(|_| self.avro_type(depth - 1, names)));
                branches.retain(|it| !it.is_array());
                let key = |it: &Value| it.get("name").or(it.get("type")).unwrap_or(it).to_string();
                let mut seen = std::collections::BTreeSet::from([r#""null""#.to_owned()]);
                branches.retain(|it| seen.insert(key(it)));
                branches.insert(self.below(branches.len() + 1), json!("null"));
                branches.into()
            }
        }
    }

    /// In the shortest encoding, so that equal values have equal bytes.
    fn avro_value(&mut self, kind: &Value, out: &mut Vec<u8>) {
        let sized = |bytes: &[u8], out: &mut Vec<u8>| {
            put_zigzag(out, bytes.len() as i64);
            out.extend(bytes);
        };
        if let Some(branches) = kind.as_array() {
            let nth = self.below(branches.len());
            put_zigzag(out, nth as i64);
            return self.avro_value(&branches[nth], out);
        }
        match kind.get("type").unwrap_or(kind).as_str().unwrap() {
            "null" => {}
            "boolean" => out.push(self.below(2) as u8),
            "int" => put_zigzag(out, self.pick(&INTEGERS[..5])),
            "long" => put_zigzag(out, self.pick(&INTEGERS)),
            "float" => out.extend((self.double() as f32).to_le_bytes()),
            "double" => out.extend(self.double().to_le_bytes()),
            "bytes" | "string" => sized(self.pick(&TEXTS[usize::from(kind.is_object())..]).as_bytes(), out),
            "enum" => put_zigzag(out, self.below(2) as i64),
            "fixed" => out.extend(self.pick(&["12", "é", "\0\0"]).as_bytes()),
            "record" => {
                kind["fields"].as_array().unwrap().iter().for_each(|it| self.avro_value(&it["type"], out))
            }
            _ => {
                for key in ["A", "a/~", "map", "string"] {
                    if self.below(3) == 0 {
                        put_zigzag(out, 1);
                        kind.get("values").inspect(|_| sized(key.as_bytes(), out));
                        self.avro_value(kind.get("items").unwrap_or(&kind["values"]), out);
                        break;
                    }
                }
                out.push(0);
            }
        }
    }

    fn protobuf_message(&mut self, name: &str, nested: &str) -> String {
        let known = ["Timestamp", "Duration", "Value", "FieldMask", "BytesValue", "NullValue"];
        let mut kind = || {
            let known = format!("google.protobuf.{}", self.pick(&known));
            self.pick(&[
                "double", "float", "int64", "uint64", "sint32", "string", "bytes", "E", "A", "A.B", &known,
                &known,
            ])
            .to_owned()
        };
        let [a, b, c] = [kind(), kind(), kind()];
        let fields = self.pick(&[
            format!("{a} a = 1;"),
            format!("optional {a} a = 1; repeated {b} b = 2;"),
            format!("oneof o {{ {a} a = 1; {b} b = 2; }} map<string, {c}> c = 3;"),
        ]);
        format!("message {name} {{ {fields} {nested} }}")
    }

    /// At most one map entry, because their order varies. Some messages have an unknown field.
    fn protobuf_value(&mut self, kind: &prost_reflect::MessageDescriptor, depth: usize) -> Vec<u8> {
        use prost_reflect::{DynamicMessage, Kind, Value, prost::Message};
        let mut message = DynamicMessage::new(kind.clone());
        for field in kind.fields().filter(|_| depth > 0) {
            let entry =
                field.kind().as_message().filter(|_| field.is_map()).map(|it| it.map_entry_value_field());
            let number = self.pick(&INTEGERS);
            let value = match entry.as_ref().unwrap_or(&field).kind() {
                _ if self.below(3) == 0 => continue,
                Kind::Double => Value::F64(self.double()),
                Kind::Float => Value::F32(self.double() as f32),
                Kind::Int64 => Value::I64(number),
                Kind::Uint64 => Value::U64(number as u64),
                Kind::Bool => Value::Bool(true),
                Kind::String => Value::String(self.pick(&TEXTS).into()),
                Kind::Bytes => Value::Bytes(self.pick(&TEXTS).into()),
                Kind::Enum(_) => Value::EnumNumber(self.pick(&[0, 0, 1, 7])),
                Kind::Message(kind) => {
                    let bytes = self.protobuf_value(&kind, depth - 1);
                    Value::Message(DynamicMessage::decode(kind, &bytes[..]).unwrap())
                }
                _ => Value::I32(number as i32),
            };
            message.set_field(
                &field,
                match () {
                    () if field.is_map() => {
                        Value::Map([(prost_reflect::MapKey::String("k".into()), value)].into())
                    }
                    () if field.is_list() => Value::List(vec![value.clone(), value]),
                    () => value,
                },
            );
        }
        let mut bytes = message.encode_to_vec();
        if self.below(30) == 0 {
            [99 << 3, 1].into_iter().for_each(|it| encode_varint(it, &mut bytes));
        }
        bytes
    }
}

/// Through the text of an export.
fn transfer(from: &ParsedSchema, to: ParsedSchema, input: &[u8]) -> SchemaResult<EncodedValue> {
    let (json, types) = from.decode_typed(None, input)?;
    assert_eq!(from.decode(None, input).unwrap(), json);
    let types: ValueTypes = serde_json::from_str(&json!(types).to_string()).unwrap();
    to.into_typed_encoder(None)?(&json, Some(&types))
}

/// Plain lines have the same result, or fail, or get a warning.
fn check_lines(kind: SchemaType, text: &str, input: &[u8]) {
    let schema = parse(kind, text);
    let (json, types) = schema.decode_typed(None, input).unwrap();
    if !schema.needs_types(&json, &types)
        && let Ok(bytes) = formats::encode(kind, text, None, &json)
    {
        assert_eq!(bytes, input, "{text}: {json}");
    }
}

fn reverse_unions(kind: &mut Value) {
    match kind {
        Value::Array(items) => {
            if !items.iter().any(|it| it == "A" || it.get("name").is_some_and(|name| name == "string")) {
                items.reverse();
            }
            items.iter_mut().for_each(reverse_unions);
        }
        Value::Object(members) => members.values_mut().for_each(reverse_unions),
        _ => {}
    }
}

#[test]
fn an_avro_value_keeps_its_bytes_through_a_schema_with_reversed_unions() {
    for seed in 0..SCHEMAS {
        let mut random = Random(Rng::new(seed));
        let mut kind = random.avro_type(3, &mut 0);
        let text = kind.to_string();
        let values = [(); VALUES].map(|()| {
            let mut bytes = vec![];
            random.avro_value(&kind, &mut bytes);
            bytes
        });
        reverse_unions(&mut kind);
        let [schema, other] = [&text, &kind.to_string()].map(|text| parse(Avro, text));
        for bytes in values {
            let fail = |error| panic!("{text}: {:?}: {error}", schema.decode_typed(None, &bytes));
            let there = transfer(&schema, parse(Avro, &kind.to_string()), &bytes).unwrap_or_else(fail);
            assert_eq!(
                transfer(&other, parse(Avro, &text), &there.content).unwrap().content,
                bytes,
                "{text}"
            );
            check_lines(Avro, &text, &bytes);
        }
    }
}

#[test]
fn a_protobuf_value_keeps_its_message_and_its_bytes_or_is_refused() {
    let imports = ["timestamp", "duration", "struct", "field_mask", "wrappers"];
    let imports = String::from_iter(imports.map(|name| format!("import 'google/protobuf/{name}.proto';")));
    let mut kept = 0;
    for seed in 0..SCHEMAS / 6 {
        let mut random = Random(Rng::new(seed));
        let nested = random.protobuf_message("B", "");
        let [a, c] = [("A", &*nested), ("C", "")].map(|(name, nested)| random.protobuf_message(name, nested));
        let [text, other] = [[&a, &c], [&c, &a]].map(|[first, second]| {
            format!("syntax = 'proto3'; package p; {imports} enum E {{ X = 0; Y = 1; }} {first} {second}")
        });
        let files = [&text, &other]
            .map(|text| crate::protobuf::ProtobufSchema::parse(text, &[], TextForm::Canonical).unwrap().0);
        let schema = parse(Protobuf, &text);
        for _ in 0..VALUES {
            let name = Some(random.pick(&["p.A", "p.A.B", "p.C"]));
            let [(index, kind), (other_index, _)] = files.each_ref().map(|it| it.message(name).unwrap());
            let content = random.protobuf_value(&kind, 3);
            let input = [&index[..], &content].concat();
            if let Ok(encoded) = transfer(&schema, parse(Protobuf, &other), &input) {
                assert_eq!(
                    encoded,
                    EncodedValue { index: other_index, content, ..EncodedValue::default() },
                    "{text}: {:?}",
                    schema.decode(None, &input)
                );
                kept += 1;
            }
            if schema.decode(None, &input).is_ok() {
                check_lines(Protobuf, &text, &input);
            }
        }
    }
    assert!(kept > SCHEMAS as usize / 6 * VALUES * 2 / 3, "only {kept} values were imported");
}

#[test]
fn a_json_value_keeps_its_text() {
    for seed in 0..SCHEMAS / 10 {
        let mut random = Random(Rng::new(seed));
        let (mut kind, mut text) =
            (json!({"type": "number"}), format!("{}1234567890123456789.50", random.below(9) + 1));
        for _ in 0..random.below(4) {
            let key = json!(random.pick(&TEXTS));
            (kind, text) = random.pick(&[
                (json!({"items": kind}), format!("[{text}, {text}]")),
                (json!({"additionalProperties": kind}), format!("{{{key}:{text}}}")),
                (json!({"anyOf": [{"type": "null"}, kind]}), text.clone()),
            ]);
        }
        let [from, to] = [(); 2].map(|()| parse(Json, &kind.to_string()));
        assert_eq!(transfer(&from, to, text.as_bytes()).unwrap().content, text.as_bytes());
    }
}

const PAID: &str = "{'type':'record','name':'Paid','fields':[]}";
const CANCELLED: &str = "{'type':'record','name':'Cancelled','fields':[]}";

#[test]
fn another_version_of_a_schema_keeps_the_value_or_refuses_it() {
    let events = format!("[{PAID},{CANCELLED}]");
    let decimal = "{'type':'bytes','logicalType':'decimal','scale':2}";
    let record =
        |kind: &str| format!("{{'type':'record','name':'R','fields':[{{'name':'f','type':{kind}}}]}}");
    let message = |kind: &str| format!("syntax = 'proto3'; message M {{ {kind} f = 1; }}");
    for (kind, from, to, json, expected) in [
        (Avro, CANCELLED.into(), events.clone(), "{}", "\"Cancelled\""),
        (Avro, CANCELLED.into(), PAID.into(), "{}", "warning: the schema has no type Cancelled"),
        (
            Avro,
            format!("['null',{CANCELLED}]"),
            format!("['null',{PAID}]"),
            "{}",
            "warning: the schema has no type",
        ),
        (Avro, events.clone(), PAID.into(), r#"{"Cancelled":{}}"#, "error: the schema has no type Cancelled"),
        (Avro, PAID.replace("Paid", "Other"), events.clone(), "{}", "error: the schema has no type Other"),
        (Avro, record("['long','string']"), record("'int'"), r#"{"f":1}"#, "warning: /f had the type long"),
        (Avro, CANCELLED.into(), CANCELLED.replace("Can", "other.Can"), "{}", "\"other.Cancelled\""),
        (Avro, record(CANCELLED), record(&events), r#"{"f":{}}"#, "error: it is ambiguous"),
        (Avro, record("['int','null']"), record("['double','long','null']"), r#"{"f":1}"#, r#""/f":"long""#),
        (Avro, record("['int','string']"), record("['string','long']"), r#"{"f":1}"#, r#""/f":"long""#),
        (Avro, record("'long'"), record("'double'"), r#"{"f":9007199254740993}"#, "error: field f"),
        (Avro, record("'string'"), record("'bytes'"), r#"{"f":"é"}"#, "expected bytes"),
        (Avro, record("'bytes'"), record("'string'"), r#"{"f":"é"}"#, "no type bytes"),
        (Avro, record("'bytes'"), record(decimal), r#"{"f":"2"}"#, "expected a decimal"),
        (Protobuf, message("string"), message("bytes"), r#"{"f":"abcd"}"#, "is string, not bytes"),
        (Protobuf, message("bytes"), message("string"), r#"{"f":"abcd"}"#, "is bytes, not string"),
        (Protobuf, message("double"), message("float"), r#"{"f":0.123456789012}"#, "warning: field f"),
        (
            Protobuf,
            message("int32"),
            message("int64").replace('M', "N"),
            "{}",
            "warning: the schema has no message M",
        ),
        (
            Protobuf,
            message("int32"),
            message("int32").replace('M', "N") + "message O {}",
            "{}",
            "error: the schema has no message M",
        ),
        (
            Protobuf,
            message("int32") + "message N {}",
            message("int32"),
            "",
            "error: the schema has no message N",
        ),
        (Protobuf, message("int32"), message("int64").replace("; m", "; package q; m"), "{}", "\"q.M\""),
    ] {
        let [from, to]: [String; 2] = [from, to].map(|text| text.replace('\'', "\""));
        // An empty text stands for the second message.
        let input =
            if json.is_empty() { vec![2, 2] } else { formats::encode(kind, &from, None, json).unwrap() };
        let outcome = transfer(&parse(kind, &from), parse(kind, &to), &input).map(|it| {
            let types = json!(parse(kind, &to).decode_typed(Some(&it.index), &it.content).unwrap().1);
            it.ambiguity.or(it.change).map_or(types.to_string(), |why| format!("warning: {why}"))
        });
        let outcome = outcome.unwrap_or_else(|error| format!("error: {error}"));
        assert!(outcome.contains(expected), "{from} to {to}: {outcome}");
    }
}

#[test]
fn an_edit_may_move_a_scalar_to_another_branch() {
    let text = r#"{"type":"array","items":["long","string"]}"#;
    let (_, types) = parse(Avro, text).decode_typed(None, &[2, 0, 2, 0]).unwrap();
    let encoded = parse(Avro, text).into_typed_encoder(None).unwrap()(r#"["1"]"#, Some(&types)).unwrap();
    assert_eq!(encoded.content, [2, 2, 2, b'1', 0]);
    assert_eq!(encoded.change.as_deref(), Some("/0 had the type long"));
}

#[test]
fn a_plain_line_is_ambiguous_only_if_it_could_be_another_event() {
    let events = format!("[{PAID},{CANCELLED}]").replace('\'', "\"");
    let messages = "syntax = 'proto3'; message Paid { int64 id = 1; Item item = 2; int64 cents = 3; }
        message Cancelled { int64 id = 1; } message Item { int64 cents = 1; }";
    for (kind, schema, name, json, is_ambiguous) in [
        (Avro, &*events, None, "{}", true),
        (Avro, &events, Some("Paid"), "{}", false),
        (Avro, &events, None, r#"{"Cancelled":{}}"#, false),
        (Avro, &events, Some("Cancelled"), r#"{"Cancelled":{}}"#, false),
        (Avro, r#"["int","long"]"#, None, "1", false),
        (Protobuf, messages, None, r#"{"id":1}"#, true),
        (Protobuf, messages, Some("Paid"), r#"{"id":1}"#, false),
        (Protobuf, messages, None, r#"{"id":1,"cents":0}"#, false),
        (Protobuf, messages, None, r#"{"cents":1}"#, false),
    ] {
        let encoded = parse(kind, schema).into_typed_encoder(name).unwrap()(json, None).unwrap();
        assert_eq!(encoded.ambiguity.is_some(), is_ambiguous, "{json}");
    }
}
