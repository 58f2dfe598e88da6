//! The notifications that start and stop fetchers, coordinators and the tasks of partition leaders.

use crate::partition::replica::Replica;
use crate::partition::table::PartitionTable;
use common::types::{LeaderEpoch, TopicPartition};
use metadata::image::{PartitionImage, ReplicaPlacement};
use std::sync::Arc;
use tokio::sync::mpsc;

/// A new role of this broker in a partition.
#[derive(Clone, Debug)]
pub struct RoleChange {
    pub id: TopicPartition,
    pub topic: Arc<str>,
    pub epoch: LeaderEpoch,
    pub role: Role,
}

/// The role of this broker in a partition.
#[derive(Clone, Debug)]
pub enum Role {
    Leads(Arc<Replica>),
    /// Without a leader, the replica waits for an election.
    Follows {
        replica: Arc<Replica>,
        leader: Option<ReplicaPlacement>,
    },
    Gone,
}

impl Role {
    pub(super) fn follower(replica: &Arc<Replica>, partition: &PartitionImage) -> Role {
        let leader = partition.leader.and_then(|leader| partition.replica_on(leader)).cloned();
        Role::Follows { replica: replica.clone(), leader }
    }
}

impl RoleChange {
    /// With the highest epoch, so that no older image overrides it. Callers may set another epoch.
    pub(super) fn of(replica: &Replica, role: Role) -> RoleChange {
        RoleChange { id: replica.id(), topic: replica.topic().clone(), epoch: LeaderEpoch::MAX, role }
    }
}

/// Ends leaderships in log directories that have failed, so that requests waiting on them fail, and reports each on
/// `roles`. Idempotent.
pub fn step_down_offline(table: &PartitionTable, roles: &mpsc::UnboundedSender<RoleChange>) {
    let replicas = table.all();
    for replica in replicas.iter().filter(|replica| !replica.dir().is_online()) {
        replica.step_down();
        // The receiver is gone only while the broker stops.
        let _ = roles.send(RoleChange::of(replica, Role::Gone));
    }
}
