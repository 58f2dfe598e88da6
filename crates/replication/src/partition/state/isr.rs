//! An ISR change that the leader has proposed, and the controller has not answered.
//!
//! ```text
//!   propose ──► pending ──┬─ accepted ───────────────────────► committed, with the partition epoch in the answer
//!                         ├─ image with a higher partition epoch ► obsolete: the ISR is that of the image
//!                         ├─ rejected, every attempt answered ──► dropped
//!                         └─ timeout ──► proposed again; a rejection settles it only with a new partition epoch
//! ```
//! While it is pending, the high watermark waits for the members of both ISRs: the next leader may come from either.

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
