//! Large schemas and values.

use super::*;
use storage::batch::Record;
use storage::testing::MeasuringAllocator;
use storage::varint::put_zigzag;

#[global_allocator]
static ALLOCATOR: MeasuringAllocator = MeasuringAllocator;

fn wide_record(prefix: &str, count: usize) -> Value {
    let fields =
        Value::from_iter((0..count).map(|nth| json!({"name": format!("{prefix}{nth}"), "type": "int"})));
    json!({"type": "record", "name": prefix, "fields": fields})
}

fn width(topic: &Topic) -> usize {
    topic.columns.values.iter().map(|it| it.width()).sum()
}

#[test]
fn too_many_columns_become_json() {
    let mut topic = Topic::default();
    let fields =
        json!([{"name": "a", "type": wide_record("a", 999)}, {"name": "b", "type": wide_record("b", 2)}]);
    topic.add(SchemaType::Avro, &json!({"type": "record", "name": "R", "fields": fields}).to_string());
    assert_eq!(width(&topic), 1000);
    assert_eq!(topic.convert(&[topic.frame(&[2; 1001])])[0]["b"], r#"{"b0":1,"b1":1}"#);

    topic.add(SchemaType::Avro, &wide_record("c", 1).to_string());
    let last_typed = topic.frame(&[2]);
    topic.add(SchemaType::Avro, &wide_record("d", 1).to_string());
    topic.add(SchemaType::Avro, &wide_record("e", 1).to_string());
    assert_eq!(width(&topic), 1002);
    assert_eq!(
        topic.convert(&[last_typed, topic.frame(&[2])]),
        [json!({"c0": 1}), json!({"value": r#"{"e0":1}"#})]
    );
}

#[test]
fn too_many_levels_become_json() {
    let mut topic = Topic::default();
    let schema = (0..19).fold(json!({"type": "integer"}), |inner, _| json!({"properties": {"a": inner}}));
    topic.add(SchemaType::Json, &schema.to_string());
    let value = (0..19).fold(json!(1), |inner, _| json!({"a": inner}));
    let rows = topic.convert(&[topic.encode(None, &value.to_string())]);
    assert_eq!(rows[0].pointer(&"/a".repeat(17)).unwrap(), r#"{"a":{"a":1}}"#);
    assert!(serde_json::from_str::<TableColumns>(&json!(topic.columns).to_string()).is_ok());
}

#[test]
fn references_that_multiply_are_bounded() {
    for keyword in ["allOf", "properties"] {
        let mut definitions = Value::from_iter((0..40).map(|nth| {
            let next = json!({"$ref": format!("#/$defs/{}", nth + 1)});
            let parts = if keyword == "allOf" { json!([next, next]) } else { json!({"a": next, "b": next}) };
            (nth.to_string(), json!({keyword: parts}))
        }));
        definitions["40"] = json!({"type": "string"});
        let mut topic = Topic::default();
        topic.add(SchemaType::Json, &json!({"$ref": "#/$defs/0", "$defs": definitions}).to_string());
        assert!(width(&topic) <= 1000);
    }
}

/// Also checks that the row groups together have all rows.
fn peak_mib(topic: &Topic, value: Vec<u8>, count: i64) -> isize {
    let records = with_values(&[value]);
    let (record, mut outcome) = (records.iter().next().unwrap().unwrap(), None);
    let peak = ALLOCATOR.peak(|| {
        let mut writer = topic.writer(ValueKind::Schema);
        (0..count).for_each(|offset| writer.push(0, &Record { offset, ..record }).unwrap());
        let first = writer.take_output();
        assert!(!first.is_empty());
        outcome = writer.finish().ok().map(|(rest, stats)| ([first, rest].concat(), stats));
    });
    let (file, stats) = outcome.unwrap();
    assert_eq!((stats.undecoded, stats.offsets), (0, Some((0, count - 1))));
    assert_eq!(
        SerializedFileReader::new(Bytes::from(file)).unwrap().metadata().file_metadata().num_rows(),
        count
    );
    peak >> 20
}

#[test]
fn memory_is_bounded_for_tiny_large_and_dense_records() {
    let mut topic = Topic::default();
    topic.add(SchemaType::Avro, r#""bytes""#);
    let tiny = peak_mib(&topic, topic.frame(&[]), 400_000);
    let large = peak_mib(&topic, topic.frame(&[7; 1_000_000]), 40);
    topic.add(SchemaType::Avro, r#"{"type": "array", "items": "string"}"#);
    let mut items = vec![];
    put_zigzag(&mut items, 330_000);
    items.extend(b"\x04ab".repeat(330_000));
    items.push(0);
    let dense = peak_mib(&topic, topic.frame(&items), 4);
    assert!([tiny, large, dense].iter().all(|peak| *peak <= 48), "{tiny}, {large} and {dense} MiB");
}
