//! Repairs damaged replicas from the other replicas of their partitions.
//!
//! ```text
//!   failed check ─► inspect the segment ─► read the damaged offsets from a peer ─► write a new segment ─► swap it in
//!                                              └─ no peer has them: reads fail until the loss is accepted
//! ```
//! A damaged replica keeps its role and all its intact records, because it may be the only source for another one.
//!
//! - `task`: runs attempts for each damaged replica, and hands over leaderships
//! - `attempt`: the steps of one attempt
//! - `source`: reads of another replica
//! - `merge`: combines the batches of both replicas

mod attempt;
mod merge;
mod source;
mod task;
#[cfg(test)]
mod tests;

pub use task::{RepairContext, run};

use super::replica::Replica;
use common::seam::Clock;
use common::types::{BrokerId, Offset, TopicPartition, Uuid, Wall};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use storage::index::AbortedTxn;
use storage::log::{DamageEvent, Finding, LogError};
use storage::sync::Mutex;
use tokio::sync::Notify;
use transport::wire::integrity::LossConsent;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedReplica {
    pub id: TopicPartition,
    pub topic: Arc<str>,
    /// Empty if only indexes are damaged, and before the inspection.
    pub ranges: Vec<Range<Offset>>,
    pub cause: String,
    pub state: RepairState,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RepairState {
    Repairing,
    /// Only these replicas, which are unavailable, may have the records.
    Waiting(Vec<BrokerId>),
    /// Only these out-of-sync replicas store the offsets, and nothing proves that their records belong in this log.
    Unverified(Vec<BrokerId>),
    /// The attempt is repeated.
    Failed(String),
    /// No replica has the records.
    Lost,
}

/// Counters since the start of the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepairTotals {
    pub detected: u64,
    /// Replaced files. A segment and its indexes count as one.
    pub repaired: u64,
    /// Bytes of the batches that other replicas have sent.
    pub copied_bytes: u64,
    pub lost_offsets: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastRepair {
    pub topic: Arc<str>,
    pub partition: i32,
    pub time: Wall,
}

/// The repairs of this broker. Its lock is never held during disk I/O.
#[derive(Debug, Default)]
pub struct ReplicaRepairs {
    state: Mutex<State>,
    has_requests: Notify,
}

#[derive(Debug, Default)]
struct State {
    requests: Requests,
    damaged: BTreeMap<TopicPartition, DamagedReplica>,
    accepted: BTreeMap<TopicPartition, LossConsent>,
    totals: RepairTotals,
    last_repair: Option<LastRepair>,
    /// When the index of each partition, by topic, last gained aborted transactions.
    added_aborts: BTreeMap<(Arc<str>, i32), Wall>,
    checked_dirs: BTreeSet<Uuid>,
}

/// New work for the task.
#[derive(Debug, Default)]
struct Requests {
    attempts: BTreeSet<TopicPartition>,
    /// One entry for each segment with newly found unreadable blocks.
    unreadable: Vec<TopicPartition>,
    /// Followers that have rejected a batch of their leader.
    rejected: BTreeSet<TopicPartition>,
}

impl ReplicaRepairs {
    pub fn damaged(&self) -> Vec<DamagedReplica> {
        self.state.lock().damaged.values().cloned().collect()
    }

    pub fn totals(&self) -> RepairTotals {
        self.state.lock().totals
    }

    pub fn last_repair(&self) -> Option<LastRepair> {
        self.state.lock().last_repair.clone()
    }

    /// The replicas whose indexes have gained aborted transactions since `time`, by topic and partition.
    pub fn added_aborts_since(&self, time: Wall) -> Vec<(Arc<str>, i32)> {
        let added = &mut self.state.lock().added_aborts;
        added.retain(|_, at| *at >= time);
        added.keys().cloned().collect()
    }

    /// Stores the aborted transactions that an index lacks. That is no sign of a failing disk, so it does not count as
    /// a repair. Blocks.
    pub fn add_missing_aborts(&self, replica: &Replica) -> Result<(), LogError> {
        if !replica.reader().view().has_missing_aborts() {
            return Ok(());
        }
        let mut added = vec![];
        let stored = replica.change_for_repair(&mut |log| log.add_missing_aborts(&mut added));
        self.report_aborts(replica, &added);
        if !added.is_empty() {
            replica.tiering().compare_aborts();
        }
        stored
    }

    /// Reports transactions that an index or an object of the partition has lacked.
    pub(super) fn report_aborts(&self, replica: &Replica, aborted: &[AbortedTxn]) {
        let from = aborted.iter().map(|txn| txn.first_offset).min();
        let Some((from, to)) = from.zip(aborted.iter().map(|txn| txn.last_offset).max()) else { return };
        tracing::warn!(
            partition = %replica.name(), transactions = aborted.len(), from, to,
            "found aborted transactions that counted as committed"
        );
        let name = (replica.topic().clone(), replica.id().partition);
        self.state.lock().added_aborts.insert(name, Clock::wall());
    }

    /// The indexes in this log directory are known to be complete: the check after an upgrade has ended.
    pub fn set_checked(&self, dir: Uuid) {
        self.state.lock().checked_dirs.insert(dir);
    }

    pub(super) fn is_checked(&self, dir: Uuid) -> bool {
        self.state.lock().checked_dirs.contains(&dir)
    }

    /// Counts a damaged file that needed no other replica.
    pub(crate) fn count_rebuilt_file(&self) {
        let totals = &mut self.state.lock().totals;
        totals.detected += 1;
        totals.repaired += 1;
    }

    /// The accepted offsets that one more attempt does not recover become a gap.
    pub fn accept_loss(&self, id: TopicPartition, consent: LossConsent) {
        self.state.lock().accepted.insert(id, consent);
        self.request(|requests| _ = requests.attempts.insert(id));
    }

    /// Has the leader verify the batch at this follower's log end. The network can damage bytes too.
    pub(crate) fn report_rejected_batch(&self, id: TopicPartition) {
        self.request(|requests| _ = requests.rejected.insert(id));
    }

    /// Subscribes to the damage of a replica in the table.
    pub(super) fn watch(self: &Arc<Self>, replica: &Replica) {
        let (repairs, id, topic) = (self.clone(), replica.id(), replica.topic().clone());
        replica.reader().on_damage(Box::new(move |event| match event {
            DamageEvent::NeedsRepair => repairs.request(|requests| _ = requests.attempts.insert(id)),
            DamageEvent::Unreadable => repairs.request(|requests| requests.unreadable.push(id)),
            DamageEvent::Rebuilt(Finding { file, cause, .. }) => {
                tracing::warn!(partition = %format_args!("{topic}-{}", id.partition), %file, %cause, "repaired a damaged file");
                repairs.count_rebuilt_file();
            }
        }));
    }

    fn request(&self, add: impl FnOnce(&mut Requests)) {
        add(&mut self.state.lock().requests);
        self.has_requests.notify_one();
    }

    fn publish(&self, replica: &Replica, state: RepairState) {
        let first =
            replica.reader().view().findings().into_iter().min_by_key(|found| found.offsets.is_none());
        let cause =
            first.map_or("a check has failed".into(), |found| format!("{}: {}", found.file, found.cause));
        let (id, topic, ranges) = (replica.id(), replica.topic().clone(), replica.damaged_ranges());
        self.state.lock().damaged.insert(id, DamagedReplica { id, topic, ranges, cause, state });
    }

    fn count_repair(&self, replica: &Replica, time: Wall) {
        self.state.lock().totals.repaired += 1;
        self.note_end_of_damage(replica, time);
    }

    /// The disk remains suspect, whether the records were recovered or skipped.
    fn note_end_of_damage(&self, replica: &Replica, time: Wall) {
        self.state.lock().last_repair =
            Some(LastRepair { topic: replica.topic().clone(), partition: replica.id().partition, time });
    }
}
