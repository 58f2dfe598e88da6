//! Threads of a streams application (KIP-1071): process the tasks that the coordinator assigns, and commit increasing
//! offsets of the partitions that these read.
//!
//! A commit without a response may take effect later, as long as the thread has the task. So the thread leaves the
//! group, and another one takes its place.

use super::wire::{Wire, checked, text};
use super::{Client, Phase, RETRY_INTERVAL, committer};
use kafka_protocol::ResponseError::{self, FencedMemberEpoch, GroupIdNotFound, UnknownMemberId};
use std::collections::BTreeMap;
use std::io;
use tokio::time::sleep;
use transport::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use transport::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use transport::messages::streams_group_heartbeat_request::{Subtopology, TaskIds, TopicInfo, Topology};
use transport::messages::{
    GroupId, OffsetCommitRequest, OffsetFetchRequest, StreamsGroupHeartbeatRequest, TopicName,
};

pub const THREADS: usize = 3;
/// The threads of a process share its state.
const PROCESSES: usize = 2;
const GROUP: &str = "application";
const HEARTBEAT: i16 = 0;
/// The last version of OffsetCommit and OffsetFetch that names topics.
const OFFSETS: i16 = 9;
/// Member epochs of the first heartbeat and of the last one.
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
const REBALANCE_TIMEOUT_MS: i32 = 3_000;

/// One thread after another.
struct Thread {
    client: Client,
    number: usize,
    /// Counts the threads before this one. Each has an id of its own.
    earlier: usize,
    topic: String,
    epoch: i32,
    /// The next offset to commit for each partition. `None` until the thread knows the committed one.
    tasks: BTreeMap<i32, Option<i64>>,
}

/// Runs until the scenario ends.
pub async fn run(client: Client, number: usize, topic: String) {
    let tasks = BTreeMap::new();
    let mut thread = Thread { client, number, earlier: 0, topic, epoch: JOIN_EPOCH, tasks };
    while thread.client.phase() == Phase::Work {
        if let Err(error) = thread.take_part().await {
            tracing::debug!(thread = thread.id(), %error, "streams thread reconnects");
        }
        sleep(RETRY_INTERVAL).await;
    }
}

impl Thread {
    fn id(&self) -> String {
        format!("thread-{}-{}", self.number, self.earlier)
    }

    async fn take_part(&mut self) -> io::Result<()> {
        let mut wire = committer::coordinator(&self.client, GROUP).await?;
        while self.client.phase() == Phase::Work {
            self.heartbeat(&mut wire, self.epoch).await?;
            if let Err(error) = self.process(&mut wire).await {
                self.replace().await;
                return Err(error);
            }
            self.client.pause(300).await;
        }
        Ok(())
    }

    /// Names the tasks each time, so that the thread gets its assignment again after a lost response.
    async fn heartbeat(&mut self, wire: &mut Wire, epoch: i32) -> io::Result<()> {
        let partitions: Vec<i32> = self.tasks.keys().copied().collect();
        let tasks = TaskIds::default().with_subtopology_id(text("0")).with_partitions(partitions);
        let request = StreamsGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(GROUP)))
            .with_member_id(text(self.id()))
            .with_member_epoch(epoch)
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_topology((epoch == JOIN_EPOCH).then(|| topology(&self.topic)))
            .with_active_tasks(Some(if self.tasks.is_empty() { vec![] } else { vec![tasks] }))
            .with_standby_tasks(Some(vec![]))
            .with_warmup_tasks(Some(vec![]))
            .with_process_id(Some(text(format!("process-{}", self.number % PROCESSES))));
        let answer = wire.call(HEARTBEAT, &request).await?;
        let error = ResponseError::try_from_code(answer.error_code);
        if let Some(UnknownMemberId | FencedMemberEpoch | GroupIdNotFound) = error {
            self.epoch = JOIN_EPOCH;
            self.tasks.clear();
        }
        checked(answer.error_code)?;
        self.epoch = answer.member_epoch;
        // Without them, the tasks have not changed.
        if let Some(active) = answer.active_tasks {
            let partitions = active.into_iter().flat_map(|tasks| tasks.partitions);
            let next = |partition| (partition, self.tasks.get(&partition).copied().flatten());
            self.tasks = partitions.map(next).collect();
        }
        Ok(())
    }

    /// Commits an offset for each task.
    async fn process(&mut self, wire: &mut Wire) -> io::Result<()> {
        for (partition, next) in self.tasks.clone() {
            let number = partition as u8;
            let offset = match next {
                Some(offset) => offset,
                None => {
                    let found = self.committed(wire, partition).await?;
                    self.client.history.found(GROUP, self.epoch, number, found);
                    found + 1
                }
            };
            self.client.history.attempted(GROUP, number, offset);
            self.commit(wire, partition, offset).await?;
            self.client.history.certain(GROUP, self.epoch, number, offset);
            self.tasks.insert(partition, Some(offset + 1));
        }
        Ok(())
    }

    async fn committed(&self, wire: &mut Wire, partition: i32) -> io::Result<i64> {
        let topic = OffsetFetchRequestTopics::default()
            .with_name(TopicName(text(&self.topic)))
            .with_partition_indexes(vec![partition]);
        let group = OffsetFetchRequestGroup::default()
            .with_group_id(GroupId(text(GROUP)))
            .with_member_id(Some(text(self.id())))
            .with_member_epoch(self.epoch)
            .with_topics(Some(vec![topic]));
        let answer = wire.call(OFFSETS, &OffsetFetchRequest::default().with_groups(vec![group])).await?;
        let group = answer.groups.first().ok_or(io::ErrorKind::InvalidData)?;
        checked(group.error_code)?;
        let found = group.topics.first().and_then(|topic| topic.partitions.first());
        let found = found.ok_or(io::ErrorKind::InvalidData)?;
        checked(found.error_code)?;
        Ok(found.committed_offset)
    }

    async fn commit(&self, wire: &mut Wire, partition: i32, offset: i64) -> io::Result<()> {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(partition)
            .with_committed_offset(offset);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(TopicName(text(&self.topic)))
            .with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId(text(GROUP)))
            .with_generation_id_or_member_epoch(self.epoch)
            .with_member_id(text(self.id()))
            .with_topics(vec![topic]);
        let answer = wire.call(OFFSETS, &request).await?;
        checked(answer.topics[0].partitions[0].error_code)
    }

    /// If the group does not get the last heartbeat, the session of this thread ends.
    async fn replace(&mut self) {
        if let Ok(mut wire) = committer::coordinator(&self.client, GROUP).await {
            let _ = self.heartbeat(&mut wire, LEAVE_EPOCH).await;
        }
        self.earlier += 1;
        self.epoch = JOIN_EPOCH;
        self.tasks.clear();
    }
}

/// The broker creates the topic for the state.
fn topology(topic: &str) -> Topology {
    let changelog = TopicInfo::default().with_name(TopicName(text("application-counts-changelog")));
    let subtopology = Subtopology::default()
        .with_subtopology_id(text("0"))
        .with_source_topics(vec![TopicName(text(topic))])
        .with_state_changelog_topics(vec![changelog]);
    Topology::default().with_subtopologies(vec![subtopology])
}
