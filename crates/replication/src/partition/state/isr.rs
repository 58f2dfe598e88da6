//! An ISR change that the leader has proposed, and the controller has not answered.
//!
//! ```text
//!   propose ──► pending ──┬─ accepted ───────────────────────► committed, with the partition epoch in the answer
//!                         ├─ image with a higher partition epoch ► obsolete: the ISR is that of the image
//!                         ├─ rejected, every attempt answered ──► dropped
//!                         └─ timeout ──► proposed again; a rejection settles it only with a new partition epoch
//! ```
//! While it is pending, the high watermark waits for the members of both ISRs: the next leader may come from either.

use super::State;
use common::types::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch};

/// An ISR proposed to the controller (AlterPartition).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrChange {
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch on which it is based.
    pub partition_epoch: PartitionEpoch,
    /// The members with their broker epochs as known to the leader (KIP-903), in order of preference.
    pub isr: Vec<(BrokerId, BrokerEpoch)>,
}

/// The reason why a replica has left or joined the ISR. `lag` has the rules for the first three.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum IsrReason {
    Silent,
    Lagging,
    Slower,
    /// The controller has removed it, or would refuse it.
    Unavailable,
    Reassigned,
    CaughtUp,
}

#[derive(Clone, Debug)]
pub(super) struct PendingIsrChange {
    pub change: IsrChange,
    /// The members of the first proposal, which the controller may still accept.
    pub members: Vec<BrokerId>,
    /// At least one attempt was not answered.
    pub has_unanswered: bool,
}

impl IsrChange {
    pub(super) fn members(&self) -> impl Iterator<Item = BrokerId> {
        self.isr.iter().map(|(member, _)| *member)
    }
}

impl PendingIsrChange {
    pub fn new(change: IsrChange) -> PendingIsrChange {
        PendingIsrChange { members: change.members().collect(), change, has_unanswered: false }
    }
}

impl State {
    /// The replicas that have left or joined the ISR under this leader since the last call.
    pub(crate) fn take_isr_events(&mut self) -> Vec<(BrokerId, IsrReason)> {
        std::mem::take(&mut self.isr_events)
    }

    pub(crate) fn has_isr_events(&self) -> bool {
        !self.isr_events.is_empty()
    }

    pub(super) fn record_isr_events(&mut self, before: &[BrokerId]) {
        // A replica without a role had no ISR.
        if !self.leads() || before.is_empty() {
            return;
        }
        let assignment = &self.assignment;
        let reason = |id| match self.followers.get(id).and_then(|follower| follower.removed_for) {
            _ if !assignment.replicas.contains(id) => IsrReason::Reassigned,
            Some(reason) if assignment.epochs.contains_key(id) => reason,
            _ => IsrReason::Unavailable,
        };
        let left = before.iter().filter(|id| !assignment.isr.contains(id)).map(|id| (*id, reason(id)));
        let joined = assignment.isr.iter().filter(|id| !before.contains(id) && **id != self.me);
        self.isr_events.extend(left.chain(joined.map(|id| (*id, IsrReason::CaughtUp))));
    }
}
