//! The durable state of automatic balancing.

use super::{PartitionImage, ReplicaPlacement};
use common::types::{BrokerId, TopicPartition};
use placement::MoveReason;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BalancerState {
    pub is_paused: bool,
    /// These brokers are emptied, and receive new partitions only if there are too few others.
    pub draining: BTreeSet<BrokerId>,
    /// The running moves. Every other reassignment is a manual one.
    pub moves: BTreeMap<TopicPartition, BalancerMove>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BalancerMove {
    pub from: Vec<BrokerId>,
    pub to: Vec<BrokerId>,
    /// The brokers and log directories that receive the records.
    pub copies: Vec<ReplicaPlacement>,
    pub reason: MoveReason,
}

impl BalancerState {
    pub fn copies_to(&self, at: TopicPartition, broker: BrokerId) -> bool {
        self.moves.get(&at).is_some_and(|running| running.copies.iter().any(|copy| copy.broker == broker))
    }
}

impl BalancerMove {
    /// The destination, if the move is between the log directories of one broker.
    pub fn within_broker(&self) -> Option<ReplicaPlacement> {
        self.copies.first().copied().filter(|_| self.from == self.to)
    }

    pub fn is_complete(&self, partition: &PartitionImage) -> bool {
        !partition.is_reassigning()
            && self.within_broker().is_none_or(|copy| partition.replicas.contains(&copy))
    }
}
