//! Creates topics.

use super::configs::check_lengths;
use super::cordon::check_uncordoned;
use super::draft::{Draft, distinct};
use super::names::{collision, is_reserved, topic_name_error};
use super::placement::{AssignedReplicas, Placer};
use super::queues::{self, AclUser};
use super::replicas::{Directories, check_brokers, new_partition};
use super::topic_check::{Before, check_partition_count, check_topic};
use super::{ApiError, Command, Decision, Inputs, ItemResult, coordinator_topics, tiering};
use crate::change::{Change, ConfigSet, PartitionChanged, TopicCreated};
use crate::default_replication_factor;
use crate::image::{ConfigResource, MetadataImage};
use crate::principals::{PresentUser, with_principals};
use common::types::{BrokerId, ErrorCode, Uuid};
use config::Overrides;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// Creates topics. Each topic has its own result.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreateTopics {
    pub topics: Vec<NewTopic>,
    /// Only return the result, without changes.
    pub validate_only: bool,
    /// `None` for a command of the broker itself.
    pub requester: Option<PresentUser>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NewTopic {
    pub name: String,
    /// -1 for the default, or for the number of `assignments`.
    pub partitions: i32,
    /// -1 for the default, or for that of `assignments`.
    pub replication_factor: i16,
    /// Partition number and brokers, the preferred leader first. Empty if the controller chooses.
    pub assignments: Vec<(i32, Vec<BrokerId>)>,
    pub configs: Vec<(String, Option<String>)>,
}

/// The result for a topic that was created, or would have been.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreatedTopic {
    /// Nil if the request was only validated.
    pub id: Uuid,
    pub partitions: i32,
    pub replication_factor: i16,
}

impl NewTopic {
    /// The initial configuration of the topic.
    pub fn overrides(&self) -> Overrides {
        let given = self.configs.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?)));
        let mut overrides = given.collect();
        coordinator_topics::complete(&self.name, &mut overrides);
        overrides
    }
}

impl Command for CreateTopics {
    /// The result for each name, in the order of first occurrence.
    type Answer = Vec<(String, ItemResult<CreatedTopic>)>;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<Self::Answer> {
        let mut context = PlacementContext::new(image, inputs);
        let answers = distinct(&self.topics, |topic| topic.name.clone())
            .into_iter()
            .map(|(name, topic)| {
                let outcome = topic
                    .ok_or_else(|| {
                        ApiError::new(ErrorCode::InvalidRequest, "The request lists this topic twice.")
                    })
                    .and_then(|topic| create(topic, self.requester.as_ref(), &mut context, inputs));
                (name, outcome)
            })
            .collect::<Vec<_>>();
        Ok(if self.validate_only {
            let answers = answers.into_iter().map(|(name, outcome)| (name, outcome.map(without_id)));
            (Vec::new(), answers.collect())
        } else {
            (context.draft.into_changes(), answers)
        })
    }
}

fn without_id(topic: CreatedTopic) -> CreatedTopic {
    CreatedTopic { id: Uuid::nil(), ..topic }
}

/// State while a request adds partitions.
pub(super) struct PlacementContext {
    pub draft: Draft,
    directories: Directories,
    /// The number of partitions that the request may still add.
    pub partitions_left: usize,
    seed: u64,
}

impl PlacementContext {
    pub fn new(image: &MetadataImage, inputs: &Inputs<'_>) -> PlacementContext {
        let partitions_left = inputs.policy.max_partitions_per_request;
        PlacementContext {
            draft: Draft::new(image),
            directories: Directories::new(image),
            partitions_left,
            seed: inputs.seed,
        }
    }

    /// Chooses brokers for the partitions with these numbers.
    pub fn place(
        &self,
        partitions: Range<i32>,
        replication_factor: usize,
    ) -> ItemResult<Vec<AssignedReplicas>> {
        let placer = Placer::new(self.draft.image(), replication_factor, self.seed)?;
        Ok(placer.place(partitions, &self.draft.image().topics))
    }

    /// Adds partitions to a topic, starting with number `first`.
    pub fn add_partitions(
        &mut self,
        topic: Uuid,
        first: i32,
        assignments: &[AssignedReplicas],
    ) -> ItemResult<Vec<Change>> {
        let brokers = &self.draft.image().brokers;
        let partitions = (first..).zip(assignments).map(|(index, assigned)| {
            let partition = new_partition(brokers, &mut self.directories, index, assigned)?;
            Ok(Change::PartitionChanged(PartitionChanged { topic, partition }))
        });
        let changes = partitions.collect::<ItemResult<_>>()?;
        self.partitions_left -= assignments.len();
        // The next topic starts at the next broker. Otherwise all small topics would be on the same brokers.
        self.seed = self.seed.wrapping_add(assignments.len() as u64);
        Ok(changes)
    }
}

fn create(
    topic: &NewTopic,
    requester: Option<&PresentUser>,
    context: &mut PlacementContext,
    inputs: &mut Inputs<'_>,
) -> ItemResult<CreatedTopic> {
    check_name(&topic.name, context.draft.image())?;
    let configs = check_configs(topic, context.draft.image(), inputs)?;
    let configs = with_principals(&Overrides::new(), configs, requester, |_| true);
    let assignments = assignments(topic, context, inputs)?;
    check_partition_count(&topic.name, &configs, assignments.len() as i32)?;
    let id = (inputs.fresh_id)();
    let replication_factor = assignments.first().map_or(0, Vec::len) as i16;
    let mut changes = vec![Change::TopicCreated(TopicCreated { id, name: topic.name.clone() })];
    changes.extend(context.add_partitions(id, 0, &assignments)?);
    let resource = ConfigResource::topic(&topic.name);
    let before = config::is_queue(&configs).then(|| context.draft.image().clone());
    changes.extend(
        configs
            .into_iter()
            .map(|(key, value)| Change::ConfigSet(ConfigSet { resource: resource.clone(), key, value })),
    );
    context.draft.add(changes);
    if let Some(before) = before {
        queues::follow(&resource, &before, AclUser { requester, policy: inputs.policy }, &mut context.draft);
    }
    Ok(CreatedTopic { id, partitions: assignments.len() as i32, replication_factor })
}

/// Checks that a topic can get this name.
pub(super) fn check_name(name: &str, image: &MetadataImage) -> ItemResult<()> {
    let refuse = |message: String| Err(ApiError::new(ErrorCode::InvalidTopicException, message));
    if let Some(fault) = topic_name_error(name) {
        return refuse(fault);
    }
    if is_reserved(name, image) {
        let message = format!("Topic '{name}' is internal and cannot be created.");
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    if image.topics.by_name(name).is_some() {
        return Err(ApiError::new(ErrorCode::TopicAlreadyExists, format!("Topic '{name}' already exists.")));
    }
    if image.configs.is_name_of_queue_group(name) {
        return refuse(format!(
            "'{name}' is the name of a queue's share group, under which SQS workers receive its jobs. Choose another \
             name, or first remove the group with drave queue remove-group."
        ));
    }
    match collision(name, &image.topics) {
        Some(other) => refuse(format!(
            "Topic '{name}' collides with existing topic '{other}': metric names do not distinguish '.' and '_'."
        )),
        None => Ok(()),
    }
}

fn check_configs(topic: &NewTopic, image: &MetadataImage, inputs: &Inputs<'_>) -> ItemResult<Overrides> {
    if let Some((key, _)) = topic.configs.iter().find(|(_, value)| value.is_none()) {
        return Err(ApiError::new(ErrorCode::InvalidConfig, format!("Topic config '{key}' has no value.")));
    }
    let mut configs = topic.overrides();
    tiering::add_default(&topic.name, &inputs.policy.config, &mut configs);
    check_lengths(&configs)?;
    check_topic(&topic.name, Before::Absent, &configs, image, &inputs.policy.config)?;
    Ok(configs)
}

/// The brokers of each partition, as requested or as chosen by the controller.
fn assignments(
    topic: &NewTopic,
    context: &PlacementContext,
    inputs: &Inputs<'_>,
) -> ItemResult<Vec<AssignedReplicas>> {
    if !topic.assignments.is_empty() {
        return manual(topic, context.draft.image(), context.partitions_left);
    }
    let (config, image) = (&inputs.policy.config, context.draft.image());
    let factor = match topic.replication_factor {
        -1 => default_replication_factor(config, image, inputs.voters),
        requested => requested,
    };
    let count = match topic.partitions {
        -1 => config.topics.partitions,
        requested => requested,
    };
    if factor < 1 {
        let message =
            format!("Replication factor {factor} is invalid: it must be at least 1, or -1 for the default.");
        return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
    }
    if count < 1 {
        let message =
            format!("Partition count {count} is invalid: it must be at least 1, or -1 for the default.");
        return Err(ApiError::new(ErrorCode::InvalidPartitions, message));
    }
    check_partition_limit(count as usize, context.partitions_left)?;
    let registered = image.brokers.iter().count();
    let is_expected = topic.replication_factor == -1 && !config.topics.replication_factor.explicit;
    if is_expected && factor as usize > registered {
        let message = format!(
            "Only {registered} of the {factor} expected brokers have registered, and a topic gets a replica on each. \
             Start the others, or choose a lower replication factor."
        );
        return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
    }
    context.place(0..count, factor as usize)
}

fn manual(
    topic: &NewTopic,
    image: &MetadataImage,
    partitions_left: usize,
) -> ItemResult<Vec<AssignedReplicas>> {
    if topic.partitions != -1 || topic.replication_factor != -1 {
        let message =
            "With a manual replica assignment, partition count and replication factor must both be -1.";
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    check_partition_limit(topic.assignments.len(), partitions_left)?;
    let refuse = |message| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    let mut sorted: Vec<_> = topic.assignments.iter().collect();
    sorted.sort_by_key(|(index, _)| *index);
    for (expected, (index, brokers)) in (0..).zip(&sorted) {
        if *index != expected {
            return refuse(format!(
                "Assigned partitions must be numbered from 0 without gaps or duplicates: found {index} \
                 instead of {expected}."
            ));
        }
        check_brokers(*index, brokers, sorted[0].1.len(), &image.brokers)?;
        check_uncordoned(*index, brokers, &image.brokers)?;
    }
    Ok(sorted.into_iter().map(|(_, brokers)| brokers.clone()).collect())
}

/// Limits the work that one request can cause.
pub(super) fn check_partition_limit(requested: usize, partitions_left: usize) -> ItemResult<()> {
    if requested <= partitions_left {
        Ok(())
    } else {
        Err(ApiError::new(
            ErrorCode::PolicyViolation,
            format!(
                "{requested} partitions exceed the per-request limit: this request can add only \
                 {partitions_left} more."
            ),
        ))
    }
}
