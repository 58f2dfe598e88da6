//! Assigns each partition that follows a leader to a fetcher.

use super::fetcher::{Fetcher, FetcherCommand};
use super::leader_connection::LeaderConnections;
use super::leader_reachability::LeaderReachability;
use crate::partition::reconcile::{Role, RoleChange};
use crate::partition::replica::Replica;
use crate::partition::table::PartitionTable;
use common::seam::{self, Clock};
use common::types::{BrokerEpoch, BrokerId, TopicPartition, Uuid};
use config::ReplicationSettings;
use metadata::image::ReplicaPlacement;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use tokio::sync::mpsc;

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

/// The fetchers of this broker, each with a thread of its own. They stop when it is dropped.
pub struct Fetchers<L> {
    context: Arc<FetcherContext<L>>,
    fetchers: HashMap<FetcherKey, mpsc::UnboundedSender<FetcherCommand>>,
    assigned: HashMap<TopicPartition, FetcherKey>,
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
    is_for_balancer: bool,
}

impl<L: LeaderConnections> Fetchers<L> {
    pub fn new(context: FetcherContext<L>) -> Fetchers<L> {
        Fetchers { context: Arc::new(context), fetchers: HashMap::new(), assigned: HashMap::new() }
    }

    /// Assigns the partition to the fetcher of its new leader, if it follows one. Role changes must arrive in order.
    pub fn role_changed(&mut self, change: &RoleChange) {
        let RoleChange { id, epoch, role, .. } = change;
        let next = match role {
            Role::Follows { replica, leader: Some(leader) } => {
                Some((replica.clone(), self.fetcher_of(leader, replica)))
            }
            _ => None,
        };
        let previous = self.assigned.remove(id);
        if let Some(key) = previous.filter(|key| next.as_ref().is_none_or(|(_, next)| next != key)) {
            self.send(key, FetcherCommand::Unfollow(*id));
        }
        if let Some((replica, key)) = next {
            self.assigned.insert(*id, key);
            if !self.fetchers.contains_key(&key) {
                self.stop_unused(key.leader);
            }
            self.send(key, FetcherCommand::Follow { replica, epoch: *epoch });
        }
    }

    /// A fetcher without partitions is kept for the return of its leader. If the leader needs a new one, a disk may
    /// have been replaced.
    fn stop_unused(&mut self, leader: BrokerId) {
        self.fetchers.retain(|key, _| key.leader != leader || self.assigned.values().any(|used| used == key));
    }

    fn fetcher_of(&self, leader: &ReplicaPlacement, replica: &Replica) -> FetcherKey {
        let mut hasher = DefaultHasher::new();
        replica.id().hash(&mut hasher);
        FetcherKey {
            leader: leader.broker,
            leader_dir: leader.directory,
            own_dir: replica.dir().id(),
            index: hasher.finish() as usize % self.context.settings.fetchers,
            is_for_balancer: replica.is_balancer_copy() && !replica.is_in_sync(),
        }
    }

    /// Sends a command to a fetcher, and starts it if necessary.
    fn send(&mut self, key: FetcherKey, command: FetcherCommand) {
        let start = || {
            let (sender, commands) = mpsc::unbounded_channel();
            seam::spawn_dedicated("fetcher", Fetcher::new(self.context.clone(), key.leader, commands).run());
            sender
        };
        // Cannot fail: a fetcher runs as long as its sender exists.
        let _ = self.fetchers.entry(key).or_insert_with(start).send(command);
    }
}
