//! The checks of produced records in schedule topics, and in topics with a time to live for each record.

use super::{
    DELIVER_AT, DUE_HEADERS, TTL, TimingMistake, is_cancellation, is_due_header, stored_header,
    stored_number, text,
};
use storage::batch::{BatchBuilder, BuildError, HEADER_LEN, Header, Prepared, Record, RecordError, Records};
use storage::compress::{Codec, Compression};
use storage::validate::ValidationRules;
use thiserror::Error;

/// Limit for the decompressed records of a batch, unless `max.message.bytes` is higher. They are held in memory.
const MAX_DECOMPRESSED_BYTES: usize = 32 << 20;
/// The most invalid records that an error lists.
const MAX_FAULTS: usize = 100;
/// The most bytes of a header that a message quotes.
const MAX_QUOTED_BYTES: usize = 64;
/// Any number with so many digits fits into an `i64`, so it is valid without being parsed.
const MAX_SAFE_DIGITS: usize = i64::MAX.ilog10() as usize;
/// An upper bound for the bytes of a record or a header beside its content.
const OVERHEAD: usize = 40;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimingRules {
    pub is_schedule: bool,
    /// `drave.record.ttl.enable`
    pub has_ttl: bool,
    /// `None` unless the topic is a schedule whose target exists.
    pub target: Option<TargetRules>,
}

/// The requirements of a schedule's target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TargetRules {
    pub validation: ValidationRules,
    /// `drave.record.ttl.enable`
    pub has_ttl: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RecordFault {
    #[error("header {0} is not a duration: use milliseconds as text, or a unit as in 90s, 1h or 7d")]
    Duration(String),
    #[error(
        "header {0} is not a timestamp: use Unix epoch milliseconds as text, or RFC 3339 as in \
         2030-01-31T08:00:00Z"
    )]
    Instant(String),
    #[error(
        "header drave.deliver.at, or the timestamp from which drave.delay.ms counts, is between 1970 and 1973, so it \
         is probably in seconds: use Unix epoch milliseconds, or a drave.deliver.at of 0 for immediate delivery"
    )]
    Seconds,
    #[error("the record has no key, but the schedule's target topic is compacted")]
    NoKey,
    #[error("the record is {size} bytes, but the schedule's target topic has max.message.bytes={limit}")]
    TooLarge { size: usize, limit: usize },
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TimingError {
    /// The first invalid records, at least one, with their indexes in the batch.
    #[error("{}", .0[0].1)]
    Records(Vec<(i32, RecordFault)>),
    #[error("cannot validate the record headers: {0}; send smaller batches")]
    Unreadable(#[from] RecordError),
    #[error(transparent)]
    Unwritable(#[from] BuildError),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CheckedBatch {
    /// The batch has a record other than a cancellation.
    pub adds_records: bool,
    /// The first one, in a schedule topic.
    pub mistake: Option<TimingMistake>,
}

/// A header in the stored form, which replaces all headers with one of `replaces` as their name.
struct Rewrite<'a> {
    replaces: &'static [&'static [u8]],
    name: &'a [u8],
    ms: String,
}

impl TimingRules {
    /// Checks a batch that has passed `validation`, and rewrites its times in the stored form where necessary.
    pub fn apply(
        &self,
        batch: &mut Prepared,
        validation: &ValidationRules,
    ) -> Result<CheckedBatch, TimingError> {
        let limit = validation.max_message_bytes.max(MAX_DECOMPRESSED_BYTES);
        let records = batch.clone().records(limit)?;
        let codec = batch.header.attributes.codec().unwrap_or_default();
        let (mut faults, mut needs_rewrite, mut checked) = (vec![], false, CheckedBatch::default());
        // Parsed once for all checks.
        let mut headers = vec![];
        for (index, record) in (0..).zip(&records) {
            let record = record?;
            if self.is_schedule && is_cancellation(record.key, record.value, record.headers) {
                continue;
            }
            checked.adds_records = true;
            headers.clear();
            headers.extend(record.headers);
            let mistake = self.is_schedule.then(|| TimingMistake::of(record.timestamp, &headers)).flatten();
            checked.mistake = checked.mistake.or(mistake);
            let valid = match mistake {
                Some(TimingMistake::Seconds) => Err(RecordFault::Seconds),
                _ => self.check_target(&record, &headers, codec),
            };
            match valid.and_then(|()| self.rewrites(headers.iter().copied())) {
                Ok(rewrites) => needs_rewrite |= !rewrites.is_empty(),
                Err(_) if faults.len() == MAX_FAULTS => break,
                Err(fault) => faults.push((index, fault)),
            }
        }
        if !faults.is_empty() {
            return Err(TimingError::Records(faults));
        }
        if needs_rewrite {
            // The size is not checked again: a producer that fills its batches cannot foresee the longer numbers.
            *batch = self.rewritten(&records, validation.compression.unwrap_or(codec.into()))?;
        }
        Ok(checked)
    }

    fn check_target(
        &self,
        record: &Record<'_>,
        headers: &[Header<'_>],
        codec: Codec,
    ) -> Result<(), RecordFault> {
        let Some(target) = &self.target else { return Ok(()) };
        target.check(
            record.key,
            record.value,
            headers.iter().copied().filter(|(name, _)| !is_due_header(name)),
            codec,
        )
    }

    fn rewrites<'a>(
        &self,
        headers: impl Iterator<Item = Header<'a>> + Clone,
    ) -> Result<Vec<Rewrite<'a>>, RecordFault> {
        let mut rewrites = vec![];
        if self.is_schedule {
            rewrites.extend(rewrite(DUE_HEADERS, &headers)?);
        }
        // The previous release reads fewer spellings when it delivers the record.
        if self.has_ttl || self.target.is_some_and(|target| target.has_ttl) {
            rewrites.extend(rewrite(&[TTL], &headers)?);
        }
        Ok(rewrites)
    }

    fn rewritten(&self, records: &Records, compression: Compression) -> Result<Prepared, TimingError> {
        let mut batch = BatchBuilder::new(compression);
        for record in records {
            let record = record?;
            let rewrites = self.rewrites(record.headers).unwrap_or_default();
            let kept =
                record.headers.filter(|(name, _)| !rewrites.iter().any(|new| new.replaces.contains(name)));
            let mut headers: Vec<Header<'_>> = kept.collect();
            headers.extend(rewrites.iter().map(|new| (new.name, Some(new.ms.as_bytes()))));
            batch.push(record.timestamp, record.key, record.value, &headers);
        }
        Ok(batch.finish_as(records.header())?)
    }
}

impl TargetRules {
    /// Checks that the target accepts a record in a batch of its own, compressed with `codec`.
    pub fn check<'a>(
        &self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: impl Iterator<Item = Header<'a>> + Clone,
        codec: Codec,
    ) -> Result<(), RecordFault> {
        if self.validation.compacted && key.is_none() {
            return Err(RecordFault::NoKey);
        }
        if self.has_ttl {
            rewrite(&[TTL], &headers)?;
        }
        let limit = self.validation.max_message_bytes;
        if HEADER_LEN + max_encoded_size(key, value, headers.clone()) <= limit {
            return Ok(());
        }
        let mut alone = BatchBuilder::new(self.compression(codec));
        alone.push(0, key, value, &headers.collect::<Vec<_>>());
        let size = alone.finish().map_or(usize::MAX, |batch| batch.size());
        if size > limit { Err(RecordFault::TooLarge { size, limit }) } else { Ok(()) }
    }

    /// The compression for records that were produced with `codec`. Consumers may support no other.
    pub fn compression(&self, codec: Codec) -> Compression {
        self.validation.compression.unwrap_or(codec.into())
    }
}

/// An upper bound for the bytes of a record in an uncompressed batch.
pub fn max_encoded_size<'a>(
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: impl Iterator<Item = Header<'a>>,
) -> usize {
    let len = |part: Option<&[u8]>| part.map_or(0, <[u8]>::len);
    OVERHEAD + len(key) + len(value) + headers.map(max_header_size).sum::<usize>()
}

/// A header's part of [`max_encoded_size`].
#[inline]
fn max_header_size((name, value): Header<'_>) -> usize {
    OVERHEAD + name.len() + value.map_or(0, <[u8]>::len)
}

/// Parses the last header with one of `names`. `None` if the record has that meaning when it is stored unchanged.
fn rewrite<'a>(
    names: &'static [&'static [u8]],
    headers: &(impl Iterator<Item = Header<'a>> + Clone),
) -> Result<Option<Rewrite<'a>>, RecordFault> {
    let matching = headers.clone().filter(|(name, _)| names.contains(name));
    let Some((earlier, (name, value))) = matching.enumerate().last() else { return Ok(None) };
    let value = value.unwrap_or_default();
    if earlier == 0 && (1..=MAX_SAFE_DIGITS).contains(&value.len()) && value.iter().all(u8::is_ascii_digit) {
        return Ok(None);
    }
    let written = std::str::from_utf8(value).unwrap_or_default().trim();
    let quoted =
        || format!("{}='{}'", name.escape_ascii(), value[..value.len().min(MAX_QUOTED_BYTES)].escape_ascii());
    let ms = match name {
        DELIVER_AT => text::instant(written).ok_or_else(|| RecordFault::Instant(quoted()))?,
        _ => text::duration(written).ok_or_else(|| RecordFault::Duration(quoted()))?,
    };
    let stored = stored_header(names, headers).map(|(name, value)| (name, stored_number(value)));
    if stored == Some((name, Some(ms as u64))) {
        return Ok(None);
    }
    Ok(Some(Rewrite { replaces: names, name, ms: ms.to_string() }))
}
