//! Positions of the most recent batches of the active segment. Readers at the end of the log need neither index nor
//! disk.

use std::collections::VecDeque;

use crate::log::Offset;
use crate::sync::Mutex;

/// Number of batches: enough for followers and consumers with a small lag.
const RECENT_BATCHES: usize = 32;

#[derive(Debug, Default)]
pub(crate) struct Recent {
    batches: Mutex<VecDeque<BatchPosition>>,
}

#[derive(Clone, Copy, Debug)]
struct BatchPosition {
    base_offset: Offset,
    last_offset: Offset,
    at: u64,
}

impl Recent {
    /// Returns the offset after the previous batch, if it is known.
    pub fn push(&self, base_offset: Offset, last_offset: Offset, at: u64) -> Option<Offset> {
        let mut batches = self.batches.lock();
        let previous_end = batches.back().map(|batch| batch.last_offset + 1);
        if batches.len() == RECENT_BATCHES {
            batches.pop_front();
        }
        batches.push_back(BatchPosition { base_offset, last_offset, at });
        previous_end
    }

    /// The position of the first batch that contains `offset` or a later one. `None` if the batch may be older than the
    /// known ones.
    pub fn find(&self, offset: Offset) -> Option<u64> {
        let batches = self.batches.lock();
        if batches.front().is_none_or(|oldest| offset < oldest.base_offset) {
            return None;
        }
        let at = batches.partition_point(|batch| batch.last_offset < offset);
        batches.get(at).map(|batch| batch.at)
    }

    /// The last known batch boundary at or below byte `limit`.
    pub(crate) fn boundary(&self, limit: u64) -> Option<u64> {
        let batches = self.batches.lock();
        let above = batches.partition_point(|batch| batch.at <= limit);
        batches.get(above.checked_sub(1)?).map(|batch| batch.at)
    }

    pub fn clear(&self) {
        *self.batches.lock() = VecDeque::new();
    }
}
