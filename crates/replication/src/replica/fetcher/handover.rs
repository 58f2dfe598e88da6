//! Moves a partition that has left the ISR to the catch-up fetcher, and back once it has returned.

use crate::partition::replica::Replica;
use crate::replica::fetchers::FetcherSlot;
use crate::replica::leader_connection::LeaderConnections;
use common::types::{LeaderEpoch, TopicPartition};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A replica that returns to the ISR within this time keeps its connection. Each handover to a streaming fetcher
/// restarts the stream, so the partitions of this time move together.
const HANDOVER_DELAY: Duration = Duration::from_secs(2);

pub(super) struct Handover<L> {
    slot: FetcherSlot<L>,
    /// Partitions that belong to the fetcher's counterpart.
    leaving: BTreeSet<TopicPartition>,
    /// Set while there are any.
    due: Option<Instant>,
}

impl<L: LeaderConnections> Handover<L> {
    pub fn new(slot: FetcherSlot<L>) -> Handover<L> {
        Handover { slot, leaving: BTreeSet::new(), due: None }
    }

    pub(crate) fn has_only_replicas_in_sync(&self) -> bool {
        !self.slot.is_catch_up() && self.leaving.is_empty()
    }

    /// Call this for each new or dirty partition: a change of the ISR makes it dirty.
    pub fn check(&mut self, replica: &Replica) {
        if replica.is_in_sync() != self.slot.is_catch_up() {
            return self.remove(replica.id());
        }
        self.leaving.insert(replica.id());
        self.due.get_or_insert_with(|| Instant::now() + HANDOVER_DELAY);
    }

    pub fn remove(&mut self, id: TopicPartition) {
        if self.leaving.remove(&id) && self.leaving.is_empty() {
            self.due = None;
        }
    }

    /// Hands over the partitions that are due and `ready`, and returns them. `has_commands` is that of
    /// [`FetcherSlot::hand_over`].
    pub(crate) fn run_if_due(
        &self,
        ready: impl Fn(&TopicPartition) -> Option<(Arc<Replica>, LeaderEpoch)>,
        has_commands: impl FnOnce() -> bool,
    ) -> Vec<TopicPartition> {
        if self.due.is_none_or(|due| Instant::now() < due) {
            return vec![];
        }
        let partitions = Vec::from_iter(self.leaving.iter().filter_map(ready));
        let ids = Vec::from_iter(partitions.iter().map(|(replica, _)| replica.id()));
        if self.slot.hand_over(partitions, has_commands) { ids } else { vec![] }
    }
}
