//! The deliveries that a leader derives from the stored state.

use super::SharePartition;
use crate::delivery::{DeadLetterReason, Delivery, DeliveryState};
use crate::limits::ShareLimits;
use crate::offsets::OffsetRange;
use common::types::{Mono, ShareStateBatch, StoredDeliveryState};

impl SharePartition {
    /// Begins the back-offs anew after a change of the leader, because their ends are not stored. Otherwise a few
    /// changes would use up all attempts of a record.
    pub fn restart_backoffs(&mut self, now: Mono) {
        let (limits, delivered) = (self.limits, OffsetRange { first: 0, last: self.ranges.end() - 1 });
        if let Some(offsets) = delivered.starting_at(self.ranges.start()) {
            self.update(offsets, |old| if old.count > 0 { old.backing_off(limits, now) } else { old });
        }
    }
}

pub fn loaded(batch: ShareStateBatch, limits: ShareLimits) -> Delivery {
    let state = match batch.state {
        StoredDeliveryState::Available => DeliveryState::Available,
        StoredDeliveryState::Acknowledged | StoredDeliveryState::Archived => return Delivery::FINISHED,
        StoredDeliveryState::Archiving if batch.delivery_count >= limits.delivery_count => {
            DeliveryState::Archiving(DeadLetterReason::DeliveryLimit)
        }
        StoredDeliveryState::Archiving if batch.delivery_count == 0 => {
            DeliveryState::Archiving(DeadLetterReason::Expired)
        }
        // The reason is not saved. Most records that were delivered before, and given up early, were rejected.
        StoredDeliveryState::Archiving => DeliveryState::Archiving(DeadLetterReason::Rejected),
    };
    Delivery::saved(state, batch.delivery_count)
}
