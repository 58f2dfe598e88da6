//! The state of a partition, as the metadata log stores it.

use common::types::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionEpoch, Uuid};
use config::MinInsync;
use serde::{Deserialize, Serialize};

/// Replicas, ISR and leader of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionImage {
    /// Its number in the topic.
    pub index: i32,
    /// In order of preference: the first is the preferred leader.
    pub replicas: Vec<ReplicaPlacement>,
    /// In the order of `replicas`.
    pub isr: Vec<BrokerId>,
    /// Eligible leader replicas: outside the ISR, but with every acknowledged record (KIP-966).
    pub elr: Vec<BrokerId>,
    pub leader: Option<BrokerId>,
    /// Set while there is no leader. It had every acknowledged record when it last led.
    pub last_known_leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// Replicas that the current reassignment adds.
    pub adding: Vec<BrokerId>,
    /// Replicas that the current reassignment removes once all others are in sync.
    pub removing: Vec<BrokerId>,
    /// Former replicas. Their brokers may delete these directories.
    pub released: Vec<ReplicaPlacement>,
    /// Replicas that have not been in sync since they were placed, or since their log failed. They may be empty.
    pub blank: Vec<BrokerId>,
    pub recovery: BackupRecovery,
}

/// The state of an election that compares logs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRecovery {
    /// Replicas that were restored, and have not been in sync since.
    pub restored: Vec<BrokerId>,
    /// Collected while the partition has no leader.
    pub reports: Vec<LogEndReport>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEndReport {
    pub broker: BrokerId,
    /// The report expires with this registration: the next process may have another log.
    pub broker_epoch: BrokerEpoch,
    pub end: LogEnd,
}

/// The end of a replica's log. The greater one is more recent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogEnd {
    /// The leader epoch of the last record.
    pub last_epoch: Option<LeaderEpoch>,
    pub offset: Offset,
}

impl BackupRecovery {
    pub fn is_empty(&self) -> bool {
        self.restored.is_empty() && self.reports.is_empty()
    }

    pub fn log_end(&self, broker: BrokerId) -> Option<LogEnd> {
        self.reports.iter().find(|report| report.broker == broker).map(|report| report.end)
    }
}

/// The broker and log directory of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaPlacement {
    pub broker: BrokerId,
    pub directory: Uuid,
}

impl PartitionImage {
    /// The brokers of all replicas, in order of preference.
    pub fn replica_brokers(&self) -> impl Iterator<Item = BrokerId> {
        self.replicas.iter().map(|replica| replica.broker)
    }

    /// The replica on `broker`.
    pub fn replica_on(&self, broker: BrokerId) -> Option<&ReplicaPlacement> {
        self.replicas.iter().find(|replica| replica.broker == broker)
    }

    /// Whether `adding`, `removing`, `released` and `blank` are all empty.
    pub(crate) fn is_at_rest(&self) -> bool {
        !self.is_reassigning() && self.released.is_empty() && self.blank.is_empty()
    }

    /// Whether the partition waits for an election after a restore.
    pub fn is_recovering(&self) -> bool {
        self.leader.is_none() && !self.recovery.restored.is_empty()
    }

    /// Whether no replica is known to have every acknowledged record.
    pub fn has_no_eligible_replica(&self) -> bool {
        self.isr.is_empty() && self.elr.is_empty()
    }

    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// The brokers of the replicas, without those that a reassignment adds.
    pub fn settled_replicas(&self) -> impl Iterator<Item = BrokerId> {
        self.replica_brokers().filter(|id| !self.adding.contains(id))
    }

    /// The brokers that may have directories of the partition.
    pub fn holders(&self) -> impl Iterator<Item = BrokerId> {
        self.replicas.iter().chain(&self.released).map(|replica| replica.broker)
    }

    /// Whether the replica of `broker` was moved out of `directory`.
    pub fn is_released(&self, broker: BrokerId, directory: Uuid) -> bool {
        self.released.contains(&ReplicaPlacement { broker, directory })
    }

    /// Whether the replica of `broker` may have been in sync. One whose disk or log failed during a reassignment that
    /// adds it counts as restored.
    pub(crate) fn has_been_in_sync(&self, broker: BrokerId) -> bool {
        !self.blank.contains(&broker) || self.recovery.restored.contains(&broker)
    }

    /// The replicas that the current reassignment adds, and that have never been in sync.
    pub fn first_copies(&self) -> impl Iterator<Item = BrokerId> {
        self.adding.iter().copied().filter(|id| !self.has_been_in_sync(*id) && !self.isr.contains(id))
    }

    /// The ISR with which the leader acknowledges records. A replica counts only once it has been in sync.
    pub fn required_isr(&self, min_insync: MinInsync) -> usize {
        let counted = self.replicas.len() - self.first_copies().count();
        min_insync.for_replicas(self.settled_replicas().count()).min(counted).max(1)
    }

    /// Whether so many replicas were found without a log after a restore that acknowledged records may be on none of
    /// the others.
    pub fn lacks_logs(&self, min_insync: MinInsync) -> bool {
        let has_no_log = |id: &BrokerId| self.blank.contains(id) && self.recovery.restored.contains(id);
        let logs = self.replica_brokers().filter(|id| !has_no_log(id)).count();
        let replicas = self.settled_replicas().count();
        logs + min_insync.for_replicas(replicas).clamp(1, replicas.max(1)) <= replicas
    }
}
