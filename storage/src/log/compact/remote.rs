//! A round over batches that the caller reads and writes, for logs in object storage.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::batch::RawBatch;
use crate::index::AbortedTxn;
use crate::log::{MarkerCheck, Offset};

use super::filter::{AbortedTxns, Filter, Kept, emptied};
use super::keys::add_keys;
use super::{CompactionError, CompactionRules, OffsetMap};

/// First indexes the dirty batches, and then filters all batches from the start of the log, both in order. If an
/// earlier release may have run the previous round, the clean batches must be indexed too.
pub struct BatchCompactor {
    rules: CompactionRules,
    latest: OffsetMap,
    dirty: Range<Offset>,
    aborted: AbortedTxns,
    with_data: BTreeSet<i64>,
    markers: MarkerCheck,
    /// The aborted transactions that only their markers have revealed.
    unlisted: Vec<AbortedTxn>,
}

impl BatchCompactor {
    pub fn new(rules: CompactionRules, latest: OffsetMap, dirty: Range<Offset>) -> BatchCompactor {
        let aborted = AbortedTxns::new(vec![]);
        let (with_data, markers, unlisted) = Default::default();
        BatchCompactor { rules, latest, dirty, aborted, with_data, markers, unlisted }
    }

    /// The end of the round. It falls when the map becomes full.
    pub fn end(&self) -> Offset {
        self.dirty.end
    }

    /// Sets the aborted transactions that overlap the next batches.
    pub fn set_aborted(&mut self, aborted: Vec<AbortedTxn>) {
        self.aborted = AbortedTxns::new(self.all_aborted(aborted));
    }

    /// Adds the aborted transactions that the round has found.
    pub fn all_aborted(&self, listed: Vec<AbortedTxn>) -> Vec<AbortedTxn> {
        AbortedTxn::merged(listed, &self.unlisted)
    }

    pub fn index(&mut self, batch: &RawBatch) -> Result<(), CompactionError> {
        let is_in_round = batch.header.base_offset < self.dirty.end;
        if is_in_round || batch.header.attributes.is_control() {
            self.aborted.check_marker(batch, &mut self.markers);
        }
        if is_in_round && let Some(end) = add_keys(&mut self.latest, batch, self.dirty.start, &self.aborted)?
        {
            self.dirty.end = end;
        }
        Ok(())
    }

    /// Whether the batches after the end of the round must be indexed too, for the markers of its transactions.
    pub fn awaits_markers(&self) -> bool {
        self.markers.first_open().is_some()
    }

    /// Returns the indexed transactions that were aborted although they were not listed. If there are any, all batches
    /// must be indexed again.
    pub fn finish_index(&mut self) -> Vec<AbortedTxn> {
        let mut found = std::mem::take(&mut self.markers).take_aborted();
        found.retain(|txn| !txn.is_listed_in(&self.unlisted));
        if !found.is_empty() {
            self.unlisted = self.all_aborted(found.clone());
            self.latest.clear();
        }
        found
    }

    /// The part of the batch that stays. One that ends at `segment_end` always does, if necessary without records,
    /// so that consumers reach that offset.
    pub fn filter(
        &mut self,
        batch: RawBatch,
        segment_end: Offset,
    ) -> Result<Option<RawBatch>, CompactionError> {
        let mut filter = Filter {
            // The object store has only one copy.
            first_dirty: Offset::MAX,
            rules: &self.rules,
            latest: &self.latest,
            end: self.dirty.end,
            with_data: std::mem::take(&mut self.with_data),
            purged_end: 0,
        };
        let kept = filter.apply(&batch, &self.aborted)?;
        self.with_data = filter.with_data;
        let rest = match kept {
            Kept::All => return Ok(Some(batch)),
            Kept::Some(rest) => rest,
            Kept::Nothing if batch.header.next_offset() < segment_end => return Ok(None),
            Kept::Nothing => emptied(&batch.header)?,
        };
        Ok(Some(RawBatch { header: rest.header, bytes: rest.to_bytes() }))
    }
}
