//! The Fetch API as followers use it: one version, with topic ids.

use super::fetch_response::STREAM_TAG;
use bytes::{Bytes, BytesMut};
use common::types::{ErrorCode, Offset, TopicPartition, Uuid};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::fetch_request::{
    FetchPartition, FetchRequest, FetchTopic, ForgottenTopic, ReplicaState,
};
use kafka_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use kafka_protocol::protocol::{Decodable, Encodable};

pub const KEY: i16 = ApiKey::Fetch as i16;
/// Has broker epochs and diverging epochs.
pub const VERSION: i16 = 17;

/// A trial and its response then take more than a jumbo frame each.
const TRIAL_PARTITIONS: i32 = 512;

/// A Fetch request of a follower.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaFetchRequest {
    pub replica: i32,
    pub broker_epoch: i64,
    pub max_wait_ms: i32,
    pub min_bytes: i32,
    pub max_bytes: i32,
    pub session_id: i32,
    pub session_epoch: i32,
    pub wanted: Vec<(TopicPartition, ReplicaFetchTarget)>,
    /// Partitions to remove from the fetch session.
    pub forgotten: Vec<TopicPartition>,
}

/// The position of a follower in one partition, and the most bytes to return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaFetchTarget {
    pub leader_epoch: i32,
    pub offset: Offset,
    /// The leader epoch of the last record before `offset`, or -1.
    pub last_epoch: i32,
    pub log_start: Offset,
    pub max_bytes: i32,
}

/// A Fetch response to a follower. Unchanged partitions are omitted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaFetchResponse {
    /// Kafka's error code.
    pub error: i16,
    pub session_id: i32,
    /// The follower may continue with a [`replica_stream`](super::replica_stream).
    pub offers_stream: bool,
    pub partitions: Vec<(TopicPartition, ReplicaFetchPartition)>,
}

/// The result for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaFetchPartition {
    /// Kafka's error code.
    pub error: i16,
    pub high_watermark: Offset,
    pub log_start: Offset,
    /// The largest epoch, with its end offset, after which the follower's log diverges from the leader's.
    pub diverging_epoch: Option<(i32, Offset)>,
    pub records: Bytes,
}

impl ReplicaFetchRequest {
    /// A request without effect that needs full packets in both directions. It names a topic that cannot exist.
    pub fn trial(replica: i32) -> ReplicaFetchRequest {
        let target =
            ReplicaFetchTarget { leader_epoch: -1, offset: 0, last_epoch: -1, log_start: 0, max_bytes: 0 };
        let wanted = |partition| (TopicPartition { topic: Uuid::from_u128(2), partition }, target);
        ReplicaFetchRequest {
            replica,
            broker_epoch: -1,
            session_epoch: -1,
            wanted: (0..TRIAL_PARTITIONS).map(wanted).collect(),
            ..ReplicaFetchRequest::default()
        }
    }

    /// Encodes the request body.
    pub fn encode(&self) -> Bytes {
        let state = ReplicaState::default().with_replica_id(self.replica.into());
        let request = FetchRequest::default()
            .with_replica_state(state.with_replica_epoch(self.broker_epoch))
            .with_max_wait_ms(self.max_wait_ms)
            .with_min_bytes(self.min_bytes)
            .with_max_bytes(self.max_bytes)
            .with_session_id(self.session_id)
            .with_session_epoch(self.session_epoch)
            .with_topics(self.topics())
            .with_forgotten_topics_data(self.forgotten_topics());
        let mut body = BytesMut::new();
        // This version has all fields of the request.
        let encoded = request.encode(&mut body, VERSION);
        debug_assert!(encoded.is_ok(), "{encoded:?}");
        body.freeze()
    }

    fn topics(&self) -> Vec<FetchTopic> {
        let mut topics: Vec<FetchTopic> = vec![];
        for (at, wanted) in &self.wanted {
            if topics.last().is_none_or(|last| last.topic_id != at.topic) {
                topics.push(FetchTopic::default().with_topic_id(at.topic));
            }
            if let Some(topic) = topics.last_mut() {
                topic.partitions.push(partition(at.partition, wanted));
            }
        }
        topics
    }

    fn forgotten_topics(&self) -> Vec<ForgottenTopic> {
        let topic = |at: &TopicPartition| {
            ForgottenTopic::default().with_topic_id(at.topic).with_partitions(vec![at.partition])
        };
        self.forgotten.iter().map(topic).collect()
    }
}

fn partition(index: i32, wanted: &ReplicaFetchTarget) -> FetchPartition {
    FetchPartition::default()
        .with_partition(index)
        .with_current_leader_epoch(wanted.leader_epoch)
        .with_fetch_offset(wanted.offset)
        .with_last_fetched_epoch(wanted.last_epoch)
        .with_log_start_offset(wanted.log_start)
        .with_partition_max_bytes(wanted.max_bytes)
}

impl ReplicaFetchResponse {
    /// Whether the leader has rejected the whole request, or does not take its sender for a broker.
    pub fn is_refusal(&self) -> bool {
        let denied = ErrorCode::TopicAuthorizationFailed.code();
        self.error != 0 || self.partitions.first().is_some_and(|(_, partition)| partition.error == denied)
    }

    /// Decodes a response body. Records are slices of it. Returns `None` if the body is malformed.
    pub fn decode(mut body: Bytes) -> Option<ReplicaFetchResponse> {
        let response = FetchResponse::decode(&mut body, VERSION).ok()?;
        let offers_stream = response.unknown_tagged_fields.contains_key(&(STREAM_TAG as i32));
        let parts = response.responses.into_iter().flat_map(|topic| {
            let of = move |index| TopicPartition { topic: topic.topic_id, partition: index };
            topic
                .partitions
                .into_iter()
                .map(move |data| (of(data.partition_index), ReplicaFetchPartition::of(data)))
        });
        let partitions = parts.collect();
        Some(ReplicaFetchResponse {
            error: response.error_code,
            session_id: response.session_id,
            offers_stream,
            partitions,
        })
    }
}

impl ReplicaFetchPartition {
    fn of(data: PartitionData) -> ReplicaFetchPartition {
        let diverging = data.diverging_epoch;
        ReplicaFetchPartition {
            error: data.error_code,
            high_watermark: data.high_watermark,
            log_start: data.log_start_offset,
            diverging_epoch: (diverging.end_offset >= 0).then_some((diverging.epoch, diverging.end_offset)),
            records: data.records.unwrap_or_default(),
        }
    }
}
