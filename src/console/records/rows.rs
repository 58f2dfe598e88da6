//! Records as the console shows them, from the batches of a log.

use crate::console::error::ConsoleError;
use crate::console::schemas::TopicDecoder;
use cli::{RecordFilter, searchable};
use client::{BatchTransaction, ClusterClient};
use common::timing::{is_cancellation, stored_due};
use common::types::Offset;
use serde::Serialize;
use std::cell::Cell;
use std::collections::VecDeque;
use std::ops::{Range, RangeInclusive};
use storage::batch::{RawBatch, Record, RecordError, records};
use storage::schema_id::RecordPart;

/// Decompressed bytes of a batch.
pub const MAX_BATCH_BYTES: usize = 16 << 20;

/// The part of a record that a response contains.
#[derive(Clone, Copy)]
pub struct RowLimits {
    /// For the key, for the value, and for all headers together.
    bytes: usize,
    headers: usize,
}

impl RowLimits {
    pub const LIST: RowLimits = RowLimits { bytes: 64 << 10, headers: 100 };
    pub(crate) const WHOLE: RowLimits = RowLimits { bytes: MAX_BATCH_BYTES, headers: 50_000 };
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordRow {
    pub partition: i32,
    #[serde(serialize_with = "as_text")]
    pub offset: Offset,
    /// Milliseconds since the epoch.
    #[serde(serialize_with = "as_text")]
    pub timestamp: i64,
    key: Option<Content>,
    value: Option<Content>,
    /// Of the value's schema.
    #[serde(skip_serializing_if = "Option::is_none")]
    format: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_format: Option<&'static str>,
    headers: Vec<HeaderRow>,
    header_count: usize,
    /// Of the key, the value and the headers, uncompressed.
    bytes: usize,
    compression: &'static str,
    transaction: Option<BatchTransaction>,
    /// The due time, if the topic is a schedule.
    due: Option<String>,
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
    /// The decoded content as JSON, whatever its format.
    avro: Option<String>,
    /// The reason why content with a schema id has no `avro`.
    #[serde(skip_serializing_if = "Option::is_none")]
    undecoded: Option<String>,
    /// The name of the decoded type, if the topic's records can have others.
    #[serde(skip_serializing_if = "Option::is_none")]
    variant: Option<String>,
    /// Describes the types and the schema of the decoded content.
    #[serde(skip_serializing_if = "Option::is_none")]
    origin: Option<String>,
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
    pub filter: RecordFilter,
    pub timestamps: RangeInclusive<i64>,
    pub schemas: &'a TopicDecoder,
    pub order: ReadOrder,
    pub limits: RowLimits,
    /// The number of keys and values that the filter saw as bytes, although they have a schema id.
    pub undecoded: Cell<u64>,
}

impl RowReader<'_> {
    /// Selects all records.
    pub fn new(schemas: &TopicDecoder) -> RowReader<'_> {
        RowReader {
            partition: 0,
            filter: RecordFilter::default(),
            timestamps: i64::MIN..=i64::MAX,
            schemas,
            order: ReadOrder::OldestFirst,
            limits: RowLimits::LIST,
            undecoded: Cell::new(0),
        }
    }

    pub(crate) async fn learn_schemas(
        &self,
        cluster: &mut ClusterClient,
        batch: &RawBatch,
        range: &Range<Offset>,
    ) {
        if matches!(self.schemas, TopicDecoder::Schemas(..))
            && !batch.header.attributes.is_control()
            && let Ok(all) = records(batch, MAX_BATCH_BYTES)
        {
            let wanted = all.iter().flatten().filter(|record| range.contains(&record.offset));
            self.schemas.load(cluster, wanted).await;
        }
    }

    /// The first `count` matching records of a batch in a range of offsets.
    pub fn read(
        &self,
        batch: &RawBatch,
        transaction: Option<BatchTransaction>,
        range: &Range<Offset>,
        count: usize,
    ) -> Result<Vec<RecordRow>, ConsoleError> {
        if batch.header.attributes.is_control() {
            return Ok(vec![]);
        }
        let unreadable = |error: RecordError| ConsoleError::Unreadable(error.to_string());
        let all = records(batch, MAX_BATCH_BYTES).map_err(unreadable)?;
        let mut found = VecDeque::new();
        for record in &all {
            let record = record.map_err(unreadable)?;
            if range.contains(&record.offset)
                && self.timestamps.contains(&record.timestamp)
                && self.matches(&record)
            {
                match self.order {
                    ReadOrder::NewestFirst => found.push_front(record),
                    ReadOrder::OldestFirst => found.push_back(record),
                }
                found.truncate(count);
            }
        }
        let compression = batch.header.attributes.codec().unwrap_or_default().name();
        Ok(found.iter().map(|record| RecordRow { compression, transaction, ..self.row(record) }).collect())
    }

    fn matches(&self, record: &Record<'_>) -> bool {
        if self.filter.is_empty() {
            return true;
        }
        let texts = RecordPart::BOTH.map(|part| {
            self.schemas.decode(record, part)?.inspect_err(|_| self.undecoded.update(|count| count + 1)).ok()
        });
        let [key, value] = texts.each_ref().map(|text| text.as_ref().map(|json| searchable(json.as_bytes())));
        self.filter.matches(key.as_deref().or(record.key), value.as_deref().or(record.value), record.headers)
    }

    fn row(&self, record: &Record<'_>) -> RecordRow {
        let mut left = self.limits.bytes;
        let mut content = |bytes: &[u8]| Content::new(bytes, &mut left);
        let headers = record.headers.take(self.limits.headers);
        let headers =
            headers.map(|(name, value)| HeaderRow { name: content(name), value: value.map(&mut content) });
        let parts =
            record.headers.flat_map(|(name, value)| [Some(name), value]).chain([record.key, record.value]);
        let due = stored_due(record.timestamp, record.headers).unwrap_or(record.timestamp);
        RecordRow {
            partition: self.partition,
            offset: record.offset,
            timestamp: record.timestamp,
            key: record.key.map(|key| self.content(record, RecordPart::Key, key)),
            value: record.value.map(|value| self.content(record, RecordPart::Value, value)),
            format: self.schemas.format(record, RecordPart::Value),
            key_format: self.schemas.format(record, RecordPart::Key),
            headers: headers.collect(),
            header_count: record.headers.count(),
            bytes: parts.flatten().map(<[u8]>::len).sum(),
            due: (!is_cancellation(record.key, record.value, record.headers)).then(|| due.to_string()),
            ..RecordRow::default()
        }
    }

    fn content(&self, record: &Record<'_>, part: RecordPart, bytes: &[u8]) -> Content {
        let content = Content::new(bytes, &mut { self.limits.bytes });
        match self.schemas.decode(record, part) {
            Some(Ok(text)) if text.len() <= self.limits.bytes => {
                let (variant, origin) =
                    self.schemas.origin(record, part).map(|it| (it.variant, it.description)).unzip();
                Content { avro: Some(text), variant: variant.flatten(), origin, ..content }
            }
            Some(Ok(_)) => Content { undecoded: Some("it is too large for the list".into()), ..content },
            Some(Err(why)) => Content { undecoded: Some(why), ..content },
            None => content,
        }
    }
}

impl Content {
    /// Takes at most `left` bytes, and subtracts them.
    fn new(bytes: &[u8], left: &mut usize) -> Content {
        let text = str::from_utf8(bytes).ok().map(|text| text[..text.floor_char_boundary(*left)].to_owned());
        let hex = text.is_none().then(|| hex::encode(&bytes[..bytes.len().min(*left)]));
        *left = left.saturating_sub(bytes.len());
        Content { text, hex, avro: None, undecoded: None, variant: None, origin: None, bytes: bytes.len() }
    }
}

#[cfg(test)]
impl RecordRow {
    pub fn at(partition: i32, offset: Offset, timestamp: i64) -> RecordRow {
        RecordRow { partition, offset, timestamp, ..RecordRow::default() }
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
        let schemas = TopicDecoder::None;
        let reader = RowReader { filter, order, ..RowReader::new(&schemas) };
        reader.read(&batch(&[5, 6, 7, 8]), None, &range, count).unwrap()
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
