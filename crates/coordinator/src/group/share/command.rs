//! Requests to share groups and their replies, independent of the versions of the wire protocol.

use super::records::ShareGroupMember;
use crate::group::fields::PartitionSet;
use common::types::{ErrorCode, Offset, TopicPartition, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// ShareGroupHeartbeat. `None` means that the client has not changed the value.
#[derive(Clone, Debug, Default)]
pub struct ShareHeartbeat {
    pub group: String,
    pub member: String,
    /// `JOIN_EPOCH`, `LEAVE_EPOCH`, or the epoch that the member has reached.
    pub epoch: i32,
    pub rack: Option<String>,
    pub client_id: String,
    /// In the format of DescribeGroups: `/127.0.0.1`.
    pub client_host: String,
    pub topics: Option<BTreeSet<String>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareHeartbeatAccepted {
    pub epoch: i32,
    pub interval: Duration,
    /// `None` if it has not changed.
    pub assignment: Option<PartitionSet>,
}

/// ShareGroupDescribe for one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupDescription {
    pub state: &'static str,
    pub epoch: i32,
    pub target_epoch: i32,
    pub members: Vec<ShareMemberDescription>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareMemberDescription {
    pub id: String,
    pub member: Arc<ShareGroupMember>,
    pub epoch: i32,
    pub assigned: PartitionSet,
}

/// AlterShareGroupOffsets, for partitions that exist. The API layer answers for all others.
#[derive(Clone, Debug)]
pub struct AlterShareOffsets {
    pub group: String,
    /// `None` applies `share.auto.offset.reset` once more.
    pub start_offsets: BTreeMap<TopicPartition, Option<Offset>>,
}

/// DeleteShareGroupOffsets.
#[derive(Clone, Debug)]
pub struct DeleteShareOffsets {
    pub group: String,
    pub topics: BTreeSet<Uuid>,
}

/// Changes of the states that the share coordinators keep for one group. There may be none, but the outcome is
/// expected.
///
/// They may be made twice. So a share coordinator must leave a state as it is if that has the same state epoch already.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareStateWork {
    pub group: String,
    /// The epoch of the new states.
    pub state_epoch: i32,
    /// The partitions that get a new state with this start offset. `None` leaves it to the first ShareFetch.
    pub initialize: BTreeMap<TopicPartition, Option<Offset>>,
    /// The partitions whose state is deleted, if there is one.
    pub delete: PartitionSet,
    /// The members that have missed their session timeout, and whose locks can last longer. The leaders of the
    /// partitions release their records. This is offered only once.
    pub expired: Vec<String>,
}

/// The outcome of work for the share coordinators.
#[derive(Clone, Debug)]
pub struct ShareStateOutcome {
    pub work: ShareStateWork,
    /// The partitions whose state has not changed, or may not have.
    pub failed: BTreeMap<TopicPartition, ErrorCode>,
}

pub type ShareHeartbeatReply = Result<ShareHeartbeatAccepted, ErrorCode>;
pub type DescribeShareGroupReply = Result<ShareGroupDescription, ErrorCode>;
pub type AlterShareOffsetsReply = Result<(), ErrorCode>;
/// The topics of the request that had offsets.
pub type DeleteShareOffsetsReply = Result<BTreeSet<Uuid>, ErrorCode>;
