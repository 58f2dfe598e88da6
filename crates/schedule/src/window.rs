//! The records that were read ahead, by offset.

use super::copies::LoadedRecord;
use super::pending::PendingRecord;
use super::record::DueRecord;
use common::types::Offset;
use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

/// The approximate memory of a loaded record beside its content.
pub(super) const ENTRY_BYTES: usize = 200;

/// `None` for a record that the log lacks.
pub(super) type WindowEntry = Option<Box<PendingRecord>>;

#[derive(Default)]
pub(super) struct RecordWindow {
    records: HashMap<Offset, WindowEntry, BuildHasherDefault<OffsetHasher>>,
    bytes: usize,
}

/// Needs no secret key, because the log assigns the offsets.
#[derive(Default)]
struct OffsetHasher(u64);

impl RecordWindow {
    pub fn count(&self) -> usize {
        self.records.len()
    }

    /// The memory of the records.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The due records up to the first one that is not loaded.
    pub fn ready(&self, due: &[DueRecord]) -> Vec<LoadedRecord<'_>> {
        let mut ready = Vec::with_capacity(due.len());
        ready.extend(due.iter().map_while(|at| Some((*at, self.records.get(&at.offset)?.as_deref()))));
        ready
    }

    /// The number and the memory of the records that are [ready](Self::ready).
    pub(crate) fn measure_ready(&self, due: &[DueRecord]) -> (usize, usize) {
        let ready = due.iter().map_while(|at| self.records.get(&at.offset));
        ready.fold((0, 0), |(count, bytes), record| (count + 1, bytes + memory(record.as_deref())))
    }

    pub fn missing(&self, wanted: &[DueRecord]) -> Vec<DueRecord> {
        wanted.iter().copied().filter(|at| !self.records.contains_key(&at.offset)).collect()
    }

    /// Adds the contents of the first missing records.
    pub fn fill(&mut self, missing: &[DueRecord], records: Vec<WindowEntry>) {
        self.records.reserve(records.len());
        missing.iter().zip(records).for_each(|(at, record)| self.insert(at.offset, record));
    }

    pub fn remove(&mut self, done: &[DueRecord]) {
        for record in done.iter().filter_map(|at| self.records.remove(&at.offset)) {
            self.bytes -= memory(record.as_deref());
        }
    }

    /// Keeps only the first wanted records, until they take `max_bytes`.
    pub fn keep(&mut self, wanted: &[DueRecord], max_bytes: usize) {
        let mut previous = std::mem::take(self).records;
        for (offset, record) in wanted.iter().filter_map(|at| previous.remove_entry(&at.offset)) {
            if self.bytes < max_bytes {
                self.insert(offset, record);
            }
        }
    }

    fn insert(&mut self, offset: Offset, record: WindowEntry) {
        self.bytes += memory(record.as_deref());
        self.records.insert(offset, record);
    }
}

impl Hasher for OffsetHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_i64(i64::from(*byte)));
    }

    fn write_i64(&mut self, offset: i64) {
        // 2^64 divided by the golden ratio.
        self.0 = (self.0 ^ offset as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    /// The low bits select the bucket. Those of the product alone are equal for offsets a power of two apart.
    fn finish(&self) -> u64 {
        self.0 ^ (self.0 >> 32)
    }
}

pub(super) fn memory(record: Option<&PendingRecord>) -> usize {
    ENTRY_BYTES + record.map_or(0, PendingRecord::size)
}
