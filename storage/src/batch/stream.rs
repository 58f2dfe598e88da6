//! Reads compressed records in bounded memory. A record within one chunk is parsed as a slice, like an uncompressed
//! one. Only a record that spans chunks is read piece by piece.

use super::record::{RecordError, RecordFields, Slice, Source, count, parse};
use super::{HEADER_LEN, RawBatch};
use crate::compress::{Codec, Decompressor};

/// Maximum size of a record's length.
const MAX_VARINT_LEN: usize = 5;
/// Limit for the decompressed records of a stored batch: the size of the largest uncompressed batch. Imports and
/// mirrors can bring batches above the limit for producers.
const MAX_STORED_BYTES: usize = i32::MAX as usize;

/// The records of a batch in a log.
pub(super) type StoredRecords<'a> = RecordStream<'a, fn(&[u8]) -> Result<(), RecordError>>;

/// Decompresses and skips over records. `tap` receives all decompressed bytes.
pub(crate) struct RecordStream<'a, T> {
    inner: Decompressor<'a>,
    /// Remaining bytes of the current record.
    left: usize,
    tap: T,
}

impl<'a> StoredRecords<'a> {
    pub(super) fn stored(batch: &'a RawBatch) -> Result<Self, RecordError> {
        let attributes = batch.header.attributes;
        let codec = attributes.codec().ok_or(RecordError::Codec(attributes.0 & 7))?;
        Self::new(codec, &batch.bytes[HEADER_LEN..], MAX_STORED_BYTES, |_| Ok(()))
    }
}

impl<'a, T: FnMut(&[u8]) -> Result<(), RecordError>> RecordStream<'a, T> {
    /// `body` may decompress to at most `limit` bytes.
    pub fn new(codec: Codec, body: &'a [u8], limit: usize, tap: T) -> Result<Self, RecordError> {
        Ok(RecordStream { inner: Decompressor::new(codec, body, limit)?, left: 0, tap })
    }

    /// Parses the next record.
    #[inline(always)]
    pub fn record(&mut self) -> Result<RecordFields<()>, RecordError> {
        self.begin()?;
        if self.spans_chunks() { self.parse_in_pieces() } else { Ok(self.parse_in_place()?.without_bytes()) }
    }

    /// Whether the current record continues in a later chunk.
    #[inline]
    pub(super) fn spans_chunks(&self) -> bool {
        self.left > self.inner.buffered().len()
    }

    /// Parses a record that has just begun, and does not span chunks.
    #[inline(always)]
    pub(super) fn parse_in_place(&mut self) -> Result<RecordFields<&[u8]>, RecordError> {
        parse(&mut Slice(self.inner.take(std::mem::take(&mut self.left))))
    }

    #[inline(never)]
    fn parse_in_pieces(&mut self) -> Result<RecordFields<()>, RecordError> {
        parse(self)
    }

    /// Reads the length of the next record.
    #[inline(always)]
    pub(super) fn begin(&mut self) -> Result<(), RecordError> {
        let mut buffered = Slice(self.inner.buffered());
        let available = buffered.remaining_len();
        if available < MAX_VARINT_LEN {
            return self.begin_in_pieces();
        }
        self.left = count(&mut buffered)? as usize;
        let len = available - buffered.remaining_len();
        self.inner.consume(len);
        Ok(())
    }

    #[inline(never)]
    fn begin_in_pieces(&mut self) -> Result<(), RecordError> {
        self.left = MAX_VARINT_LEN;
        self.left = count(self)? as usize;
        Ok(())
    }

    /// Checks that nothing follows the last record.
    pub fn end(&mut self) -> Result<(), RecordError> {
        match self.available()? {
            0 => Ok(()),
            more => Err(RecordError::Trailing(more)),
        }
    }

    /// Passes the next `len` bytes of the current record to `sink`, in pieces.
    #[inline]
    pub(super) fn pipe(
        &mut self,
        mut len: usize,
        mut sink: impl FnMut(&[u8]) -> Result<(), RecordError>,
    ) -> Result<(), RecordError> {
        if len > self.left {
            return Err(RecordError::Short);
        }
        while len > 0 {
            let n = len.min(self.available()?);
            if n == 0 {
                return Err(RecordError::Short);
            }
            sink(self.inner.take(n))?;
            self.left -= n;
            len -= n;
        }
        Ok(())
    }

    /// Number of available bytes, 0 only at the end of the stream.
    #[inline]
    fn available(&mut self) -> Result<usize, RecordError> {
        if self.inner.buffered().is_empty() {
            (self.tap)(self.inner.chunk()?)?;
        }
        Ok(self.inner.buffered().len())
    }
}

impl<T: FnMut(&[u8]) -> Result<(), RecordError>> Source for RecordStream<'_, T> {
    type Span = ();

    #[inline]
    fn byte(&mut self) -> Result<u8, RecordError> {
        if self.left == 0 || self.available()? == 0 {
            return Err(RecordError::Short);
        }
        self.left -= 1;
        Ok(self.inner.take(1)[0])
    }

    fn take(&mut self, len: usize) -> Result<(), RecordError> {
        self.pipe(len, |_| Ok(()))
    }

    fn remaining(&self) {}

    fn remaining_len(&self) -> usize {
        self.left
    }
}

/// The timestamp and offset of each record of a batch, read in bounded memory. Ends after the first error.
pub(crate) fn record_times(
    batch: &RawBatch,
) -> Result<impl Iterator<Item = Result<(i64, i64), RecordError>>, RecordError> {
    let header = batch.header;
    let mut stream = RecordStream::stored(batch)?;
    let mut is_valid = true;
    Ok((0..header.count).map_while(move |_| {
        if !is_valid {
            return None;
        }
        let record = stream.record();
        is_valid = record.is_ok();
        Some(record.map(|record| {
            let offset = header.base_offset.wrapping_add(i64::from(record.offset_delta));
            (header.timestamp_of(record.timestamp_delta), offset)
        }))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::BatchBuilder;
    use crate::compress::{Compression, compress};
    use proptest::collection::vec;
    use proptest::option::of;
    use proptest::prelude::*;

    /// Reads with `next` up to the first error. Returns the outcomes, and the bytes for the recompressor.
    fn read(
        body: &[u8],
        count: usize,
        next: impl Fn(&mut RecordStream<'_, Tap<'_>>) -> Result<RecordFields<()>, RecordError>,
    ) -> (String, Vec<u8>) {
        let mut tapped = vec![];
        let mut tap = |chunk: &[u8]| {
            tapped.extend_from_slice(chunk);
            Ok(())
        };
        let mut stream = RecordStream::<Tap<'_>>::new(Codec::Snappy, body, 1000, &mut tap).unwrap();
        let records: Result<Vec<_>, _> = (0..count).map(|_| next(&mut stream)).collect();
        let outcome = format!("{:?}", records.map(|records| (records, stream.end())));
        drop(stream);
        (outcome, tapped)
    }

    type Tap<'a> = &'a mut dyn FnMut(&[u8]) -> Result<(), RecordError>;

    proptest! {
        #[test]
        fn a_record_in_place_has_the_same_outcome_as_in_pieces(
            records in vec((any::<i32>(), of(0..5_usize), of(0..200_usize), 0..3_usize), 1..8),
            changes in vec((any::<usize>(), prop_oneof![0..8_u8, 0x7e..0x83_u8, any::<u8>()]), 0..3),
            chunk_bytes in 1..400_usize,
            count in of(0..9_usize),
        ) {
            let (mut batch, bytes) = (BatchBuilder::new(Compression::NONE), |len: usize| &[0x82; 200][..len]);
            for (timestamp, key, value, headers) in records.iter().copied() {
                let headers = vec![(bytes(1), key.map(bytes)); headers];
                batch.push(timestamp.into(), key.map(bytes), value.map(bytes), &headers);
            }
            let mut plain = batch.finish().unwrap().body.to_vec();
            for (at, byte) in changes {
                let at = at % plain.len();
                plain[at] = byte;
            }
            // Each of these streams becomes a chunk.
            let stream = |chunk: &[u8]| compress(Codec::Snappy.into(), chunk.to_vec().into()).unwrap();
            let body = Vec::from_iter(plain.chunks(chunk_bytes).flat_map(stream));
            let count = count.unwrap_or(records.len());
            let in_pieces = read(&body, count, |it| it.begin_in_pieces().and_then(|()| it.parse_in_pieces()));
            prop_assert_eq!(read(&body, count, |it| it.record()), in_pieces);
        }
    }
}
