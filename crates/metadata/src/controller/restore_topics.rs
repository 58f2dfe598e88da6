//! Restores deleted topics, and ends the time in which that is possible.
//!
//! A deleted topic keeps the state that it had, except that replicas leave the ISR if they may have lost records since.

use super::create_topics::{CreatedTopic, check_name};
use super::delete_topics::{check_enabled, delete_topic, final_deletion};
use super::draft::Draft;
use super::isr_policy::{DefaultIsrPolicy, IsrPolicy};
use super::leadership::{changed, settle};
use super::replicas::Directories;
use super::topic_check::{Before, check_topic};
use super::{ApiError, Command, Decision, Inputs, ItemResult, backup_recovery};
use crate::change::{Change, TopicRestored};
use crate::image::{MetadataImage, PartitionImage, RestorableTopic};
use common::types::{BrokerId, ErrorCode, Uuid, Wall, counted};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::sync::Arc;
use storage::kafka_uuid;

/// Restores deleted topics with their ids, settings and records. Each topic has its own result.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RestoreTopics {
    pub topics: Vec<TopicToRestore>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TopicToRestore {
    pub name: String,
    /// Chooses one of several deleted topics with the name.
    pub id: Option<Uuid>,
    /// Whether a newer topic with the name is deleted. It can be restored in turn.
    pub replaces: bool,
}

impl Command for RestoreTopics {
    /// The result for each topic, in order.
    type Answer = Vec<(String, ItemResult<CreatedTopic>)>;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<Self::Answer> {
        let mut draft = Draft::new(image);
        let answers =
            self.topics.iter().map(|topic| (topic.name.clone(), restore(topic, &mut draft, inputs)));
        let answers = answers.collect();
        Ok((draft.into_changes(), answers))
    }
}

pub(super) fn restore(
    requested: &TopicToRestore,
    draft: &mut Draft,
    inputs: &Inputs<'_>,
) -> ItemResult<CreatedTopic> {
    let deleted = find(requested, draft.image(), inputs.now.wall)?;
    let topic = &deleted.topic;
    // Nothing changes if a later check fails.
    let mut restoring = Draft::new(draft.image());
    if requested.replaces {
        delete_newer(&topic.name, &mut restoring, inputs)?;
    }
    check_free(&topic.name, restoring.image())?;
    check_topic(&topic.name, Before::Deleted, &deleted.configs, restoring.image(), &inputs.policy.config)?;
    let leader_epochs = topic.partitions().map(|partition| partition.leader_epoch.next()).collect();
    restoring.add(vec![Change::TopicRestored(TopicRestored { id: topic.id, leader_epochs })]);
    let partitions = restored_partitions(&deleted, restoring.image(), inputs);
    restoring.add(partitions);
    draft.add(restoring.into_changes());
    let replication_factor =
        topic.partition(0).map_or(0, |partition| partition.settled_replicas().count() as i16);
    Ok(CreatedTopic { id: topic.id, partitions: topic.partition_count(), replication_factor })
}

fn find(
    TopicToRestore { name, id, .. }: &TopicToRestore,
    image: &MetadataImage,
    now: Wall,
) -> ItemResult<Arc<RestorableTopic>> {
    let is_meant = |deleted: &&Arc<RestorableTopic>| {
        deleted.topic.name == *name && id.is_none_or(|id| id == deleted.topic.id)
    };
    let mut found: Vec<&Arc<RestorableTopic>> = image.topics.restorable().filter(is_meant).collect();
    found.sort_by_key(|deleted| Reverse(deleted.deleted_at));
    match found[..] {
        [deleted] => Ok(deleted.clone()),
        [] => {
            let message = format!("There is no deleted topic '{name}' that can be restored.");
            Err(ApiError::new(ErrorCode::ResourceNotFound, message))
        }
        _ => {
            let described: Vec<String> = found.iter().map(|deleted| describe(deleted, now)).collect();
            let message = format!(
                "Several deleted topics have this name. Choose one by its id: {}.",
                described.join(", ")
            );
            Err(ApiError::new(ErrorCode::InvalidRequest, message))
        }
    }
}

fn describe(deleted: &RestorableTopic, now: Wall) -> String {
    let id = kafka_uuid::encode(deleted.topic.id);
    let minutes = now.since(Wall::from_unix_ms(deleted.deleted_at)).as_secs() / 60;
    format!("{id} (deleted {minutes} min ago, {})", counted(deleted.topic.partition_count(), "partition"))
}

fn delete_newer(name: &str, draft: &mut Draft, inputs: &Inputs<'_>) -> ItemResult<()> {
    let Some(newer) = draft.image().topics.by_name(name).cloned() else { return Ok(()) };
    check_enabled(inputs.policy)?;
    delete_topic(&newer, draft, inputs, false)
}

fn check_free(name: &str, image: &MetadataImage) -> ItemResult<()> {
    if image.topics.by_name(name).is_some() {
        let message = format!(
            "Topic '{name}' has been recreated. Use --replace to delete the new topic, which can then be \
             restored too."
        );
        return Err(ApiError::new(ErrorCode::TopicAlreadyExists, message));
    }
    check_name(name, image)
}

/// The partitions of the topic in a new leader epoch, so that nothing from before the deletion is accepted. `image`
/// has its settings again.
fn restored_partitions(deleted: &RestorableTopic, image: &MetadataImage, inputs: &Inputs<'_>) -> Vec<Change> {
    let topic = &deleted.topic;
    let policy = DefaultIsrPolicy::new(image, inputs.policy).for_topic(image, &topic.name);
    let mut directories = Directories::new(image);
    let restored = topic.partitions().map(|before| restored_partition(before, &policy, &mut directories));
    restored.map(|partition| changed(topic.id, partition)).collect()
}

fn restored_partition(
    before: &PartitionImage,
    policy: &IsrPolicy<'_>,
    directories: &mut Directories,
) -> PartitionImage {
    let mut requested = PartitionImage::clone(before);
    // A broker that was unregistered meanwhile does not confirm its released replicas any more.
    requested.released.retain(|replica| policy.brokers.get(replica.broker).is_some());
    let settled = settle(before, requested.clone(), policy, directories).unwrap_or(requested);
    let leader_epoch = before.leader_epoch.next();
    let partition_epoch = before.partition_epoch.next();
    PartitionImage { leader_epoch, partition_epoch, ..settled }
}

/// Removes replicas of deleted topics from ISR and ELR after a start of their broker. Its `unclean` directories may
/// lack acknowledged records. As no replica can catch up meanwhile, the last one stays: its broker has run for the
/// longest time since the deletion, and has synced its log then. That does not hold in `restored` directories.
pub(super) fn distrust_replicas(draft: &mut Draft, broker: BrokerId, unclean: &[Uuid], restored: &[Uuid]) {
    let deleted = draft.image().topics.restorable().map(|deleted| &deleted.topic);
    let partitions = deleted.flat_map(|topic| topic.partitions().map(move |partition| (topic.id, partition)));
    let distrusted = partitions.filter_map(|(topic, before)| {
        let mut marked = PartitionImage::clone(before);
        if backup_recovery::mark_restored(&mut marked, broker, restored) {
            return Some(changed(topic, without_trust(&marked, broker)));
        }
        let is_unclean =
            before.replica_on(broker).is_some_and(|replica| unclean.contains(&replica.directory));
        let trusted: Vec<BrokerId> = before.isr.iter().chain(&before.elr).copied().collect();
        let is_removable = trusted.contains(&broker) && trusted.len() > 1;
        (is_unclean && is_removable).then(|| changed(topic, without_trust(before, broker)))
    });
    let distrusted = distrusted.collect();
    draft.add(distrusted);
}

fn without_trust(before: &PartitionImage, broker: BrokerId) -> PartitionImage {
    let mut after = PartitionImage::clone(before);
    after.isr.retain(|id| *id != broker);
    after.elr.retain(|id| *id != broker);
    if after.leader == Some(broker) {
        after.last_known_leader = after.leader.take();
    }
    after.partition_epoch = before.partition_epoch.next();
    after
}

/// Deletes topics for good that could still be restored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FinishDeletions {
    pub topics: Vec<Uuid>,
}

impl Command for FinishDeletions {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, _inputs: &mut Inputs<'_>) -> Decision<()> {
        let mut deleted =
            Vec::from_iter(self.topics.iter().filter_map(|id| image.topics.restorable_by_id(*id)));
        // An awaited broker may show that the topic was restored since.
        if image.brokers.awaited().next().is_some() {
            deleted.retain(|deleted| !deleted.topic.partitions().all(|partition| partition.is_recovering()));
        }
        Ok((deleted.into_iter().map(|deleted| final_deletion(&deleted.topic, image)).collect(), ()))
    }
}
