//! Counts records by outcome. The counts include unwritten changes, so they agree with the state of the next write.

use super::SharePartition;
use crate::delivery::{Delivery, DeliveryState};
use crate::limits::ShareLimits;
use common::types::ShareOutcomes;

#[derive(Default)]
pub(crate) struct OutcomeTally {
    outcomes: ShareOutcomes,
    /// The number of filtered records when the state was loaded, or the filter changed.
    filtered_before: i64,
    /// A record has passed the filter since then.
    has_match: bool,
}

impl OutcomeTally {
    /// Counts records whose delivery has changed.
    pub fn changed(&mut self, records: i64, from: Delivery, to: Delivery, limits: ShareLimits) {
        // Only a time to live gives up a record that no member holds.
        let has_expired = from.is_acquirable() && to.is_given_up();
        if has_expired {
            self.outcomes.expired += records;
        }
        if has_expired || to.state == DeliveryState::Acquired {
            self.has_match = true;
        }
        if from.is_finished() == to.is_finished() {
            return;
        }
        if to.is_finished() {
            *self.counter(to.state, from, limits) += records;
        } else if from.member.is_some() {
            // The write of an acknowledgement has failed, so its outcome no longer counts.
            *self.counter(from.state, from, limits) -= records;
        } else {
            self.outcomes.redriven += records;
        }
    }

    /// The counter for records that have finished in `state`. `from` is their delivery before the change.
    fn counter(&mut self, state: DeliveryState, from: Delivery, limits: ShareLimits) -> &mut i64 {
        if state == DeliveryState::Acknowledged {
            return &mut self.outcomes.accepted;
        }
        if state == DeliveryState::Dropped {
            return &mut self.outcomes.dropped;
        }
        if matches!(from.state, DeliveryState::Archiving(_)) {
            if limits.has_dead_letter_topic {
                return &mut self.outcomes.dead_lettered;
            }
            // The group has lost its dead-letter topic while the records waited for it.
            return &mut self.outcomes.dropped;
        }
        if limits.has_filter && from.member.is_none() {
            return &mut self.outcomes.filtered;
        }
        &mut self.outcomes.skipped
    }

    /// The start offset has passed these records. Unless they are finished, the log has deleted them.
    pub fn passed(&mut self, records: i64, delivery: Delivery) {
        if !delivery.is_finished() {
            self.outcomes.skipped += records;
        }
    }
}

impl SharePartition {
    /// Continues the count of a state that was just loaded.
    pub(crate) fn count_from(&mut self, outcomes: ShareOutcomes) {
        self.tally = OutcomeTally { outcomes, filtered_before: outcomes.filtered, has_match: false };
    }

    pub fn outcomes(&self) -> ShareOutcomes {
        self.tally.outcomes
    }

    /// Begins the count of unmatched records anew.
    pub(crate) fn filter_changed(&mut self) {
        self.count_from(self.tally.outcomes);
    }

    /// The records that the filter has excluded since it was set or loaded. `None` once it has matched one.
    pub(crate) fn unmatched_records(&self) -> Option<i64> {
        if self.tally.has_match {
            return None;
        }
        Some(self.tally.outcomes.filtered - self.tally.filtered_before)
    }
}
