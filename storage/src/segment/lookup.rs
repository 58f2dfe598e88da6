//! Lookups in the indexes of a segment. An entry is used only if it matches its batch.

use std::sync::Arc;

use super::health::AbortedIndex;
use super::scan::{ScanError, ScannedBatch};
use super::{LatestTimestamp, Segment};
use crate::batch::BatchHeader;
use crate::disk::is_damaged;
use crate::index::{AbortedTxn, BLOCK_ENTRIES, Index, IndexError, OffsetEntry, TimeEntry, checksum};
use crate::log::Offset;

/// A batch boundary at or before the batch with a wanted offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Near {
    pub at: u64,
    is_exact: bool,
}

impl Segment {
    /// The position of the first batch below byte `end` that contains `offset` or a later one. Trusts the headers.
    pub(crate) fn find(&self, offset: Offset, end: u64) -> Result<Option<u64>, ScanError> {
        self.find_from(self.locate(offset)?, offset, end)
    }

    /// Does not read the log file.
    pub(crate) fn locate(&self, offset: Offset) -> Result<Near, ScanError> {
        let known = (offset <= self.base_offset).then_some(0).or_else(|| self.recent.find(offset));
        match known.or_else(|| Some(self.health.lock().cursor_at(offset)?.at)) {
            Some(at) => Ok(Near { at, is_exact: true }),
            None => Ok(Near { at: self.position_before(offset)?, is_exact: false }),
        }
    }

    pub(crate) fn find_from(&self, near: Near, offset: Offset, end: u64) -> Result<Option<u64>, ScanError> {
        if near.is_exact {
            return Ok((near.at < end).then_some(near.at));
        }
        if near.at > 0 && near.at >= end {
            return Err(ScanError::Mismatch {
                at: near.at,
                cause: "an index entry is beyond the end of the file",
            });
        }
        for found in self.scan(near.at, end)? {
            let found = found?;
            if found.at == near.at && near.at > 0 {
                self.check_found(found, offset)?;
            }
            if found.header.last_offset() >= offset {
                return Ok(Some(found.at));
            }
        }
        Ok(None)
    }

    /// Checks that an index entry has led to a batch that begins at or below `offset`.
    pub(crate) fn check_found(&self, found: ScannedBatch, offset: Offset) -> Result<ScannedBatch, ScanError> {
        if (self.base_offset..=offset).contains(&found.header.base_offset) {
            return Ok(found);
        }
        Err(ScanError::Mismatch { at: found.at, cause: "the batch does not match its index entry" })
    }

    /// A batch boundary at or before the batch that contains `offset`, from the index.
    pub(super) fn position_before(&self, offset: Offset) -> Result<u64, ScanError> {
        let entry = self.unless_corrupt(self.offsets.lookup(&self.dir, offset))?;
        Ok(entry.map_or(0, |e| u64::from(e.position)))
    }

    /// A batch boundary after the batch that contains `offset`, from the index. `None` near the end.
    pub(crate) fn position_after(&self, offset: Offset) -> Result<Option<u64>, ScanError> {
        let later = self.unless_corrupt(self.offsets.entries_after(&self.dir, |e| e.offset < offset))?;
        // The first entry may be that of the batch itself.
        Ok(later.get(1).map(|e| u64::from(e.position)))
    }

    /// The first index entries from byte `at` on.
    pub(super) fn entries_from(&self, at: u64) -> Result<Vec<OffsetEntry>, ScanError> {
        self.unless_corrupt(self.offsets.entries_after(&self.dir, |e| u64::from(e.position) < at))
    }

    /// The closest known batch boundary at or before byte `limit`.
    pub(crate) fn boundary(&self, limit: u64) -> Result<Option<u64>, ScanError> {
        if let Some(at) = self.recent.boundary(limit) {
            return Ok(Some(at));
        }
        let entry =
            self.unless_corrupt(self.offsets.last_where(&self.dir, |e| u64::from(e.position) <= limit))?;
        Ok(entry.map(|e| u64::from(e.position)))
    }

    /// The aborted transactions whose markers are in this segment. Fails with `NotFound` if the segment was removed.
    pub(crate) fn aborted_txns(&self) -> Result<Vec<AbortedTxn>, ScanError> {
        // First, because the writer clears them once they are in the index.
        let missing = self.health.lock().missing_aborts.clone();
        Ok(AbortedTxn::merged(self.indexed_aborts()?, &missing))
    }

    fn indexed_aborts(&self) -> Result<Vec<AbortedTxn>, ScanError> {
        // First, because the checksum is final only once the index has left memory.
        let in_memory = self.aborted.in_memory(Index::entries);
        let expected = self.expected_aborted()?;
        if let Some(entries) = in_memory.or((expected == AbortedIndex::EMPTY).then(Vec::new)) {
            return Ok(entries);
        }
        let entries = self.unless_corrupt(self.aborted.entries(&self.dir).map(Some))?;
        let is_intact = |entries: &Vec<AbortedTxn>| match expected {
            AbortedIndex::Crc(crc) => crc == checksum(entries, self.base_offset),
            _ => true,
        };
        entries.filter(is_intact).ok_or_else(|| {
            self.suspect();
            ScanError::AwaitsRepair
        })
    }

    /// The first of [`Self::aborted_txns`] whose markers are at `offset` or later, by a binary search. Empty only if
    /// there are none.
    pub(crate) fn aborted_txns_from(&self, offset: Offset) -> Result<Vec<AbortedTxn>, ScanError> {
        let is_complete = self.health.lock().missing_aborts.is_empty();
        let mut entries =
            if is_complete { self.indexed_aborts_around(offset)? } else { self.aborted_txns()? };
        entries.drain(..entries.partition_point(|txn| txn.last_offset < offset));
        Ok(entries)
    }

    fn indexed_aborts_around(&self, offset: Offset) -> Result<Vec<AbortedTxn>, ScanError> {
        let is_earlier = |txn: &AbortedTxn| txn.last_offset < offset;
        let select = |index: &Index<AbortedTxn>| index.excerpt_around(is_earlier, BLOCK_ENTRIES);
        let excerpt = match (self.aborted.in_memory(select), self.expected_aborted()?) {
            (Some(excerpt), _) => excerpt,
            (None, AbortedIndex::EMPTY) => return Ok(Vec::new()),
            (None, expected) => select(&*self.aborted_outline(expected)?),
        };
        let entries = self.unless_corrupt(self.aborted.read_excerpt(&self.dir, excerpt).map(Some))?;
        entries.ok_or(ScanError::AwaitsRepair)
    }

    /// Reads and verifies the whole file at the first call.
    fn aborted_outline(&self, expected: AbortedIndex) -> Result<Arc<Index<AbortedTxn>>, ScanError> {
        let known = self.aborted_outline.lock().clone();
        if let Some((_, outline)) = known.filter(|(content, _)| *content == expected) {
            return Ok(outline);
        }
        let outline = Arc::new(Index::outline_of(self.base_offset, self.indexed_aborts()?));
        *self.aborted_outline.lock() = Some((expected, outline.clone()));
        Ok(outline)
    }

    fn expected_aborted(&self) -> Result<AbortedIndex, ScanError> {
        let traits = self.traits();
        let is_usable = traits.aborted != AbortedIndex::Invalid && !traits.may_lack_successor;
        if is_usable { Ok(traits.aborted) } else { Err(ScanError::AwaitsRepair) }
    }

    /// An offset below which all records are older than `timestamp`.
    pub(crate) fn offset_before(&self, timestamp: i64) -> Result<Offset, ScanError> {
        // An index that lost its end may have been continued with earlier timestamps.
        if self.needs_repair() && self.health.lock().damage.is_empty() {
            return Ok(self.base_offset);
        }
        Ok(self.time_entry(timestamp)?.map_or(self.base_offset, |e| e.offset))
    }

    fn time_entry(&self, timestamp: i64) -> Result<Option<TimeEntry>, ScanError> {
        let Some(entry) = self.unless_corrupt(self.times.lookup(&self.dir, timestamp))? else {
            return Ok(None);
        };
        // An inspection has compared the index with the intact batches.
        let is_inspected = !self.health.lock().damage.is_empty();
        if is_inspected
            || self.header_at(entry.offset)?.is_some_and(|found| found.max_timestamp == entry.timestamp)
        {
            return Ok(Some(entry));
        }
        self.suspect();
        Ok(None)
    }

    /// The unverified header of the batch that contains `offset` or follows it.
    pub(crate) fn header_at(&self, offset: Offset) -> Result<Option<BatchHeader>, ScanError> {
        let len = self.len();
        let read = |at: Option<u64>| self.scan(at.unwrap_or(len), len)?.next().transpose();
        let found = self.find(offset, len).and_then(read).inspect_err(|error| self.note_error(error))?;
        Ok(found.map(|found| found.header))
    }

    /// The latest timestamp, with the last offset of its batch.
    pub(crate) fn latest_timestamp(&self) -> Result<Option<TimeEntry>, ScanError> {
        let LatestTimestamp { entry, resets, .. } = *self.latest.lock();
        if entry.is_some() {
            return Ok(entry);
        }
        // The lock is not held while reading, because other threads must not wait for the device.
        let found = self.find_latest_timestamp().inspect_err(|error| self.note_error(error))?;
        let mut latest = self.latest.lock();
        if let Some(found) = found.filter(|_| latest.resets == resets) {
            latest.observe(found);
            return Ok(latest.entry);
        }
        Ok(found)
    }

    /// The time index of a sealed segment ends with its latest timestamp. Without an index the batches are scanned.
    fn find_latest_timestamp(&self) -> Result<Option<TimeEntry>, ScanError> {
        let indexed = self.time_entry(i64::MAX)?;
        if indexed.is_some() || !self.health.lock().damage.is_empty() {
            self.distrust_latest();
            return Ok(indexed);
        }
        self.scan_latest_timestamp()
    }

    /// Corrects a latest timestamp that relies on the time index, by one scan of the batch headers. A segment with
    /// known damage cannot be scanned.
    pub(crate) fn verify_latest(&self) -> Result<(), ScanError> {
        let LatestTimestamp { is_unverified, resets, .. } = *self.latest.lock();
        if !is_unverified || !self.health.lock().damage.is_empty() {
            return Ok(());
        }
        let found = self.scan_latest_timestamp().inspect_err(|error| self.note_error(error))?;
        let mut latest = self.latest.lock();
        let indexed = latest.entry;
        if latest.resets == resets {
            found.into_iter().for_each(|found| latest.observe(found));
            latest.is_unverified = false;
        }
        let was_wrong = latest.entry != indexed;
        drop(latest);
        if was_wrong {
            self.suspect();
        }
        Ok(())
    }

    /// Like [`Self::retention_time`], but verifies a time for which the records would be deleted.
    pub(crate) fn verified_retention_time(
        &self,
        has_expired: impl Fn(i64) -> bool,
    ) -> Result<Option<i64>, ScanError> {
        if self.retention_time()?.is_none_or(has_expired) {
            self.verify_latest()?;
        }
        self.retention_time()
    }

    fn scan_latest_timestamp(&self) -> Result<Option<TimeEntry>, ScanError> {
        let mut latest: Option<TimeEntry> = None;
        for found in self.scan(0, self.len())? {
            let header = found?.header;
            if header.count > 0 && latest.is_none_or(|l| header.max_timestamp > l.timestamp) {
                latest = Some(TimeEntry { timestamp: header.max_timestamp, offset: header.last_offset() });
            }
        }
        Ok(latest)
    }

    /// The time that retention compares, in milliseconds. `None` without records. As in Kafka this is the latest
    /// timestamp, or the file's modification time if no record has a timestamp.
    pub(crate) fn retention_time(&self) -> Result<Option<i64>, ScanError> {
        match self.latest_timestamp()? {
            Some(latest) if latest.timestamp < 0 => Ok(Some(self.modified()?.unix_ms())),
            latest => Ok(latest.map(|latest| latest.timestamp)),
        }
    }

    /// The result of an index lookup. A corrupt index counts as empty, and the log is scanned instead.
    fn unless_corrupt<T: Default>(&self, looked_up: Result<T, IndexError>) -> Result<T, ScanError> {
        self.check_present()?;
        match looked_up {
            Ok(found) => Ok(found),
            Err(IndexError::Io(error)) if !is_damaged(&error) => Err(error.into()),
            Err(_) => {
                self.suspect();
                Ok(T::default())
            }
        }
    }
}
