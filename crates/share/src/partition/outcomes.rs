//! Counts records by outcome. The counts include unwritten changes, so they agree with the state of the next write.

use super::SharePartition;
use crate::delivery::{Delivery, DeliveryState};
use crate::limits::ShareLimits;
use common::types::ShareOutcomes;

#[derive(Default)]
pub struct OutcomeTally {
    outcomes: ShareOutcomes,
    /// The number of filtered records when the state was loaded, or the filter changed.
    filtered_before: i64,
    /// A record has passed the filter since then.
    has_match: bool,
}

impl OutcomeTally {
    pub fn changed(&mut self, records: i64, from: Delivery, to: Delivery, limits: ShareLimits) {
        let outcomes = &mut self.outcomes;
        let has_expired = from.is_acquirable() && to.is_given_up();
        if has_expired {
            outcomes.expired += records;
        }
        self.has_match |= has_expired || to.state == DeliveryState::Acquired;
        let (outcome, change) = match (from.is_finished(), to.is_finished()) {
            (false, true) => (to.state, records),
            // The write of an acknowledgement has failed.
            (true, false) if from.member.is_some() => (from.state, -records),
            (true, false) => return outcomes.redriven += records,
            _ => return,
        };
        let awaited_letter = matches!(from.state, DeliveryState::Archiving(_));
        *match outcome {
            DeliveryState::Acknowledged => &mut outcomes.accepted,
            DeliveryState::Dropped => &mut outcomes.dropped,
            _ if awaited_letter && limits.has_dead_letter_topic => &mut outcomes.dead_lettered,
            _ if awaited_letter => &mut outcomes.dropped,
            _ if limits.has_filter && from.member.is_none() => &mut outcomes.filtered,
            _ => &mut outcomes.skipped,
        } += change;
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
    pub fn count_from(&mut self, outcomes: ShareOutcomes) {
        self.tally = OutcomeTally { outcomes, filtered_before: outcomes.filtered, has_match: false };
    }

    pub fn outcomes(&self) -> ShareOutcomes {
        self.tally.outcomes
    }

    pub fn filter_changed(&mut self) {
        self.count_from(self.tally.outcomes);
    }

    /// The records that the filter has excluded since it was set or loaded. `None` once it has matched one.
    pub fn unmatched_records(&self) -> Option<i64> {
        (!self.tally.has_match).then(|| self.tally.outcomes.filtered - self.tally.filtered_before)
    }
}
