//! Decides for each batch which records stay.
//!
//! | batch | stays |
//! |---|---|
//! | data | the records whose key has no later record; tombstones until their delete horizon |
//! | data of an aborted transaction | nothing |
//! | transaction marker | until the delete horizon that it gets when no batch of its transaction is left |
//! | last batch of a producer | always, if necessary without records |

use std::collections::{BTreeMap, BTreeSet};

use crate::batch::{
    BatchBuilder, BatchHeader, BuildError, Prepared, RawBatch, Record, RecordOutlines, retain_records,
};
use crate::compress::Compression;
use crate::index::AbortedTxn;
use crate::log::{MarkerCheck, Offset};

use super::offset_map::OffsetMap;
use super::{CompactionError, CompactionRules};

/// The part of a batch that stays.
pub(super) enum Kept {
    All,
    Some(Prepared),
    Nothing,
}

/// The aborted transactions that overlap a segment, by producer and last offset. Those of one producer never overlap.
pub(super) struct AbortedTxns(BTreeMap<(i64, Offset), AbortedTxn>);

impl AbortedTxns {
    pub fn new(aborted: Vec<AbortedTxn>) -> AbortedTxns {
        AbortedTxns(aborted.into_iter().map(|txn| ((txn.producer_id, txn.last_offset), txn)).collect())
    }

    /// Whether the data batch belongs to one of them.
    pub fn contain(&self, header: &BatchHeader) -> bool {
        let next = || self.0.range((header.producer_id, header.base_offset)..).next();
        header.attributes.is_transactional() && next().is_some_and(|(_, txn)| txn.includes(header))
    }

    /// Follows the transaction of a batch that counts as committed, whose keys are about to replace earlier records.
    pub fn check_marker(&self, batch: &RawBatch, markers: &mut MarkerCheck) {
        if batch.header.attributes.is_control() || !self.contain(&batch.header) {
            markers.add(batch);
        }
    }
}

/// The filter for one round, which sees all batches from the start of the log on.
pub(super) struct Filter<'a> {
    pub rules: &'a CompactionRules,
    pub latest: &'a OffsetMap,
    /// The map contains all keys below this offset. Later records stay.
    pub end: Offset,
    /// The retention of tombstones from here on begins with this round, even if they were copied with the delete
    /// horizon of another replica: until now, consumers of this one could read the values that they delete.
    pub first_dirty: Offset,
    /// Producers with a batch since their last marker. Such a transaction is not empty.
    pub with_data: BTreeSet<i64>,
    /// The offset after the last tombstone or marker that was removed at its delete horizon.
    pub purged_end: Offset,
}

impl Filter<'_> {
    pub fn apply(&mut self, batch: &RawBatch, aborted: &AbortedTxns) -> Result<Kept, CompactionError> {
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
        if header.count == 0 || aborted.contain(header) {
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
            Some(_) if self.is_expired(header) => {
                self.purged_end = header.next_offset();
                Ok(Kept::Nothing)
            }
            None if self.may_age(header) => {
                self.rebuilt(batch, &select(batch, |_| true)?, Some(self.new_horizon()))
            }
            _ => Ok(Kept::All),
        }
    }

    fn may_age(&self, header: &BatchHeader) -> bool {
        header.next_offset() <= self.rules.horizon_limit
    }

    fn is_expired(&self, header: &BatchHeader) -> bool {
        header.next_offset() <= self.rules.purge_limit
            && self.may_age(header)
            && header.delete_horizon().is_some_and(|horizon| self.rules.now.unix_ms() >= horizon)
    }

    fn data(&mut self, batch: &RawBatch) -> Result<Kept, CompactionError> {
        let header = &batch.header;
        let is_aging = header.delete_horizon().is_some() && header.next_offset() <= self.first_dirty;
        let is_expired = is_aging && self.is_expired(header);
        let mut has_tombstone = false;
        let kept = select(batch, |record| {
            let stays = self.stays(record, is_expired);
            has_tombstone |= stays && record.value.is_none();
            if is_expired && !stays && record.value.is_none() {
                self.purged_end = record.offset + 1;
            }
            stays
        })?;
        if !kept.contains(&true) {
            return self.without_records(header);
        }
        let needs_horizon = has_tombstone && !is_aging && self.may_age(header);
        if !kept.contains(&false) && !needs_horizon {
            return Ok(Kept::All);
        }
        self.rebuilt(batch, &kept, header.delete_horizon().max(needs_horizon.then(|| self.new_horizon())))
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

    fn rebuilt(
        &self,
        batch: &RawBatch,
        kept: &[bool],
        horizon: Option<i64>,
    ) -> Result<Kept, CompactionError> {
        let (mut header, body) = retain_records(batch, kept, horizon)?;
        if self.rules.config.delete {
            // Retention counts from it, and it may be the arrival of records with older timestamps.
            header.max_timestamp = batch.header.max_timestamp;
        }
        Ok(Kept::Some(Prepared::sealed(header, body.into()).map_err(BuildError::from)?))
    }

    fn new_horizon(&self) -> i64 {
        self.rules.now.unix_ms().saturating_add_unsigned(self.rules.config.delete_retention_ms)
    }
}

/// The batch without records. It still contains its offsets, and the sequence and epoch of its producer.
pub(super) fn emptied(header: &BatchHeader) -> Result<Prepared, CompactionError> {
    Ok(BatchBuilder::new(Compression::NONE).finish_as(header)?)
}

/// The decision for each record.
fn select(
    batch: &RawBatch,
    mut stays: impl FnMut(&Record<'_>) -> bool,
) -> Result<Vec<bool>, CompactionError> {
    let (mut records, mut kept) = (RecordOutlines::new(batch)?, Vec::new());
    while let Some(record) = records.next_record()? {
        kept.push(stays(&record));
    }
    Ok(kept)
}
