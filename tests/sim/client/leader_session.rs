//! The session of a share consumer with one broker, for all its partitions that the broker leads.

use super::share_session::{VERSION, acknowledgements};
use super::wire::{Wire, checked, text};
use super::{Client, PORT};
use crate::net::{Machine, address};
use common::types::Uuid;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{GroupId, MetadataRequest, TopicName};
use std::collections::BTreeMap;
use std::io;
use transport::messages::share_fetch_request::{FetchPartition, FetchTopic};
use transport::messages::share_fetch_response::PartitionData;
use transport::messages::{ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest};

/// A version with topic ids.
const METADATA: i16 = 12;
const MAX_RECORDS: usize = 20;

/// A member of a share group, and the topics that it subscribes to.
#[derive(Clone, Copy)]
pub struct Subscriber<'a> {
    pub group: &'static str,
    pub member: &'a str,
    pub topics: &'a [&'a str],
}

pub struct LeaderSession {
    pub leader: Machine,
    pub partitions: Vec<(Uuid, i32)>,
    wire: Wire,
    group: &'static str,
    member: String,
    epoch: i32,
}

impl Subscriber<'_> {
    /// Connects to the leaders of the assigned partitions, as `broker` knows them.
    pub async fn connect(
        self,
        client: &Client,
        broker: &mut Wire,
        assigned: &[(Uuid, i32)],
    ) -> io::Result<Vec<LeaderSession>> {
        let named = |topic: &&str| MetadataRequestTopic::default().with_name(Some(TopicName(text(*topic))));
        let request = MetadataRequest::default().with_topics(Some(self.topics.iter().map(named).collect()));
        let metadata = broker.call(METADATA, &request).await?;
        let mut by_leader: BTreeMap<Machine, Vec<(Uuid, i32)>> = BTreeMap::new();
        for (id, index) in assigned {
            let topic = metadata.topics.iter().filter(|topic| topic.topic_id == *id);
            let known =
                topic.flat_map(|topic| &topic.partitions).find(|known| known.partition_index == *index);
            let leader =
                known.and_then(|known| known.leader_id.0.try_into().ok()).ok_or(io::ErrorKind::NotFound)?;
            by_leader.entry(leader).or_default().push((*id, *index));
        }
        let mut sessions = vec![];
        for (leader, partitions) in by_leader {
            let wire = client.connect(address(leader, PORT)).await?;
            let (group, member) = (self.group, self.member.to_owned());
            sessions.push(LeaderSession { leader, partitions, wire, group, member, epoch: 0 });
        }
        Ok(sessions)
    }
}

impl LeaderSession {
    /// Asks for a random number of records, in either acquire mode. The partitions may have errors.
    pub async fn fetch(
        &mut self,
        client: &Client,
        max_wait_ms: i32,
    ) -> io::Result<Vec<(Uuid, PartitionData)>> {
        let max_records = 1 + client.below(MAX_RECORDS) as i32;
        let topic = |(id, index): &(Uuid, i32)| {
            let partition = FetchPartition::default().with_partition_index(*index);
            FetchTopic::default().with_topic_id(*id).with_partitions(vec![partition])
        };
        let added = if self.epoch == 0 { self.partitions.iter().map(topic).collect() } else { vec![] };
        let request = ShareFetchRequest::default()
            .with_group_id(Some(GroupId(text(self.group))))
            .with_member_id(Some(text(&self.member)))
            .with_share_session_epoch(self.epoch)
            .with_max_wait_ms(max_wait_ms)
            .with_min_bytes(1)
            .with_max_records(max_records)
            .with_batch_size(max_records)
            .with_share_acquire_mode(client.below(2) as i8)
            .with_topics(added);
        let response = self.wire.call(VERSION, &request).await?;
        checked(response.error_code)?;
        self.epoch += 1;
        let mut partitions = vec![];
        for topic in response.responses {
            let id = topic.topic_id;
            partitions.extend(topic.partitions.into_iter().map(|data| (id, data)));
        }
        Ok(partitions)
    }

    /// `kinds` has offsets in ascending order, with their acknowledgement types.
    pub async fn acknowledge(
        &mut self,
        topic: Uuid,
        partition: i32,
        kinds: &[(i64, i8)],
    ) -> io::Result<ShareAcknowledgeResponse> {
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(GroupId(text(self.group))))
            .with_member_id(Some(text(&self.member)))
            .with_share_session_epoch(self.epoch)
            .with_topics(vec![acknowledgements(topic, partition, kinds)]);
        self.epoch += 1;
        self.wire.call(VERSION, &request).await
    }
}
