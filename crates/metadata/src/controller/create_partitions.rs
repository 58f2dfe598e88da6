//! Adds partitions to topics.

use super::cordon::check_uncordoned;
use super::create_topics::{PlacementContext, check_partition_limit};
use super::draft::distinct;
use super::placement::AssignedReplicas;
use super::replicas::check_brokers;
use super::topic_check::check_partition_count;
use super::{ApiError, Command, Decision, Inputs, ItemResult, coordinator_topics};
use crate::image::{ConfigResource, MetadataImage, TopicImage};
use common::types::{BrokerId, ErrorCode};
use serde::{Deserialize, Serialize};

/// Adds partitions to topics. Each topic has its own result.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreatePartitions {
    pub topics: Vec<NewPartitions>,
    /// Only return the result, without changes.
    pub validate_only: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NewPartitions {
    pub topic: String,
    /// The new total number of partitions.
    pub count: i32,
    /// Brokers of each new partition. `None` if the controller chooses.
    pub assignments: Option<Vec<Vec<BrokerId>>>,
}

impl Command for CreatePartitions {
    /// The result for each name, in the order of first occurrence.
    type Answer = Vec<(String, ItemResult<()>)>;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<Self::Answer> {
        let mut context = PlacementContext::new(image, inputs);
        let answers = distinct(&self.topics, |topic| topic.topic.clone())
            .into_iter()
            .map(|(name, topic)| {
                let outcome = topic
                    .ok_or_else(|| {
                        ApiError::new(ErrorCode::InvalidRequest, "The request lists this topic twice.")
                    })
                    .and_then(|topic| check_writable(&name, image).and_then(|()| grow(topic, &mut context)));
                (name, outcome)
            })
            .collect();
        let changes = if self.validate_only { Vec::new() } else { context.draft.into_changes() };
        Ok((changes, answers))
    }
}

fn check_writable(name: &str, image: &MetadataImage) -> ItemResult<()> {
    if image.topics.by_name(name).is_some_and(|topic| topic.is_read_only()) {
        let message = format!("Topic '{name}' is a read-only mirror: add the partitions at its source.");
        return Err(ApiError::new(ErrorCode::PolicyViolation, message));
    }
    Ok(())
}

pub(super) fn grow(request: &NewPartitions, context: &mut PlacementContext) -> ItemResult<()> {
    let image = context.draft.image();
    let topic = image.topics.by_name(&request.topic).ok_or_else(|| {
        let message = format!("Topic '{}' does not exist.", request.topic);
        ApiError::new(ErrorCode::UnknownTopicOrPartition, message)
    })?;
    let present = topic.partition_count();
    if request.count <= present {
        let message = format!(
            "Topic '{}' already has {present} partition(s): the new count {} must be higher.",
            topic.name, request.count
        );
        return Err(ApiError::new(ErrorCode::InvalidPartitions, message));
    }
    coordinator_topics::check_growth(&topic.name)?;
    if let Some(own) = image.configs.of(&ConfigResource::topic(&topic.name)) {
        check_partition_count(&topic.name, own, request.count)?;
    }
    check_partition_limit((request.count - present) as usize, context.partitions_left)?;
    let assignments = assignments(request, topic, context)?;
    let changes = context.add_partitions(topic.id, present, &assignments)?;
    context.draft.add(changes);
    Ok(())
}

/// The brokers of each new partition. The replication factor is that of the topic's first partition.
fn assignments(
    request: &NewPartitions,
    topic: &TopicImage,
    context: &PlacementContext,
) -> ItemResult<Vec<AssignedReplicas>> {
    let present = topic.partition_count();
    let factor = topic.replication_factor();
    let Some(assignments) = &request.assignments else {
        return context.place(present..request.count, factor);
    };
    if assignments.len() != (request.count - present) as usize {
        let message = format!(
            "{} partition(s) would be added, but {} assignment(s) are given.",
            request.count - present,
            assignments.len()
        );
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    }
    for (index, brokers) in (present..).zip(assignments) {
        check_brokers(index, brokers, factor, &context.draft.image().brokers)?;
        check_uncordoned(index, brokers, &context.draft.image().brokers)?;
    }
    Ok(assignments.clone())
}
