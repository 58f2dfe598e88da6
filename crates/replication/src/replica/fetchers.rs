//! Assigns each partition that follows a leader to a fetcher.
//!
//! A stream carries only partitions that are in the ISR. The others have a catch-up fetcher, with a connection of its
//! own. A fetcher hands a partition over between two requests, so that no request of it is in flight afterwards.

use super::fetcher::{Fetcher, FetcherCommand};
use super::leader_connection::LeaderConnections;
use super::leader_reachability::LeaderReachability;
use crate::partition::reconcile::{Role, RoleChange};
use crate::partition::replica::Replica;
use crate::partition::table::PartitionTable;
use common::seam::{Clock, TaskThreads, transfer_threads};
use common::types::{BrokerEpoch, BrokerId, LeaderEpoch, TopicPartition, Uuid};
use config::ReplicationSettings;
use metadata::image::ReplicaPlacement;
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Weak};
use storage::sync::Mutex;
use tokio::sync::mpsc;

/// For each local log directory and each of `num.replica.fetchers`. In a cluster of three brokers with one disk each,
/// every fetcher has a thread of its own, even on a small machine.
const MIN_DEDICATED_THREADS: usize = 2;

/// Shared by all fetchers.
pub struct FetcherContext<L> {
    pub me: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub leaders: L,
    pub contact: Arc<LeaderReachability>,
    pub table: Arc<PartitionTable>,
    pub clock: Clock,
    pub settings: ReplicationSettings,
    /// Whether a partition outside the ISR may fill a whole response. With `replica.fetch.max.bytes` per round trip, it
    /// might never reach a leader whose other followers have streams.
    pub catches_up_in_bulk: bool,
}

/// The fetchers of this broker. They stop when it is dropped.
pub struct Fetchers<L>(Arc<Mutex<Assignments<L>>>);

struct Assignments<L> {
    this: Weak<Mutex<Assignments<L>>>,
    context: Arc<FetcherContext<L>>,
    fetchers: HashMap<FetcherKey, RunningFetcher>,
    assigned: HashMap<TopicPartition, FetcherKey>,
    /// By local log directory: a fetcher waits for that disk on its thread, but never for a peer. Catch-up fetchers
    /// have their own, so that they take none from the streams.
    threads: HashMap<(Uuid, bool), TaskThreads>,
}

struct RunningFetcher {
    commands: mpsc::UnboundedSender<FetcherCommand>,
    partitions: HashSet<TopicPartition>,
}

/// A log directory that hangs, on either side, blocks the connections of its partitions, so others use their own.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct FetcherKey {
    leader: BrokerId,
    leader_dir: Uuid,
    own_dir: Uuid,
    /// Below `num.replica.fetchers`.
    index: usize,
    /// A replica that catches up would end the stream of the others, and delay their records.
    is_catch_up: bool,
}

/// The place of one fetcher among the others.
pub(super) struct FetcherSlot<L> {
    key: FetcherKey,
    assignments: Weak<Mutex<Assignments<L>>>,
}

impl<L: LeaderConnections> FetcherSlot<L> {
    pub(crate) fn is_catch_up(&self) -> bool {
        self.key.is_catch_up
    }

    /// Moves partitions from this fetcher to its counterpart. Returns false, and moves none, if the fetcher
    /// `has_commands`: they may have replaced the roles of these partitions.
    pub fn hand_over(
        &self,
        partitions: Vec<(Arc<Replica>, LeaderEpoch)>,
        has_commands: impl FnOnce() -> bool,
    ) -> bool {
        let Some(assignments) = self.assignments.upgrade() else { return false };
        // Commands are sent under this lock.
        let mut assignments = assignments.lock();
        if has_commands() {
            return false;
        }
        let to = FetcherKey { is_catch_up: !self.key.is_catch_up, ..self.key };
        for (replica, epoch) in partitions {
            assignments.remove_from(self.key, replica.id());
            assignments.assigned.insert(replica.id(), to);
            assignments.send(to, FetcherCommand::Follow { replica, epoch });
        }
        true
    }
}

impl<L: LeaderConnections> Fetchers<L> {
    pub fn new(context: FetcherContext<L>) -> Fetchers<L> {
        let (context, (fetchers, assigned, threads)) = (Arc::new(context), Default::default());
        let assignments =
            |this: &Weak<_>| Assignments { this: this.clone(), context, fetchers, assigned, threads };
        Fetchers(Arc::new_cyclic(|this| Mutex::new(assignments(this))))
    }

    /// Assigns the partition to the fetcher of its new leader, if it follows one. Role changes must arrive in order.
    pub fn role_changed(&mut self, change: &RoleChange) {
        let RoleChange { id, epoch, role, .. } = change;
        let followed = match role {
            Role::Follows { replica, leader: Some(leader) } => Some((replica, leader)),
            _ => None,
        };
        self.0.lock().assign(id, *epoch, followed);
    }
}

impl<L: LeaderConnections> Assignments<L> {
    fn assign(
        &mut self,
        id: &TopicPartition,
        epoch: LeaderEpoch,
        followed: Option<(&Arc<Replica>, &ReplicaPlacement)>,
    ) {
        let next = followed.map(|(replica, leader)| (replica.clone(), self.fetcher_of(leader, replica)));
        let previous = self.assigned.remove(id);
        if let Some(key) = previous.filter(|key| next.as_ref().is_none_or(|(_, next)| next != key)) {
            self.send(key, FetcherCommand::Unfollow(*id));
            self.remove_from(key, *id);
        }
        if let Some((replica, key)) = next {
            self.assigned.insert(*id, key);
            if !self.fetchers.contains_key(&key) {
                self.stop_unused(key.leader);
            }
            self.send(key, FetcherCommand::Follow { replica, epoch });
        }
    }

    /// A catch-up fetcher ends with its last partition, and frees its thread.
    fn remove_from(&mut self, key: FetcherKey, id: TopicPartition) {
        let Some(fetcher) = self.fetchers.get_mut(&key) else { return };
        fetcher.partitions.remove(&id);
        if key.is_catch_up && fetcher.partitions.is_empty() {
            self.fetchers.remove(&key);
        }
    }

    /// Any other fetcher without partitions is kept for the return of its leader. If the leader needs a new one, a disk
    /// may have been replaced.
    fn stop_unused(&mut self, leader: BrokerId) {
        self.fetchers.retain(|key, fetcher| key.leader != leader || !fetcher.partitions.is_empty());
    }

    /// A partition stays with its fetcher. A new one joins the fetcher of its leader that has the fewest.
    fn fetcher_of(&self, leader: &ReplicaPlacement, replica: &Replica) -> FetcherKey {
        let kept = self.assigned.get(&replica.id()).filter(|it| it.leader == leader.broker);
        let is_far_behind = replica.is_balancer_copy() || kept.is_some_and(|it| it.is_catch_up);
        let key = |index| FetcherKey {
            leader: leader.broker,
            leader_dir: leader.directory,
            own_dir: replica.dir().id(),
            index,
            is_catch_up: is_far_behind && !replica.is_in_sync(),
        };
        let load = |index: &usize| self.fetchers.get(&key(*index)).map_or(0, |it| it.partitions.len());
        key(kept
            .map(|it| it.index)
            .or_else(|| (0..self.context.settings.fetchers).min_by_key(load))
            .unwrap_or(0))
    }

    /// Sends a command to a fetcher, and starts it if necessary.
    fn send(&mut self, key: FetcherKey, command: FetcherCommand) {
        let fetcher = self.fetchers.entry(key).or_insert_with(|| {
            let (commands, received) = mpsc::unbounded_channel();
            let limit = (MIN_DEDICATED_THREADS * self.context.settings.fetchers).max(transfer_threads());
            let threads = self
                .threads
                .entry((key.own_dir, key.is_catch_up))
                .or_insert_with(|| TaskThreads::new("fetcher", limit));
            let slot = FetcherSlot { key, assignments: self.this.clone() };
            threads.spawn(Fetcher::new(self.context.clone(), key.leader, slot, received).run());
            RunningFetcher { commands, partitions: HashSet::new() }
        });
        if let FetcherCommand::Follow { replica, .. } = &command {
            fetcher.partitions.insert(replica.id());
        }
        // Cannot fail: a fetcher runs as long as its sender exists.
        let _ = fetcher.commands.send(command);
    }
}
