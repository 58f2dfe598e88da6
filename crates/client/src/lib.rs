//! A client for the commands, the console, the SQS listener and mirrors. It works with any Kafka cluster, by public
//! APIs alone. Only `queue_*`, `reopen` and `private_calls` need Drave.
//!
//! ```text
//!   commands ─┬─► ClusterClient ──► ClientConnection ─┬─► Dialer: over the network
//!   console ──┘                     for each broker   └─► HostBroker: within its process
//! ```

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod acls;
mod cluster;
mod cluster_topics;
mod configs;
mod connection;
mod coordinators;
mod error;
mod features;
mod group_changes;
mod groups;
mod lane;
pub mod letter_headers;
mod link;
mod membership;
mod moves;
mod offsets;
mod outcomes;
mod planned_resource;
mod private_calls;
mod queue_parts;
mod queue_plan;
mod quorum;
mod quotas;
mod reader;
mod records;
mod reopen;
mod retries;
mod saved_group;
#[cfg(any(test, feature = "testing"))]
pub mod scripted_broker;
mod share_backlog;
mod share_groups;
mod share_membership;
mod shared_records;
mod source_groups;
mod source_topics;
mod streams_groups;
mod tokens;
pub mod topics;
mod traffic;
mod users;
mod writer;

pub use acls::{Acl, AclOperation, AclTarget, OptionalRequests};
pub use cluster::{ClusterBroker, ClusterClient, Destination};
pub use cluster_topics::{ClusterPartition, ClusterTopic};
pub use common::types::NamedPartition;
pub use configs::{ConfigOwner, DescribedConfig, ValueSource};
pub use connection::ClientConnection;
pub use coordinators::GroupOutcomes;
pub use error::ClientError;
pub use features::{ClusterFeature, ClusterFeatures, LevelChange, WantedLevel};
pub use group_changes::AbandonedGroup;
pub use groups::ProgressSample;
pub use groups::{ConsumerGroup, CoordinatedGroup, GroupConsumer};
pub use link::{HostAnswer, HostBroker};
pub use membership::GroupMembership;
pub use moves::{DescribedLogDir, ElectionKind, LogDirReplica, OngoingMove, PartitionMove};
pub use offsets::OffsetAt;
pub use outcomes::ItemOutcomes;
pub use planned_resource::PlannedResource;
pub use queue_parts::{QueueInventory, QueuePart, QueueRemoval};
pub use queue_plan::{FIFO_SUFFIX, FOREVER, QueuePlan, QueuePlanError, QueueSpec, redrive_group_name};
pub use quorum::{ControllerListener, DescribedQuorum, QuorumMember};
pub use quotas::{ListedQuotas, OwnerFilter, OwnerName, QuotaOwner};
pub use reader::{ConsumedSlice, PartitionRange, RecordReader};
pub use records::{BatchTransaction, ConsumedRecord, partition_of, read_batch};
pub use reopen::{GivenUpList, IdentifiedPartitions, RedriveOutcome, offset_runs};
pub use saved_group::finish_queue_restore;
pub use share_backlog::{ShareBacklog, ShareHistoryCounts};
pub use share_groups::{DescribedShareGroup, SharedOffsets};
pub use share_membership::ShareMembership;
pub use shared_records::{AcknowledgeType, SharedRecord, SharedRecords};
pub use source_groups::SourceGroup;
pub use source_topics::SourceConfigs;
pub use source_topics::SourceSession;
pub use source_topics::{MirroredSettings, SourceBatches, SourceFetch, SourceTopic};
pub use streams_groups::{DescribedStreamsGroup, StreamsThread, ThreadTasks};
pub use tokens::{ListedToken, PrincipalName};
pub use users::ListedUser;
pub use writer::{BatchWriter, NewRecord, WriteEvent, WriterOptions};
