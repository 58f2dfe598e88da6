//! DescribeProducers.

use super::context::{Context, TopicLookup};
use super::request_merge::merged;
use super::topics::by_name;
use super::{Api, ApiReply, Handled};
use common::types::ErrorCode;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::describe_producers_response::*;
use kafka_protocol::messages::{DescribeProducersRequest, DescribeProducersResponse, ProducerId};
use metadata::change::Operation;

impl Api for DescribeProducersRequest {
    async fn handle(self, cx: Context) -> Handled<DescribeProducersResponse> {
        let image = cx.image();
        let indexes =
            |topic: TopicRequest| (topic.name, topic.partition_indexes.into_iter().map(|index| (index, ())));
        let requested = merged(self.topics.into_iter().map(indexes));
        let topics = requested.into_iter().map(|(name, partitions)| {
            let topic = cx.topic(&image, &by_name(&name), Operation::Read);
            let partitions = partitions.into_keys().map(|index| partition_response(&cx, &topic, index));
            let partitions = partitions.collect();
            TopicResponse::default().with_name(name).with_partitions(partitions)
        });
        let topics = topics.collect();
        Ok(ApiReply::Now(DescribeProducersResponse::default().with_topics(topics)))
    }
}

fn partition_response(cx: &Context, topic: &TopicLookup<'_>, index: i32) -> PartitionResponse {
    let response = PartitionResponse::default().with_partition_index(index);
    match active_producers(cx, topic, index) {
        Ok(producers) => response.with_active_producers(producers),
        Err(code) => response.with_error_code(code.code()),
    }
}

fn active_producers(
    cx: &Context,
    topic: &TopicLookup<'_>,
    partition: i32,
) -> Result<Vec<ProducerState>, ErrorCode> {
    // A follower responds too: an operator may compare it with the leader.
    let replica = cx.replica((*topic)?, partition)?;
    Ok(replica.producers().iter().map(producer_state).collect())
}

fn producer_state((id, producer): &(i64, storage::producers::ProducerState)) -> ProducerState {
    ProducerState::default()
        .with_producer_id(ProducerId(*id))
        .with_producer_epoch(producer.epoch.into())
        .with_last_sequence(producer.last_sequence())
        .with_last_timestamp(producer.last_timestamp)
        .with_coordinator_epoch(producer.coordinator_epoch.0)
        .with_current_txn_start_offset(producer.txn_first_offset.unwrap_or(-1))
}
