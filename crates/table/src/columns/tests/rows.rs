//! The columns that every table has, and the writer's contract.

use super::*;
use storage::batch::Record;
use storage::schema_id::SchemaId;

#[test]
fn a_row_has_the_key_and_all_headers() {
    let mut topic = Topic::default();
    topic.columns.add_kind(ValueKind::Text);
    let headers: [Header<'_>; 3] = [(b"a", Some(b"1")), (b"a", None), (b"\xffb", Some(b""))];
    let records = batch(|batch| {
        batch.push(5, Some(b"k"), Some("é".as_bytes()), &headers);
        batch.push(7, None, None, &[]);
        batch.push(6, Some(b""), Some(b"\xff"), &[]);
    });
    let (file, stats) = topic.write(ValueKind::Text, &records).unwrap();
    let expected = json!([
        {"kafka_partition": 0, "kafka_offset": 0, "kafka_timestamp": "TimestampMicros(5000)", "kafka_key": "0x6b",
         "kafka_headers": [{"key": "a", "value": "0x31"}, {"key": "a"}, {"key": "\u{fffd}b", "value": "0x", "raw_key": "0xff62"}],
         "value": "é"},
        {"kafka_partition": 0, "kafka_offset": 1, "kafka_timestamp": "TimestampMicros(7000)", "kafka_headers": []},
        {"kafka_partition": 0, "kafka_offset": 2, "kafka_timestamp": "TimestampMicros(6000)", "kafka_key": "0x",
         "kafka_headers": [], "kafka_raw_value": "0xff", "kafka_error": "invalid UTF-8"},
    ]);
    assert_eq!(Value::from(read(file)), expected);
    assert_eq!((stats.rows, stats.undecoded), (3, 1));
    assert_eq!(
        (stats.partitions, stats.offsets, stats.timestamps),
        (Some((0, 0)), Some((0, 2)), Some((5000, 7000)))
    );
}

#[test]
fn another_kind_adds_a_column() {
    let mut topic = Topic::default();
    for kind in [ValueKind::Text, ValueKind::Bytes, ValueKind::Text, ValueKind::Schema] {
        topic.columns.add_kind(kind);
    }
    assert_eq!(topic.columns.last_id(), TableColumns::new().last_id() + 2);
    let (file, _) = topic.write(ValueKind::Bytes, &with_values(&[vec![0xff]])).unwrap();
    assert_eq!(read(file)[0]["value__binary"], "0xff");
}

#[test]
fn a_timestamp_that_readers_cannot_show_is_null() {
    let records = with_values(&[vec![]]);
    let record = records.iter().next().unwrap().unwrap();
    let mut writer = Topic::default().writer(ValueKind::Schema);
    for timestamp in [-1, i64::MIN, i64::MAX, 1_700_000_000_000_000] {
        writer.push(0, &Record { timestamp, ..record }).unwrap();
    }
    let (file, stats) = writer.finish().unwrap();
    assert_eq!((stats.rows, stats.timestamps), (4, None));
    assert!(read(file.into()).iter().all(|row| row["kafka_timestamp"].is_null()));
}

#[test]
fn an_id_can_be_a_guid_or_in_a_header() {
    let mut topic = Topic::default();
    topic.add(SchemaType::Protobuf, "syntax = 'proto3'; message A { int32 a = 1; }");
    let guid = SchemaId::Guid(common::types::Uuid::from_u128(1)).encode();
    let row = |value: &[u8], header: Option<&[u8]>| {
        let records = with_headers(value, &[(b"__value_schema_id", header)]);
        read(topic.write(ValueKind::Schema, &records).unwrap().0).remove(0)
    };
    assert_eq!(row(&[&guid[..], &[0, 8, 5]].concat(), None)["a"], 5);
    assert_eq!(row(&[8, 5], Some(&[&guid[..], &[0]].concat()))["a"], 5);
    assert_eq!(row(&[8, 5], Some(&[0, 0, 0, 0, 1, 2, 0]))["a"], 5);
    assert_eq!(row(&[8, 5], None)["kafka_error"], "the value has no schema id");
    assert_eq!(row(&[0, 0, 0, 0, 9], None)["kafka_error"], "unknown schema 9");
}

#[test]
fn missing_columns_leave_no_row() {
    let mut topic = Topic::default();
    topic.add(SchemaType::Avro, r#""long""#);
    topic.register(SchemaType::Avro, r#""int""#);
    let narrower = topic.frame(&[2]);
    topic.register(SchemaType::Avro, r#""string""#);
    let records = with_values(&[topic.frame(&[0]), narrower]);
    let mut writer = topic.writer(ValueKind::Schema);
    let outcomes = Vec::from_iter(records.iter().map(|record| writer.push(0, &record.unwrap())));
    assert!(matches!(outcomes[..], [Err(PushError::MissingColumns(SchemaId::Number(3))), Ok(())]));
    let (file, stats) = writer.finish().unwrap();
    assert_eq!((stats.offsets, read(file.into()).len()), (Some((1, 1)), 1));
}
