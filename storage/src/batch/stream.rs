//! Reads compressed records in bounded memory.

use super::record::{RecordError, RecordFields, Source, count, parse};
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
    /// Remaining bytes of the current chunk.
    chunk: usize,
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
        Ok(RecordStream { inner: Decompressor::new(codec, body, limit)?, chunk: 0, left: 0, tap })
    }

    /// Parses the next record.
    pub fn record(&mut self) -> Result<RecordFields<()>, RecordError> {
        self.begin()?;
        parse(self)
    }

    /// Reads the length of the next record.
    #[inline]
    pub(super) fn begin(&mut self) -> Result<(), RecordError> {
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
            sink(self.inner.peek_slice(n))?;
            self.consume(n);
            len -= n;
        }
        Ok(())
    }

    /// Number of available bytes, 0 only at the end of the stream.
    fn available(&mut self) -> Result<usize, RecordError> {
        if self.chunk == 0 {
            let chunk = self.inner.chunk()?;
            (self.tap)(chunk)?;
            self.chunk = chunk.len();
        }
        Ok(self.chunk)
    }

    #[inline]
    fn consume(&mut self, len: usize) {
        self.inner.consume(len);
        self.chunk -= len;
        self.left -= len;
    }
}

impl<T: FnMut(&[u8]) -> Result<(), RecordError>> Source for RecordStream<'_, T> {
    type Span = ();

    #[inline]
    fn byte(&mut self) -> Result<u8, RecordError> {
        if self.left == 0 || (self.chunk == 0 && self.available()? == 0) {
            return Err(RecordError::Short);
        }
        let byte = self.inner.peek();
        self.consume(1);
        Ok(byte)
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
