//! Requests to streams groups and their replies, independent of the versions of the wire protocol.

use super::records::{StreamsMember, UserEndpoint};
use super::reported::{ReportedOffsets, TaskOffsets};
use super::tasks::TaskSet;
use super::topology::{InternalTopic, StreamsTopology};
use common::types::ErrorCode;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// StreamsGroupHeartbeat. `None` means that the client has not changed the value.
#[derive(Clone, Debug, Default)]
pub struct StreamsHeartbeat {
    pub group: String,
    pub member: String,
    /// Set for static members (KIP-345).
    pub instance: Option<String>,
    /// `JOIN_EPOCH`, `LEAVE_EPOCH`, `PAUSE_EPOCH`, or the epoch that the member has reached.
    pub epoch: i32,
    /// The last endpoints that the client knows. See [`StreamsHeartbeatAccepted::endpoint_epoch`].
    pub endpoint_epoch: i32,
    pub rack: Option<String>,
    pub client_id: String,
    /// In the format of DescribeGroups: `/127.0.0.1`.
    pub client_host: String,
    pub rebalance_timeout_ms: Option<i32>,
    /// Only members that join have one.
    pub topology: Option<StreamsTopology>,
    /// The tasks that the client runs.
    pub owned: Option<TaskSet>,
    pub process: Option<String>,
    pub endpoint: Option<UserEndpoint>,
    pub tags: Option<BTreeMap<String, String>>,
    pub task_offsets: Option<TaskOffsets>,
    pub task_end_offsets: Option<TaskOffsets>,
    /// The whole application has to stop.
    pub shuts_down: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsHeartbeatAccepted {
    pub epoch: i32,
    pub interval: Duration,
    /// `None` if they have not changed.
    pub tasks: Option<TaskSet>,
    pub statuses: Vec<StreamsStatus>,
    /// The keys of the member's client tags.
    pub tag_keys: Vec<String>,
    /// Internal topics that the client needs. Its next heartbeat brings its tasks if they exist by then.
    pub missing_topics: Vec<InternalTopic>,
    /// Changes with the tasks of members that have an endpoint.
    pub endpoint_epoch: i32,
    /// `None` if the client knows them.
    pub endpoints: Option<Vec<EndpointPartitions>>,
}

/// The state of a group that its members have to know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsStatus {
    pub code: StreamsStatusCode,
    pub detail: String,
}

/// With the numbers of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamsStatusCode {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    MissingClientTags = 6,
}

/// The partitions whose state the application at an endpoint can query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointPartitions {
    pub endpoint: UserEndpoint,
    pub active: BTreeMap<String, Vec<i32>>,
    pub standby: BTreeMap<String, Vec<i32>>,
}

/// StreamsGroupDescribe for one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsGroupDescription {
    pub state: &'static str,
    pub epoch: i32,
    pub target_epoch: i32,
    pub topology: Option<Arc<StreamsTopology>>,
    pub members: Vec<StreamsMemberDescription>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsMemberDescription {
    pub id: String,
    pub member: Arc<StreamsMember>,
    pub epoch: i32,
    pub assigned: TaskSet,
    pub target: TaskSet,
    pub reported: ReportedOffsets,
}

pub type StreamsHeartbeatReply = Result<StreamsHeartbeatAccepted, ErrorCode>;
pub type DescribeStreamsGroupReply = Result<StreamsGroupDescription, ErrorCode>;
