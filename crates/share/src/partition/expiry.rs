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
        (self.writes.has_start && !self.waits_for_dead_letters()).then_some(found.offsets.first.max(from))
    }

    /// Gives up the available records among `offsets`, except the `skipped` ones, which no member would have received.
    pub fn expire_records(&mut self, offsets: OffsetRange, skipped: &[OffsetRange]) {
        for skipped in skipped.iter().filter_map(|skipped| skipped.overlap(offsets)) {
            self.end_available(skipped, DeliveryState::Archived);
        }
        self.end_available(offsets, self.limits.after_failure(DeadLetterReason::Expired));
    }
}
