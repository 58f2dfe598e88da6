//! Commits increasing offsets without a group membership, and reads them back.
//!
//! A coordinator that is cut off from the controller, but not from its clients, does not know its successor
//! and returns old offsets. A stale answer therefore counts only once the cluster is healed.
//!
//! A commit with an unknown outcome may take effect at any later time, so its group is abandoned and another
//! begun.

use super::wire::{Wire, text};
use super::{Client, PORT, Phase, RETRY_INTERVAL};
use crate::net::address;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    FindCoordinatorRequest, GroupId, OffsetCommitRequest, OffsetFetchRequest, TopicName,
};
use std::io;
use tokio::time::sleep;

const FIND_COORDINATOR_VERSION: i16 = 3;
const COMMIT_VERSION: i16 = 8;
const OFFSET_FETCH_VERSION: i16 = 7;

/// One group; only this committer uses it.
struct Group {
    name: String,
    topic: String,
    /// Last acknowledged offset; -1 for none.
    committed: i64,
    /// Highest offset read back.
    found: i64,
}

/// Runs until the scenario ends.
pub async fn run(client: Client, number: usize, topic: String) {
    for liveness in 0.. {
        let name = format!("group-{number}-{liveness}");
        let mut group = Group { name, topic: topic.clone(), committed: -1, found: -1 };
        // After an error the outcome of the last commit is unknown.
        let _ = group.work(&client).await;
        if client.phase() != Phase::Work {
            return client.history.finished();
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Connects to the coordinator of a group, as one broker knows it.
pub async fn coordinator(client: &Client, group: &str) -> io::Result<Wire> {
    let request = FindCoordinatorRequest::default().with_key(text(group));
    let answer = client.any_broker().await?.call(FIND_COORDINATOR_VERSION, &request).await?;
    match answer.error_code {
        0 => client.connect(address(answer.node_id.0 as u8, PORT)).await,
        code => Err(io::Error::other(format!("error {code}"))),
    }
}

/// Commits an offset of the first partition without a group membership. Returns the error code of the response.
pub async fn commit(
    wire: &mut Wire,
    group: &str,
    topic: &str,
    offset: i64,
) -> io::Result<Option<ResponseError>> {
    let partition =
        OffsetCommitRequestPartition::default().with_partition_index(0).with_committed_offset(offset);
    commit_partition(wire, group, topic, partition).await
}

pub async fn commit_partition(
    wire: &mut Wire,
    group: &str,
    topic: &str,
    partition: OffsetCommitRequestPartition,
) -> io::Result<Option<ResponseError>> {
    let answer = wire.call(COMMIT_VERSION, &commit_request(group, topic, partition)).await?;
    Ok(ResponseError::try_from_code(answer.topics[0].partitions[0].error_code))
}

pub fn commit_request(
    group: &str,
    topic: &str,
    partition: OffsetCommitRequestPartition,
) -> OffsetCommitRequest {
    let topic = OffsetCommitRequestTopic::default()
        .with_name(TopicName(text(topic)))
        .with_partitions(vec![partition]);
    OffsetCommitRequest::default().with_group_id(GroupId(text(group))).with_topics(vec![topic])
}

impl Group {
    async fn work(&mut self, client: &Client) -> io::Result<()> {
        while client.phase() == Phase::Work {
            client.pause(300).await;
            let Ok(mut wire) = coordinator(client, &self.name).await else { continue };
            self.commit(&mut wire).await?;
            if let Ok(mut wire) = coordinator(client, &self.name).await {
                // An error is retried in the next round.
                if let Ok(found) = self.fetch_offset(&mut wire).await {
                    self.found = self.found.max(found);
                }
            }
        }
        let fetch_offset = || async { self.fetch_offset(&mut coordinator(client, &self.name).await?).await };
        while !client.is_healthy() {
            sleep(RETRY_INTERVAL).await;
        }
        let found = client.until_done(fetch_offset).await;
        client.history.committed(&self.name, self.committed.max(self.found), found);
        Ok(())
    }

    /// After an error the outcome is unknown.
    async fn commit(&mut self, wire: &mut Wire) -> io::Result<()> {
        let offset = self.committed + 1;
        match commit(wire, &self.name, &self.topic, offset).await? {
            None => self.committed = offset,
            Some(ResponseError::NotCoordinator | ResponseError::CoordinatorLoadInProgress) => {}
            Some(error) => return Err(io::Error::other(error)),
        }
        Ok(())
    }

    async fn fetch_offset(&self, wire: &mut Wire) -> io::Result<i64> {
        Ok(committed(wire, &self.name, &self.topic, 0).await?.0)
    }
}

/// The committed offset and its leader epoch, -1 for none.
pub async fn committed(wire: &mut Wire, group: &str, topic: &str, partition: i32) -> io::Result<(i64, i32)> {
    let topic = OffsetFetchRequestTopic::default()
        .with_name(TopicName(text(topic)))
        .with_partition_indexes(vec![partition]);
    let request =
        OffsetFetchRequest::default().with_group_id(GroupId(text(group))).with_topics(Some(vec![topic]));
    let answer = wire.call(OFFSET_FETCH_VERSION, &request).await?;
    let part = &answer.topics.first().and_then(|topic| topic.partitions.first());
    let part = part.ok_or(io::ErrorKind::InvalidData)?;
    if answer.error_code != 0 || part.error_code != 0 {
        return Err(io::Error::other("refused"));
    }
    Ok((part.committed_offset, part.committed_leader_epoch))
}
