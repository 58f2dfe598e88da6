//! A member of a group of the classic protocol. One of them, the leader, assigns the partitions.

use super::many::Client;
use super::members::{
    GroupMember, GroupPlan, REBALANCE_TIMEOUT_MS, RETRY_INTERVAL, Standing, ask, is_starting,
};
use super::wire::{accepted, name};
use anyhow::Result;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, GroupId, HeartbeatRequest, JoinGroupRequest,
    LeaveGroupRequest, SyncGroupRequest, TopicName,
};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use std::time::Duration;
use transport::wire::text;

const JOIN: i16 = 5;
const SYNC: i16 = 3;
const HEARTBEAT: i16 = 3;
const LEAVE: i16 = 3;
/// The version of subscriptions and assignments.
const FORMAT: i16 = 0;
/// The default of Kafka's clients.
const INTERVAL: Duration = Duration::from_secs(3);
const REBALANCE_IN_PROGRESS: i16 = 27;
const MEMBER_ID_REQUIRED: i16 = 79;

pub struct ClassicMember {
    group: GroupId,
    topic: TopicName,
    partitions: i32,
    /// Empty until the coordinator has chosen an id.
    id: StrBytes,
    standing: Standing,
    /// It must join the next generation.
    joins: bool,
}

impl GroupMember for ClassicMember {
    fn new(plan: &GroupPlan<'_>, _: usize) -> Self {
        ClassicMember {
            group: GroupId(text(plan.group)),
            topic: name(plan.topic),
            partitions: plan.size as i32,
            id: StrBytes::default(),
            standing: Standing::default(),
            joins: true,
        }
    }

    fn standing(&self) -> Standing {
        self.standing
    }

    async fn turn(&mut self, client: &mut Client) -> Result<Duration> {
        if self.joins {
            return self.join(client).await;
        }
        let beat = HeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_generation_id(self.standing.epoch)
            .with_member_id(self.id.clone());
        let code = ask(client, HEARTBEAT, &beat).await?.error_code;
        if code == REBALANCE_IN_PROGRESS {
            self.joins = true;
            return Ok(Duration::ZERO);
        }
        accepted(code, "a heartbeat").map(|()| INTERVAL)
    }

    async fn leave(&mut self, client: &mut Client) -> Result<()> {
        let member = MemberIdentity::default().with_member_id(self.id.clone());
        let request =
            LeaveGroupRequest::default().with_group_id(self.group.clone()).with_members(vec![member]);
        accepted(ask(client, LEAVE, &request).await?.error_code, "LeaveGroup")
    }
}

impl ClassicMember {
    /// Joins the next generation, and gets partitions from its leader.
    async fn join(&mut self, client: &mut Client) -> Result<Duration> {
        let subscription = ConsumerProtocolSubscription::default().with_topics(vec![self.topic.0.clone()]);
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(text("range"))
            .with_metadata(encoded(&subscription)?);
        let join = JoinGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_session_timeout_ms(45_000)
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![protocol]);
        let joined = ask(client, JOIN, &join).await?;
        if joined.error_code == MEMBER_ID_REQUIRED {
            self.id = joined.member_id;
            return Ok(Duration::ZERO);
        } else if is_starting(joined.error_code) {
            return Ok(RETRY_INTERVAL);
        }
        accepted(joined.error_code, "JoinGroup")?;
        let sync = SyncGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_generation_id(joined.generation_id)
            .with_member_id(self.id.clone())
            .with_assignments(self.assign(&joined.members)?);
        let synced = ask(client, SYNC, &sync).await?;
        if synced.error_code == REBALANCE_IN_PROGRESS {
            return Ok(Duration::ZERO);
        }
        accepted(synced.error_code, "SyncGroup")?;
        self.standing = Standing { epoch: joined.generation_id, partitions: partitions(synced.assignment)? };
        self.joins = false;
        Ok(INTERVAL)
    }

    /// The assignments of all members. Only the leader of a generation gets the members.
    fn assign(&self, members: &[JoinGroupResponseMember]) -> Result<Vec<SyncGroupRequestAssignment>> {
        let assignment = |(nth, member): (usize, &JoinGroupResponseMember)| {
            let partitions = (nth as i32..self.partitions).step_by(members.len()).collect();
            let topic = TopicPartition::default().with_topic(self.topic.clone()).with_partitions(partitions);
            let assignment = ConsumerProtocolAssignment::default().with_assigned_partitions(vec![topic]);
            Ok(SyncGroupRequestAssignment::default()
                .with_member_id(member.member_id.clone())
                .with_assignment(encoded(&assignment)?))
        };
        members.iter().enumerate().map(assignment).collect()
    }
}

fn encoded(message: &impl Encodable) -> Result<Bytes> {
    let mut bytes = BytesMut::new();
    bytes.put_i16(FORMAT);
    message.encode(&mut bytes, FORMAT)?;
    Ok(bytes.freeze())
}

/// The number of partitions in an assignment.
fn partitions(mut assignment: Bytes) -> Result<usize> {
    let format = assignment.try_get_i16()?;
    let assignment = ConsumerProtocolAssignment::decode(&mut assignment, format)?;
    Ok(assignment.assigned_partitions.iter().map(|topic| topic.partitions.len()).sum())
}
