//! The controller's decisions on commands. Pure: no I/O, no clock, no randomness, no tokio.
//!
//! A command leads to changes and an answer, or is refused completely. If it has several items, such as topics or
//! resources, each has its own result in the answer, and an error in one does not affect the others.

mod acls;
mod alter_partition;
mod assign_directory;
mod backup_recovery;
mod balancer;
mod brokers;
mod client_quotas;
mod configs;
mod coordinator_topics;
mod cordon;
mod create_partitions;
mod create_topics;
mod dead_letters;
mod delegation_tokens;
mod delete_topics;
mod draft;
mod elect_leaders;
mod failed_links;
mod failed_logs;
mod isr_policy;
mod leadership;
mod log_election;
mod mirror_settings;
mod mirrors;
mod missed_commits;
mod missing_logs;
mod names;
mod object_store;
mod outdated_metadata;
mod placement;
mod producer_ids;
#[cfg(test)]
mod properties;
mod queues;
mod reassignments;
mod releases;
mod replicas;
mod restore_topics;
#[cfg(any(test, feature = "testing"))]
pub mod scenarios;
mod scram_users;
mod setting_levels;
mod tables;
mod tiering;
mod topic_check;
mod update_features;

pub use acls::{AclFilter, AclPatternFilter, CLUSTER_NAME, CreateAcls, DeleteAcls};
pub use alter_partition::{AlterPartition, IsrProposal};
pub use assign_directory::AssignDirectory;
pub use backup_recovery::{ReportCrashedLogs, ReportLogEnds, ReportLostTails, ReportedLog};
pub use balancer::{AdvanceBalancer, SteerBalancer};
pub use brokers::{
    BeginShutdown, DirectoriesFailed, FenceBroker, FormCluster, PreviousShutdown, RegisterBroker,
    UnfenceBroker, UnregisterBroker,
};
pub use client_quotas::{AlterClientQuotas, QuotaChange};
pub use config::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC, has_internal_name as is_internal};
pub use configs::{
    AlterConfigs, ConfigOperation, KeyChange, ReplaceConfigs, ResourceChanges, ResourceValues,
};
pub use cordon::CordonDirectories;
pub use create_partitions::{CreatePartitions, NewPartitions};
pub use create_topics::{CreateTopics, CreatedTopic, NewTopic};
pub use dead_letters::dead_letter_topic_fault;
pub use delegation_tokens::{CreateDelegationToken, SetTokenExpiry};
pub use delete_topics::{ConfirmDeletions, DeleteKeepingBackups, DeleteTopics, DeletedTopic, TopicRef};
pub use elect_leaders::ElectLeaders;
pub use failed_links::ReportFailedLinks;
pub use failed_logs::{FailedLog, LogsFailed};
pub use log_election::{ElectionWait, EndElectionWaits, wants_log_ends};
pub use mirrors::{EditMirror, MirrorEdit};
pub use missed_commits::RecordMissedCommit;
pub use missing_logs::{LogsMissing, MissingLog};
pub use names::{is_reserved, topic_name_error};
pub use object_store::{
    CreateFromBackup, LoadTopic, PauseBackups, RecordBackupEvent, RecordLeaseEvent, RenewStoreToken,
};
pub use outdated_metadata::{ConfirmSettings, DistrustMetadata, ReportLogs};
pub use producer_ids::{AllocateProducerIds, ProducerIds};
pub use queues::{CreateQueueParts, EditQueueRecord, QueueRecordEdit};
pub use reassignments::{AlterReassignments, Reassignment};
pub use releases::{ConfirmReleases, Released};
pub use restore_topics::{FinishDeletions, RestoreTopics, TopicToRestore};
pub use scram_users::{AlterScramUsers, ScramUserChange};
pub use tables::EditTable;
pub(crate) use update_features::lift_changes;
pub use update_features::{ControllerFeatures, FeatureUpdate, UpdateDirection, UpdateFeatures};

use super::{Change, MetadataImage};
use common::types::{BrokerEpoch, BrokerId, ErrorCode, Now, Uuid, Wall};
use config::BrokerConfig;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The identity of a command in messages between nodes.
pub trait CommandKind {
    const KIND: u16;
    const VERSION: u8;
}

/// A command for the controller, from this node or another one. `forward` has the table of their numbers.
pub trait Command: CommandKind + Serialize + DeserializeOwned + Clone + Send + Sync + 'static {
    type Answer: Serialize + DeserializeOwned + Send + 'static;

    /// Returns the changes to `image`, and the answer to send once they are committed.
    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<Self::Answer>;
}

/// The changes to commit and the answer, or an error for the whole command.
pub type Decision<A> = Result<(Vec<Change>, A), ErrorCode>;

/// The inputs of a decision besides the image.
pub struct Inputs<'a> {
    pub now: Now,
    /// The time by which data is deleted. Earlier than `now` while the clock is in doubt.
    pub expiry_time: Wall,
    /// The lowest possible index of the entry with the changes. Higher than that of every earlier entry with an effect.
    pub index: u64,
    /// For how long this node has been the active controller.
    pub term_age: Duration,
    /// The size of the quorum.
    pub voters: usize,
    /// The starting point for placing replicas among equal brokers.
    pub seed: u64,
    /// Generates ids that were never used before.
    pub fresh_id: &'a mut dyn FnMut() -> Uuid,
    pub policy: &'a Policy,
}

/// The controller's own settings.
#[derive(Clone, Debug)]
pub struct Policy {
    /// The static configuration of the controller's node. Dynamic values are in the image.
    pub config: BrokerConfig,
    /// The number of partitions that one request may add.
    pub max_partitions_per_request: usize,
}

/// The error for one item of a command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ApiError {
    pub code: ErrorCode,
    pub message: String,
}

/// The result for one item of a command.
pub type ItemResult<T> = Result<T, ApiError>;

impl ApiError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        ApiError { code, message: message.into() }
    }
}

impl From<ErrorCode> for ApiError {
    fn from(code: ErrorCode) -> Self {
        ApiError::new(code, code.to_string())
    }
}

/// Only the newest process of a registered broker may send commands in its name.
fn check_epoch(image: &MetadataImage, id: BrokerId, epoch: BrokerEpoch) -> Result<(), ErrorCode> {
    match image.brokers.get(id) {
        Some(broker) if broker.epoch == epoch && !broker.is_revoked() => Ok(()),
        _ => Err(ErrorCode::StaleBrokerEpoch),
    }
}
