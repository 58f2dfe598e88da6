//! The records of the metadata log. They hold results of decisions, never commands, so that every release replays them
//! alike.
//!
//! `codec` lists the number and version of each kind. A new field here needs a new version there. Nodes of the previous
//! release read no further kind, version or enum variant: those need a new level of `drave.version`.

mod access;
mod balancer;
mod broker;
mod codec;
mod config;
mod mirror;
mod object_store;
mod partition;
mod quota;
mod table;
mod token;

pub use access::{
    AclBinding, AclPattern, AclPatternType, AclPermission, AclResourceType, AclRule, Operation, ScramUser,
    ScramUserRemoved,
};
pub use balancer::{BalancerMove, BalancerState};
pub use broker::{BrokerEndpoint, BrokerRegistration, SupportedFeature};
pub use codec::DecodeError;
pub use config::{ConfigResource, ResourceKind};
pub use mirror::{
    GroupCopy, MirrorDefinition, MirrorFact, MirrorMemory, MirrorMemorySet, MirrorSet, PartitionMirrorSet,
    TopicMirrorSet,
};
pub use object_store::{BackupPauses, StoreToken, TopicLoad, TopicLoadSet, TopicOrigin};
pub use partition::{BackupRecovery, LogEnd, LogEndReport, PartitionImage, ReplicaPlacement};
pub use quota::{ClientQuota, ClientQuotaRemoved};
pub use table::{TableDefinition, TableRemoved};
pub use token::{DelegationToken, DelegationTokenRemoved};

use common::backup_catalog::BackupCatalog;
use common::store_lease::StoreLease;
use common::types::{BrokerId, LeaderEpoch, Uuid};
use serde::{Deserialize, Serialize};

/// The changes of one batch of decisions. They take effect together or not at all.
#[derive(Clone, Debug, PartialEq)]
pub struct MetadataEntry {
    /// The term of the decisions. The entry has no effect in the log of another term.
    pub term: u64,
    /// Index of the last effective entry at the time of the decisions. The entry has no effect after any other.
    pub predecessor: u64,
    pub changes: Vec<Change>,
}

/// One fact that holds from this entry on.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    ClusterFormed(ClusterFormed),
    ControllerElected(ControllerElected),
    /// A complete registration, new or replaced.
    BrokerRegistered(BrokerRegistration),
    BrokerFencingChanged(BrokerFencingChanged),
    BrokerUnregistered(BrokerUnregistered),
    TopicCreated(TopicCreated),
    /// A complete partition, new or replaced.
    PartitionChanged(PartitionChanged),
    TopicDeleted(TopicDeleted),
    DeletionConfirmed(DeletionConfirmed),
    ConfigSet(ConfigSet),
    ConfigRemoved(ConfigRemoved),
    ProducerIdsAllocated(ProducerIdsAllocated),
    /// A level of every feature but `drave.version`, and of that one only level 1.
    FeatureLevel(FeatureLevel),
    /// A level of `drave.version` from 2 on.
    DraveVersion(DraveVersion),
    AclAdded(AclBinding),
    AclRemoved(AclBinding),
    /// Adds an ACL that [needs activation](AclRule::needs_activation), or activates the stored one.
    AclActivated(AclBinding),
    /// A credential, new or replaced.
    ScramUserSet(ScramUser),
    ScramUserRemoved(ScramUserRemoved),
    /// A quota, new or replaced.
    ClientQuotaSet(ClientQuota),
    ClientQuotaRemoved(ClientQuotaRemoved),
    /// A token, new or renewed.
    DelegationTokenSet(DelegationToken),
    DelegationTokenRemoved(DelegationTokenRemoved),
    /// Clients do not see the topic any more. It can be restored until [`TopicDeleted`].
    DeletionBegun(DeletionBegun),
    /// Ends the deletion of a topic that has begun.
    TopicRestored(TopicRestored),
    /// A transaction has committed, but a topic was deleted before it had all markers. Its restore writes them.
    CommitMissed(CommitMissed),
    StoreTokenSet(StoreToken),
    /// The topic that this entry creates is restored from a backup.
    TopicOriginSet(TopicOrigin),
    BalancerChanged(BalancerState),
    MirrorSet(MirrorSet),
    TopicMirrorSet(TopicMirrorSet),
    PartitionMirrorSet(PartitionMirrorSet),
    /// A partition of the topic has got a leader that was not eligible, and may lack acknowledged records.
    UncleanElection(UncleanElection),
    StoreLeaseChanged(Box<StoreLease>),
    BackupsChanged(Box<BackupCatalog>),
    MirrorMemorySet(MirrorMemorySet),
    DirectoriesCordoned(DirectoriesCordoned),
    LinksFailed(LinksFailed),
    TopicLoadSet(TopicLoadSet),
    BackupsPaused(BackupPauses),
    RestoreNoted(RestoredMetadata),
    /// A table, new or dropped.
    TableSet(TableDefinition),
    TableRemoved(TableRemoved),
}

/// The consequences of the quorum's last resumption from outdated metadata. It needs `drave.version` 11.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RestoredMetadata {
    /// No administrator has confirmed the settings, which may delete more than the lost ones did.
    pub holds_deletions: bool,
    /// The brokers that have since registered with the directories that they were using, and not with backups.
    pub with_logs_in_use: Vec<BrokerId>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClusterFormed {
    pub cluster_id: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ControllerElected {
    pub node: BrokerId,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BrokerFencingChanged {
    pub broker: BrokerId,
    pub fenced: bool,
    pub shutting_down: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BrokerUnregistered {
    pub broker: BrokerId,
}

/// All log directories of a broker that receive no new replicas (KIP-1066).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DirectoriesCordoned {
    pub broker: BrokerId,
    pub directories: Vec<Uuid>,
}

/// All brokers that `broker` cannot reach at their listeners for brokers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LinksFailed {
    pub broker: BrokerId,
    pub unreachable: Vec<BrokerId>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TopicCreated {
    pub id: Uuid,
    pub name: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PartitionChanged {
    pub topic: Uuid,
    pub partition: PartitionImage,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TopicDeleted {
    pub id: Uuid,
    /// Brokers with directories of the topic. The id is kept until each of them has confirmed their deletion.
    pub held_by: Vec<BrokerId>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeletionBegun {
    pub id: Uuid,
    /// Milliseconds since 1970.
    pub at: i64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TopicRestored {
    pub id: Uuid,
    /// The first leader epoch of each partition after the restore.
    pub leader_epochs: Vec<LeaderEpoch>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CommitMissed {
    pub topic: Uuid,
    pub producer_id: i64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UncleanElection {
    pub topic: Uuid,
    /// Above the `last_entry` of all images before the election, and of none after it.
    pub index: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeletionConfirmed {
    pub id: Uuid,
    pub broker: BrokerId,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ConfigSet {
    pub resource: ConfigResource,
    pub key: String,
    pub value: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ConfigRemoved {
    pub resource: ConfigResource,
    pub key: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ProducerIdsAllocated {
    /// The first free id.
    pub next: i64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FeatureLevel {
    pub name: String,
    /// 0 removes the feature.
    pub level: i16,
}

/// Allows changes that earlier releases cannot read. Those stop at this change, rather than at the first such change,
/// which may come at any time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DraveVersion {
    pub level: i16,
}

/// The feature that [`DraveVersion`] sets: the version of the changes in the metadata log.
pub const DRAVE_VERSION: &str = "drave.version";

impl Change {
    /// A new finalised level of the feature `name`.
    pub fn feature_level(name: &str, level: i16) -> Change {
        match (name, level) {
            (DRAVE_VERSION, 2..) => Change::DraveVersion(DraveVersion { level }),
            _ => Change::FeatureLevel(FeatureLevel { name: name.into(), level }),
        }
    }
}
