mod limits;
mod properties;
mod rows;
mod scenarios;

use super::{FileStats, FileWriter, PushError, TableColumns, ValueKind};
use bytes::Bytes;
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::record::{Field, Row};
use schema::{ParsedSchema, SchemaImports, SchemaSource, SchemaType};
use serde_json::{Value, json};
use std::sync::Arc;
use storage::batch::{BatchBuilder, Header, Records};
use storage::compress::Compression;
use storage::schema_id::SchemaId;

/// The ids of its schemas count from 1.
#[derive(Default)]
struct Topic {
    columns: TableColumns,
    schemas: Vec<(SchemaType, String, Arc<ParsedSchema>)>,
}

impl Topic {
    fn register(&mut self, kind: SchemaType, text: &str) -> Arc<ParsedSchema> {
        let schema = Arc::new(parse(kind, text));
        self.schemas.push((kind, text.into(), schema.clone()));
        schema
    }

    fn add(&mut self, kind: SchemaType, text: &str) {
        let schema = self.register(kind, text);
        self.columns.add_schema(&schema);
    }

    fn writer(&self, kind: ValueKind) -> FileWriter {
        let texts = Vec::from_iter(self.schemas.iter().map(|(kind, text, _)| (*kind, text.clone())));
        let lookup = move |id| {
            let number = match id {
                SchemaId::Number(number) => number as usize,
                SchemaId::Guid(guid) => guid.as_u128() as usize,
            };
            let (kind, text) = texts.get(number.wrapping_sub(1)).ok_or(format!("unknown schema {id}"))?;
            Ok(parse(*kind, text))
        };
        FileWriter::new(self.columns.clone().into(), kind, Box::new(lookup)).unwrap()
    }

    /// With the latest schema.
    fn encode(&self, message: Option<&str>, json: &str) -> Vec<u8> {
        let (kind, text, _) = self.schemas.last().unwrap();
        let (index, encode) = parse(*kind, text).into_encoder(message).unwrap();
        let mut value = self.frame(&index);
        encode(json, &mut value).unwrap_or_else(|error| panic!("{json}: {error}"));
        value
    }

    /// With the latest schema.
    fn frame(&self, content: &[u8]) -> Vec<u8> {
        [&[0][..], &(self.schemas.len() as i32).to_be_bytes(), content].concat()
    }

    fn write(&self, kind: ValueKind, records: &Records) -> Result<(Bytes, FileStats), PushError> {
        let mut writer = self.writer(kind);
        records.iter().try_for_each(|record| writer.push(0, &record.unwrap()))?;
        let (file, stats) = writer.finish()?;
        assert_eq!(stats.bytes, file.len() as u64);
        Ok((file.into(), stats))
    }

    /// The rows without the columns that do not depend on the value.
    fn convert(&self, values: &[Vec<u8>]) -> Vec<Value> {
        let (file, stats) = self.write(ValueKind::Schema, &with_values(values)).unwrap();
        let mut rows = read(file);
        assert_eq!((rows.len(), stats.rows as usize), (values.len(), values.len()));
        assert_eq!(stats.undecoded as usize, rows.iter().filter(|it| it["kafka_error"].is_string()).count());
        for (row, value) in rows.iter_mut().zip(values) {
            let row = row.as_object_mut().unwrap();
            row.retain(|name, _| {
                !["kafka_partition", "kafka_offset", "kafka_timestamp", "kafka_headers"].contains(&&**name)
            });
            if row.contains_key("kafka_error") {
                assert_eq!(row.remove("kafka_raw_value"), Some(binary(value)));
                assert_eq!(row.len(), 1, "{row:?}");
            }
        }
        rows
    }
}

fn parse(kind: SchemaType, text: &str) -> ParsedSchema {
    let mut imports =
        SchemaImports::of(SchemaSource { kind, text: text.into(), ..Default::default() }).unwrap();
    assert_eq!(imports.next_missing(), None);
    ParsedSchema::new(&imports).unwrap_or_else(|error| panic!("{text:.500}: {error}"))
}

fn batch(fill: impl FnOnce(&mut BatchBuilder)) -> Records {
    let mut batch = BatchBuilder::new(Compression::NONE);
    fill(&mut batch);
    batch.finish().unwrap().records(usize::MAX).unwrap()
}

fn with_values(values: &[Vec<u8>]) -> Records {
    batch(|batch| values.iter().for_each(|value| batch.push(0, None, Some(value), &[])))
}

fn with_headers(value: &[u8], headers: &[Header<'_>]) -> Records {
    batch(|batch| batch.push(0, None, Some(value), headers))
}

fn read(file: Bytes) -> Vec<Value> {
    let reader = SerializedFileReader::new(file).unwrap();
    reader.get_row_iter(None).unwrap().map(|row| object(&row.unwrap())).collect()
}

/// Without its null fields.
fn object(row: &Row) -> Value {
    let fields = row.get_column_iter().filter(|(_, field)| **field != Field::Null);
    fields.map(|(name, field)| (name.clone(), value_of(field))).collect()
}

fn binary(bytes: &[u8]) -> Value {
    format!("0x{}", hex::encode(bytes)).into()
}

fn value_of(field: &Field) -> Value {
    match field {
        Field::Null => Value::Null,
        Field::Bool(value) => json!(value),
        Field::Int(value) => json!(value),
        Field::Long(value) => json!(value),
        Field::Float(value) if value.is_finite() => json!(value),
        Field::Double(value) if value.is_finite() => json!(value),
        Field::Str(value) => json!(value),
        Field::Bytes(value) => binary(value.data()),
        Field::Decimal(_) => format!("Decimal({field})").into(),
        Field::Group(row) => object(row),
        Field::ListInternal(list) => list.elements().iter().map(value_of).collect(),
        Field::MapInternal(map) => {
            map.entries().iter().map(|(key, it)| json!([value_of(key), value_of(it)])).collect()
        }
        other => format!("{other:?}").into(),
    }
}
