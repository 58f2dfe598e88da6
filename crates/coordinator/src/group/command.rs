//! Requests to the group coordinator and their replies, independent of the versions of the wire protocol.
//!
//! Ids are as the client sent them: an empty member id means that the member has none yet, generation -1 that the
//! sender is not a member. Durations are unchecked. The error of a reply fails the whole request. Errors of single
//! topics, partitions or members are part of a successful reply.

use super::consumer::records::{ConsumerMember, PartitionSet, ResolvedRegex};
use super::records::STRING_MAX_BYTES;
use bytes::Bytes;
use common::types::{ErrorCode, LeaderEpoch, Mono, ProducerIdAndEpoch, Uuid};
use replication::partition::replica::VerificationGuard;
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

/// The transaction to which committed offsets belong.
#[derive(Clone, Copy, Debug)]
pub struct TransactionalCommit {
    pub producer: ProducerIdAndEpoch,
    /// Needed if the offsets are the transaction's first records in this partition.
    pub guard: Option<VerificationGuard>,
    /// When the producer's connection was opened. `None` if each transaction has its own epoch (KIP-890).
    pub connected_at: Option<Mono>,
}

/// JoinGroup.
#[derive(Clone, Debug)]
pub struct JoinGroup {
    pub group: String,
    pub member: String,
    pub instance: Option<String>,
    pub client_id: String,
    /// In the format of DescribeGroups: `/127.0.0.1`.
    pub client_host: String,
    pub session_timeout: Duration,
    pub rebalance_timeout: Duration,
    pub protocol_type: String,
    /// Name and metadata, in the client's order of preference.
    pub protocols: Vec<(String, Bytes)>,
    /// A new dynamic member must rejoin with the id from the first reply (KIP-394, version 4 and later).
    pub needs_member_id: bool,
    /// The client supports `skip_assignment` (version 9 and later).
    pub can_skip_assignment: bool,
    /// The client's reason to join, for the log (KIP-800).
    pub reason: Option<String>,
}

/// A successful JoinGroup: the new generation, as one member sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinedGroup {
    pub member: String,
    pub generation: i32,
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    pub leader: String,
    pub skip_assignment: bool,
    /// The metadata of all members, for the leader. Empty for followers.
    pub members: Vec<JoinedMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinedMember {
    pub member: String,
    pub instance: Option<String>,
    pub metadata: Bytes,
}

/// A failed JoinGroup. `member` is the id in the response, for `MemberIdRequired` the newly assigned one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinRefused {
    pub error: ErrorCode,
    pub member: String,
}

/// SyncGroup. `assignments` (member, bytes) come from the leader and are empty from followers.
#[derive(Clone, Debug)]
pub struct SyncGroup {
    pub group: String,
    pub member: String,
    pub instance: Option<String>,
    pub generation: i32,
    /// `None` if the request version has no such field.
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    pub assignments: Vec<(String, Bytes)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncedMember {
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    pub assignment: Bytes,
}

#[derive(Clone, Debug)]
pub struct Heartbeat {
    pub group: String,
    pub member: String,
    pub instance: Option<String>,
    pub generation: i32,
}

/// ConsumerGroupHeartbeat. `None` means that the client has not changed the value.
#[derive(Clone, Debug, Default)]
pub struct ConsumerHeartbeat {
    pub group: String,
    pub member: String,
    /// `JOIN_EPOCH`, `LEAVE_EPOCH`, `PAUSE_EPOCH`, or the epoch that the member has reached.
    pub epoch: i32,
    pub instance: Option<String>,
    pub rack: Option<String>,
    pub client_id: String,
    /// In the format of DescribeGroups: `/127.0.0.1`.
    pub client_host: String,
    pub rebalance_timeout_ms: Option<i32>,
    pub topics: Option<BTreeSet<String>>,
    /// Empty to remove the regular expression.
    pub regex: Option<String>,
    /// The topics that match `regex` and that the client may describe.
    pub resolved: Option<ResolvedRegex>,
    pub assignor: Option<String>,
    /// The partitions that the client reads.
    pub owned: Option<PartitionSet>,
}

/// A ConsumerGroupHeartbeat without news: it has no other fields.
#[derive(Clone, Copy, Debug)]
pub struct SessionRenewal<'a> {
    pub group: &'a str,
    pub member: &'a str,
    pub epoch: i32,
    pub instance: Option<&'a str>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerHeartbeatAccepted {
    pub epoch: i32,
    pub interval: Duration,
    /// `None` if it has not changed.
    pub assignment: Option<PartitionSet>,
    /// Regular expressions of the group that are due to be resolved again, with [`RegexesResolved`].
    pub stale_regexes: Vec<String>,
}

/// The topics that match the regular expressions of a group now.
#[derive(Clone, Debug)]
pub struct RegexesResolved {
    pub group: String,
    pub regexes: Vec<(String, ResolvedRegex)>,
}

/// LeaveGroup. Versions below 3 contain one member.
#[derive(Clone, Debug)]
pub struct LeaveGroup {
    pub group: String,
    pub members: Vec<LeavingMember>,
}

#[derive(Clone, Debug)]
pub struct LeavingMember {
    /// Empty if an administrator removes a static member by its instance id.
    pub member: String,
    pub instance: Option<String>,
    pub reason: Option<String>,
}

/// The outcome for one leaving member, in the order of the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaveResult {
    pub member: String,
    pub instance: Option<String>,
    pub error: Option<ErrorCode>,
}

/// OffsetCommit.
#[derive(Clone, Debug)]
pub struct CommitOffsets {
    pub group: String,
    pub member: String,
    pub instance: Option<String>,
    pub generation: i32,
    /// The client supports member epochs and `GroupIdNotFound` (OffsetCommit 9, TxnOffsetCommit 6). Older clients get
    /// `IllegalGeneration`.
    pub knows_member_epoch: bool,
    /// From versions 2 to 4. `None` for -1 and in other versions.
    pub retention: Option<Duration>,
    pub topics: Vec<CommitTopic>,
}

/// A topic that exists and that the client may read. The API layer answers for all others.
#[derive(Clone, Debug)]
pub struct CommitTopic {
    pub name: String,
    /// Nil if unknown.
    pub id: Uuid,
    pub partitions: Vec<CommitPartition>,
}

#[derive(Clone, Debug)]
pub struct CommitPartition {
    pub partition: i32,
    pub offset: i64,
    /// -1 if unknown.
    pub leader_epoch: LeaderEpoch,
    /// `None` is stored as an empty string.
    pub metadata: Option<String>,
}

/// The outcomes of a commit or deletion for each partition, in the order of the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicResult {
    pub name: String,
    pub partitions: Vec<(i32, Option<ErrorCode>)>,
}

/// OffsetFetch of one group.
#[derive(Clone, Debug)]
pub struct FetchOffsets {
    pub group: String,
    /// The member and its epoch, if the client names them. Only the consumer protocol checks them.
    pub member: Option<(String, i32)>,
    /// `None` requests all committed offsets of the group.
    pub topics: Option<Vec<(String, Vec<i32>)>>,
    /// Return `UnstableOffsetCommit` for partitions with an offset in an open transaction.
    pub require_stable: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedTopic {
    pub name: String,
    pub partitions: Vec<FetchedOffset>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedOffset {
    pub partition: i32,
    /// -1 if there is no committed offset.
    pub offset: i64,
    pub leader_epoch: LeaderEpoch,
    /// The leader epoch to whose log the offset refers: that of the client, or else the one at the time of the commit.
    pub log_epoch: Option<LeaderEpoch>,
    pub metadata: String,
    /// The id of the topic at the time of the commit, nil if unknown. A new topic may have the same name since.
    pub topic_id: Uuid,
    /// The offset is no commit, but stands for the start of a partition that was added while the group read its topic.
    pub is_start: bool,
    pub error: Option<ErrorCode>,
}

/// OffsetDelete.
#[derive(Clone, Debug)]
pub struct DeleteOffsets {
    pub group: String,
    pub topics: Vec<(String, Vec<i32>)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    pub state: &'static str,
    pub protocol_type: String,
    pub protocol: String,
    pub members: Vec<MemberDescription>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDescription {
    pub member: String,
    pub instance: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub metadata: Bytes,
    pub assignment: Bytes,
}

/// ConsumerGroupDescribe for one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerGroupDescription {
    pub state: &'static str,
    pub epoch: i32,
    pub target_epoch: i32,
    pub assignor: &'static str,
    pub members: Vec<ConsumerMemberDescription>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerMemberDescription {
    pub id: String,
    pub member: Arc<ConsumerMember>,
    pub epoch: i32,
    pub assigned: PartitionSet,
    pub target: PartitionSet,
}

/// ListGroups. An empty filter matches all groups. Filters ignore case.
#[derive(Clone, Debug, Default)]
pub struct ListGroups {
    pub states: Vec<String>,
    pub types: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedGroup {
    pub group: String,
    pub protocol_type: String,
    pub state: &'static str,
    /// The group type: `classic`, `consumer` or `share`.
    pub kind: &'static str,
}

/// A group with its committed offsets, for metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSummary {
    pub group: String,
    pub state: &'static str,
    pub members: usize,
    pub offsets: Vec<SummarizedOffset>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SummarizedOffset {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}

/// Names and ids of deleted topics. Their committed offsets are deleted.
#[derive(Clone, Debug)]
pub struct TopicsDeleted {
    pub topics: Vec<(String, Uuid)>,
}

pub type JoinReply = Result<JoinedGroup, JoinRefused>;
pub type SyncReply = Result<SyncedMember, ErrorCode>;
pub type HeartbeatReply = Result<(), ErrorCode>;
pub type ConsumerHeartbeatReply = Result<ConsumerHeartbeatAccepted, ErrorCode>;
pub type DescribeConsumerGroupReply = Result<ConsumerGroupDescription, ErrorCode>;
pub type LeaveReply = Result<Vec<LeaveResult>, ErrorCode>;
pub type CommitReply = Result<Vec<TopicResult>, ErrorCode>;
pub type FetchOffsetsReply = Result<Vec<FetchedTopic>, ErrorCode>;
pub type DeleteOffsetsReply = Result<Vec<TopicResult>, ErrorCode>;
pub type DescribeReply = Result<GroupDescription, ErrorCode>;
pub type ListReply = Result<Vec<ListedGroup>, ErrorCode>;
pub type DeleteGroupReply = Result<(), ErrorCode>;

impl From<ErrorCode> for JoinRefused {
    fn from(error: ErrorCode) -> Self {
        JoinRefused { error, member: String::new() }
    }
}

impl CommitOffsets {
    /// Producers from before KIP-447 commit in transactions for a group without knowing its members.
    pub(super) fn names_member(&self) -> bool {
        !self.member.is_empty() || self.instance.is_some() || self.generation >= 0
    }
}

/// Limit of protocols per member. Clients have a handful.
const PROTOCOL_COUNT_MAX: usize = 1000;
/// Reserve for the UUID at the end of a generated member id.
const MEMBER_ID_SUFFIX_BYTES: usize = 64;

impl JoinGroup {
    /// Removes repeated protocol names. The first entry of each name counts.
    pub(super) fn with_unique_protocols(mut self) -> Self {
        let mut seen = HashSet::new();
        self.protocols.retain(|(name, _)| seen.insert(name.clone()));
        self
    }

    /// For the log and administrators.
    pub(super) fn reason_to_join(&self) -> String {
        match self.reason.as_deref() {
            Some(reason) if !reason.is_empty() => format!("{} joined: {reason}", self.client_id),
            _ => format!("{} joined", self.client_id),
        }
    }

    pub(super) fn check_protocols(&self) -> Result<(), ErrorCode> {
        let fits = self.protocols.len() <= PROTOCOL_COUNT_MAX;
        if fits { Ok(()) } else { Err(ErrorCode::InconsistentGroupProtocol) }
    }

    /// Checks that every string fits into the records of the log.
    pub(super) fn check_string_lengths(&self) -> Result<(), ErrorCode> {
        let strings = [&self.group, &self.member, &self.client_id, &self.client_host, &self.protocol_type];
        let names = self.protocols.iter().map(|(name, _)| name).chain(&self.instance);
        let fits = |string: &String| string.len() <= STRING_MAX_BYTES - MEMBER_ID_SUFFIX_BYTES;
        if strings.into_iter().chain(names).all(fits) { Ok(()) } else { Err(ErrorCode::InvalidRequest) }
    }
}
