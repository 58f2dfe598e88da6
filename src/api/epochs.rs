//! OffsetForLeaderEpoch: the end offset of a leader epoch, with which clients detect a truncated log (KIP-320).

use super::authorizer::Resource;
use super::context::{Context, TopicLookup};
use super::topics::by_name;
use super::{Api, ApiReply, Handled};
use common::types::{ErrorCode, LeaderEpoch, Offset};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::offset_for_leader_epoch_response::*;
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use metadata::change::Operation;

impl Api for OffsetForLeaderEpochRequest {
    async fn handle(self, cx: Context) -> Handled<OffsetForLeaderEpochResponse> {
        let topics = self.topics.iter().map(|topic| topic_result(&cx, topic)).collect();
        Ok(ApiReply::Now(OffsetForLeaderEpochResponse::default().with_topics(topics)))
    }
}

fn topic_result(cx: &Context, topic: &OffsetForLeaderTopic) -> OffsetForLeaderTopicResult {
    let image = cx.image();
    // Followers ask too.
    let found = if cx.may(&image, Operation::ClusterAction, Resource::Cluster) {
        image.topics.by_name(&topic.topic).ok_or(ErrorCode::UnknownTopicOrPartition)
    } else {
        cx.topic(&image, &by_name(&topic.topic), Operation::Describe)
    };
    let partitions = topic.partitions.iter().map(|requested| partition_result(cx, &found, requested));
    OffsetForLeaderTopicResult::default()
        .with_topic(topic.topic.clone())
        .with_partitions(partitions.collect())
}

fn partition_result(
    cx: &Context,
    topic: &TopicLookup<'_>,
    requested: &OffsetForLeaderPartition,
) -> EpochEndOffset {
    let response = EpochEndOffset::default().with_partition(requested.partition);
    match epoch_end(cx, topic, requested) {
        Ok((epoch, end)) => response.with_leader_epoch(epoch.0).with_end_offset(end),
        Err(code) => response.with_error_code(code.code()),
    }
}

/// The epoch and its end offset; both are -1 if the epoch is unknown.
fn epoch_end(
    cx: &Context,
    topic: &TopicLookup<'_>,
    requested: &OffsetForLeaderPartition,
) -> Result<(LeaderEpoch, Offset), ErrorCode> {
    let replica = cx.replica((*topic)?, requested.partition)?;
    replica.check_leader(LeaderEpoch(requested.current_leader_epoch))?;
    Ok(replica.epoch_end(LeaderEpoch(requested.leader_epoch)).unwrap_or((LeaderEpoch::NONE, -1)))
}
