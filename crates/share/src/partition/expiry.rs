//! Records that expire while no member fetches them.

use super::SharePartition;
use crate::delivery::{DeadLetterReason, DeliveryState};
use crate::offsets::OffsetRange;
use common::types::Offset;

impl SharePartition {
    /// The first record in the log that waits for a member. `None` while records cannot be given up.
    pub fn oldest_available(&self) -> Option<Offset> {
        let from = self.ranges.start().max(self.log_start);
        let found = self.ranges.next(from, |range| range.has_acquirable)?;
        let first = found.offsets.first.max(from);
        (self.writes.has_start && !self.waits_for_dead_letters() && !self.would_fragment(first))
            .then_some(first)
    }

    /// Gives up the available records among `offsets`, except the `skipped` ones, which no member would have received.
    /// These are in the order of their first offsets.
    ///
    /// Stops at the limit of ranges: records expire faster than their dead letters are written, and each skipped one
    /// between them is a range until then.
    pub fn expire_records(&mut self, offsets: OffsetRange, skipped: &[OffsetRange]) {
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
