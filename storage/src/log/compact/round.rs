//! One round: builds the offset map from the dirty segments, then filters all segments up to its end.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use crate::log::append::marker_of;
use crate::log::{MarkerCheck, Offset};
use crate::segment::Segment;

use super::filter::{AbortedTxns, Filter, Kept};
use super::keys::add_keys;
use super::offset_map::OffsetMap;
use super::output::Output;
use super::swap::{Compacted, discard_new_files};
use super::{Compactable, CompactionError, CompactionRules};

/// Called with each number of bytes that was read or written. Returns `false` to stop the round, and may wait to slow
/// it down.
pub type Pace<'a> = &'a mut dyn FnMut(u64) -> bool;

/// Installs the result of a step. An error ends the round.
pub type InstallStep<'a> = &'a mut dyn FnMut(Compacted) -> Result<(), CompactionError>;

impl Compactable {
    /// Writes the compacted segments next to the old ones. `map` is cleared first. If it becomes full, the round covers
    /// fewer records. [`Compacted::install`] replaces the old segments.
    pub fn compact(
        &self,
        rules: &CompactionRules,
        map: &mut OffsetMap,
        pace: Pace<'_>,
    ) -> Result<Compacted, CompactionError> {
        self.run(rules, map, pace, None)
    }

    /// Like [`Self::compact`], but installs about two segments at a time, which frees the space of the old ones.
    /// That requires synced segments: a step removes values whose replacements are in later ones.
    pub fn compact_in_steps(
        &self,
        rules: &CompactionRules,
        map: &mut OffsetMap,
        pace: Pace<'_>,
        install: InstallStep<'_>,
    ) -> Result<(), CompactionError> {
        let is_synced = self.view.synced_end_offset >= self.end();
        let last = self.run(rules, map, pace, if is_synced { Some(&mut *install) } else { None })?;
        install(last)
    }

    /// Returns the last step, which is the only one without `install`.
    fn run(
        &self,
        rules: &CompactionRules,
        map: &mut OffsetMap,
        pace: Pace<'_>,
        mut install: Option<InstallStep<'_>>,
    ) -> Result<Compacted, CompactionError> {
        map.clear();
        let from = if rules.is_first_round { self.view.segments[0].base_offset() } else { self.first_dirty };
        let end = self.fill(from, map, pace)?;
        let count = self.segments().iter().take_while(|segment| segment.base_offset() < end).count();
        let mut filter = Filter {
            rules,
            latest: map,
            end,
            first_dirty: self.first_dirty,
            with_data: BTreeSet::new(),
            purged_end: 0,
        };
        let (mut installed, mut first) = (Vec::new(), 0);
        loop {
            let rewritten = self.rewrite(first..count, &mut filter, install.is_some(), pace);
            let (segments, next) = rewritten.inspect_err(|_| discard_new_files(&self.shared.dir))?;
            let basis = [&installed[..], &self.segments()[first..count]].concat();
            let sources = self.segments()[first..next].to_vec();
            let step_end = end.min(self.view.end_offset_of(next - 1));
            let mut step = Compacted::new(self.shared.clone(), basis, sources, step_end);
            (step.purged_end, step.round_end) = (std::mem::take(&mut filter.purged_end), end);
            installed.extend_from_slice(&segments);
            step.set_segments(segments).inspect_err(|_| step.discard())?;
            match &mut install {
                Some(install) if next < count => install(step)?,
                _ => return Ok(step),
            }
            first = next;
        }
    }

    /// The aborted transactions with batches in the nth segment. They are in its index or a later one, which no step
    /// has replaced yet.
    fn aborted_in(&self, nth: usize) -> Result<AbortedTxns, CompactionError> {
        let (from, below) = (self.view.segments[nth].base_offset(), self.view.end_offset_of(nth));
        Ok(AbortedTxns::new(self.view.aborted_transactions(from, below)?))
    }

    /// Adds the batches from offset `from` on to the map. Returns the offset after the last added record.
    fn fill(&self, from: Offset, map: &mut OffsetMap, pace: Pace<'_>) -> Result<Offset, CompactionError> {
        let mut markers = MarkerCheck::default();
        for nth in 0..self.count {
            if self.view.end_offset_of(nth) <= from {
                continue;
            }
            let mut source = self.view.batches(nth, from)?;
            let aborted = self.aborted_in(nth)?;
            while let Some(batch) = source.next_batch()? {
                proceed(pace, batch.bytes.len())?;
                aborted.check_marker(&batch, &mut markers);
                if let Some(end) = add_keys(map, &batch, self.first_dirty, &aborted)? {
                    return self.confirm_commits(markers, batch.header.next_offset()).map(|()| end);
                }
            }
        }
        self.confirm_commits(markers, self.end()).map(|()| self.end())
    }

    /// Fails if the map has keys of an aborted transaction that the index lacked. The next round knows of it.
    fn confirm_commits(&self, markers: MarkerCheck, end: Offset) -> Result<(), CompactionError> {
        if markers.finish(&self.view, end)?.is_empty() { Ok(()) } else { Err(CompactionError::Outdated) }
    }

    /// Copies the segments at these indexes through the filter, or only the first ones if it `may_end_early`. Returns
    /// the new segments, and the index of the next source.
    fn rewrite(
        &self,
        sources: Range<usize>,
        filter: &mut Filter<'_>,
        may_end_early: bool,
        pace: Pace<'_>,
    ) -> Result<(Vec<Arc<Segment>>, usize), CompactionError> {
        let start = self.view.segments[sources.start].base_offset();
        let mut output = Output::new(self.shared.dir.clone(), filter.rules, start);
        for nth in sources.clone() {
            let (segment, end) = (&self.view.segments[nth], self.view.end_offset_of(nth));
            // The records of an aborted transaction must be replaced together with its entry in a later index.
            if may_end_early && filter.with_data.is_empty() && output.is_full_before(segment, end) {
                return Ok((output.finish()?, nth));
            }
            output.begin_source(segment, end)?;
            let mut source = self.view.batches(nth, segment.base_offset())?;
            let aborted = self.aborted_in(nth)?;
            while let Some(batch) = source.next_batch()? {
                proceed(pace, batch.bytes.len())?;
                match filter.apply(&batch, &aborted)? {
                    Kept::All => output.push(&batch.header, &batch.bytes, marker_of(&batch))?,
                    Kept::Some(rest) => output.push(&rest.header, &rest.to_bytes(), marker_of(&batch))?,
                    Kept::Nothing => output.skip(&batch.header),
                }
            }
        }
        Ok((output.finish()?, sources.end))
    }
}

fn proceed(pace: Pace<'_>, bytes: usize) -> Result<(), CompactionError> {
    if pace(bytes as u64) { Ok(()) } else { Err(CompactionError::Stopped) }
}
