//! The known state of a segment's files.
//!
//! ```text
//!   unverified ─ read ─► verified        any failed check ─► suspect ─ inspection ─► damaged, or unverified again
//! ```
//! A reader only raises a suspicion. An inspection of the whole segment determines the damage.
//!
//! Bytes stay verified only while they are in the page cache, because the device may return other ones.

use std::ops::Range;
use std::sync::Arc;

use rustix::param::page_size;

use super::Segment;
use super::bypassed::BypassedReads;
use super::scan::ScanError;
use super::verify::Cursor;
use crate::disk::File;
use crate::index::AbortedTxn;
use crate::log::markers::FirstMarkers;
use crate::log::{DamageEvent, Finding, Offset};

/// The most unverified ranges of a segment. Further ones are merged, which costs only a repeated verification.
const MAX_UNVERIFIED_RANGES: usize = 64;
/// The number of sequential readers of a segment that continue without an index lookup.
const MAX_CURSORS: usize = 4;

/// A part of a log file between two intact batches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Damage {
    /// Empty if the end of the file, or the next file, is missing.
    pub bytes: Range<u64>,
    /// Empty for stray bytes.
    pub offsets: Range<Offset>,
    pub cause: String,
}

impl Damage {
    /// Whether the part is between two consecutive batches, so that no record is missing.
    fn is_stray_bytes(&self) -> bool {
        self.offsets.is_empty()
    }
}

/// The expected content of `.txnindex`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum AbortedIndex {
    /// Kafka or an earlier release wrote the file.
    #[default]
    Unknown,
    /// The checksum of the file.
    Crc(u32),
    /// The file is damaged, or was derived from a damaged log.
    Invalid,
}

impl AbortedIndex {
    pub const EMPTY: AbortedIndex = AbortedIndex::Crc(0);
}

/// The part of the state that the segment list stores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Traits {
    /// The last batch ends at the base offset of the next segment. Kafka's compaction does not guarantee this.
    pub ends_exactly: bool,
    /// Each batch after a gap has an index entry, which confirms its base offset.
    pub indexes_gaps: bool,
    /// The checksum of the offset index, if it is known.
    pub index_crc: Option<u32>,
    pub aborted: AbortedIndex,
    /// An inspection is due.
    pub is_suspect: bool,
    /// The following segment may be missing, and with it its aborted transactions.
    pub may_lack_successor: bool,
    /// Compaction is about to replace the files, so nothing else may hold after a crash.
    pub is_being_replaced: bool,
}

/// All that this process knows about the files of a segment.
#[derive(Debug, Default)]
pub(crate) struct Health {
    pub traits: Traits,
    /// The damaged parts of the log file, in order.
    pub damage: Vec<Damage>,
    /// Files that the intact batches can replace.
    pub faulty_files: Vec<Finding>,
    /// Transactions with an abort marker in this segment that its index lacks, in the order of the markers.
    pub missing_aborts: Vec<AbortedTxn>,
    /// Kept while uploads wait within a transaction that spans this segment.
    pub first_markers: Option<Arc<FirstMarkers>>,
    /// Bytes in the page cache that this process has neither written nor verified, in order.
    unverified: Vec<Range<u64>>,
    /// The positions at which verified reads have ended, newest first.
    cursors: Vec<Cursor>,
    pub bypassed: BypassedReads,
}

impl Health {
    /// A file of `len` bytes that was found on disk.
    pub fn unverified(len: u64) -> Health {
        let mut health = Health::default();
        health.distrust(0..len);
        health
    }

    /// Whether the segment has a known or a suspected fault.
    pub fn needs_repair(&self) -> bool {
        self.traits.is_suspect
            || !self.damage.is_empty()
            || !self.missing_aborts.is_empty()
            || self.needs_rewrite()
    }

    /// Whether there is a fault that needs no other replica.
    pub fn needs_rewrite(&self) -> bool {
        if !self.faulty_files.is_empty() {
            return true;
        }
        if self.damage.iter().any(Damage::is_stray_bytes) {
            return true;
        }
        // The transaction index can be derived only from a log without damage.
        self.traits.aborted == AbortedIndex::Invalid && self.damage.is_empty()
    }

    pub(crate) fn damage_at(&self, offset: Offset) -> Option<&Damage> {
        self.damage.iter().find(|damage| damage.offsets.contains(&offset))
    }

    /// Whether this process has written or verified all these bytes. No byte counts while a repair is due.
    pub fn is_verified(&self, bytes: Range<u64>) -> bool {
        if self.needs_repair() {
            return false;
        }
        let overlaps = |range: &Range<u64>| range.start < bytes.end && bytes.start < range.end;
        !self.unverified.iter().any(overlaps)
    }

    /// Marks the bytes as verified.
    pub fn trust(&mut self, bytes: Range<u64>) {
        let mut remaining = Vec::new();
        for range in &self.unverified {
            let before = range.start..range.end.min(bytes.start);
            if !before.is_empty() {
                remaining.push(before);
            }
            let after = range.start.max(bytes.end)..range.end;
            if !after.is_empty() {
                remaining.push(after);
            }
        }
        self.unverified = remaining;
        self.merge_excess_ranges();
    }

    /// Merges the first unverified ranges, so that the bytes between them count as unverified again.
    fn merge_excess_ranges(&mut self) {
        while self.unverified.len() > MAX_UNVERIFIED_RANGES {
            let second = self.unverified.remove(1);
            self.unverified[0].end = second.end;
        }
    }

    /// Marks the bytes as unverified.
    pub fn distrust(&mut self, bytes: Range<u64>) {
        if bytes.is_empty() {
            return;
        }
        // One range replaces all that the bytes overlap or touch.
        let first_touched = self.unverified.partition_point(|range| range.end < bytes.start);
        let first_beyond = self.unverified.partition_point(|range| range.start <= bytes.end);
        let mut merged = bytes;
        for range in self.unverified.drain(first_touched..first_beyond) {
            merged.start = merged.start.min(range.start);
            merged.end = merged.end.max(range.end);
        }
        self.unverified.insert(first_touched, merged);
    }

    /// The position at which a verified read ended with `offset`.
    pub(crate) fn cursor_at(&self, offset: Offset) -> Option<Cursor> {
        self.cursors.iter().find(|cursor| cursor.end_offset == Some(offset)).copied()
    }

    /// Records that a read from the offset `from` has ended at `to`. The oldest cursor makes room.
    pub(crate) fn move_cursor(&mut self, from: Offset, to: Cursor) {
        self.cursors.retain(|cursor| cursor.end_offset != Some(from));
        self.cursors.truncate(MAX_CURSORS - 1);
        self.cursors.insert(0, to);
    }
}

impl Segment {
    pub(crate) fn traits(&self) -> Traits {
        self.health.lock().traits
    }

    pub(crate) fn needs_repair(&self) -> bool {
        self.health.lock().needs_repair()
    }

    /// Whether records are known or likely to be missing.
    pub(crate) fn lacks_records(&self) -> bool {
        let health = self.health.lock();
        health.traits.may_lack_successor || !health.damage.is_empty()
    }

    /// Requests an inspection.
    pub(crate) fn suspect(&self) {
        let mut health = self.health.lock();
        health.distrust(0..self.len());
        health.cursors.clear();
        let was_suspect = health.traits.is_suspect;
        health.traits.is_suspect = true;
        drop(health);
        if !was_suspect {
            self.dir.report(DamageEvent::NeedsRepair);
        }
    }

    /// Requests a repair if the index lacks any of these transactions, whose abort markers are in this segment.
    pub(crate) fn note_aborts(&self, aborted: &[AbortedTxn]) -> Result<(), ScanError> {
        if self.note_aborts_quietly(aborted)? {
            self.dir.report(DamageEvent::NeedsRepair);
        }
        Ok(())
    }

    /// Returns whether the index lacks any of them, and leaves the request for the repair to the caller.
    pub(crate) fn note_aborts_quietly(&self, aborted: &[AbortedTxn]) -> Result<bool, ScanError> {
        if aborted.is_empty() {
            return Ok(false);
        }
        let listed = self.aborted_txns()?;
        let missing: Vec<_> = aborted.iter().copied().filter(|txn| !txn.is_listed_in(&listed)).collect();
        if missing.is_empty() {
            return Ok(false);
        }
        let mut health = self.health.lock();
        let known = std::mem::take(&mut health.missing_aborts);
        health.missing_aborts = AbortedTxn::merged(known, &missing);
        Ok(true)
    }

    /// Requests an inspection if the error shows new damage.
    pub(crate) fn note_error(&self, error: &ScanError) {
        let is_known = matches!(error, ScanError::AwaitsRepair);
        if is_known || !error.is_damage() {
            return;
        }
        // A segment that was removed during the read is not damaged.
        if self.check_present().is_ok() {
            self.suspect();
        }
    }

    /// Whether the bytes can be used without a checksum.
    pub(crate) fn is_trusted(&self, bytes: Range<u64>) -> bool {
        if !self.has_stayed_cached(bytes.clone()) {
            return false;
        }
        if bytes.end < self.len() {
            return true;
        }
        // A file that has lost less than a page still has all its pages, so only its length shows the loss.
        let Ok(file) = self.file() else { return false };
        file.len().is_ok_and(|len| len >= bytes.end)
    }

    /// Whether the bytes were written or verified, and have not left the page cache since.
    pub(crate) fn has_stayed_cached(&self, bytes: Range<u64>) -> bool {
        if !self.health.lock().is_verified(bytes.clone()) {
            return false;
        }
        let Ok(file) = self.file() else { return false };
        if !self.check_cached(&*file, bytes.clone()) {
            return false;
        }
        // Another reader may have missed the bytes since the first check, and brought them back from the device.
        self.health.lock().is_verified(bytes)
    }

    /// Whether the bytes are in the page cache. If not, they and all later bytes become unverified: readahead brings
    /// the later ones back from the device before a sequential reader sees another miss.
    pub(crate) fn check_cached(&self, file: &dyn File, bytes: Range<u64>) -> bool {
        let is_cached = file.is_cached(bytes.start, (bytes.end - bytes.start) as usize);
        if !is_cached {
            let page_start = bytes.start - bytes.start % page_size() as u64;
            self.health.lock().distrust(page_start..self.len());
        }
        is_cached
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_last_change_of_a_byte_decides_whether_it_is_verified(
            changes in prop::collection::vec((any::<bool>(), 0..40_u64, 0..10_u64), 0..30),
        ) {
            let (mut health, mut model) = (Health::unverified(50), [false; 50]);
            for (trusts, at, len) in changes {
                if trusts { health.trust(at..at + len) } else { health.distrust(at..at + len) }
                model[at as usize..(at + len) as usize].fill(trusts);
            }
            prop_assert_eq!((0..50).map(|at| health.is_verified(at..at + 1)).collect::<Vec<_>>(), model);
        }
    }
}
