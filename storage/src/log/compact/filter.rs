//! Decides for each batch which records stay.
//!
//! | batch | stays |
//! |---|---|
//! | data | the records whose key has no later record; tombstones until their delete horizon |
//! | data of an aborted transaction | nothing |
//! | transaction marker | until the delete horizon that it gets when no batch of its transaction is left |
//! | last batch of a producer | always, if necessary without records |

use std::collections::{BTreeMap, BTreeSet};

use crate::batch::{BatchBuilder, BatchHeader, Prepared, RawBatch, Record, RecordError, Records, records};
use crate::compress::{Codec, CompressError, Compression};
use crate::index::AbortedTxn;
use crate::log::Offset;

use super::offset_map::OffsetMap;
use super::{CompactionError, CompactionRules};

/// The limit for the decompressed records of one batch, which are in memory at once.
const MAX_DECOMPRESSED_BYTES: usize = 32 << 20;

/// The records of a batch. `None` if they need too much memory: the batch then stays as it is.
pub(super) fn records_of(batch: &RawBatch) -> Result<Option<Records>, RecordError> {
    match records(batch, MAX_DECOMPRESSED_BYTES) {
        Err(RecordError::Compress(CompressError::TooLarge { .. })) => Ok(None),
        found => found.map(Some),
    }
}

/// The part of a batch that stays.
pub(super) enum Kept {
    All,
    Some(Prepared),
    Nothing,
}

/// The aborted transactions of a log.
pub(super) struct AbortedTxns(BTreeMap<i64, Vec<AbortedTxn>>);

impl AbortedTxns {
    pub fn new(aborted: Vec<AbortedTxn>) -> AbortedTxns {
        let mut by_producer: BTreeMap<i64, Vec<AbortedTxn>> = BTreeMap::new();
        for txn in aborted {
            by_producer.entry(txn.producer_id).or_default().push(txn);
        }
        AbortedTxns(by_producer)
    }

    /// Whether the data batch belongs to one of them.
    pub fn contain(&self, header: &BatchHeader) -> bool {
        header.attributes.is_transactional()
            && self.0.get(&header.producer_id).is_some_and(|txns| txns.iter().any(|txn| txn.includes(header)))
    }
}

/// The filter for one round, which sees all batches from the start of the log on.
pub(super) struct Filter<'a> {
    pub rules: &'a CompactionRules,
    pub latest: &'a OffsetMap,
    /// The map contains all keys below this offset. Later records stay.
    pub end: Offset,
    pub aborted: &'a AbortedTxns,
    /// Producers with a batch since their last marker. Such a transaction is not empty.
    pub with_data: BTreeSet<i64>,
    /// A batch was too large to be read. It may have values for which later tombstones have to stay.
    pub has_unread: bool,
}

impl Filter<'_> {
    pub fn apply(&mut self, batch: &RawBatch) -> Result<Kept, CompactionError> {
        let header = &batch.header;
        if header.attributes.is_control() {
            return self.marker(batch);
        }
        if header.attributes.is_transactional() {
            self.with_data.insert(header.producer_id);
        }
        if header.base_offset >= self.end {
            return Ok(Kept::All);
        }
        if header.count == 0 || self.aborted.contain(header) {
            return self.without_records(header);
        }
        self.data(batch)
    }

    fn marker(&mut self, batch: &RawBatch) -> Result<Kept, CompactionError> {
        let header = &batch.header;
        let ends_data = self.with_data.remove(&header.producer_id);
        if ends_data || header.base_offset >= self.end || self.is_last_of_producer(header) {
            return Ok(Kept::All);
        }
        match header.delete_horizon() {
            _ if header.count == 0 => Ok(Kept::Nothing),
            Some(horizon) if self.rules.now.unix_ms() >= horizon => Ok(Kept::Nothing),
            Some(_) => Ok(Kept::All),
            None => {
                let horizon = Some(self.new_horizon());
                let records = records(batch, MAX_DECOMPRESSED_BYTES)?;
                let all = records.iter().collect::<Result<Vec<_>, _>>()?;
                rebuilt(header, horizon, &all).map(Kept::Some)
            }
        }
    }

    fn data(&mut self, batch: &RawBatch) -> Result<Kept, CompactionError> {
        let header = &batch.header;
        let Some(records) = records_of(batch)? else {
            self.has_unread = true;
            return Ok(Kept::All);
        };
        let has_passed = |horizon| self.rules.now.unix_ms() >= horizon;
        let is_expired = !self.has_unread && header.delete_horizon().is_some_and(has_passed);
        let mut kept = Vec::with_capacity(header.count.max(0) as usize);
        for record in &records {
            let record = record?;
            if self.stays(&record, is_expired) {
                kept.push(record);
            }
        }
        if kept.is_empty() {
            return self.without_records(header);
        }
        let has_tombstone = kept.iter().any(|record| record.value.is_none());
        let needs_horizon = has_tombstone && header.delete_horizon().is_none();
        if kept.len() == header.count as usize && !needs_horizon {
            return Ok(Kept::All);
        }
        let horizon = header.delete_horizon().or(needs_horizon.then(|| self.new_horizon()));
        rebuilt(header, horizon, &kept).map(Kept::Some)
    }

    fn stays(&self, record: &Record<'_>, tombstones_expired: bool) -> bool {
        if record.offset >= self.end {
            return true;
        }
        let Some(key) = record.key else { return false };
        let is_latest = self.latest.get(key).is_none_or(|latest| record.offset >= latest);
        is_latest && (record.value.is_some() || !tombstones_expired)
    }

    /// The batch has lost all records.
    fn without_records(&self, header: &BatchHeader) -> Result<Kept, CompactionError> {
        if self.is_last_of_producer(header) { emptied(header).map(Kept::Some) } else { Ok(Kept::Nothing) }
    }

    fn is_last_of_producer(&self, header: &BatchHeader) -> bool {
        let last = self.rules.last_batches.get(&header.producer_id);
        last.is_some_and(|last| match last.data {
            Some(offset) => header.last_offset() == offset,
            None => header.attributes.is_control() && header.producer_epoch == last.epoch,
        })
    }

    fn new_horizon(&self) -> i64 {
        self.rules.now.unix_ms().saturating_add_unsigned(self.rules.config.delete_retention_ms)
    }
}

/// The batch without records. It still contains its offsets, and the sequence and epoch of its producer.
pub(super) fn emptied(header: &BatchHeader) -> Result<Prepared, CompactionError> {
    rebuilt(header, None, &[])
}

fn rebuilt(
    header: &BatchHeader,
    horizon: Option<i64>,
    records: &[Record<'_>],
) -> Result<Prepared, CompactionError> {
    let codec = header.attributes.codec().unwrap_or(Codec::None);
    let mut builder = BatchBuilder::new(Compression::from(codec));
    if let Some(horizon) = horizon {
        builder = builder.delete_horizon(horizon);
    }
    records.iter().for_each(|record| builder.keep(record, header.base_offset));
    Ok(builder.finish_as(header)?)
}
