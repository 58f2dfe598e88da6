//! No truncation repeats without end, and none removes committed records unless the topic may lose them.

use crate::net::Machine;
use common::types::{LeaderEpoch, TopicPartition};
use replication::partition::replica::Replica;
use replication::partition::table::PartitionTable;
use std::collections::BTreeMap;

/// Power failures, restored disks and repairs also let a log end at an earlier offset, but not this often.
const MAX_REPETITIONS: usize = 10;

#[derive(Default)]
pub struct Truncations {
    /// The log end offsets as last seen.
    ends: BTreeMap<(Machine, TopicPartition), i64>,
    /// How often a log has shrunk to an offset within a leader epoch.
    counts: BTreeMap<(Machine, TopicPartition, LeaderEpoch, i64), usize>,
}

impl Truncations {
    pub fn check(&mut self, node: Machine, replica: &Replica) -> Option<String> {
        let offsets = replica.published_offsets();
        let (epoch, end) = (offsets.leader_epoch, offsets.log_end);
        self.ends.insert((node, replica.id()), end).filter(|earlier| end < *earlier)?;
        let count = self.counts.entry((node, replica.id(), epoch, end)).or_default();
        *count += 1;
        (*count > MAX_REPETITIONS).then(|| {
            format!("{}: node {node} truncates to {end} again and again in epoch {epoch}", replica.name())
        })
    }
}

/// A follower refuses to truncate only if its leader has lost committed records without an unclean election.
pub fn check_conflict(node: Machine, replica: &Replica) -> Option<String> {
    let offset = replica.conflict()?;
    Some(format!("{}: node {node} is in conflict with its leader from offset {offset} on", replica.name()))
}

/// A node reports lost records only after an unclean election, or if all replicas have lost writes.
pub fn check_losses(node: Machine, table: &PartitionTable, lossy_topics: &[&str]) -> Option<String> {
    table.data_losses().all().into_iter().find_map(|loss| {
        let replica = table.get(loss.partition).ok().filter(|it| !lossy_topics.contains(&&**it.topic()))?;
        Some(format!(
            "{}: node {node} has truncated the committed offsets {:?}",
            replica.name(),
            loss.offsets
        ))
    })
}
