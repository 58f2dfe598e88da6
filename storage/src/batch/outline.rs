//! Reads and filters the records of a batch of any size. Values pass through in chunks, and are never held in memory.

use super::record::{Slice, Source, nullable, nullable_len, parse_headers, varint};
use super::stream::{RecordStream, StoredRecords};
use super::{BatchHeader, NO_TIMESTAMP, RawBatch, Record, RecordError, RecordFields, TimestampType};
use crate::compress::Compressor;
use crate::varint::{put_zigzag, zigzag};

/// Bytes that are collected for one call of the compressor.
const WRITE_BYTES: usize = 32 << 10;

/// The records of a stored batch, in which every value that is not null appears empty.
pub struct RecordOutlines<'a> {
    header: &'a BatchHeader,
    stream: StoredRecords<'a>,
    left: u32,
    /// The key and the headers of the current record, if it spans chunks.
    buffer: Vec<u8>,
}

impl<'a> RecordOutlines<'a> {
    pub fn new(batch: &'a RawBatch) -> Result<Self, RecordError> {
        let (header, count) = (&batch.header, batch.header.count);
        let left = u32::try_from(count).map_err(|_| RecordError::Count { count })?;
        Ok(RecordOutlines { header, stream: RecordStream::stored(batch)?, left, buffer: Vec::new() })
    }

    /// `None` after the last record. Must not be called again after an error.
    #[inline(always)]
    pub fn next_record(&mut self) -> Result<Option<Record<'_>>, RecordError> {
        if self.left == 0 {
            return self.stream.end().map(|()| None);
        }
        self.left -= 1;
        self.stream.begin()?;
        let header = self.header;
        let fields =
            if self.stream.spans_chunks() { self.collect()? } else { self.stream.parse_in_place()? };
        Ok(Some(RecordFields { value: fields.value.map(|_| &[][..]), ..fields }.in_batch(header)))
    }

    /// Parses a record that has just begun, and copies all but its value.
    fn collect(&mut self) -> Result<RecordFields<&[u8]>, RecordError> {
        let RecordOutlines { stream, buffer, .. } = self;
        buffer.clear();
        let mut hold = |bytes: &[u8]| {
            buffer.extend_from_slice(bytes);
            Ok(())
        };
        let timestamp_delta = timestamp_delta(stream)?;
        let offset_delta = varint(stream)?;
        let key_len = nullable_len(stream)?;
        stream.pipe(key_len.unwrap_or(0), &mut hold)?;
        let value = nullable(stream)?.map(|()| &[][..]);
        stream.pipe(stream.remaining_len(), &mut hold)?;
        let (key, headers) = buffer.split_at(key_len.unwrap_or(0));
        let (header_count, headers) = parse_headers(&mut Slice(headers))?;
        let key = key_len.map(|_| key);
        Ok(RecordFields { timestamp_delta, offset_delta, key, value, header_count, headers })
    }
}

/// The header and the body of a batch with only the records that are `kept`, at least one. They keep their offsets,
/// timestamps and codec. The header still needs its length and CRC.
pub(crate) fn retain_records(
    batch: &RawBatch,
    kept: &[bool],
    delete_horizon: Option<i64>,
) -> Result<(BatchHeader, Vec<u8>), RecordError> {
    let from = &batch.header;
    let mut stream = RecordStream::stored(batch)?;
    let mut compressor = Compressor::new(from.attributes.codec().unwrap_or_default().into())?;
    let (mut base, mut newest, mut count) = (delete_horizon, NO_TIMESTAMP, 0);
    let (mut pending, mut prefix) = (Vec::new(), Vec::new());
    for is_kept in kept {
        stream.begin()?;
        if !is_kept {
            stream.take(stream.remaining_len())?;
            continue;
        }
        let timestamp = from.timestamp_of(timestamp_delta(&mut stream)?);
        let rest = stream.remaining_len();
        (newest, count) = (newest.max(timestamp), count + 1);
        prefix.push(0); // attributes
        put_zigzag(&mut prefix, timestamp.wrapping_sub(*base.get_or_insert(timestamp)));
        put_zigzag(&mut pending, (prefix.len() + rest) as i64);
        pending.append(&mut prefix);
        stream.pipe(rest, |bytes| {
            pending.extend_from_slice(bytes);
            if pending.len() >= WRITE_BYTES {
                compressor.write(&pending)?;
                pending.clear();
            }
            Ok(())
        })?;
    }
    compressor.write(&pending)?;
    let max_timestamp = match from.attributes.timestamp_type() {
        TimestampType::CreateTime => newest,
        TimestampType::LogAppendTime => from.max_timestamp,
    };
    let attributes = from.attributes.with_delete_horizon(delete_horizon.is_some());
    let base_timestamp = base.unwrap_or(NO_TIMESTAMP);
    Ok((BatchHeader { attributes, base_timestamp, max_timestamp, count, ..*from }, compressor.finish()?))
}

/// Reads a record that has just begun up to its timestamp delta, and returns that.
fn timestamp_delta(stream: &mut StoredRecords<'_>) -> Result<i64, RecordError> {
    stream.byte()?; // attributes
    zigzag(i64::BITS, || stream.byte())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchBuilder, Prepared, records};
    use crate::compress::Codec;

    /// Some of its fields span several chunks of the decompressor.
    fn batch(codec: Codec) -> RawBatch {
        let long: Vec<u8> = (0..70_000_u32).map(|nth| (nth / 300) as u8).collect();
        let mut batch = BatchBuilder::new(codec.into());
        batch.push(900, None, Some(&long), &[]);
        batch.push(5, Some(&long), None, &[(b"a", Some(&long)), (b"b", None)]);
        batch.push(NO_TIMESTAMP, Some(b""), Some(b""), &[]);
        batch.push(700, Some(b"key"), Some(&long), &[(b"c", Some(b"d"))]);
        RawBatch::first(&batch.finish().unwrap().to_bytes()).unwrap()
    }

    #[test]
    fn an_outline_has_all_of_a_record_but_its_value() {
        for batch in Codec::ALL.map(batch) {
            let mut outlines = RecordOutlines::new(&batch).unwrap();
            for record in records(&batch, 1 << 20).unwrap().iter().map(Result::unwrap) {
                let value = record.value.map(|_| &[][..]);
                assert!(outlines.next_record() == Ok(Some(Record { value, ..record })));
            }
            assert_eq!(outlines.next_record(), Ok(None));
        }
    }

    #[test]
    fn a_wrong_record_count_is_an_error() {
        for count in [3, 5] {
            let mut batch = batch(Codec::Lz4);
            batch.header.count = count;
            let mut outlines = RecordOutlines::new(&batch).unwrap();
            assert!((0..=count).any(|_| outlines.next_record().is_err()));
        }
    }

    #[test]
    fn retained_records_are_unchanged() {
        for batch in Codec::ALL.map(batch) {
            for horizon in [None, Some(1 << 40)] {
                let (header, body) = retain_records(&batch, &[false, true, true, true], horizon).unwrap();
                assert_eq!((header.delete_horizon(), header.max_timestamp), (horizon, 700));
                let rest = Prepared::sealed(header, body.into()).unwrap().records(1 << 20).unwrap();
                assert!(rest.iter().eq(records(&batch, 1 << 20).unwrap().iter().skip(1)));
            }
        }
    }
}
