//! Converts the outcomes of the appends to a response.

use super::{TOPIC_ID_SINCE, TopicOutcome};
use crate::api::context::Context;
use crate::api::leaders::CurrentLeaders;
use common::types::{BrokerId, ErrorCode, LeaderEpoch, Wall};
use kafka_protocol::messages::produce_response::*;
use kafka_protocol::protocol::StrBytes;
use replication::partition::replica::{AppendOutcome, AppendRejected};
use transport::wire::deduplication::StoredMessage;
use transport::wire::fetch_response::Endpoint;
use transport::wire::tagged;

/// First version with the current leader in the response (KIP-951).
const LEADER_SINCE: i16 = 10;

pub(super) fn respond(cx: &Context, topics: Vec<TopicOutcome>) -> ProduceResponse {
    let image = cx.image();
    let mut leaders = CurrentLeaders::default();
    let topics = topics.into_iter().map(|topic| {
        topic.note_oversized(cx);
        let key = topic.key();
        let partitions = topic.partitions.into_iter().map(|(index, outcome)| {
            let leader = if needs_leader(cx.version(), &outcome) {
                leaders.hint(cx, &image, &key, index)
            } else {
                None
            };
            partition_response(index, outcome, leader)
        });
        let partitions = partitions.collect();
        let response = TopicProduceResponse::default().with_partition_responses(partitions);
        if cx.version() >= TOPIC_ID_SINCE {
            response.with_topic_id(topic.id)
        } else {
            response.with_name(topic.name)
        }
    });
    let topics = topics.collect();
    let endpoints = leaders.endpoints.into_iter().map(endpoint).collect();
    ProduceResponse::default().with_responses(topics).with_node_endpoints(endpoints)
}

fn needs_leader(version: i16, outcome: &Result<AppendOutcome, AppendRejected>) -> bool {
    let is_not_leader = |rejected: &AppendRejected| rejected.code == ErrorCode::NotLeaderOrFollower;
    outcome.as_ref().is_err_and(is_not_leader) && version >= LEADER_SINCE
}

fn endpoint(leader: Endpoint) -> NodeEndpoint {
    NodeEndpoint::default()
        .with_node_id(leader.node.into())
        .with_host(leader.host)
        .with_port(leader.port)
        .with_rack(leader.rack)
}

fn partition_response(
    index: i32,
    outcome: Result<AppendOutcome, AppendRejected>,
    leader: Option<(BrokerId, LeaderEpoch)>,
) -> PartitionProduceResponse {
    let mut response = PartitionProduceResponse::default().with_index(index);
    if let Ok(AppendOutcome { deduplicated: Some(stored), .. }) = &outcome {
        response.unknown_tagged_fields.insert(tagged::DEDUPLICATE, StoredMessage::encode_all(stored));
    }
    let response = match outcome {
        Ok(appended) => response
            .with_base_offset(appended.base_offset)
            .with_log_append_time_ms(appended.log_append_time.map_or(-1, Wall::unix_ms))
            .with_log_start_offset(appended.log_start),
        Err(rejected) => with_error(response.with_base_offset(-1), rejected),
    };
    match leader {
        Some((id, epoch)) => response.with_current_leader(
            LeaderIdAndEpoch::default().with_leader_id(id.0.into()).with_leader_epoch(epoch.0),
        ),
        None => response,
    }
}

fn with_error(response: PartitionProduceResponse, rejected: AppendRejected) -> PartitionProduceResponse {
    let record_error = |(index, message): (i32, String)| {
        BatchIndexAndErrorMessage::default()
            .with_batch_index(index)
            .with_batch_index_error_message(Some(StrBytes::from_string(message)))
    };
    response
        .with_error_code(rejected.code.code())
        .with_record_errors(rejected.records.into_iter().map(record_error).collect())
        .with_error_message(rejected.message.map(StrBytes::from_string))
}
