//! Members of groups. They behave like those of Java clients, but read no records.

use super::many::Client;
use super::wire::{accepted, decode, frame, name};
use anyhow::Result;
use common::types::millis;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, GroupId, TopicName};
use kafka_protocol::protocol::{HeaderVersion, Request, StrBytes};
use std::time::Duration;
use transport::messages::StreamsGroupHeartbeatRequest;
use transport::messages::streams_group_heartbeat_request::{Subtopology, TaskIds, Topology};
use transport::wire::text;

const CONSUMER_HEARTBEAT: i16 = 1;
const STREAMS_HEARTBEAT: i16 = 0;
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
pub(super) const REBALANCE_TIMEOUT_MS: i32 = 60_000;
/// The default of both brokers.
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// The pause after an error of a coordinator that does not serve the group yet.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// A group that reads a topic with as many partitions as it has members at the start.
#[derive(Clone, Copy)]
pub struct GroupPlan<'a> {
    pub group: &'a str,
    pub topic: &'a str,
    pub size: usize,
}

/// The place of a member in its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// Or its generation. 0 until it has joined.
    pub epoch: i32,
    /// The number of its partitions.
    pub partitions: usize,
}

pub trait GroupMember: 'static {
    /// `nth` makes its id unique.
    fn new(plan: &GroupPlan<'_>, nth: usize) -> Self;

    fn standing(&self) -> Standing;

    /// Sends the next request. Returns the time until the one after it.
    async fn turn(&mut self, client: &mut Client) -> Result<Duration>;

    async fn leave(&mut self, client: &mut Client) -> Result<()>;
}

pub(super) async fn ask<R: Request>(client: &mut Client, version: i16, request: &R) -> Result<R::Response>
where
    R::Response: HeaderVersion,
{
    decode(client.ask(&frame(version, request)).await?, version)
}

/// Whether the coordinator does not serve the group yet.
pub(super) fn is_starting(code: i16) -> bool {
    const NOT_YET: [i16; 3] = [14, 15, 16];
    NOT_YET.contains(&code)
}

fn member_id(nth: usize) -> StrBytes {
    text(format!("member-{nth}"))
}

/// A member of the consumer protocol.
pub struct ConsumerMember {
    group: GroupId,
    topic: TopicName,
    id: StrBytes,
    epoch: i32,
    owned: Vec<TopicPartitions>,
    /// The next request confirms a new assignment.
    confirms: bool,
}

impl GroupMember for ConsumerMember {
    fn new(plan: &GroupPlan<'_>, nth: usize) -> Self {
        let (group, topic) = (GroupId(text(plan.group)), name(plan.topic));
        ConsumerMember { group, topic, id: member_id(nth), epoch: JOIN_EPOCH, owned: vec![], confirms: true }
    }

    fn standing(&self) -> Standing {
        let partitions = self.owned.iter().map(|topic| topic.partitions.len()).sum();
        Standing { epoch: self.epoch, partitions }
    }

    async fn turn(&mut self, client: &mut Client) -> Result<Duration> {
        let joins = self.epoch == JOIN_EPOCH;
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch)
            .with_rebalance_timeout_ms(if joins { REBALANCE_TIMEOUT_MS } else { -1 })
            .with_subscribed_topic_names(joins.then(|| vec![self.topic.clone()]))
            .with_topic_partitions(self.confirms.then(|| self.owned.clone()));
        let response = ask(client, CONSUMER_HEARTBEAT, &request).await?;
        if is_starting(response.error_code) {
            return Ok(RETRY_INTERVAL);
        }
        accepted(response.error_code, "ConsumerGroupHeartbeat")?;
        self.epoch = response.member_epoch;
        self.confirms = response.assignment.is_some();
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            let owned = topics.map(|topic| {
                TopicPartitions::default().with_topic_id(topic.topic_id).with_partitions(topic.partitions)
            });
            self.owned = owned.collect();
            return Ok(Duration::ZERO);
        }
        Ok(millis(response.heartbeat_interval_ms))
    }

    async fn leave(&mut self, client: &mut Client) -> Result<()> {
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_member_epoch(LEAVE_EPOCH);
        accepted(ask(client, CONSUMER_HEARTBEAT, &request).await?.error_code, "leaving the group")
    }
}

/// The only thread of a process that runs an application without state.
pub struct StreamsMember {
    group: GroupId,
    topic: TopicName,
    id: StrBytes,
    epoch: i32,
    owned: Vec<TaskIds>,
    /// The next request confirms a new assignment.
    confirms: bool,
}

impl GroupMember for StreamsMember {
    fn new(plan: &GroupPlan<'_>, nth: usize) -> Self {
        let (group, topic) = (GroupId(text(plan.group)), name(plan.topic));
        StreamsMember { group, topic, id: member_id(nth), epoch: JOIN_EPOCH, owned: vec![], confirms: true }
    }

    fn standing(&self) -> Standing {
        let partitions = self.owned.iter().map(|tasks| tasks.partitions.len()).sum();
        Standing { epoch: self.epoch, partitions }
    }

    async fn turn(&mut self, client: &mut Client) -> Result<Duration> {
        let joins = self.epoch == JOIN_EPOCH;
        let subtopology = || {
            let topics = vec![self.topic.clone()];
            Subtopology::default().with_subtopology_id(text("0")).with_source_topics(topics)
        };
        let request = StreamsGroupHeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch)
            .with_rebalance_timeout_ms(if joins { REBALANCE_TIMEOUT_MS } else { -1 })
            .with_topology(joins.then(|| Topology::default().with_subtopologies(vec![subtopology()])))
            .with_process_id(joins.then(|| self.id.clone()))
            .with_client_tags(joins.then(Vec::new))
            .with_active_tasks(self.confirms.then(|| self.owned.clone()))
            .with_standby_tasks(self.confirms.then(Vec::new))
            .with_warmup_tasks(self.confirms.then(Vec::new));
        let response = ask(client, STREAMS_HEARTBEAT, &request).await?;
        if is_starting(response.error_code) {
            return Ok(RETRY_INTERVAL);
        }
        accepted(response.error_code, "StreamsGroupHeartbeat")?;
        self.epoch = response.member_epoch;
        self.confirms = response.active_tasks.is_some();
        if let Some(tasks) = response.active_tasks {
            let owned = tasks.into_iter().map(|tasks| {
                TaskIds::default().with_subtopology_id(tasks.subtopology_id).with_partitions(tasks.partitions)
            });
            self.owned = owned.collect();
            return Ok(Duration::ZERO);
        }
        Ok(millis(response.heartbeat_interval_ms))
    }

    async fn leave(&mut self, client: &mut Client) -> Result<()> {
        let request = StreamsGroupHeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_member_epoch(LEAVE_EPOCH);
        accepted(ask(client, STREAMS_HEARTBEAT, &request).await?.error_code, "leaving the group")
    }
}

/// A client of the floor, which responds to any request.
pub struct FloorMember {
    frame: Vec<u8>,
    standing: Standing,
}

impl GroupMember for FloorMember {
    fn new(plan: &GroupPlan<'_>, nth: usize) -> Self {
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(plan.group)))
            .with_member_id(member_id(nth))
            .with_member_epoch(1);
        FloorMember { frame: frame(CONSUMER_HEARTBEAT, &request), standing: Standing::default() }
    }

    fn standing(&self) -> Standing {
        self.standing
    }

    async fn turn(&mut self, client: &mut Client) -> Result<Duration> {
        client.ask(&self.frame).await?;
        self.standing = Standing { epoch: 1, partitions: 1 };
        Ok(HEARTBEAT_INTERVAL)
    }

    async fn leave(&mut self, _: &mut Client) -> Result<()> {
        Ok(())
    }
}
