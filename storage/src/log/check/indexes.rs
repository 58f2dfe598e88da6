//! Compares the indexes of a segment with their checksums and with its batches.

use std::collections::VecDeque;
use std::io;

use super::Finding;
use crate::batch::{Outcome, RawBatch};
use crate::disk::is_damaged;
use crate::index::{AbortedTxn, IndexEntry, IndexError, OffsetEntry, TimeEntry, checksum};
use crate::log::Offset;
use crate::log::append::marker_of;
use crate::segment::Segment;
use crate::segment::health::{AbortedIndex, Damage, Traits};
use crate::segment::slot::IndexSlot;
use crate::segment::verify::IndexUse;

const MISMATCH: &str = "the index does not match the log";

#[derive(Debug, Default)]
pub(super) struct IndexCheck {
    is_sealed: bool,
    traits: Traits,
    offsets: CheckedIndex<OffsetEntry>,
    times: CheckedIndex<TimeEntry>,
    aborted: CheckedIndex<AbortedTxn>,
    /// The timestamp of the last entry in the time index.
    latest: Option<i64>,
    /// The latest timestamp of the batches so far.
    newest: Option<i64>,
    end_offset: Offset,
    /// A gap has no index entry, or an entry has the offset of a later batch, as Kafka writes them.
    is_inexact: bool,
}

#[derive(Debug)]
struct CheckedIndex<E> {
    /// `None` if the index is not checked.
    name: Option<String>,
    /// The entries for the remaining batches.
    entries: VecDeque<E>,
    crc: u32,
    fault: Option<String>,
}

impl<E> Default for CheckedIndex<E> {
    fn default() -> Self {
        CheckedIndex { name: None, entries: VecDeque::new(), crc: 0, fault: None }
    }
}

impl<E: IndexEntry> CheckedIndex<E> {
    fn load(segment: &Segment, slot: &IndexSlot<E>, expected_crc: Option<u32>) -> io::Result<Self> {
        let mut index = CheckedIndex { name: Some(slot.name().to_owned()), ..CheckedIndex::default() };
        match slot.entries_on_device(segment.dir()) {
            Ok(entries) => {
                (index.crc, index.entries) = (checksum(&entries, segment.base_offset()), entries.into())
            }
            Err(IndexError::Io(error)) if !is_damaged(&error) => return Err(error),
            Err(error) => index.fault = Some(error.to_string()),
        }
        index.require(expected_crc.is_none_or(|crc| crc == index.crc), "the index does not match its CRC");
        Ok(index)
    }

    fn require(&mut self, holds: bool, cause: &str) {
        if !holds && self.fault.is_none() {
            self.fault = Some(cause.to_owned());
        }
    }

    fn finding(&self) -> Option<Finding> {
        Some(Finding::of_file(self.name.as_ref()?, self.fault.as_ref()?))
    }
}

impl IndexCheck {
    pub fn load(segment: &Segment, is_sealed: bool) -> io::Result<IndexCheck> {
        let traits = segment.traits();
        let aborted_crc = if let AbortedIndex::Crc(crc) = traits.aborted { Some(crc) } else { None };
        let times = CheckedIndex::load(segment, &segment.times, None)?;
        Ok(IndexCheck {
            is_sealed,
            traits,
            offsets: CheckedIndex::load(segment, &segment.offsets, traits.index_crc.filter(|_| is_sealed))?,
            latest: times.entries.back().map(|entry| entry.timestamp),
            times,
            aborted: match traits.aborted {
                AbortedIndex::Invalid => CheckedIndex::default(),
                _ => CheckedIndex::load(segment, &segment.aborted, aborted_crc.filter(|_| is_sealed))?,
            },
            end_offset: segment.base_offset(),
            ..IndexCheck::default()
        })
    }

    pub(crate) fn index_use(&self) -> IndexUse {
        match (&self.offsets.name, &self.offsets.fault) {
            (Some(_), None) if self.traits.indexes_gaps => IndexUse::Strict,
            (Some(_), None) => IndexUse::Hint,
            _ => IndexUse::None,
        }
    }

    pub fn add_batch(&mut self, at: u64, batch: &RawBatch) {
        let header = &batch.header;
        let mut is_confirmed = header.base_offset == self.end_offset;
        while let Some(entry) = self.offsets.entries.pop_front_if(|entry| u64::from(entry.position) <= at) {
            self.offsets
                .require(u64::from(entry.position) == at && entry.offset >= header.last_offset(), MISMATCH);
            is_confirmed = entry.offset == header.last_offset();
        }
        self.is_inexact |= !is_confirmed;
        while let Some(entry) = self.times.entries.pop_front_if(|entry| entry.offset <= header.last_offset())
        {
            let is_newest = Some(entry.timestamp) >= self.newest;
            self.times.require(entry.timestamp == header.max_timestamp && is_newest, MISMATCH);
        }
        self.newest = self.newest.max((header.count > 0).then_some(header.max_timestamp));
        if self.is_sealed && header.count > 0 {
            self.times.require(header.max_timestamp <= self.latest.unwrap_or(-1), MISMATCH);
        }
        while let Some(txn) = self.aborted.entries.pop_front_if(|txn| txn.last_offset <= header.last_offset())
        {
            // A missing marker refutes nothing, but another batch in its place does.
            let is_missing = txn.last_offset < header.base_offset || header.count == 0;
            let is_abort = marker_of(batch).is_some_and(|marker| marker.outcome == Outcome::Abort);
            self.aborted.require(is_missing || (is_abort && txn.producer_id == header.producer_id), MISMATCH);
        }
        self.end_offset = header.next_offset();
    }

    pub fn skip(&mut self, damage: &Damage) {
        let end = damage.offsets.end;
        while self.offsets.entries.pop_front_if(|entry| entry.offset < end).is_some() {}
        while self.times.entries.pop_front_if(|entry| entry.offset < end).is_some() {}
        while self.aborted.entries.pop_front_if(|txn| txn.last_offset < end).is_some() {}
        self.is_inexact = true;
    }

    /// Returns the faulty files. The intact indexes of a sealed segment are protected by checksums from now on.
    pub fn conclude(mut self, traits: &mut Traits) -> Vec<Finding> {
        let end = if self.is_sealed { Offset::MAX } else { self.end_offset };
        self.offsets.require(self.offsets.entries.iter().all(|entry| entry.offset >= end), MISMATCH);
        self.times.require(self.times.entries.iter().all(|entry| entry.offset >= end), MISMATCH);
        self.aborted.require(self.aborted.entries.iter().all(|txn| txn.last_offset >= end), MISMATCH);
        if self.offsets.fault.is_some() {
            traits.indexes_gaps = false;
        } else if self.is_sealed {
            traits.index_crc = Some(self.offsets.crc);
            traits.indexes_gaps |= !self.is_inexact;
        }
        if self.aborted.fault.is_some() {
            traits.aborted = AbortedIndex::Invalid;
        } else if self.is_sealed && traits.aborted == AbortedIndex::Unknown {
            traits.aborted = AbortedIndex::Crc(self.aborted.crc);
        }
        [self.offsets.finding(), self.times.finding(), self.aborted.finding()].into_iter().flatten().collect()
    }
}
