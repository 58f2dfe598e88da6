//! Deletes topics. Their ids are kept until all brokers have deleted the directories. Before that, they can be restored
//! for some time (`restore_topics`).

use super::draft::{Draft, distinct};
use super::object_store::erase_deleted;
use super::{ApiError, Command, Decision, Inputs, ItemResult, Policy, check_epoch};
use crate::change::{Change, ConfigRemoved, DeletionBegun, DeletionConfirmed, TopicDeleted};
use crate::image::{ConfigResource, MetadataImage, TopicImage};
use common::types::{BrokerEpoch, BrokerId, ErrorCode, Uuid};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Deletes topics. Each topic has its own result.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeleteTopics {
    pub topics: Vec<TopicRef>,
    /// Whether the topics cannot be restored.
    pub is_final: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TopicRef {
    Name(String),
    Id(Uuid),
}

/// The result for one topic, with its name and id as far as they are known.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeletedTopic {
    pub name: Option<String>,
    pub id: Option<Uuid>,
    pub outcome: ItemResult<()>,
}

impl Command for DeleteTopics {
    /// The result for each topic, in the order of first occurrence. A name and an id can refer to the same topic.
    type Answer = Vec<DeletedTopic>;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<Self::Answer> {
        let mut draft = Draft::new(image);
        let answers = distinct(&self.topics, |requested| by_id_if_known(requested, image))
            .into_iter()
            .map(|(requested, unique)| {
                let outcome = match unique {
                    Some(_) => delete(&requested, image, &mut draft, inputs, self.is_final),
                    None => {
                        Err(ApiError::new(ErrorCode::InvalidRequest, "The request lists this topic twice."))
                    }
                };
                answer(requested, image, outcome)
            })
            .collect();
        let mut changes = draft.into_changes();
        if self.is_final {
            let erased = erase_deleted(image, &changes, inputs.now.wall);
            changes.extend(erased);
        }
        Ok((changes, answers))
    }
}

/// A final deletion for a user who may not erase backups.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeleteKeepingBackups(pub Vec<TopicRef>);

impl Command for DeleteKeepingBackups {
    type Answer = Vec<DeletedTopic>;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<Self::Answer> {
        let (mut changes, answers) =
            DeleteTopics { topics: self.0.clone(), is_final: true }.decide(image, inputs)?;
        changes.retain(|change| !matches!(change, Change::BackupsChanged(_)));
        Ok((changes, answers))
    }
}

/// Replaces the name of an existing topic by its id, to detect topics that are given by both.
fn by_id_if_known(requested: &TopicRef, image: &MetadataImage) -> TopicRef {
    find(requested, image).map_or_else(|| requested.clone(), |topic| TopicRef::Id(topic.id))
}

/// The answer has both name and id, unless the topic does not exist.
fn answer(requested: TopicRef, image: &MetadataImage, outcome: ItemResult<()>) -> DeletedTopic {
    let topic = find(&requested, image);
    let (name, id) = match requested {
        TopicRef::Name(name) => (Some(name), topic.map(|topic| topic.id)),
        TopicRef::Id(id) => (topic.map(|topic| topic.name.clone()), Some(id)),
    };
    DeletedTopic { name, id, outcome }
}

fn find<'a>(requested: &TopicRef, image: &'a MetadataImage) -> Option<&'a TopicImage> {
    match requested {
        TopicRef::Name(name) => image.topics.by_name(name).map(|topic| &**topic),
        TopicRef::Id(id) => image.topics.by_id(*id).map(|topic| &**topic),
    }
}

fn delete(
    requested: &TopicRef,
    image: &MetadataImage,
    draft: &mut Draft,
    inputs: &Inputs<'_>,
    is_final: bool,
) -> ItemResult<()> {
    check_enabled(inputs.policy)?;
    match find(requested, image) {
        Some(topic) => delete_topic(topic, draft, inputs, is_final),
        None if is_final && finish_deletions(requested, image, draft) => Ok(()),
        None => Err(unknown(requested)),
    }
}

/// Deletes the topics of this name for good that were deleted earlier, and could still be restored. Returns whether
/// there are any.
fn finish_deletions(requested: &TopicRef, image: &MetadataImage, draft: &mut Draft) -> bool {
    let TopicRef::Name(name) = requested else { return false };
    let deleted = image.topics.restorable().filter(|deleted| deleted.topic.name == *name);
    let changes: Vec<Change> = deleted.map(|deleted| final_deletion(&deleted.topic, image)).collect();
    let is_found = !changes.is_empty();
    draft.add(changes);
    is_found
}

pub(super) fn check_enabled(policy: &Policy) -> ItemResult<()> {
    if policy.config.topics.can_delete {
        return Ok(());
    }
    let message = "Topics cannot be deleted while delete.topic.enable is false.";
    Err(ApiError::new(ErrorCode::TopicDeletionDisabled, message))
}

/// Deletes an existing topic. Unless this `is_final`, it can be restored for some time.
pub(super) fn delete_topic(
    topic: &TopicImage,
    draft: &mut Draft,
    inputs: &Inputs<'_>,
    is_final: bool,
) -> ItemResult<()> {
    let image = draft.image();
    if image.configs.is_protected(&topic.name) {
        let message =
            format!("Topic '{}' is protected: set drave.deletion.protection=false to delete it.", topic.name);
        return Err(ApiError::new(ErrorCode::PolicyViolation, message));
    }
    let has_restore_time = !inputs.policy.config.topics.restore_time.is_zero();
    let changes = if has_restore_time && !is_final {
        vec![Change::DeletionBegun(DeletionBegun { id: topic.id, at: inputs.now.wall.unix_ms() })]
    } else {
        deletion(topic, image)
    };
    draft.add(changes);
    Ok(())
}

fn unknown(requested: &TopicRef) -> ApiError {
    match requested {
        TopicRef::Name(name) => {
            ApiError::new(ErrorCode::UnknownTopicOrPartition, format!("Topic '{name}' does not exist."))
        }
        TopicRef::Id(id) => {
            ApiError::new(ErrorCode::UnknownTopicId, format!("No topic with id {id} exists."))
        }
    }
}

pub(super) fn deletion(topic: &TopicImage, image: &MetadataImage) -> Vec<Change> {
    let resource = ConfigResource::topic(&topic.name);
    let keys = image.configs.of(&resource).into_iter().flat_map(|values| values.keys().cloned());
    let configs = keys.map(|key| Change::ConfigRemoved(ConfigRemoved { resource: resource.clone(), key }));
    [final_deletion(topic, image)].into_iter().chain(configs).collect()
}

/// Lets the brokers delete the directories of the topic.
pub(super) fn final_deletion(topic: &TopicImage, image: &MetadataImage) -> Change {
    // An unregistered broker would never confirm. If it returns, it keeps unknown directories as strays.
    let holders: BTreeSet<BrokerId> = topic
        .partitions()
        .flat_map(|partition| partition.holders())
        .filter(|id| image.brokers.get(*id).is_some())
        .collect();
    Change::TopicDeleted(TopicDeleted { id: topic.id, held_by: holders.into_iter().collect() })
}

/// Confirms that `broker` has no directories of these deleted topics any more, in any log directory that it ever had.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ConfirmDeletions {
    pub broker: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub topics: Vec<Uuid>,
}

impl Command for ConfirmDeletions {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, _inputs: &mut Inputs<'_>) -> Decision<()> {
        check_epoch(image, self.broker, self.broker_epoch)?;
        let pending: BTreeSet<Uuid> = image.topics.deletions_of(self.broker).collect();
        let confirmed = self.topics.iter().filter(|id| pending.contains(*id));
        let changes =
            confirmed.map(|id| Change::DeletionConfirmed(DeletionConfirmed { id: *id, broker: self.broker }));
        Ok((changes.collect(), ()))
    }
}
