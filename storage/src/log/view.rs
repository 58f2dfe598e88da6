//! The state of a log that readers see: immutable, and published after each change.

use std::sync::Arc;

use crate::epochs::{EpochCache, LeaderEpoch};
use crate::index::{AbortedTxn, collect_aborted};
use crate::log::Offset;
use crate::segment::Segment;
use crate::segment::scan::ScanError;
use crate::segment::verify::{Expected, Verifier};
use crate::time::Wall;

/// The log after one change. Creating a view costs at most one small allocation, regardless of the length of the log.
#[derive(Clone, Debug)]
pub struct LogView {
    /// The first readable offset.
    pub log_start_offset: Offset,
    /// The offset of the next record.
    pub log_end_offset: Offset,
    /// The recovery point: everything below it is synced in place.
    pub synced_end_offset: Offset,
    /// The start of the first transaction that is open, or whose marker is not yet below the high watermark.
    pub first_unstable_offset: Option<Offset>,
    /// The start offset of each leader epoch.
    pub epochs: Arc<EpochCache>,
    /// Segments by base offset. Never empty. The last one is active.
    pub(crate) segments: Arc<Vec<Arc<Segment>>>,
    /// Bytes of the last segment that this view covers.
    pub(crate) active_len: u64,
    /// Number of changes that removed or truncated files.
    pub(crate) file_changes: u64,
    pub(crate) is_tiered: bool,
    pub(crate) producer_count: usize,
}

impl LogView {
    /// The first offset that is not only in object storage.
    pub fn local_log_start_offset(&self) -> Offset {
        let first = self.is_tiered.then(|| self.segments.first()).flatten();
        first.map_or(self.log_start_offset, |s| s.base_offset().max(self.log_start_offset))
    }

    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// The number of producers whose state the log holds.
    pub fn producer_count(&self) -> usize {
        self.producer_count
    }

    /// Bytes of all segments.
    pub fn size(&self) -> u64 {
        (0..self.segments.len()).map(|nth| self.len_of(nth)).sum()
    }

    /// Bytes of the segments that contain records from `offset` on.
    pub fn size_from(&self, offset: Offset) -> u64 {
        if offset >= self.log_end_offset {
            return 0;
        }
        (self.segment_of(offset)..self.segments.len()).map(|nth| self.len_of(nth)).sum()
    }

    /// The time at which the last local record was written to its file. Blocks.
    pub fn last_written(&self) -> Option<Wall> {
        self.segments.iter().rev().find(|segment| !segment.is_empty())?.modified().ok()
    }

    /// The epoch and end offset for an OffsetsForLeaderEpoch response. `None` if unknown.
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.epochs.end_offset_for(epoch, self.log_end_offset)
    }

    /// The aborted transactions that overlap `from..below`, in the order of their markers.
    pub(crate) fn aborted_transactions(
        &self,
        from: Offset,
        below: Offset,
    ) -> Result<Vec<AbortedTxn>, ScanError> {
        let mut found = Vec::new();
        for segment in &self.segments[self.segment_of(from)..] {
            let mut entries = segment.aborted_txns_from(from)?;
            while let Some(last) = entries.last() {
                let some = collect_aborted(&entries, from, below);
                found.extend(some.txns);
                if some.complete || last.last_offset == Offset::MAX {
                    return Ok(found);
                }
                entries = segment.aborted_txns_from(last.last_offset + 1)?;
            }
        }
        Ok(found)
    }

    pub(crate) fn contains(&self, segment: &Arc<Segment>) -> bool {
        Arc::ptr_eq(&self.segments[self.segment_of(segment.base_offset())], segment)
    }

    pub(crate) fn expected(&self, nth: usize) -> Expected {
        Expected::new(&self.segments[nth], self.len_of(nth), self.end_offset_of(nth), self.epochs.clone())
    }

    /// The verified batches of the nth segment, from the one that contains `from` or follows it.
    pub(crate) fn batches(&self, nth: usize, from: Offset) -> Result<Verifier, ScanError> {
        Verifier::at(&self.segments[nth], from, self.expected(nth))
    }

    /// Bytes of the nth segment that this view covers.
    pub(crate) fn len_of(&self, nth: usize) -> u64 {
        if nth + 1 == self.segments.len() { self.active_len } else { self.segments[nth].len() }
    }

    /// The index of the segment that `offset` belongs to. The first one for offsets below it.
    pub(crate) fn segment_of(&self, offset: Offset) -> usize {
        self.segments.partition_point(|s| s.base_offset() <= offset).saturating_sub(1)
    }

    /// The offset after the nth segment.
    pub(crate) fn end_offset_of(&self, nth: usize) -> Offset {
        self.segments.get(nth + 1).map_or(self.log_end_offset, |next| next.base_offset())
    }
}
