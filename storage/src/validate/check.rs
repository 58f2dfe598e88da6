//! Checks all records of a batch in one pass.

use super::{
    InvalidRecords, MAX_REBUILT_BYTES, NO_TIMESTAMP, RawBatch, Recompressor, RecordError, SchemaIdCheck,
    TimestampType, ValidationRules, Wall,
};
use crate::batch::{
    BatchHeader, HEADER_LEN, RecordFields, RecordStream, Slice, Source, count, parse, records,
};
use crate::compress::Codec;

/// Limit of invalid records listed in an error.
const INVALID_RECORDS_MAX: usize = 1000;

/// Properties of all records of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Summary {
    /// -1 if no record has a timestamp.
    pub max_timestamp: i64,
    /// Negative timestamps stand for none, and count as very high here.
    pub min_timestamp: u64,
    /// The offset deltas are 0, 1, 2 …
    pub has_sequential_offsets: bool,
}

/// Checks each record and passes its bytes to `recompressor`.
pub(super) fn check_records(
    batch: &RawBatch,
    rules: &ValidationRules,
    now: Wall,
    recompressor: &mut Recompressor,
    ids: Option<SchemaIdCheck<'_>>,
) -> Result<Summary, InvalidRecords> {
    let mut check = Check::new(&batch.header, rules, now);
    let body = &batch.bytes[HEADER_LEN..];
    let checked = match (ids, batch.header.attributes.codec()) {
        (Some(ids), Some(Codec::None)) => check_with_ids(body, &mut check, recompressor, ids),
        (Some(ids), _) => records(batch, MAX_REBUILT_BYTES)
            .and_then(|all| check_with_ids(all.data(), &mut check, recompressor, ids)),
        (None, None) => Err(RecordError::Codec(batch.header.attributes.0)),
        (None, Some(Codec::None)) => check_slice(body, &mut check, recompressor, |_, _| {}),
        (None, Some(codec)) => check_stream(codec, body, &mut check, recompressor),
    };
    checked.map_err(InvalidRecords::Records)?;
    check.verdict()
}

fn check_with_ids(
    body: &[u8],
    check: &mut Check<'_>,
    recompressor: &mut Recompressor,
    mut ids: SchemaIdCheck<'_>,
) -> Result<(), RecordError> {
    check_slice(body, check, recompressor, |index, record| ids.record(index, record))
}

fn check_slice(
    body: &[u8],
    check: &mut Check<'_>,
    recompressor: &mut Recompressor,
    mut inspect: impl FnMut(i32, &RecordFields<&[u8]>),
) -> Result<(), RecordError> {
    let mut source = Slice(body);
    for index in 0..check.header.count {
        let len = count(&mut source)?;
        let record = parse(&mut Slice(source.take(len as usize)?))?;
        check.record(index, &record);
        inspect(index, &record);
    }
    match source.remaining_len() {
        0 => recompressor.write(body),
        left => Err(RecordError::Trailing(left)),
    }
}

fn check_stream(
    codec: Codec,
    body: &[u8],
    check: &mut Check<'_>,
    recompressor: &mut Recompressor,
) -> Result<(), RecordError> {
    let mut stream = RecordStream::new(codec, body, check.rules.max_decompressed_bytes, |chunk: &[u8]| {
        recompressor.write(chunk)
    })?;
    for index in 0..check.header.count {
        check.record(index, &stream.record()?);
    }
    stream.end()
}

/// The checks of single records, and their results.
struct Check<'a> {
    header: &'a BatchHeader,
    rules: &'a ValidationRules,
    now: Wall,
    summary: Summary,
    invalid: Vec<i32>,
    has_bad_timestamp: bool,
}

impl<'a> Check<'a> {
    fn new(header: &'a BatchHeader, rules: &'a ValidationRules, now: Wall) -> Self {
        let summary =
            Summary { max_timestamp: NO_TIMESTAMP, min_timestamp: u64::MAX, has_sequential_offsets: true };
        Self { header, rules, now, summary, invalid: Vec::new(), has_bad_timestamp: false }
    }

    #[inline(always)]
    fn record<S>(&mut self, index: i32, record: &RecordFields<S>) {
        let timestamp = self.header.timestamp_of(record.timestamp_delta);
        self.summary.max_timestamp = self.summary.max_timestamp.max(timestamp);
        self.summary.min_timestamp = self.summary.min_timestamp.min(timestamp as u64);
        self.summary.has_sequential_offsets &= record.offset_delta == index;
        let no_key = self.rules.compacted && record.key.is_none();
        let has_bad_timestamp = !no_key && !self.accepts(timestamp);
        self.has_bad_timestamp |= has_bad_timestamp;
        if (no_key || has_bad_timestamp) && self.invalid.len() < INVALID_RECORDS_MAX {
            self.invalid.push(index);
        }
    }

    fn accepts(&self, timestamp: i64) -> bool {
        if self.rules.timestamp_type == TimestampType::LogAppendTime || timestamp == NO_TIMESTAMP {
            // As in Kafka, a producer must not set LogAppendTime here, but may where the timestamp is checked below.
            return self.header.attributes.timestamp_type() == TimestampType::CreateTime;
        }
        let age = self.now.unix_ms().saturating_sub(timestamp);
        age <= self.rules.before_max_ms && age.saturating_neg() <= self.rules.after_max_ms
    }

    fn verdict(self) -> Result<Summary, InvalidRecords> {
        match (self.invalid.is_empty(), self.has_bad_timestamp) {
            (true, _) => Ok(self.summary),
            (false, true) => Err(InvalidRecords::Timestamps { at: self.invalid }),
            (false, false) => Err(InvalidRecords::NoKeys { at: self.invalid }),
        }
    }
}
