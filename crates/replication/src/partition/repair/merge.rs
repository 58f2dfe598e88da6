//! Combines the batches of this replica with those of a peer.
//!
//! Each replica compacts on its own schedule. Its log is consistent as a whole, but a part of it may not fit into
//! another log:
//!
//! | in the damaged range, the peer has | risk | so before the range is filled |
//! |---|---|---|
//! | removed a tombstone or marker | an earlier value stays here | earlier records that the peer lacks are dropped |
//! | kept a value | its tombstone is gone here | later records that only the peer has are added |

use super::attempt::{Attempt, RepairError};
use super::source::PeerLog;
use common::types::Offset;
use std::collections::BTreeMap;
use std::ops::Range;
use storage::batch::RawBatch;
use storage::log::{DamagedRange, StoredRange};

pub(super) struct Merge<'a> {
    attempt: &'a Attempt,
    pub source: PeerLog<'a>,
    /// The damage within these offsets is filled.
    pub filled: Range<Offset>,
    pub drops_earlier: bool,
    pub adds_later: bool,
    /// `None` unless the log is compacted.
    pub compacted_end: Option<Offset>,
}

impl<'a> Merge<'a> {
    pub fn new(attempt: &'a Attempt, source: PeerLog<'a>) -> Merge<'a> {
        let compacted_end = attempt.replica.compacted_end();
        let (filled, drops_earlier, adds_later) = (0..Offset::MAX, false, false);
        Merge { attempt, source, filled, drops_earlier, adds_later, compacted_end }
    }

    /// Returns whether the peer has a part of `damaged`, and decides whether the rest of the log must be aligned.
    pub async fn plan(&mut self, damaged: &DamagedRange) -> Result<bool, RepairError> {
        let Range { start: mut at, end } = damaged.offsets;
        let (mut has_part, mut is_dense, mut bytes) = (false, true, 0);
        while at < end {
            let (range, _) = self.next(at..end).await?;
            if let Some(found) = &range.batches {
                if self.compacted_end.is_none() {
                    return Ok(true);
                }
                has_part = true;
                is_dense &= has_all_offsets(found, at..range.end);
                bytes += found.iter().map(|batch| batch.bytes.len() as u64).sum::<u64>();
            }
            at = range.end;
        }
        // Compaction only removes records, so two versions of the same size have the same ones.
        let differs = bytes != damaged.bytes || bytes == 0;
        (self.filled, self.drops_earlier, self.adds_later) =
            (damaged.offsets.clone(), differs && !is_dense, differs);
        Ok(has_part)
    }

    /// Whether the merge changes any of these offsets.
    pub async fn changes(&mut self, mut offsets: Range<Offset>) -> Result<bool, RepairError> {
        while !offsets.is_empty() {
            match self.next(offsets.clone()).await? {
                (_, true) => return Ok(true),
                (range, false) => offsets.start = range.end,
            }
        }
        Ok(false)
    }

    /// The new content at the beginning of `offsets`, and whether it differs from the present one.
    pub async fn next(&mut self, offsets: Range<Offset>) -> Result<(StoredRange, bool), RepairError> {
        let at = offsets.start;
        let own = self.attempt.read_own(offsets).await?;
        let is_earlier = at < self.filled.start;
        let needs_peer = match &own.batches {
            None => self.filled.contains(&at),
            Some(_) if is_earlier => self.drops_earlier,
            Some(found) => self.adds_later && !has_all_offsets(found, at..own.end),
        };
        if !needs_peer {
            return Ok((own, false));
        }
        let StoredRange { end, batches: mut theirs } = self.source.read(at..own.end).await?;
        if let Some((theirs, compacted_end)) = theirs.as_mut().zip(self.compacted_end) {
            self.source.drop_forgotten(theirs, compacted_end).await?;
        }
        let Some(mut batches) = own.batches else {
            let range = within(theirs, at..end);
            let is_filled = range.batches.is_some();
            return Ok((range, is_filled));
        };
        batches.retain(|batch| batch.header.base_offset < end);
        let before = record_count(&batches);
        let log = self.source.log();
        match theirs {
            Some(theirs) if is_earlier => batches = intersection(batches, &theirs),
            Some(theirs) => batches = union(batches, theirs),
            // Where the only possible source is damaged too, the logs are taken to be equal.
            None if at < log.start || (self.source.is_last_resort && at < log.end) => {}
            None => return Err(RepairError::Unsuitable(self.source.broker)),
        }
        let differs = record_count(&batches) != before;
        Ok((StoredRange { end, batches: Some(batches) }, differs))
    }
}

/// A batch that extends into this replica's intact offsets cannot be used, so its other offsets remain damaged.
fn within(mut batches: Option<Vec<RawBatch>>, offsets: Range<Offset>) -> StoredRange {
    let excess =
        batches.as_mut().and_then(|found| found.pop_if(|last| last.header.next_offset() > offsets.end));
    match excess.filter(|last| last.header.count > 0).map(|last| last.header.base_offset) {
        Some(end) if end > offsets.start => StoredRange { end, batches },
        Some(_) => StoredRange { end: offsets.end, batches: None },
        None => StoredRange { end: offsets.end, batches },
    }
}

fn record_count(batches: &[RawBatch]) -> i64 {
    batches.iter().map(|batch| i64::from(batch.header.count)).sum()
}

fn has_all_offsets(batches: &[RawBatch], offsets: Range<Offset>) -> bool {
    record_count(batches) == offsets.end - offsets.start
}

/// Compaction keeps the base offset of a batch. Markers and batches without records carry producer state, and stay.
fn intersection(own: Vec<RawBatch>, theirs: &[RawBatch]) -> Vec<RawBatch> {
    let smaller = |own: RawBatch| {
        if own.header.count == 0 || own.header.attributes.is_control() {
            return Some(own);
        }
        let nth =
            theirs.binary_search_by_key(&own.header.base_offset, |batch| batch.header.base_offset).ok()?;
        Some(if theirs[nth].header.count < own.header.count { theirs[nth].clone() } else { own })
    };
    own.into_iter().filter_map(smaller).collect()
}

fn union(own: Vec<RawBatch>, theirs: Vec<RawBatch>) -> Vec<RawBatch> {
    let mut all: BTreeMap<Offset, RawBatch> =
        own.into_iter().map(|own| (own.header.base_offset, own)).collect();
    for batch in theirs {
        if batch.header.count > all.get(&batch.header.base_offset).map_or(0, |own| own.header.count) {
            all.insert(batch.header.base_offset, batch);
        }
    }
    all.into_values().collect()
}
