//! Validation of produced records before their append.
//!
//! Consumers must never get a batch that they cannot read, so every record is checked: in place if uncompressed,
//! otherwise through a streaming decompressor. Records are not copied, with two exceptions. If the topic requires
//! another codec, the same stream feeds the compressor. If the client assigned wrong offset deltas, the batch is
//! rebuilt.

mod check;
mod schema_ids;

pub use schema_ids::{SchemaIdCheck, SchemaViolation};

use std::time::Duration;

use bytes::Bytes;
use thiserror::Error;

use crate::batch::{
    BatchBuilder, BatchError, BatchHeader, BuildError, MAX_DECOMPRESSED_BYTES, NO_TIMESTAMP, PREFIX_LEN,
    Prepared, RawBatch, RecordError, TimestampType, records,
};
use crate::compress::{Codec, CompressError, Compression, Compressor};
use crate::time::Wall;
use check::{Summary, check_records};

/// The topic configuration that produced batches are checked against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValidationRules {
    /// `max.message.bytes`, the size of a batch
    pub max_message_bytes: usize,
    /// `message.timestamp.type`
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`
    pub before_max_ms: i64,
    /// `message.timestamp.after.max.ms`
    pub after_max_ms: i64,
    /// `retention.ms`. `None` if records do not expire.
    pub retention_ms: Option<u64>,
    /// `cleanup.policy` contains `compact`, so every record needs a key.
    pub compacted: bool,
    /// `compression.type` and its level. `None` stands for `producer`.
    pub compression: Option<Compression>,
    /// Limit for the decompressed records of one batch.
    pub max_decompressed_bytes: usize,
}

impl Default for ValidationRules {
    /// Kafka's defaults, without retention.
    fn default() -> Self {
        Self {
            max_message_bytes: (1 << 20) + PREFIX_LEN,
            timestamp_type: TimestampType::CreateTime,
            before_max_ms: i64::MAX,
            after_max_ms: 3_600_000,
            retention_ms: None,
            compacted: false,
            compression: None,
            max_decompressed_bytes: MAX_DECOMPRESSED_BYTES,
        }
    }
}

impl ValidationRules {
    /// The approximate CPU time that the codecs take in the validation of `produced`.
    #[inline]
    pub fn codec_time(&self, produced: &[u8]) -> Duration {
        /// The size of the records is unknown before they are decompressed.
        const USUAL_RATIO: u64 = 4;
        let Some(from) = BatchHeader::parse(produced).ok().and_then(|header| header.attributes.codec())
        else {
            return Duration::ZERO;
        };
        let (ratio, decoding) = if from == Codec::None { (1, 0) } else { (USUAL_RATIO, 1) };
        let encoding = self.compression.filter(|to| to.codec != from).map_or(0, Compression::nanos_per_byte);
        Duration::from_nanos(produced.len() as u64 * ratio * (decoding + encoding))
    }
}

/// Limit for the decompressed records of a batch that is rebuilt or inspected in memory.
const MAX_REBUILT_BYTES: usize = 32 << 20;

/// The produced records are refused. Each variant names its Kafka error code.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum InvalidRecords {
    /// INVALID_RECORD
    #[error("exactly one record batch is required per partition")]
    BatchCount,
    /// INVALID_RECORD: an old format, which no supported version of Produce allows.
    #[error("records have unsupported magic {0}: only 2 is supported")]
    Magic(i8),
    /// CORRUPT_MESSAGE: wrong length or CRC, or unknown magic.
    #[error(transparent)]
    Corrupt(BatchError),
    /// MESSAGE_TOO_LARGE
    #[error("batch of {size} bytes exceeds the topic's limit of {limit}")]
    TooLarge { size: usize, limit: usize },
    /// INVALID_RECORD
    #[error("batch has {0}")]
    Header(&'static str),
    /// INVALID_RECORD
    #[error(transparent)]
    Records(RecordError),
    /// INVALID_TIMESTAMP, with the batch indexes of the records
    #[error("{} records have a timestamp that is out of range or reserved for the broker", at.len())]
    Timestamps { at: Vec<i32> },
    /// INVALID_RECORD, with the batch indexes of the records
    #[error("{} records lack a key, which compacted topics require", at.len())]
    NoKeys { at: Vec<i32> },
}

/// Validates the records that a client produced to one partition, and prepares them for the append.
pub fn validate(produced: &Bytes, rules: &ValidationRules, now: Wall) -> Result<Prepared, InvalidRecords> {
    validate_with_ids(produced, rules, now, None)
}

/// Like [`validate`]. To check schema ids, a compressed batch is decompressed into memory, still only once.
pub fn validate_with_ids(
    produced: &Bytes,
    rules: &ValidationRules,
    now: Wall,
    ids: Option<SchemaIdCheck<'_>>,
) -> Result<Prepared, InvalidRecords> {
    let batch = only_batch(produced)?;
    check_base_offset(&batch.header)?;
    check_size(batch.bytes.len(), rules)?;
    // Clients retry corrupt batches but not invalid ones. The fields that the CRC covers are only meaningful once the
    // CRC is verified.
    batch.check_crc().map_err(InvalidRecords::Corrupt)?;
    check_header(&batch.header)?;
    let mut recompressor = Recompressor::new(&batch.header, rules)?;
    let summary = check_records(&batch, rules, now, &mut recompressor, ids)?;
    // With LogAppendTime all records have the timestamp of their batch, and a rebuild preserves that.
    let claims_append_time = batch.header.attributes.timestamp_type() == TimestampType::LogAppendTime;
    let mut prepared = if summary.has_sequential_offsets && !(claims_append_time && recompressor.to.is_some())
    {
        recompressor.finish(&batch.header)?.unwrap_or_else(|| Prepared::from_raw(&batch))
    } else {
        rebuild(&batch, rules)?
    };
    check_size(prepared.size(), rules)?;
    set_times(&mut prepared, &summary, rules, now);
    Ok(prepared)
}

fn only_batch(produced: &Bytes) -> Result<RawBatch, InvalidRecords> {
    match RawBatch::first(produced) {
        Ok(batch) if batch.bytes.len() == produced.len() => Ok(batch),
        Ok(_) | Err(BatchError::Short { .. }) => Err(InvalidRecords::BatchCount),
        Err(BatchError::Magic(magic @ 0..=1)) => Err(InvalidRecords::Magic(magic)),
        Err(error) => Err(InvalidRecords::Corrupt(error)),
    }
}

/// Checks the base offset, which the CRC does not cover.
fn check_base_offset(header: &BatchHeader) -> Result<(), InvalidRecords> {
    if header.base_offset == 0 { Ok(()) } else { Err(InvalidRecords::Header("a base offset other than 0")) }
}

fn check_header(header: &BatchHeader) -> Result<(), InvalidRecords> {
    let refused = |what| Err(InvalidRecords::Header(what));
    if header.count <= 0 || header.last_offset_delta.checked_add(1) != Some(header.count) {
        return refused("a record count that does not match its offsets");
    }
    if header.attributes.is_control() {
        return refused("control records, which clients must not produce");
    }
    if header.has_producer_id() && (header.base_sequence < 0 || header.producer_epoch < 0) {
        return refused("a producer id but no sequence or epoch");
    }
    if header.attributes.is_transactional() && !header.has_producer_id() {
        return refused("the transactional bit but no producer id");
    }
    Ok(())
}

fn check_size(size: usize, rules: &ValidationRules) -> Result<(), InvalidRecords> {
    let limit = rules.max_message_bytes;
    if size > limit { Err(InvalidRecords::TooLarge { size, limit }) } else { Ok(()) }
}

/// Corrects the max timestamp in the header, because the time index and retention rely on it.
///
/// A batch with a record that has already outlived the retention gets the time of its arrival there. Its records keep
/// their timestamps, and every copy of the batch expires at the same time.
fn set_times(prepared: &mut Prepared, summary: &Summary, rules: &ValidationRules, now: Wall) {
    let expired_before = rules.retention_ms.map_or(0, |ms| (now.unix_ms() as u64).saturating_sub(ms));
    let max_timestamp = match rules.timestamp_type {
        TimestampType::CreateTime if summary.min_timestamp < expired_before => {
            summary.max_timestamp.max(now.unix_ms())
        }
        TimestampType::CreateTime => summary.max_timestamp,
        TimestampType::LogAppendTime => now.unix_ms(),
    };
    prepared.set_max_timestamp(rules.timestamp_type, max_timestamp);
}

/// Rebuilds a batch with sequential offset deltas, as Kafka does, because some clients assign wrong ones in compressed
/// batches.
fn rebuild(batch: &RawBatch, rules: &ValidationRules) -> Result<Prepared, InvalidRecords> {
    let codec = batch.header.attributes.codec().unwrap_or_default();
    let records = records(batch, rules.max_decompressed_bytes.min(MAX_REBUILT_BYTES))
        .map_err(InvalidRecords::Records)?;
    let mut builder = BatchBuilder::new(rules.compression.unwrap_or(codec.into()));
    for record in &records {
        let record = record.map_err(InvalidRecords::Records)?;
        let headers: Vec<_> = record.headers.collect();
        builder.push(record.timestamp, record.key, record.value, &headers);
    }
    builder.finish_as(&batch.header).map_err(|error| match error {
        BuildError::Batch(error) => InvalidRecords::Corrupt(error),
        BuildError::Compress(error) => compress_error(error),
    })
}

/// Recompresses the records if the topic requires another codec.
struct Recompressor {
    to: Option<(Codec, Compressor)>,
    /// Limit for the compressed size in bytes. Larger output is discarded.
    limit: usize,
}

impl Recompressor {
    fn new(header: &BatchHeader, rules: &ValidationRules) -> Result<Self, InvalidRecords> {
        let wanted = rules.compression.filter(|to| Some(to.codec) != header.attributes.codec());
        let to = wanted.map(|to| Compressor::new(to).map(|compressor| (to.codec, compressor))).transpose();
        Ok(Self { to: to.map_err(compress_error)?, limit: rules.max_message_bytes })
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), RecordError> {
        match &mut self.to {
            Some((_, compressor)) if compressor.written() <= self.limit => Ok(compressor.write(bytes)?),
            _ => Ok(()),
        }
    }

    fn finish(self, header: &BatchHeader) -> Result<Option<Prepared>, InvalidRecords> {
        let Some((codec, compressor)) = self.to else { return Ok(None) };
        let size = compressor.written();
        if size > self.limit {
            return Err(InvalidRecords::TooLarge { size, limit: self.limit });
        }
        let body = compressor.finish().map_err(compress_error)?;
        let header = BatchHeader { attributes: header.attributes.with_codec(codec), ..*header };
        Prepared::sealed(header, body.into()).map(Some).map_err(InvalidRecords::Corrupt)
    }
}

fn compress_error(error: CompressError) -> InvalidRecords {
    InvalidRecords::Records(error.into())
}
