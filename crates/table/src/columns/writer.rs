//! Turns each record into exactly one row of a Parquet file.

use super::ValueKind;
use super::binding::{bind_tree, plain_value_id};
use super::buffers::{ROW, RowBuffers};
use super::encode::{open_file, write_row_group};
use super::layout::{
    ERROR_ID, HEADER_ID, HEADER_KEY_ID, HEADER_RAW_KEY_ID, HEADER_VALUE_ID, HEADERS_ID, KEY_ID, OFFSET_ID,
    PARTITION_ID, RAW_VALUE_ID, TIMESTAMP_ID, TableColumns, kafka_columns,
};
use parquet::errors::ParquetError;
use parquet::file::writer::SerializedFileWriter;
use schema::{ParsedSchema, Scalar, ScalarType};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::Write;
use std::ops::RangeInclusive;
use std::sync::Arc;
use storage::batch::Record;
use storage::schema_id::{FramedContent, RecordPart, SchemaId};
use storage::sync::Mutex;

/// A column that takes all of it then does not double its capacity beyond 16 MiB.
const ROW_GROUP_BYTES: usize = 14 << 20;
/// The footer stays in memory until the file ends, and takes some hundred bytes for each column of each row group.
const MAX_COLUMN_CHUNKS: usize = 10_000;
const MAX_CACHED_SCHEMAS: usize = 256;
const MAX_ERROR_BYTES: usize = 300;
/// The years 1 to 9999 in milliseconds, which all readers can show.
const TIMESTAMPS: RangeInclusive<i64> = -62_135_596_800_000..=253_402_300_799_999;
const NO_TIMESTAMP: i64 = -1;

/// The error is the reason for `kafka_error`. A writer remembers only the schemas that were found.
pub type SchemaLookup = Box<dyn FnMut(SchemaId) -> Result<ParsedSchema, String> + Send>;

#[derive(Debug, thiserror::Error)]
pub enum PushError {
    /// The committer has to call [`TableColumns::add_schema`].
    #[error("the table lacks columns for schema {0}")]
    MissingColumns(SchemaId),
    /// The file is lost.
    #[error(transparent)]
    Parquet(#[from] ParquetError),
}

/// Bounds are inclusive, and `None` if the column has only nulls.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileStats {
    pub rows: u64,
    /// The rows with a `kafka_error`.
    pub undecoded: u64,
    pub bytes: u64,
    pub partitions: Option<(i32, i32)>,
    pub offsets: Option<(i64, i64)>,
    /// In microseconds.
    pub timestamps: Option<(i64, i64)>,
}

pub struct FileWriter {
    columns: Arc<TableColumns>,
    kind: ValueKind,
    lookup: SchemaLookup,
    schemas: BTreeMap<SchemaId, BoundSchema>,
    /// The field id of `value`, for text and bytes.
    value_id: i32,
    buffers: RowBuffers,
    file: SerializedFileWriter<Output>,
    output: Output,
    stats: FileStats,
}

struct BoundSchema {
    schema: ParsedSchema,
    target: Target,
}

enum Target {
    /// The buffer for each node of the schema's types.
    Columns(Vec<usize>),
    /// The field id for the whole value as JSON.
    Overflow(i32),
}

enum Value<'a> {
    Tombstone,
    Plain(&'a [u8]),
    Framed(FramedContent<'a>),
    Undecodable(Cow<'static, str>),
}

impl FileWriter {
    /// `columns` must have had [`TableColumns::add_kind`] with `kind`.
    pub fn new(
        columns: Arc<TableColumns>,
        kind: ValueKind,
        schemas: SchemaLookup,
    ) -> Result<Self, ParquetError> {
        let value_id = match kind {
            ValueKind::Schema => Some(0),
            ValueKind::Text => plain_value_id(&columns, ScalarType::String),
            ValueKind::Bytes => plain_value_id(&columns, ScalarType::Binary),
        };
        let (kafka, output) = (kafka_columns(), Output::default());
        Ok(FileWriter {
            kind,
            lookup: schemas,
            schemas: BTreeMap::new(),
            value_id: value_id
                .ok_or_else(|| ParquetError::General("the table has no column for the value".into()))?,
            buffers: RowBuffers::new(kafka.iter().chain(&columns.values)),
            file: open_file(kafka.iter().chain(&columns.values), output.clone())?,
            output,
            columns,
            stats: FileStats::default(),
        })
    }

    /// Adds exactly one row, or none if it fails. The writer stays usable after [`PushError::MissingColumns`].
    pub fn push(&mut self, partition: i32, record: &Record<'_>) -> Result<(), PushError> {
        let value = self.classify(record)?;
        if self.buffers.memory() >= ROW_GROUP_BYTES {
            self.close_row_group()?;
        }
        self.begin_row(partition, record);
        let needs_raw_value = self.put_value(value).unwrap_or_else(|why| {
            // The value's columns follow this one.
            self.buffers.roll_back(self.buffers.place(ERROR_ID) + 1);
            self.put(ERROR_ID, Scalar::Bytes(&why.as_bytes()[..why.floor_char_boundary(MAX_ERROR_BYTES)]));
            self.stats.undecoded += 1;
            true
        });
        self.put_bytes(RAW_VALUE_ID, record.value.filter(|_| needs_raw_value));
        Ok(())
    }

    /// The part of the file that was finished since the last call.
    pub fn take_output(&mut self) -> Vec<u8> {
        let part = std::mem::take(&mut *self.output.0.lock());
        self.stats.bytes += part.len() as u64;
        part
    }

    /// Whether the footer has grown so large that further rows belong in another file. They are still accepted.
    pub fn is_full(&self) -> bool {
        self.file.flushed_row_groups().len() * self.file.schema_descr().num_columns() >= MAX_COLUMN_CHUNKS
    }

    /// Returns the rest of the file.
    pub fn finish(mut self) -> Result<(Vec<u8>, FileStats), ParquetError> {
        self.close_row_group()?;
        self.file.finish()?;
        Ok((self.take_output(), self.stats))
    }

    fn close_row_group(&mut self) -> Result<(), ParquetError> {
        if self.buffers.rows() == 0 {
            return Ok(());
        }
        write_row_group(&mut self.buffers, &mut self.file)
    }

    /// Also binds the value's schema.
    fn classify<'r>(&mut self, record: &Record<'r>) -> Result<Value<'r>, PushError> {
        let Some(bytes) = record.value else { return Ok(Value::Tombstone) };
        match self.kind {
            ValueKind::Text if str::from_utf8(bytes).is_err() => {
                return Ok(Value::Undecodable("invalid UTF-8".into()));
            }
            ValueKind::Text | ValueKind::Bytes => return Ok(Value::Plain(bytes)),
            ValueKind::Schema => {}
        }
        let Some(framed) = RecordPart::Value.split(bytes, record.headers) else {
            return Ok(Value::Undecodable("the value has no schema id".into()));
        };
        let key = framed.id;
        if !self.schemas.contains_key(&key) {
            match (self.lookup)(key) {
                Ok(schema) => self.bind(key, schema)?,
                Err(why) => return Ok(Value::Undecodable(why.into())),
            }
        }
        Ok(Value::Framed(framed))
    }

    fn bind(&mut self, key: SchemaId, schema: ParsedSchema) -> Result<(), PushError> {
        let target = match bind_tree(&self.columns, schema.type_tree()) {
            Some(ids) => Target::Columns(ids.into_iter().map(|id| self.buffers.place(id)).collect()),
            None => Target::Overflow(self.columns.overflow.ok_or(PushError::MissingColumns(key))?),
        };
        if self.schemas.len() == MAX_CACHED_SCHEMAS {
            // The oldest ids are the least likely to return.
            self.schemas.pop_first();
        }
        self.schemas.insert(key, BoundSchema { schema, target });
        Ok(())
    }

    fn begin_row(&mut self, partition: i32, record: &Record<'_>) {
        self.buffers.open(ROW);
        self.stats.rows += 1;
        self.put(PARTITION_ID, Scalar::Integer(partition.into()));
        include(&mut self.stats.partitions, partition);
        self.put(OFFSET_ID, Scalar::Integer(record.offset));
        include(&mut self.stats.offsets, record.offset);
        if record.timestamp != NO_TIMESTAMP && TIMESTAMPS.contains(&record.timestamp) {
            self.put(TIMESTAMP_ID, Scalar::Integer(record.timestamp * 1000));
            include(&mut self.stats.timestamps, record.timestamp * 1000);
        }
        self.put_bytes(KEY_ID, record.key);
        let list = self.buffers.place(HEADERS_ID);
        self.buffers.open(list);
        for (key, value) in record.headers {
            self.buffers.open(list + 1);
            self.buffers.open(self.buffers.place(HEADER_ID));
            let text = String::from_utf8_lossy(key);
            self.put(HEADER_KEY_ID, Scalar::Bytes(text.as_bytes()));
            self.put_bytes(HEADER_VALUE_ID, value);
            self.put_bytes(HEADER_RAW_KEY_ID, matches!(text, Cow::Owned(_)).then_some(key));
        }
    }

    /// Returns whether the columns lack digits of a time, or else why they cannot hold the value.
    fn put_value(&mut self, value: Value<'_>) -> Result<bool, Cow<'static, str>> {
        let FramedContent { id, suffix, content } = match value {
            Value::Tombstone => return Ok(false),
            Value::Plain(bytes) => {
                self.put(self.value_id, Scalar::Bytes(bytes));
                return Ok(false);
            }
            Value::Framed(framed) => framed,
            Value::Undecodable(why) => return Err(why),
        };
        let BoundSchema { schema, target } = &self.schemas[&id];
        let reason = |why| format!("schema {id}: {why}");
        match target {
            Target::Columns(places) => {
                let mut sink = self.buffers.sink(places, allowance(content.len()));
                schema.visit(suffix, content, &mut sink).map_err(reason)?;
                Ok(sink.is_truncated)
            }
            Target::Overflow(column) => {
                let (json, types) = schema.decode_typed(suffix, content).map_err(reason)?;
                if let Some(why) = types.incomplete {
                    return Err(format!("schema {id}: {why}").into());
                }
                self.put(*column, Scalar::Bytes(json.as_bytes()));
                Ok(false)
            }
        }
    }

    #[inline(always)]
    fn put(&mut self, id: i32, value: Scalar<'_>) {
        self.buffers.put(self.buffers.place(id), value);
    }

    #[inline]
    fn put_bytes(&mut self, id: i32, bytes: Option<&[u8]>) {
        if let Some(bytes) = bytes {
            self.put(id, Scalar::Bytes(bytes));
        }
    }
}

/// The memory for the columns of a value with `len` bytes. The first term bounds the work for a small value, whose
/// defaults and enum symbols far exceed it, and the second the memory for a large one.
fn allowance(len: usize) -> usize {
    ((256 << 10) + 512 * len).min((10 << 20) + 8 * len).min(i32::MAX as usize)
}

#[inline]
fn include<T: Copy + Ord>(bounds: &mut Option<(T, T)>, value: T) {
    *bounds = Some(bounds.map_or((value, value), |(low, high)| (low.min(value), high.max(value))));
}

/// The output of the library's writer, from which finished parts are taken. The file need not fit in memory.
#[derive(Clone, Default)]
struct Output(Arc<Mutex<Vec<u8>>>);

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}
