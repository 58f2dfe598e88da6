//! Records that expire while no member fetches them.

use super::SharePartition;
use crate::delivery::{DeadLetterReason, DeliveryState};
use crate::offsets::OffsetRange;
use common::types::{Mono, Offset};

impl SharePartition {
    /// The first record in the log that waits for a member. `None` while records cannot be given up.
    pub(crate) fn oldest_available(&self) -> Option<Offset> {
        let from = self.ranges.start().max(self.log_start);
        let found = self.ranges.next(from, |range| range.has_acquirable)?;
        let first = found.offsets.first.max(from);
        let can_give_up = self.writes.has_start && !self.waits_for_dead_letters();
        (can_give_up && !self.would_fragment(first) && first < self.expiry_end()).then_some(first)
    }

    /// In an ordered group, the records behind a locked or waiting one can have its key. They expire after it, or when
    /// it is their turn to be delivered.
    fn expiry_end(&self) -> Offset {
        let waiting = self.ranges.next(self.ranges.start(), |it| it.wait_end < Mono::MAX || it.members != 0);
        waiting.filter(|_| self.is_ordered()).map_or(Offset::MAX, |range| range.offsets.first)
    }

    /// Gives up the available records among `offsets`, except the `skipped` ones, which no member would have received.
    /// These are in the order of their first offsets.
    ///
    /// Stops at the limit of ranges: records expire faster than their dead letters are written, and each skipped one
    /// between them is a range until then.
    pub fn expire_records(&mut self, offsets: OffsetRange, skipped: &[OffsetRange]) {
        let offsets = OffsetRange { last: offsets.last.min(self.expiry_end() - 1), ..offsets };
        let (expired, mut next) = (self.limits.after_failure(DeadLetterReason::Expired), offsets.first);
        for skipped in skipped.iter().filter_map(|skipped| skipped.overlap(offsets)) {
            self.end_available(OffsetRange { first: next, last: skipped.first - 1 }, expired);
            self.end_available(skipped, DeliveryState::Archived);
            next = next.max(skipped.last + 1);
            if self.would_fragment(next) {
                return;
            }
        }
        self.end_available(OffsetRange { first: next, ..offsets }, expired);
    }
}
