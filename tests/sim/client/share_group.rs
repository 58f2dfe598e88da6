//! Members of a share group: take records of a topic, and acknowledge most of them (KIP-932). Some leave the group, and
//! others die.

use super::share_session::ShareSession;
use super::wire::{Wire, checked, text};
use super::{Client, Phase, RETRY_INTERVAL, admin, committer};
use crate::setup::RECORD_LOCK_MS;
use common::types::Uuid;
use kafka_protocol::ResponseError::{self, FencedMemberEpoch, GroupIdNotFound, UnknownMemberId};
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, GroupId, IncrementalAlterConfigsRequest, ShareGroupHeartbeatRequest,
    TopicName,
};
use std::io;
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub const GROUP: &str = "workers";
/// The topic that the group reads, and its partitions.
pub const TOPIC: &str = "orders";
pub const PARTITIONS: i32 = 2;
/// The topic for records that the group gives up.
pub const DEAD_LETTERS: &str = "dlq.workers";
const MEMBERS: usize = 3;
const ALTER_OFFSETS: i16 = 0;
const HEARTBEAT: i16 = 1;
const ALTER_CONFIGS: i16 = 1;
/// The resource type of a group.
const GROUP_RESOURCE: i8 = 32;
/// Member epochs of the first heartbeat and of the last one.
const JOIN_EPOCH: i32 = 0;
pub const LEAVE_EPOCH: i32 = -1;
/// The most requests for records over one connection.
const MAX_FETCHES: usize = 10;
/// The longest time for which a member usually processes records, ms.
const MAX_WORK: usize = 100;
/// One request in this many has records that can take longer than their locks.
const SLOW_ONE_IN: usize = 15;
const MAX_SLOW_WORK: usize = 2 * RECORD_LOCK_MS as usize;
/// After one connection in this many, another member takes the place of this one.
const REPLACE_ONE_IN: usize = 8;
/// The longest time in which no record is finished in a cluster without faults. The members are slow, so the backlog of
/// a long outage can take longer.
const MAX_STANDSTILL: Duration = Duration::from_secs(20);

/// One member after another.
struct Member {
    client: Client,
    number: usize,
    /// Counts the members before this one. Each has an id of its own.
    earlier: usize,
    membership: Membership,
}

/// The state of a member, which by default has yet to join.
#[derive(Default)]
pub struct Membership {
    pub epoch: i32,
    pub assigned: Vec<(Uuid, i32)>,
}

/// Runs until the scenario ends. Then the group must finish all records.
pub async fn run(client: Client, has_dead_letters: bool) {
    if has_dead_letters {
        let enabled = ("errors.deadletterqueue.group.enable", "true");
        admin::create(&client, DEAD_LETTERS, 1, -1, &[enabled]).await;
        client.until_done(|| name_dead_letters(&client)).await;
    }
    client.until_done(|| begin(&client)).await;
    for number in 0..MEMBERS {
        let client = client.clone();
        let member = Member { client, number, earlier: 0, membership: Membership::default() };
        tokio::spawn(member.run());
    }
    while client.phase() != Phase::Verify {
        sleep(RETRY_INTERVAL).await;
    }
    while let left @ 1.. = client.history.unfinished().len() {
        let progress = async {
            while client.history.unfinished().len() >= left {
                sleep(RETRY_INTERVAL).await;
            }
        };
        if timeout(MAX_STANDSTILL, progress).await.is_err() {
            let lost = client.history.unfinished();
            return client
                .history
                .violated(format!("nobody has finished these records of {TOPIC}: {lost:?}"));
        }
    }
    client.history.final_read_done();
}

/// Tells the group its topic for dead letters.
async fn name_dead_letters(client: &Client) -> io::Result<()> {
    let config = AlterableConfig::default()
        .with_name(text("errors.deadletterqueue.topic.name"))
        .with_value(Some(text(DEAD_LETTERS)));
    let group = AlterConfigsResource::default()
        .with_resource_type(GROUP_RESOURCE)
        .with_resource_name(text(GROUP))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![group]);
    let answer = client.any_broker().await?.call(ALTER_CONFIGS, &request).await?;
    answer.responses.iter().try_for_each(|resource| checked(resource.error_code))
}

/// Creates the group, which begins with the first record of each partition.
async fn begin(client: &Client) -> io::Result<()> {
    let first = |partition| {
        AlterShareGroupOffsetsRequestPartition::default().with_partition_index(partition).with_start_offset(0)
    };
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(TopicName(text(TOPIC)))
        .with_partitions((0..PARTITIONS).map(first).collect());
    let request =
        AlterShareGroupOffsetsRequest::default().with_group_id(GroupId(text(GROUP))).with_topics(vec![topic]);
    let answer = committer::coordinator(client, GROUP).await?.call(ALTER_OFFSETS, &request).await?;
    checked(answer.error_code)?;
    let mut partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.try_for_each(|partition| checked(partition.error_code))
}

impl Member {
    async fn run(mut self) {
        loop {
            if let Err(error) = self.take_part().await {
                tracing::debug!(member = self.id(), %error, "share consumer reconnects");
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    fn id(&self) -> String {
        format!("member-{}-{}", self.number, self.earlier)
    }

    /// Takes records of one partition over one connection. After an error, the connection is closed, and the records
    /// that it has return to the group.
    async fn take_part(&mut self) -> io::Result<()> {
        self.heartbeat(self.membership.epoch).await?;
        let chosen = self.client.below(self.membership.assigned.len());
        let Some((topic, assigned)) = self.membership.assigned.get(chosen).copied() else { return Ok(()) };
        let is_working = self.client.phase() == Phase::Work;
        // A dead member keeps its partitions until its session ends. The others do not wait for that in the end.
        let partition = if is_working { assigned } else { self.client.below(PARTITIONS as usize) as i32 };
        let mut session = ShareSession::open(&self.client, self.id(), topic, partition).await?;
        for _ in 0..=self.client.below(MAX_FETCHES) {
            let records = session.fetch().await?;
            let is_slow = self.client.below(SLOW_ONE_IN) == 0;
            self.client.pause(if is_slow { MAX_SLOW_WORK } else { MAX_WORK }).await;
            session.answer(&records).await?;
        }
        session.close().await?;
        if is_working && self.client.below(REPLACE_ONE_IN) == 0 {
            self.replace().await?;
        }
        Ok(())
    }

    async fn heartbeat(&mut self, epoch: i32) -> io::Result<()> {
        let mut coordinator = committer::coordinator(&self.client, GROUP).await?;
        self.membership.heartbeat(&mut coordinator, GROUP, &self.id(), &[TOPIC], epoch).await
    }

    /// Half of the members leave the group. The coordinator notices the death of the others.
    async fn replace(&mut self) -> io::Result<()> {
        if self.client.below(2) == 0 {
            self.heartbeat(LEAVE_EPOCH).await?;
        }
        self.earlier += 1;
        self.membership = Membership::default();
        Ok(())
    }
}

impl Membership {
    pub async fn heartbeat(
        &mut self,
        coordinator: &mut Wire,
        group: &str,
        member: &str,
        topics: &[&str],
        epoch: i32,
    ) -> io::Result<()> {
        let topics =
            (epoch == JOIN_EPOCH).then(|| topics.iter().map(|topic| TopicName(text(*topic))).collect());
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(group)))
            .with_member_id(text(member))
            .with_member_epoch(epoch)
            .with_subscribed_topic_names(topics);
        let answer = coordinator.call(HEARTBEAT, &request).await?;
        let error = ResponseError::try_from_code(answer.error_code);
        if let Some(UnknownMemberId | FencedMemberEpoch | GroupIdNotFound) = error {
            self.epoch = JOIN_EPOCH;
        }
        checked(answer.error_code)?;
        self.epoch = answer.member_epoch;
        // Without one, the assignment has not changed.
        if let Some(assignment) = answer.assignment {
            self.assigned.clear();
            for topic in assignment.topic_partitions {
                self.assigned.extend(topic.partitions.iter().map(|at| (topic.topic_id, *at)));
            }
        }
        Ok(())
    }
}
