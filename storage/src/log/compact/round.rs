//! One round: builds the offset map from the dirty segments, then filters all segments up to its end.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::log::Offset;
use crate::log::append::marker_of;
use crate::segment::Segment;

use super::filter::{AbortedTxns, Filter, Kept};
use super::keys::add_keys;
use super::offset_map::OffsetMap;
use super::output::Output;
use super::swap::Compacted;
use super::{Compactable, CompactionError, CompactionRules};

/// Called with each number of bytes that was read or written. Returns `false` to stop the round, and may wait to slow
/// it down.
pub type Pace<'a> = &'a mut dyn FnMut(u64) -> bool;

impl Compactable {
    /// Writes the compacted segments next to the old ones. `map` is cleared first. If it becomes full, the round covers
    /// fewer records. [`Compacted::install`] replaces the old segments.
    pub fn compact(
        &self,
        rules: &CompactionRules,
        map: &mut OffsetMap,
        pace: Pace<'_>,
    ) -> Result<Compacted, CompactionError> {
        let aborted = AbortedTxns::new(
            self.view.aborted_transactions(self.view.segments[0].base_offset(), self.end())?,
        );
        map.clear();
        let from = if rules.is_first_round { self.view.segments[0].base_offset() } else { self.first_dirty };
        let end = self.fill(from, map, &aborted, pace)?;
        let count = self.segments().iter().take_while(|segment| segment.base_offset() < end).count();
        let mut compacted = Compacted::new(self.shared.clone(), self.segments()[..count].to_vec(), end);
        let filter = Filter { rules, latest: map, end, aborted: &aborted, with_data: BTreeSet::new() };
        match self.rewrite(count, filter, rules, pace) {
            Ok(segments) => compacted.set_segments(segments)?,
            Err(error) => {
                compacted.discard();
                return Err(error);
            }
        }
        Ok(compacted)
    }

    /// Adds the batches from offset `from` on to the map. Returns the offset after the last added record.
    fn fill(
        &self,
        from: Offset,
        map: &mut OffsetMap,
        aborted: &AbortedTxns,
        pace: Pace<'_>,
    ) -> Result<Offset, CompactionError> {
        for nth in 0..self.count {
            if self.view.end_offset_of(nth) <= from {
                continue;
            }
            let mut source = self.view.batches(nth, from)?;
            while let Some(batch) = source.next_batch()? {
                proceed(pace, batch.bytes.len())?;
                if let Some(end) = add_keys(map, &batch, self.first_dirty, aborted)? {
                    return Ok(end);
                }
            }
        }
        Ok(self.end())
    }

    /// Copies the first `count` segments through the filter. Returns the new segments.
    fn rewrite(
        &self,
        count: usize,
        mut filter: Filter<'_>,
        rules: &CompactionRules,
        pace: Pace<'_>,
    ) -> Result<Vec<Arc<Segment>>, CompactionError> {
        let start = self.view.segments[0].base_offset();
        let mut output = Output::new(self.shared.dir.clone(), rules, start);
        for (nth, segment) in self.segments()[..count].iter().enumerate() {
            output.begin_source(segment, self.view.end_offset_of(nth))?;
            let mut source = self.view.batches(nth, segment.base_offset())?;
            while let Some(batch) = source.next_batch()? {
                proceed(pace, batch.bytes.len())?;
                match filter.apply(&batch)? {
                    Kept::All => output.push(&batch.header, &batch.bytes, marker_of(&batch))?,
                    Kept::Some(rest) => output.push(&rest.header, &rest.to_bytes(), marker_of(&batch))?,
                    Kept::Nothing => output.skip(&batch.header),
                }
            }
        }
        output.finish()
    }
}

fn proceed(pace: Pace<'_>, bytes: usize) -> Result<(), CompactionError> {
    if pace(bytes as u64) { Ok(()) } else { Err(CompactionError::Stopped) }
}
