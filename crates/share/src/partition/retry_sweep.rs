//! The order of the retries that are due.
//!
//! Every other poll of retries begins with the fewest attempts, so that a record which has failed once does not wait
//! for those that fail again and again. The others sweep through the offsets, so that new failures starve no record.

use crate::AcquiredRange;
use crate::delivery::NO_RETRY;
use crate::ranges::RangeTree;
use common::types::Offset;
use std::ops::Range;

#[derive(Clone, Debug, Default)]
pub(super) struct RetrySweep {
    has_turn: bool,
    /// The offsets that this sweep has not passed. Later ones belong to the next sweep, so that each sweep ends.
    rest: Range<Offset>,
}

impl RetrySweep {
    /// The record with which the next poll of retries begins.
    pub fn next(&self, ranges: &RangeTree) -> Option<Offset> {
        let fewest = Some(ranges.summary().fewest_attempts).filter(|count| *count < NO_RETRY)?;
        let most = if self.has_turn { NO_RETRY - 1 } else { fewest };
        let first_from = |from: Offset| {
            let from = from.max(ranges.start());
            Some(ranges.next(from, |range| range.fewest_attempts <= most)?.offsets.first.max(from))
        };
        let continued = self.has_turn.then(|| first_from(self.rest.start)).flatten();
        continued.filter(|first| self.rest.contains(first)).or_else(|| first_from(0))
    }

    /// Notes the records of one poll.
    pub fn delivered(&mut self, acquired: &[AcquiredRange], ranges: &RangeTree) {
        let mut retries = acquired.iter().take_while(|range| range.delivery_count > 1);
        let Some(first) = retries.next() else { return };
        self.has_turn = !self.has_turn;
        if self.has_turn {
            return;
        }
        let end = if self.rest.contains(&first.offsets.first) { self.rest.end } else { ranges.end() };
        self.rest = retries.last().unwrap_or(first).offsets.last + 1..end;
    }
}
