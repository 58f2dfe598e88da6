//! Compares the transaction index with the markers, from which it is derived. Release 0.7.0 could leave an index
//! without some aborts, whose records then count as committed.
//!
//! A missing abort is noted in the segment of its marker, where reads find it at once, until the writer stores it. An
//! entry whose marker is missing stays: the producer's next marker says nothing about that transaction.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::append::marker_of;
use super::recover::next_with_marker;
use super::{LogReader, LogView, Offset, ReadError, StoredRange};
use crate::batch::{BatchHeader, EndTxn, Outcome, RawBatch};
use crate::index::AbortedTxn;
use crate::log::reader::ViewError;
use crate::segment::Segment;
use crate::segment::scan::ScanError;

/// The first control batch of each producer in a segment.
pub(crate) type FirstMarkers = BTreeMap<i64, Marker>;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Marker {
    offset: Offset,
    is_abort: bool,
}

impl Marker {
    fn of(header: &BatchHeader, marker: Option<EndTxn>) -> Marker {
        let is_abort = marker.is_some_and(|marker| marker.outcome == Outcome::Abort);
        Marker { offset: header.last_offset(), is_abort }
    }
}

/// Follows the transactions of consecutive batches to their markers.
#[derive(Clone, Debug, Default)]
pub struct MarkerCheck {
    /// The first offset of each producer's records since its last marker.
    open: BTreeMap<i64, Offset>,
    aborted: Vec<AbortedTxn>,
}

impl MarkerCheck {
    /// Reads these offsets of a log, and notes the aborts that its index lacks for them. Blocks.
    pub fn run(log: &LogReader, offsets: Range<Offset>) -> Result<(), ReadError> {
        let (mut markers, mut unread) = (MarkerCheck::default(), offsets.clone());
        while !unread.is_empty() {
            let StoredRange { end, batches } = log.read_stored(unread.clone())?;
            match batches {
                Some(batches) => batches.iter().for_each(|batch| markers.add(batch)),
                None => markers.skip_damage(),
            }
            unread.start = end;
        }
        let view = log.view();
        markers.complete(log.stored_aborted(offsets.start, offsets.end)?, &view, offsets.end).map(drop)
    }

    pub fn add(&mut self, batch: &RawBatch) {
        let header = &batch.header;
        if header.attributes.is_control() {
            self.end(header.producer_id, Marker::of(header, marker_of(batch)));
        } else if header.attributes.is_transactional() && header.count > 0 {
            self.open.entry(header.producer_id).or_insert(header.base_offset);
        }
    }

    fn end(&mut self, producer_id: i64, marker: Marker) {
        if let Some(first_offset) = self.open.remove(&producer_id).filter(|_| marker.is_abort) {
            // The last stable offset only ends a search of the index early, so a lower one is always safe.
            let last_offset = marker.offset;
            self.aborted.push(AbortedTxn { producer_id, first_offset, last_offset, last_stable_offset: 0 });
        }
    }

    /// The first offset of the transactions whose markers have not been seen.
    pub(super) fn first_open(&self) -> Option<Offset> {
        self.open.values().copied().min()
    }

    /// Whether the index of `segment` may lack a transaction that began before it, and was found to be aborted in it.
    pub(super) fn has_unlisted_abort_from_before(&self, segment: &Segment) -> bool {
        let mut earlier =
            self.aborted.iter().filter(|txn| txn.first_offset < segment.base_offset()).peekable();
        earlier.peek().is_some()
            && !segment.aborted_txns().is_ok_and(|listed| earlier.all(|txn| txn.is_listed_in(&listed)))
    }

    /// Forgets the open transactions, because damage may hide their markers.
    pub(super) fn skip_damage(&mut self) {
        self.open.clear();
    }

    /// The transactions that were found to be aborted since the last call, in the order of their markers.
    pub(super) fn take_aborted(&mut self) -> Vec<AbortedTxn> {
        std::mem::take(&mut self.aborted)
    }

    /// Adds the aborts that `listed` lacks for the added batches, which end at `end`. The transactions from the first
    /// unstable offset on may still be open, and are not waited for. `listed` must not be older than `view`. Blocks.
    pub fn complete(
        mut self,
        listed: Vec<AbortedTxn>,
        view: &LogView,
        end: Offset,
    ) -> Result<Vec<AbortedTxn>, ReadError> {
        self.aborted.retain(|txn| !txn.is_listed_in(&listed));
        for txn in &listed {
            let offsets = txn.first_offset..txn.last_offset;
            if self.open.get(&txn.producer_id).is_some_and(|first| offsets.contains(first)) {
                self.open.remove(&txn.producer_id);
            }
        }
        let missing = self.finish(view, end).map_err(ViewError::Scan)?;
        Ok(AbortedTxn::merged(listed, &missing))
    }

    /// Reads the markers of the stable transactions that are open at `end`, and notes the aborts that the index lacks.
    /// Returns all aborted transactions that were found. Blocks.
    pub(super) fn finish(mut self, view: &LogView, end: Offset) -> Result<Vec<AbortedTxn>, ScanError> {
        self.open.retain(|_, first| view.first_unstable_offset.is_none_or(|unstable| *first < unstable));
        if !self.open.is_empty() {
            self.read_markers(view, end)?;
        }
        self.aborted.sort_unstable_by_key(|txn| txn.last_offset);
        let nth = |txn: &AbortedTxn| view.segment_of(txn.last_offset);
        for of_segment in self.aborted.chunk_by(|a, b| nth(a) == nth(b)) {
            view.segments[nth(&of_segment[0])].note_aborts(of_segment)?;
        }
        Ok(self.aborted)
    }

    /// A long transaction spans many segments, and is open at the end of each. So that their uploads do not read the
    /// later ones again and again, a segment keeps its first markers until the uploads have passed it.
    fn read_markers(&mut self, view: &LogView, from: Offset) -> Result<(), ScanError> {
        let (passed, later) = view.segments.split_at(view.segment_of(from));
        passed.iter().for_each(|segment| segment.health.lock().first_markers = None);
        for (nth, segment) in (passed.len()..).zip(later) {
            let is_whole = from <= segment.base_offset() && nth + 1 < view.segments.len();
            let known = segment.health.lock().first_markers.clone().filter(|_| is_whole);
            if let Some(markers) = known {
                markers.iter().for_each(|(producer_id, marker)| self.end(*producer_id, *marker));
            } else if let Some(markers) = self.read_segment(view, nth, from)?.filter(|_| is_whole) {
                segment.health.lock().first_markers = Some(Arc::new(markers));
            }
            if self.open.is_empty() {
                break;
            }
        }
        Ok(())
    }

    /// `None` if the last open transaction ends in the segment, whose rest is then not read.
    fn read_segment(
        &mut self,
        view: &LogView,
        nth: usize,
        from: Offset,
    ) -> Result<Option<FirstMarkers>, ScanError> {
        let (mut batches, mut markers) = (view.batches(nth, from)?, FirstMarkers::new());
        while let Some((header, marker)) = next_with_marker(&mut batches)? {
            if header.attributes.is_control() {
                let marker = Marker::of(&header, marker);
                markers.entry(header.producer_id).or_insert(marker);
                self.end(header.producer_id, marker);
                if self.open.is_empty() {
                    return Ok(None);
                }
            }
        }
        Ok(Some(markers))
    }
}
