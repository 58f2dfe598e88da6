//! Groups with one member each, which only send heartbeats.

use super::many::{Client, on_this_thread};
use super::wire::{Wire, accepted, decode, frame, name};
use crate::measure::cpu_of;
use anyhow::{Result, ensure};
use bytes::Bytes;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    FindCoordinatorRequest, FindCoordinatorResponse, GroupId, HeartbeatRequest, HeartbeatResponse,
    JoinGroupRequest, JoinGroupResponse, OffsetCommitRequest, SyncGroupRequest, SyncGroupResponse,
};
use std::time::{Duration, Instant};
use transport::wire::text;

/// Default of Kafka's clients.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
const TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
const FIND_COORDINATOR_VERSION: i16 = 3;
const JOIN_VERSION: i16 = 5;
const SYNC_VERSION: i16 = 3;
const HEARTBEAT_VERSION: i16 = 3;
pub const COMMIT_VERSION: i16 = 9;
/// Errors during a coordinator's start, and the one that assigns a member id.
const RETRIABLE: [i16; 4] = [14, 15, 16, 79];

/// Lets `groups` groups join and heartbeat for `duration`. Returns the CPU time of `pids` and the number of
/// heartbeats.
pub fn heartbeat(
    address: &str,
    groups: usize,
    duration: Duration,
    pids: &[u32],
) -> Result<(Duration, usize)> {
    on_this_thread(async {
        await_coordinator(address).await?;
        let mut members = vec![];
        for nth in 0..groups {
            members.push(Member::join(address, nth).await?);
        }
        let before = cpu_of(pids)?;
        let end = Instant::now() + duration;
        let live = |(nth, member): (usize, Member)| {
            // Spread evenly over the interval, as in real groups.
            let phase = HEARTBEAT_INTERVAL * nth as u32 / groups as u32;
            tokio::task::spawn_local(member.live(phase, end))
        };
        let lives: Vec<_> = members.into_iter().enumerate().map(live).collect();
        let mut beats = 0;
        for life in lives {
            beats += life.await??;
        }
        Ok((cpu_of(pids)? - before, beats))
    })
}

/// Creates the topic of committed offsets, as any client does by looking for its coordinator.
pub async fn await_coordinator(address: &str) -> Result<()> {
    let mut client = Client::connect(address).await?;
    let request = FindCoordinatorRequest::default().with_key(text("group-0"));
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let answer: FindCoordinatorResponse =
            decode(client.ask(&frame(FIND_COORDINATOR_VERSION, &request)).await?, FIND_COORDINATOR_VERSION)?;
        if answer.error_code == 0 {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "no coordinator after {TIMEOUT:?}");
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// A commit of a group without members, for so many partitions of each topic.
pub fn commit_request(group: &str, topics: &[impl AsRef<str>], partitions: i32) -> OffsetCommitRequest {
    let partition = |index| OffsetCommitRequestPartition::default().with_partition_index(index);
    let topics = topics.iter().map(|topic| {
        let partitions = (0..partitions).map(partition).collect();
        OffsetCommitRequestTopic::default().with_name(name(topic.as_ref())).with_partitions(partitions)
    });
    OffsetCommitRequest::default().with_group_id(GroupId(text(group))).with_topics(topics.collect())
}

/// Lets a group commit the start of a topic's first partition.
pub fn commit(wire: &mut Wire, group: &str, topic: &str) -> Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let code =
            wire.ask(COMMIT_VERSION, &commit_request(group, &[topic], 1))?.topics[0].partitions[0].error_code;
        if !RETRIABLE.contains(&code) || Instant::now() > deadline {
            return accepted(code, "a commit");
        }
        std::thread::sleep(RETRY_INTERVAL);
    }
}

struct Member {
    client: Client,
    beat: Vec<u8>,
}

impl Member {
    async fn join(address: &str, nth: usize) -> Result<Member> {
        let mut client = Client::connect(address).await?;
        let group = GroupId(text(format!("group-{nth}")));
        let joined = joined(&mut client, &group).await?;
        let assignment = SyncGroupRequestAssignment::default().with_member_id(joined.member_id.clone());
        let sync = SyncGroupRequest::default()
            .with_group_id(group.clone())
            .with_generation_id(joined.generation_id)
            .with_member_id(joined.member_id.clone())
            .with_assignments(vec![assignment]);
        let synced: SyncGroupResponse = decode(client.ask(&frame(SYNC_VERSION, &sync)).await?, SYNC_VERSION)?;
        accepted(synced.error_code, "SyncGroup")?;
        let beat = HeartbeatRequest::default()
            .with_group_id(group)
            .with_generation_id(joined.generation_id)
            .with_member_id(joined.member_id);
        Ok(Member { client, beat: frame(HEARTBEAT_VERSION, &beat) })
    }

    /// Sends heartbeats until `end`; returns their number.
    async fn live(mut self, phase: Duration, end: Instant) -> Result<usize> {
        tokio::time::sleep(phase).await;
        let mut beats = 0;
        while Instant::now() < end {
            let answer: HeartbeatResponse = decode(self.client.ask(&self.beat).await?, HEARTBEAT_VERSION)?;
            accepted(answer.error_code, "a heartbeat")?;
            beats += 1;
            tokio::time::sleep(HEARTBEAT_INTERVAL.min(end.saturating_duration_since(Instant::now()))).await;
        }
        Ok(beats)
    }
}

/// Joins `group` in two rounds: the first assigns a member id.
async fn joined(client: &mut Client, group: &GroupId) -> Result<JoinGroupResponse> {
    let protocol = JoinGroupRequestProtocol::default().with_name(text("range")).with_metadata(Bytes::new());
    let mut join = JoinGroupRequest::default()
        .with_group_id(group.clone())
        .with_session_timeout_ms(45_000)
        .with_rebalance_timeout_ms(60_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol]);
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let answer: JoinGroupResponse = decode(client.ask(&frame(JOIN_VERSION, &join)).await?, JOIN_VERSION)?;
        if !RETRIABLE.contains(&answer.error_code) {
            accepted(answer.error_code, "JoinGroup")?;
            return Ok(answer);
        }
        ensure!(Instant::now() < deadline, "no coordinator after {TIMEOUT:?}");
        join.member_id = answer.member_id;
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
