//! AlterPartitionReassignments and ListPartitionReassignments.

use super::authorizer::Resource;
use super::context::Context;
use super::metadata::{broker_ids, requested_brokers, topic_name};
use super::{Api, ApiReply, Handled};
use common::types::ErrorCode;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use metadata::change::Operation;
use metadata::controller::{AlterReassignments, ItemResult, Reassignment};
use metadata::image::{PartitionImage, TopicImage};
use std::collections::BTreeSet;
use std::sync::Arc;

/// First version with `allow_replication_factor_change`; before, the replication factor may always change.
const RESIZE_SINCE: i16 = 1;

impl Api for AlterPartitionReassignmentsRequest {
    async fn handle(self, cx: Context) -> Handled<AlterPartitionReassignmentsResponse> {
        cx.authorize(Operation::Alter, Resource::Cluster)?;
        let may_resize = self.allow_replication_factor_change || cx.version() < RESIZE_SINCE;
        let command = AlterReassignments {
            partitions: self.topics.iter().flat_map(requested).collect(),
            allow_replication_factor_change: may_resize,
        };
        let outcomes = cx.node.metadata.submit(command).await?;
        cx.reconciled().await;
        let response = AlterPartitionReassignmentsResponse::default()
            .with_error_message(None)
            .with_responses(topic_responses(&self.topics, outcomes))
            .with_allow_replication_factor_change(may_resize);
        Ok(ApiReply::Now(response))
    }

    fn refuse(code: ErrorCode) -> AlterPartitionReassignmentsResponse {
        let message = StrBytes::from_string(code.to_string());
        let response = AlterPartitionReassignmentsResponse::default();
        response.with_error_code(code.code()).with_error_message(Some(message))
    }
}

fn requested(topic: &ReassignableTopic) -> impl Iterator<Item = Reassignment> {
    topic.partitions.iter().map(|partition| Reassignment {
        topic: topic.name.to_string(),
        partition: partition.partition_index,
        target: partition.replicas.as_deref().map(requested_brokers),
    })
}

/// Groups the outcomes, which are in the order of the request, by topic.
fn topic_responses(
    topics: &[ReassignableTopic],
    outcomes: Vec<ItemResult<()>>,
) -> Vec<ReassignableTopicResponse> {
    let mut outcomes = outcomes.into_iter();
    let topics = topics.iter().map(|topic| {
        let partitions = topic.partitions.iter();
        let partitions = partitions.map(|partition| partition_response(partition, outcomes.next())).collect();
        ReassignableTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions)
    });
    topics.collect()
}

fn partition_response(
    requested: &ReassignablePartition,
    outcome: Option<ItemResult<()>>,
) -> ReassignablePartitionResponse {
    let response = ReassignablePartitionResponse::default()
        .with_partition_index(requested.partition_index)
        .with_error_message(None);
    match outcome {
        Some(Err(refusal)) => response
            .with_error_code(refusal.code.code())
            .with_error_message(Some(StrBytes::from_string(refusal.message))),
        _ => response,
    }
}

impl Api for ListPartitionReassignmentsRequest {
    async fn handle(self, cx: Context) -> Handled<ListPartitionReassignmentsResponse> {
        cx.authorize(Operation::Describe, Resource::Cluster)?;
        let image = cx.image();
        let topics: Vec<OngoingTopicReassignment> = match &self.topics {
            _ if !image.topics.has_reassignments() => vec![],
            None => {
                let topics = image.topics.iter();
                topics.filter_map(|topic| ongoing(topic, topic.partitions())).collect()
            }
            Some(requested) => {
                let found = |requested: &ListPartitionReassignmentsTopics| {
                    let topic = image.topics.by_name(&requested.name)?;
                    let indexes: BTreeSet<i32> = requested.partition_indexes.iter().copied().collect();
                    ongoing(topic, indexes.into_iter().filter_map(|index| topic.partition(index)))
                };
                requested.iter().filter_map(found).collect()
            }
        };
        Ok(ApiReply::Now(
            ListPartitionReassignmentsResponse::default().with_error_message(None).with_topics(topics),
        ))
    }

    fn refuse(code: ErrorCode) -> ListPartitionReassignmentsResponse {
        let message = StrBytes::from_string(code.to_string());
        let response = ListPartitionReassignmentsResponse::default();
        response.with_error_code(code.code()).with_error_message(Some(message))
    }
}

/// The reassignments in progress of these `partitions` of a topic.
fn ongoing<'a>(
    topic: &TopicImage,
    partitions: impl Iterator<Item = &'a Arc<PartitionImage>>,
) -> Option<OngoingTopicReassignment> {
    let moving = partitions.filter(|partition| partition.is_reassigning());
    let partitions: Vec<_> = moving.map(|partition| reassignment(partition)).collect();
    (!partitions.is_empty()).then(|| {
        OngoingTopicReassignment::default().with_name(topic_name(&topic.name)).with_partitions(partitions)
    })
}

fn reassignment(partition: &PartitionImage) -> OngoingPartitionReassignment {
    OngoingPartitionReassignment::default()
        .with_partition_index(partition.index)
        .with_replicas(broker_ids(partition.replica_brokers()))
        .with_adding_replicas(broker_ids(partition.adding.iter().copied()))
        .with_removing_replicas(broker_ids(partition.removing.iter().copied()))
}
