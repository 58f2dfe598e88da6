//! Converts all versions of a Fetch request to the same reader and partitions.

use super::reader::Reader;
use super::session::{
    PartitionKey, PartitionRequest, RequestedPartition, SessionMode, SessionRequest, TopicKey,
};
use crate::api::context::Context;
use common::types::{BrokerEpoch, BrokerId, LeaderEpoch, Uuid};
use indexmap::IndexMap;
use kafka_protocol::messages::fetch_request::FetchTopic;
use kafka_protocol::messages::{FetchRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::controller::topic_name_error;
use replication::partition::replica::Isolation;

/// First version with fetch sessions (KIP-227).
const SESSION_VERSION: i16 = 7;
/// First version in which a consumer sends its rack, and may be sent to a replica nearby (KIP-392).
const RACK_VERSION: i16 = 11;
/// First version that names topics by id.
pub(super) const TOPIC_ID_VERSION: i16 = 13;
/// First version in which a follower sends its broker epoch (KIP-903).
const REPLICA_STATE_VERSION: i16 = 15;

const NO_SESSION_EPOCH: i32 = -1;

/// Removes topics with invalid names from the request. Sessions do not store them: the names may be long, and are
/// compared for each partition.
pub(super) fn take_invalid_topics(request: &mut FetchRequest) -> Vec<FetchTopic> {
    request.forgotten_topics_data.retain(|topic| topic_name_error(&topic.topic).is_none());
    request.topics.extract_if(.., |topic| topic_name_error(&topic.topic).is_some()).collect()
}

/// The partitions of the session or, without one, of the request. If a request repeats a partition, its last entry
/// counts.
pub(super) fn partitions_to_read(request: SessionRequest, mode: &SessionMode) -> Vec<RequestedPartition> {
    match mode {
        SessionMode::Full(session) | SessionMode::Incremental(session) => {
            session.lock().partitions_to_read(request.epoch)
        }
        SessionMode::Sessionless if request.partitions.len() > 1 => {
            let partitions = request.partitions.into_iter();
            let unique: IndexMap<_, _> =
                partitions.map(|partition| (partition.key, partition.request)).collect();
            unique.into_iter().enumerate().map(numbered).collect()
        }
        SessionMode::Sessionless => request.partitions,
    }
}

fn numbered((number, (key, request)): (usize, (PartitionKey, PartitionRequest))) -> RequestedPartition {
    RequestedPartition { number, key, request }
}

pub(super) fn reader(request: &FetchRequest, cx: &Context) -> Reader {
    let version = cx.version();
    let (id, broker_epoch) = match &request.replica_state {
        state if version >= REPLICA_STATE_VERSION => (state.replica_id, BrokerEpoch(state.replica_epoch)),
        _ => (request.replica_id, BrokerEpoch::NONE),
    };
    match BrokerId(id.0).known() {
        Some(id) => {
            let is_broker = cx.node.is_broker(&cx.peer);
            if !is_broker {
                cx.node.deny_node(&cx.peer, cx.header.api_key, Some(id)).into_iter().for_each(|log| log());
            }
            Reader::Follower { id, broker_epoch, is_broker }
        }
        None => Reader::Consumer {
            isolation: Isolation::from_wire(request.isolation_level),
            may_follow: version >= RACK_VERSION,
        },
    }
}

pub(super) fn session_request(request: &FetchRequest, version: i16) -> SessionRequest {
    let by_id = version >= TOPIC_ID_VERSION;
    let partitions = request.topics.iter().flat_map(|topic| {
        let key = topic_key(by_id, &topic.topic, topic.topic_id);
        topic.partitions.iter().map(move |partition| {
            let request = PartitionRequest {
                fetch_offset: partition.fetch_offset,
                max_bytes: partition.partition_max_bytes,
                current_leader_epoch: LeaderEpoch(partition.current_leader_epoch),
                last_fetched_epoch: LeaderEpoch(partition.last_fetched_epoch),
                log_start: partition.log_start_offset,
            };
            ((key.clone(), partition.partition), request)
        })
    });
    let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
        let key = topic_key(by_id, &topic.topic, topic.topic_id);
        topic.partitions.iter().map(move |partition| (key.clone(), *partition))
    });
    SessionRequest {
        session_id: request.session_id,
        epoch: if version >= SESSION_VERSION { request.session_epoch } else { NO_SESSION_EPOCH },
        by_id,
        follower: None,
        partitions: partitions.enumerate().map(numbered).collect(),
        forgotten: forgotten.collect(),
    }
}

fn topic_key(by_id: bool, name: &TopicName, id: Uuid) -> TopicKey {
    if by_id {
        TopicKey::Id(id)
    } else {
        // A copy: sessions and waiting fetches must not keep the request's frame in memory.
        TopicKey::Name(TopicName(StrBytes::from_string(name.to_string())))
    }
}
