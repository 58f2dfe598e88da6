//! Batches with only the acquired records. A stored batch would travel once for each of its records if members acquire
//! them one by one.

use crate::budget::{OrderBudget, Reservation};
use crate::{AcquiredRange, OffsetRange};
use bytes::Bytes;
use common::types::Offset;
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::batch::{BatchBuilder, RawBatch, Records, batches, records};
use storage::compress::Compression;
use storage::disk::FileSlice;

/// A batch with more uncompressed bytes is sent as it is stored.
const MAX_DECODED_BYTES: usize = 32 << 20;
/// The most cached bytes of one share partition.
const MAX_CACHED_BYTES: usize = 8 << 20;

pub struct DecodedBatch {
    stored: RawBatch,
    /// `None` if the batch is too large, or damaged: a new CRC would hide that from the client.
    records: Option<Records>,
}

impl DecodedBatch {
    pub fn new(stored: &RawBatch) -> DecodedBatch {
        // A copy, so that a cached batch does not keep the other batches of its read in memory.
        let stored = RawBatch { header: stored.header, bytes: Bytes::copy_from_slice(&stored.bytes) };
        let records = stored.check_crc().ok().and_then(|()| records(&stored, MAX_DECODED_BYTES).ok());
        DecodedBatch { stored, records }
    }

    pub fn offsets(&self) -> OffsetRange {
        offsets_of(&self.stored)
    }

    pub fn size(&self) -> usize {
        self.stored.bytes.len() + self.records.as_ref().map_or(0, |records| records.data().len())
    }

    /// The `offsets`, in ascending order, whose records compaction has removed from this batch.
    pub fn removed(&self, offsets: &[Offset]) -> Vec<Offset> {
        let Some(records) = self.records.as_ref().filter(|_| has_holes(&self.stored)) else { return vec![] };
        let kept: Result<Vec<_>, _> = records.iter().map(|record| record.map(|it| it.offset)).collect();
        let is_removed =
            |offset: &Offset| kept.as_ref().is_ok_and(|kept| kept.binary_search(offset).is_err());
        offsets.iter().copied().filter(is_removed).collect()
    }

    /// The wanted records with their offsets, timestamps and headers. The stored batch, unless that halves the size.
    pub fn with_only(&self, is_wanted: impl Fn(Offset) -> bool) -> Bytes {
        self.rebuild(is_wanted).unwrap_or_else(|| self.stored.bytes.clone())
    }

    fn rebuild(&self, is_wanted: impl Fn(Offset) -> bool) -> Option<Bytes> {
        let (header, mut rebuilt) = (&self.stored.header, BatchBuilder::new(Compression::NONE));
        for record in self.records.as_ref()? {
            let record = record.ok()?;
            if is_wanted(record.offset) {
                rebuilt.keep(&record, header.base_offset);
            }
            if 2 * rebuilt.len() >= self.stored.bytes.len() {
                return None;
            }
        }
        if rebuilt.is_empty() { None } else { Some(rebuilt.finish_as(header).ok()?.to_bytes()) }
    }
}

pub fn offsets_of(batch: &RawBatch) -> OffsetRange {
    OffsetRange { first: batch.header.base_offset, last: batch.header.last_offset() }
}

pub fn has_holes(batch: &RawBatch) -> bool {
    i64::from(batch.header.count) < offsets_of(batch).count()
}

/// The batches of a slice, reduced to the acquired records. `None` if it cannot be read.
pub fn with_only_acquired(slice: &FileSlice, acquired: &[AcquiredRange]) -> Option<Bytes> {
    let overlaps = |offsets: OffsetRange| {
        let next = acquired.partition_point(|range| range.offsets.last < offsets.first);
        acquired.get(next).is_some_and(|range| range.offsets.first <= offsets.last)
    };
    let mut bytes = vec![];
    for batch in batches(&slice.read().ok()?.into()) {
        let batch = batch.ok()?;
        if overlaps(offsets_of(&batch)) {
            let is_acquired = |offset| overlaps(OffsetRange::single(offset));
            bytes.extend_from_slice(&DecodedBatch::new(&batch).with_only(is_acquired));
        }
    }
    Some(bytes.into())
}

/// The batches of one share partition that have more records to deliver.
pub struct BatchCache {
    by_last_offset: BTreeMap<Offset, DecodedBatch>,
    memory: Reservation,
}

impl BatchCache {
    pub fn new(budget: &Arc<OrderBudget>) -> BatchCache {
        BatchCache { by_last_offset: BTreeMap::new(), memory: Reservation::new(budget) }
    }

    pub fn get(&self, offset: Offset) -> Option<&DecodedBatch> {
        let (_, batch) = self.by_last_offset.range(offset..).next()?;
        Some(batch).filter(|batch| batch.offsets().first <= offset)
    }

    /// Evicts the lowest batches to make room: heads move upwards.
    pub fn insert(&mut self, batch: DecodedBatch) {
        let (last, size) = (batch.offsets().last, batch.size());
        let limit = MAX_CACHED_BYTES.min(self.memory.bytes() + self.memory.room());
        if size > limit || self.by_last_offset.contains_key(&last) {
            return;
        }
        while self.memory.bytes() + size > limit {
            self.evict();
        }
        self.memory.resize(self.memory.bytes() + size);
        self.by_last_offset.insert(last, batch);
    }

    pub fn remove_below(&mut self, start: Offset) {
        while self.by_last_offset.range(..start).next().is_some() {
            self.evict();
        }
    }

    fn evict(&mut self) {
        let freed = self.by_last_offset.pop_first().map_or(0, |(_, batch)| batch.size());
        self.memory.resize(self.memory.bytes() - freed);
    }
}
