//! Membership in a consumer group, with the classic protocol.
//!
//! ```text
//!   join ──► fetch, commit, keep_alive ──► leave
//!    ▲                 │
//!    └── a member came or went
//! ```
//! The coordinator chooses a member as the leader, which assigns the partitions of all.

use super::cluster::{ClusterClient, Destination};
use super::error::ClientError;
use super::group_changes::commit_request;
use super::groups::{assigned, id, subject};
use super::retries::{self, FAILOVER_TIME, RetryBudget};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use common::types::ErrorCode;
use common::types::NamedPartition;
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest, TopicName,
};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;
use transport::wire::text;

/// As in Java clients.
const SESSION_TIMEOUT_MS: i32 = 45_000;
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
/// How long the coordinator waits for this member after another one has come. A member looks for it at every heartbeat.
const REBALANCE_TIMEOUT_MS: i32 = 30_000;
const PROTOCOL_TYPE: &str = "consumer";
/// The assignment strategy that all Java clients support by default.
const STRATEGY: &str = "range";
/// The version of subscriptions and assignments that every client reads.
const FORMAT: i16 = 0;
/// The newest version of LeaveGroup for a single member.
const LEAVE_GROUP: i16 = 2;

/// Errors after which a member has to join again.
const OUTDATED: &[ErrorCode] =
    &[ErrorCode::RebalanceInProgress, ErrorCode::IllegalGeneration, ErrorCode::UnknownMemberId];

#[derive(Debug)]
pub struct GroupMembership {
    group: String,
    topics: Vec<String>,
    coordinator: Destination,
    /// Empty until the coordinator has chosen an id.
    member: StrBytes,
    generation: i32,
    last_heartbeat: Instant,
    /// The partitions that this member should read.
    pub partitions: Vec<NamedPartition>,
}

impl GroupMembership {
    pub fn new(group: &str, topics: &[String]) -> GroupMembership {
        GroupMembership {
            group: group.to_owned(),
            topics: topics.to_vec(),
            coordinator: Destination::Any,
            member: StrBytes::default(),
            generation: -1,
            last_heartbeat: Instant::now(),
            partitions: vec![],
        }
    }

    fn join_request(&self) -> JoinGroupRequest {
        let topics = self.topics.iter().map(text).collect();
        let subscription = encode(&ConsumerProtocolSubscription::default().with_topics(topics));
        let protocol =
            JoinGroupRequestProtocol::default().with_name(text(STRATEGY)).with_metadata(subscription);
        JoinGroupRequest::default()
            .with_group_id(id(&self.group))
            .with_member_id(self.member.clone())
            .with_session_timeout_ms(SESSION_TIMEOUT_MS)
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_protocol_type(text(PROTOCOL_TYPE))
            .with_protocols(vec![protocol])
    }
}

impl ClusterClient {
    /// Joins the group, also again after [`ClusterClient::keep_alive`] has returned false, and waits for the
    /// partitions.
    pub async fn join(&mut self, member: &mut GroupMembership) -> Result<(), ClientError> {
        let mut budget = RetryBudget::new(FAILOVER_TIME);
        while budget.allows_retry() {
            match self.try_join(member).await {
                Err(error) if is_outdated(&error) || error.is_transient() => budget.wait().await,
                // The coordinator has stopped, or the other members take longer than this client waits.
                Err(error) if error.is_outage() => budget.wait().await,
                outcome => return outcome,
            }
        }
        self.try_join(member).await
    }

    async fn try_join(&mut self, member: &mut GroupMembership) -> Result<(), ClientError> {
        member.coordinator = self.coordinator(&member.group).await?;
        let mut joined = self.call(member.coordinator, i16::MAX, &member.join_request()).await?;
        if joined.error_code == ErrorCode::MemberIdRequired.code() {
            member.member = joined.member_id;
            joined = self.call(member.coordinator, i16::MAX, &member.join_request()).await?;
        }
        if joined.error_code == ErrorCode::UnknownMemberId.code() {
            member.member = StrBytes::default();
        }
        let why = (joined.error_code == ErrorCode::InconsistentGroupProtocol.code()).then_some(
            "it is not a consumer group, or its members do not support the range assignor: use drave \
             consume --share for a share group, or choose another group",
        );
        ClientError::check(&subject(&member.group), joined.error_code, why)?;
        (member.member, member.generation) = (joined.member_id.clone(), joined.generation_id);
        let request = SyncGroupRequest::default()
            .with_group_id(id(&member.group))
            .with_generation_id(member.generation)
            .with_member_id(member.member.clone())
            .with_protocol_type(Some(text(PROTOCOL_TYPE)))
            .with_protocol_name(Some(text(STRATEGY)))
            .with_assignments(self.assign(&joined).await?);
        let synced = self.call(member.coordinator, i16::MAX, &request).await?;
        ClientError::check(&subject(&member.group), synced.error_code, None)?;
        (member.partitions, member.last_heartbeat) = (assigned(synced.assignment), Instant::now());
        Ok(())
    }

    /// The assignments of all members, if this one is the leader.
    async fn assign(
        &mut self,
        joined: &JoinGroupResponse,
    ) -> Result<Vec<SyncGroupRequestAssignment>, ClientError> {
        if joined.leader != joined.member_id {
            return Ok(vec![]);
        }
        let subscription = |member: &JoinGroupResponseMember| (member.member_id.clone(), subscribed(member));
        let members = joined.members.iter().map(subscription).collect();
        let topics = self.all_topics().await?;
        let partitions =
            topics.into_iter().map(|topic| (topic.name, topic.partitions.len() as i32)).collect();
        let ranges = ranges(&members, &partitions).into_iter();
        Ok(ranges.map(|(member, topics)| assignment(member, topics)).collect())
    }

    /// Sends a heartbeat if it is time. Returns false if the member has to join again.
    pub async fn keep_alive(&mut self, member: &mut GroupMembership) -> Result<bool, ClientError> {
        if member.last_heartbeat.elapsed() < HEARTBEAT_INTERVAL {
            return Ok(true);
        }
        member.last_heartbeat = Instant::now();
        let request = HeartbeatRequest::default()
            .with_group_id(id(&member.group))
            .with_generation_id(member.generation)
            .with_member_id(member.member.clone());
        let response = self.call(member.coordinator, i16::MAX, &request).await;
        let check = |code| ClientError::check(&subject(&member.group), code, None);
        match response.and_then(|response| check(response.error_code)) {
            Ok(()) => Ok(true),
            Err(error) if error.code().is_some() || error.is_outage() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// The committed offsets of the assigned partitions.
    pub async fn committed_by(
        &mut self,
        member: &GroupMembership,
    ) -> Result<BTreeMap<NamedPartition, i64>, ClientError> {
        self.retry(async |client| {
            client.committed(member.coordinator, &member.group, member.partitions.iter()).await
        })
        .await
    }

    /// Commits offsets, unless the partitions may belong to other members by now.
    pub async fn commit_by(
        &mut self,
        member: &GroupMembership,
        offsets: &BTreeMap<NamedPartition, i64>,
    ) -> Result<(), ClientError> {
        let request = commit_request(&member.group, offsets)
            .with_member_id(member.member.clone())
            .with_generation_id_or_member_epoch(member.generation);
        let deadline = Instant::now() + FAILOVER_TIME;
        let backoff = retries::backoff();
        loop {
            let error = match self.send_commit(&member.group, &request).await {
                Err(error) if is_outdated(&error) => return Ok(()),
                Err(error) if error.is_outage() && Instant::now() < deadline => error,
                outcome => return outcome,
            };
            // Another broker replaces a stopped coordinator, unless none responds.
            if self.coordinator(&member.group).await.is_err_and(|it| it.is_outage()) {
                return Err(error);
            }
            backoff.wait().await;
        }
    }

    pub async fn leave(&mut self, member: &GroupMembership) -> Result<(), ClientError> {
        let request = LeaveGroupRequest::default()
            .with_group_id(id(&member.group))
            .with_member_id(member.member.clone());
        // It may have moved since the last heartbeat.
        let coordinator = self.coordinator(&member.group).await.unwrap_or(member.coordinator);
        self.call(coordinator, LEAVE_GROUP, &request).await.map(drop)
    }
}

fn is_outdated(error: &ClientError) -> bool {
    error.code().is_some_and(|code| OUTDATED.contains(&code))
}

fn encode(message: &impl Encodable) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(FORMAT);
    // Fails only for fields that this version lacks; none is set.
    let _ = message.encode(&mut bytes, FORMAT);
    bytes.freeze()
}

/// The topics of a member. Nothing if it has a format of its own.
fn subscribed(member: &JoinGroupResponseMember) -> Vec<String> {
    let mut metadata = member.metadata.clone();
    let version = metadata.try_get_i16().unwrap_or(FORMAT).clamp(0, 3);
    let subscription = ConsumerProtocolSubscription::decode(&mut metadata, version).unwrap_or_default();
    subscription.topics.iter().map(ToString::to_string).collect()
}

fn assignment(member: StrBytes, topics: BTreeMap<String, Vec<i32>>) -> SyncGroupRequestAssignment {
    let topic = |(name, partitions): (String, Vec<i32>)| {
        TopicPartition::default().with_topic(TopicName(text(&name))).with_partitions(partitions)
    };
    let topics = topics.into_iter().map(topic).collect();
    let assignment = encode(&ConsumerProtocolAssignment::default().with_assigned_partitions(topics));
    SyncGroupRequestAssignment::default().with_member_id(member).with_assignment(assignment)
}

/// Gives each member a range of the partitions of each of its topics.
fn ranges(
    members: &BTreeMap<StrBytes, Vec<String>>,
    partitions: &BTreeMap<String, i32>,
) -> BTreeMap<StrBytes, BTreeMap<String, Vec<i32>>> {
    let mut assignments: BTreeMap<_, BTreeMap<_, _>> =
        members.keys().map(|member| (member.clone(), BTreeMap::new())).collect();
    for (topic, count) in partitions {
        let readers: Vec<_> =
            members.iter().filter(|(_, topics)| topics.contains(topic)).map(|(member, _)| member).collect();
        let mut next = 0;
        let mut left = readers.len() as i32;
        for reader in readers {
            // Rounded up: the first members get one more.
            let len = (count - next + left - 1) / left;
            if let Some(topics) = assignments.get_mut(reader).filter(|_| len > 0) {
                topics.insert(topic.clone(), (next..next + len).collect());
            }
            (next, left) = (next + len, left - 1);
        }
    }
    assignments
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_get_ranges_of_their_topics() {
        let members = [("a", vec!["t", "u"]), ("b", vec!["t"]), ("c", vec!["t", "gone"])];
        let members = members.map(|(id, topics)| (text(id), topics.into_iter().map(str::to_owned).collect()));
        let partitions = [("t", 5), ("u", 1), ("other", 3)].map(|(name, count)| (name.to_owned(), count));
        let assigned = ranges(&members.into(), &partitions.into());
        let shown = |id| format!("{:?}", assigned[&text(id)]);
        assert_eq!(
            ["a", "b", "c"].map(shown),
            [r#"{"t": [0, 1], "u": [0]}"#, r#"{"t": [2, 3]}"#, r#"{"t": [4]}"#]
        );
    }

    #[test]
    fn a_subscription_is_read_as_it_is_written() {
        let request = GroupMembership::new("g", &["t".into()]).join_request();
        let member = JoinGroupResponseMember::default().with_metadata(request.protocols[0].metadata.clone());
        assert_eq!(subscribed(&member), ["t"]);
        assert_eq!(subscribed(&JoinGroupResponseMember::default()), [""; 0]);
    }
}
