//! Records as the console shows them, from the batches of a log.

use super::error::ConsoleError;
use super::schemas::SchemaCache;
use cli::RecordFilter;
use common::types::Offset;
use serde::Serialize;
use std::ops::Range;
use storage::batch::{RawBatch, Record, RecordError, records};

/// Decompressed bytes of a batch.
pub const MAX_BATCH_BYTES: usize = 16 << 20;
/// Bytes of a record in a response, and the number of its headers.
const MAX_RECORD_BYTES: usize = 64 << 10;
const MAX_HEADERS: usize = 100;

#[derive(Serialize)]
pub struct RecordRow {
    pub partition: i32,
    #[serde(serialize_with = "as_text")]
    pub offset: Offset,
    /// Milliseconds since the epoch.
    #[serde(serialize_with = "as_text")]
    pub timestamp: i64,
    key: Option<Content>,
    value: Option<Content>,
    headers: Vec<HeaderRow>,
}

#[derive(Serialize)]
struct HeaderRow {
    name: Content,
    value: Option<Content>,
}

/// The beginning of a key, a value, or a part of a header: as text if all of it is UTF-8, otherwise in hexadecimal
/// digits.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Content {
    text: Option<String>,
    hex: Option<String>,
    /// An Avro value as JSON.
    avro: Option<String>,
    /// The length of the whole content.
    bytes: usize,
}

fn as_text<S: serde::Serializer>(number: &i64, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(number)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadOrder {
    NewestFirst,
    OldestFirst,
}

/// Selects the records of a partition that a page shows.
pub struct RowReader<'a> {
    pub partition: i32,
    pub filter: &'a RecordFilter,
    pub schemas: &'a SchemaCache,
    pub order: ReadOrder,
}

impl RowReader<'_> {
    /// Adds the matching records of a batch in a range of offsets, until there are `count` rows.
    pub fn read_into(
        &self,
        rows: &mut Vec<RecordRow>,
        batch: &RawBatch,
        range: &Range<Offset>,
        count: usize,
    ) -> Result<(), ConsoleError> {
        if rows.len() >= count || batch.header.attributes.is_control() {
            return Ok(());
        }
        let unreadable = |error: RecordError| ConsoleError::Unreadable(error.to_string());
        let all = records(batch, MAX_BATCH_BYTES).map_err(unreadable)?;
        let mut found = vec![];
        for record in &all {
            let record = record.map_err(unreadable)?;
            if range.contains(&record.offset) && self.matches(&record) {
                found.push(record);
            }
        }
        if self.order == ReadOrder::NewestFirst {
            found.reverse();
        }
        rows.extend(found.iter().take(count - rows.len()).map(|record| self.row(record)));
        Ok(())
    }

    fn matches(&self, record: &Record<'_>) -> bool {
        let avro = |content: Option<&[u8]>| self.schemas.decode(content?);
        let (key, value) = (avro(record.key), avro(record.value));
        let key = key.as_deref().map(str::as_bytes).or(record.key);
        let value = value.as_deref().map(str::as_bytes).or(record.value);
        self.filter.matches(key, value, record.headers)
    }

    fn row(&self, record: &Record<'_>) -> RecordRow {
        let mut left = MAX_RECORD_BYTES;
        let mut content = |bytes: &[u8]| Content::new(bytes, &mut left);
        let avro = |bytes: &[u8]| self.schemas.decode(bytes).filter(|text| text.len() <= MAX_RECORD_BYTES);
        let key = record.key.map(|key| Content { avro: avro(key), ..content(key) });
        let value = record.value.map(|value| Content { avro: avro(value), ..content(value) });
        let headers = record.headers.take(MAX_HEADERS);
        let headers =
            headers.map(|(name, value)| HeaderRow { name: content(name), value: value.map(&mut content) });
        RecordRow {
            partition: self.partition,
            offset: record.offset,
            timestamp: record.timestamp,
            key,
            value,
            headers: headers.collect(),
        }
    }
}

impl Content {
    /// Takes at most `left` bytes, and subtracts them.
    fn new(bytes: &[u8], left: &mut usize) -> Content {
        let text = str::from_utf8(bytes).ok().map(|text| text[..text.floor_char_boundary(*left)].to_owned());
        let hex = text.is_none().then(|| hex(&bytes[..bytes.len().min(*left)]));
        *left = left.saturating_sub(bytes.len());
        Content { text, hex, avro: None, bytes: bytes.len() }
    }
}

fn hex(bytes: &[u8]) -> String {
    let digit = |value: u8| char::from(b"0123456789abcdef"[usize::from(value)]);
    bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect()
}

#[cfg(test)]
impl RecordRow {
    /// An empty record whose time is its offset.
    pub fn at(partition: i32, offset: Offset) -> RecordRow {
        RecordRow { partition, offset, timestamp: offset, key: None, value: None, headers: vec![] }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::LeaderEpoch;
    use storage::batch::{BatchBuilder, batches};
    use storage::compress::Compression;

    fn batch(offsets: &[Offset]) -> RawBatch {
        let mut batch = BatchBuilder::new(Compression::NONE);
        for offset in offsets {
            let value = format!(r#"{{"id":{offset}}}"#);
            batch.push(0, None, Some(value.as_bytes()), &[(&b"source"[..], Some(&b"shop"[..]))]);
        }
        let mut batch = batch.finish().unwrap();
        batch.assign(offsets[0], LeaderEpoch(0));
        batches(&batch.to_bytes()).next().unwrap().unwrap()
    }

    fn read(order: ReadOrder, range: Range<Offset>, options: &[&str], count: usize) -> Vec<RecordRow> {
        let options: Vec<String> = options.iter().map(|option| (*option).to_owned()).collect();
        let filter = RecordFilter::parse(&options).unwrap();
        let reader = RowReader { partition: 0, filter: &filter, schemas: &SchemaCache::default(), order };
        let mut rows = vec![];
        reader.read_into(&mut rows, &batch(&[5, 6, 7, 8]), &range, count).unwrap();
        rows
    }

    #[test]
    fn the_first_matching_records_of_a_range_are_shown() {
        use ReadOrder::{NewestFirst, OldestFirst};
        for (order, range, options, count, expected) in [
            (NewestFirst, 0..8, &[][..], 2, &[7, 6][..]),
            (OldestFirst, 6..99, &[], 9, &[6, 7, 8]),
            (OldestFirst, 0..99, &["--field=id=8"], 9, &[8]),
            (OldestFirst, 0..99, &["--grep=[57]"], 9, &[5, 7]),
            (OldestFirst, 0..99, &["--header=source=shop", "--key=a"], 9, &[]),
        ] {
            let found = read(order, range, options, count);
            assert_eq!(found.iter().map(|row| row.offset).collect::<Vec<_>>(), expected, "{options:?}");
        }
    }

    #[test]
    fn numbers_are_exact_and_contents_are_cut() {
        let mut row = read(ReadOrder::NewestFirst, 0..9, &[], 1).remove(0);
        row.offset = i64::MAX;
        let shown = serde_json::to_string(&row).unwrap();
        assert!(shown.contains(r#""offset":"9223372036854775807""#), "{shown}");
        let content = |bytes: &[u8], mut left| {
            let Content { text, hex, bytes, .. } = Content::new(bytes, &mut left);
            (text, hex, bytes, left)
        };
        assert_eq!(content("größer".as_bytes(), 9), (Some("größer".into()), None, 8, 1));
        assert_eq!(content("größer".as_bytes(), 3), (Some("gr".into()), None, 8, 0));
        assert_eq!(content(b"\xff\x00\x1a", 2), (None, Some("ff00".into()), 3, 0));
    }
}
