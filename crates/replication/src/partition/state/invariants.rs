//! The invariants of a replica's state, which debug builds assert after each change.

use super::{LogOffsets, State};
use common::types::BrokerId;

impl State {
    pub(super) fn assert_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let LogOffsets { log_start, log_end, promised_end } = self.extent;
        // A log that has failed during a truncation can start above its end.
        let log = log_start..=log_end.max(log_start);
        assert!(log.contains(&self.high_watermark), "the high watermark is outside the log: {self:?}");
        assert!(promised_end <= log_end, "the replica acknowledges records that it lacks: {self:?}");
        let is_other_replica = |id: &BrokerId| *id != self.me && self.assignment.replicas.contains(id);
        assert!(self.followers.keys().all(is_other_replica), "a follower has no replica: {self:?}");
        if let Some(pending) = &self.pending {
            let (change, known) = (&pending.change, &self.assignment);
            let is_current =
                change.leader_epoch == known.leader_epoch && change.partition_epoch == known.partition_epoch;
            assert!(is_current || self.has_resigned(), "a decided ISR change is still pending: {self:?}");
            assert!(change.members().any(|id| id == self.me), "the proposed ISR lacks the leader: {self:?}");
        }
    }

    /// Asserts that the leader was entitled to raise the high watermark to its present value.
    pub(super) fn assert_committed(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        if self.check_in_sync().is_ok() {
            let proposed = self.pending.iter().flat_map(|pending| &pending.members);
            let mut maximal_isr = self.assignment.isr.iter().chain(proposed);
            let is_replicated = maximal_isr.all(|id| self.acknowledged_end(*id) >= self.high_watermark);
            assert!(is_replicated, "an in-sync replica lacks committed records: {self:?}");
        } else {
            let is_inherited = self.high_watermark <= self.epoch_start;
            assert!(is_inherited, "new records were committed below min.insync.replicas: {self:?}");
        }
    }
}
