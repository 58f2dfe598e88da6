//! The records of a batch.
//!
//! ```text
//! length varint | attributes i8 | timestamp delta varlong | offset delta varint |
//! key length varint, key | value length varint, value | header count varint, (key, value) …
//! ```
//! Varints use zigzag encoding. A length of -1 means null. [`parse`] serves two kinds of sources: slices, which return
//! the fields, and decompressing streams, which only check them.

use bytes::Bytes;
use thiserror::Error;

use super::{BatchHeader, Prepared, RawBatch};
use crate::compress::{self, CompressError};
use crate::varint::{VarintError, zigzag};

/// The records of a batch are malformed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RecordError {
    #[error("unknown codec id {0}")]
    Codec(i16),
    #[error(transparent)]
    Compress(#[from] CompressError),
    #[error("a record exceeds its batch, or a field exceeds its record")]
    Short,
    #[error("a record has {0} bytes after its last field")]
    Rest(usize),
    #[error("a varint exceeds its type")]
    Varint,
    #[error("invalid length or count {0}")]
    Length(i32),
    #[error("batch header has an invalid record count of {count}")]
    Count { count: i32 },
    #[error("at least {0} bytes follow the last record")]
    Trailing(usize),
}

impl From<VarintError> for RecordError {
    #[inline]
    fn from(error: VarintError) -> RecordError {
        match error {
            VarintError::Truncated => RecordError::Short,
            VarintError::Overflow => RecordError::Varint,
        }
    }
}

/// A source of record bytes.
pub(crate) trait Source {
    /// A range of bytes, or `()` if the source only skips them.
    type Span: Copy;
    fn byte(&mut self) -> Result<u8, RecordError>;
    fn take(&mut self, len: usize) -> Result<Self::Span, RecordError>;
    /// The remaining bytes.
    fn remaining(&self) -> Self::Span;
    /// Number of remaining bytes in the current record.
    fn remaining_len(&self) -> usize;
}

/// The fields of a record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordFields<S> {
    pub timestamp_delta: i64,
    pub offset_delta: i32,
    pub key: Option<S>,
    pub value: Option<S>,
    pub header_count: u32,
    /// All bytes from the first header on.
    pub headers: S,
}

/// Parses one record from a source that contains nothing else.
///
/// Inlined, so that the fields stay in registers: copying them out of a result costs as much as parsing them.
#[inline(always)]
pub(crate) fn parse<S: Source>(source: &mut S) -> Result<RecordFields<S::Span>, RecordError> {
    source.byte()?; // attributes: none is defined
    let timestamp_delta = zigzag(i64::BITS, || source.byte())?;
    let offset_delta = varint(source)?;
    let key = nullable(source)?;
    let value = nullable(source)?;
    let (header_count, headers) = parse_headers(source)?;
    Ok(RecordFields { timestamp_delta, offset_delta, key, value, header_count, headers })
}

/// Checks the headers, with which a record ends. Returns their number and their bytes.
#[inline(always)]
pub(super) fn parse_headers<S: Source>(source: &mut S) -> Result<(u32, S::Span), RecordError> {
    let header_count = count(source)?;
    let headers = source.remaining();
    for _ in 0..header_count {
        let len = count(source)?;
        source.take(len as usize)?;
        nullable(source)?;
    }
    match source.remaining_len() {
        0 => Ok((header_count, headers)),
        left => Err(RecordError::Rest(left)),
    }
}

#[inline(always)]
pub(super) fn nullable<S: Source>(source: &mut S) -> Result<Option<S::Span>, RecordError> {
    match nullable_len(source)? {
        None => Ok(None),
        Some(len) => source.take(len).map(Some),
    }
}

#[inline(always)]
pub(super) fn nullable_len<S: Source>(source: &mut S) -> Result<Option<usize>, RecordError> {
    match varint(source)? {
        -1 => Ok(None),
        len if len < -1 => Err(RecordError::Length(len)),
        len => Ok(Some(len as usize)),
    }
}

/// Reads a length or count that cannot be null.
#[inline(always)]
pub(crate) fn count<S: Source>(source: &mut S) -> Result<u32, RecordError> {
    let n = varint(source)?;
    u32::try_from(n).map_err(|_| RecordError::Length(n))
}

#[inline(always)]
pub(super) fn varint<S: Source>(source: &mut S) -> Result<i32, RecordError> {
    Ok(zigzag(i32::BITS, || source.byte())? as i32)
}

/// Record bytes in memory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slice<'a>(pub &'a [u8]);

impl<'a> Source for Slice<'a> {
    type Span = &'a [u8];

    #[inline]
    fn byte(&mut self) -> Result<u8, RecordError> {
        let (first, rest) = self.0.split_first().ok_or(RecordError::Short)?;
        self.0 = rest;
        Ok(*first)
    }

    #[inline]
    fn take(&mut self, len: usize) -> Result<&'a [u8], RecordError> {
        let (taken, rest) = self.0.split_at_checked(len).ok_or(RecordError::Short)?;
        self.0 = rest;
        Ok(taken)
    }

    fn remaining(&self) -> &'a [u8] {
        self.0
    }

    fn remaining_len(&self) -> usize {
        self.0.len()
    }
}

/// A record, borrowed from its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    pub offset: i64,
    /// In milliseconds since the epoch, according to the batch's timestamp type.
    pub timestamp: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: Headers<'a>,
}

/// An iterator over the validated headers of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Headers<'a> {
    left: u32,
    rest: &'a [u8],
}

/// A record header's key and value.
pub type Header<'a> = (&'a [u8], Option<&'a [u8]>);

impl<'a> Iterator for Headers<'a> {
    type Item = Header<'a>;

    #[inline]
    fn next(&mut self) -> Option<Header<'a>> {
        self.left = self.left.checked_sub(1)?;
        let mut source = Slice(self.rest);
        let len = count(&mut source).ok()?;
        let key = source.take(len as usize).ok()?;
        let value = nullable(&mut source).ok()?;
        self.rest = source.0;
        Some((key, value))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left as usize, Some(self.left as usize))
    }
}

impl ExactSizeIterator for Headers<'_> {}

/// The decompressed records of one batch. Iterate with [`Records::iter`].
#[derive(Clone, Debug)]
pub struct Records {
    header: BatchHeader,
    data: Bytes,
}

/// Decompresses the records of a batch, up to `limit` bytes.
pub fn records(batch: &RawBatch, limit: usize) -> Result<Records, RecordError> {
    Prepared::from_raw(batch).records(limit)
}

impl Prepared {
    /// Decompresses the records, up to `limit` bytes.
    pub fn records(self, limit: usize) -> Result<Records, RecordError> {
        let Prepared { header, body } = self;
        let codec = header.attributes.codec().ok_or(RecordError::Codec(header.attributes.0 & 7))?;
        Ok(Records { header, data: compress::decompress(codec, body, limit)? })
    }
}

impl Records {
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// All records as consecutive bytes.
    pub fn data(&self) -> &Bytes {
        &self.data
    }

    /// Iterates over the records. Ends after the first error. Bytes after the last record are an error too.
    pub fn iter(&self) -> Iter<'_> {
        Iter { header: &self.header, rest: &self.data, left: Some(i64::from(self.header.count)) }
    }
}

impl<'a> IntoIterator for &'a Records {
    type Item = Result<Record<'a>, RecordError>;
    type IntoIter = Iter<'a>;

    fn into_iter(self) -> Iter<'a> {
        self.iter()
    }
}

/// See [`Records::iter`].
#[derive(Debug)]
pub struct Iter<'a> {
    header: &'a BatchHeader,
    rest: &'a [u8],
    /// Number of remaining records according to the header. `None` once the iterator is done.
    left: Option<i64>,
}

impl<'a> Iterator for Iter<'a> {
    type Item = Result<Record<'a>, RecordError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let left = self.left.take()?;
        let item = match left {
            0 if self.rest.is_empty() => return None,
            0 => Err(RecordError::Trailing(self.rest.len())),
            1.. => self.record(),
            _ => Err(RecordError::Count { count: self.header.count }),
        };
        self.left = item.is_ok().then_some(left - 1);
        Some(item)
    }
}

impl<'a> Iter<'a> {
    #[inline]
    fn record(&mut self) -> Result<Record<'a>, RecordError> {
        let mut source = Slice(self.rest);
        let len = count(&mut source)?;
        let parts = parse(&mut Slice(source.take(len as usize)?))?;
        self.rest = source.0;
        Ok(parts.in_batch(self.header))
    }
}

impl<'a> RecordFields<&'a [u8]> {
    #[inline]
    pub fn headers(&self) -> Headers<'a> {
        Headers { left: self.header_count, rest: self.headers }
    }

    #[inline]
    pub(super) fn without_bytes(&self) -> RecordFields<()> {
        let RecordFields { timestamp_delta, offset_delta, header_count, .. } = *self;
        let (key, value) = (self.key.map(drop), self.value.map(drop));
        RecordFields { timestamp_delta, offset_delta, key, value, header_count, headers: () }
    }

    #[inline]
    pub(super) fn in_batch(&self, header: &BatchHeader) -> Record<'a> {
        Record {
            offset: header.base_offset.wrapping_add(i64::from(self.offset_delta)),
            timestamp: header.timestamp_of(self.timestamp_delta),
            key: self.key,
            value: self.value,
            headers: self.headers(),
        }
    }
}
