//! Reassignment of partitions to other brokers.
//!
//! ```text
//!   replicas 1 2 ──► target 2 3:   2 3 1, adding 3, removing 1 ──► all added replicas in sync ──► 2 3, released 1
//! ```
//! `leadership` completes a reassignment with the change that brings the last added replica into the ISR.

use super::cordon::check_uncordoned;
use super::draft::Draft;
use super::isr_policy::{DefaultIsrPolicy, IsrPolicy};
use super::leadership::{changed, settle};
use super::releases::{LastCopies, release};
use super::replicas::{Directories, check_brokers};
use super::{ApiError, Command, Decision, Inputs, ItemResult};
use crate::MetadataImage;
use crate::image::{Brokers, PartitionImage, ReplicaPlacement, TopicImage};
use common::problems::{id_list, named_nodes};
use common::types::{BrokerId, ErrorCode, TopicPartition};
use serde::{Deserialize, Serialize};

/// Begins, changes or cancels reassignments. Each partition has its own result.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AlterReassignments {
    pub partitions: Vec<Reassignment>,
    /// Whether the number of replicas may change.
    pub allow_replication_factor_change: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Reassignment {
    pub topic: String,
    pub partition: i32,
    /// Brokers of all replicas, the preferred leader first. `None` cancels the reassignment.
    pub target: Option<Vec<BrokerId>>,
}

impl Command for AlterReassignments {
    /// The result for each partition, in order.
    type Answer = Vec<ItemResult<()>>;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<Self::Answer> {
        let mut context = ReassignmentContext {
            draft: Draft::new(image),
            directories: Directories::new(image),
            defaults: DefaultIsrPolicy::new(image, inputs.policy),
            can_resize: self.allow_replication_factor_change,
        };
        let answers = self.partitions.iter().map(|request| context.alter(request)).collect();
        Ok((context.draft.into_changes(), answers))
    }
}

/// State while a command changes reassignments.
struct ReassignmentContext {
    draft: Draft,
    directories: Directories,
    defaults: DefaultIsrPolicy,
    can_resize: bool,
}

impl ReassignmentContext {
    fn alter(&mut self, request: &Reassignment) -> ItemResult<()> {
        let image = self.draft.image();
        let topic = image.topics.by_name(&request.topic).ok_or_else(|| unknown_topic(&request.topic))?;
        let before = topic.partition(request.partition).ok_or_else(|| unknown_partition(request))?;
        let at = TopicPartition { topic: topic.id, partition: request.partition };
        // The partition now belongs to the operator.
        let policy = IsrPolicy { balancer: None, ..self.defaults.for_topic(image, &topic.name) };
        let requested = match &request.target {
            Some(target) => {
                check_target(before, target, self.can_resize, &image.brokers)?;
                begin(before, target, &image.brokers, &mut self.directories)
            }
            None => cancel(topic, before, &policy)?,
        };
        let settled = settle(before, requested, &policy, &mut self.directories);
        let settled = settled.map(|after| changed(topic.id, after));
        self.draft.add(settled.into_iter().collect());
        if self.draft.image().balancer.moves.contains_key(&at) {
            self.draft.change_balancer(|state| _ = state.moves.remove(&at));
        }
        Ok(())
    }
}

fn unknown_topic(name: &str) -> ApiError {
    ApiError::new(ErrorCode::UnknownTopicOrPartition, format!("Topic '{name}' does not exist."))
}

fn unknown_partition(request: &Reassignment) -> ApiError {
    let message = format!("Topic '{}' has no partition {}.", request.topic, request.partition);
    ApiError::new(ErrorCode::UnknownTopicOrPartition, message)
}

fn check_target(
    before: &PartitionImage,
    target: &[BrokerId],
    can_resize: bool,
    brokers: &Brokers,
) -> ItemResult<()> {
    check_brokers(before.index, target, target.len(), brokers)?;
    let added = Vec::from_iter(target.iter().copied().filter(|id| before.replica_on(*id).is_none()));
    check_uncordoned(before.index, &added, brokers)?;
    let present = before.settled_replicas().count();
    if can_resize || target.len() == present {
        Ok(())
    } else {
        Err(ApiError::new(
            ErrorCode::InvalidReplicationFactor,
            format!("The replication factor would change from {present} to {}.", target.len()),
        ))
    }
}

/// Begins a reassignment to `target`. The removed replicas stay until the others are in sync.
pub(super) fn begin(
    before: &PartitionImage,
    target: &[BrokerId],
    brokers: &Brokers,
    directories: &mut Directories,
) -> PartitionImage {
    let settled: Vec<BrokerId> = before.settled_replicas().collect();
    let leaves = |replica: &&ReplicaPlacement| !target.contains(&replica.broker);
    let leaving: Vec<ReplicaPlacement> = before.replicas.iter().filter(leaves).copied().collect();
    let mut place = |id: &BrokerId| {
        let directory = || ReplicaPlacement { broker: *id, directory: directories.choose(brokers.get(*id)) };
        before.replica_on(*id).copied().unwrap_or_else(directory)
    };
    let mut after = before.clone();
    after.replicas = target.iter().map(&mut place).collect();
    after.replicas.extend(&leaving);
    after.adding = target.iter().copied().filter(|id| !settled.contains(id)).collect();
    after.removing = leaving.iter().map(|replica| replica.broker).collect();
    after.released.retain(|old| !target.contains(&old.broker));
    after.blank.extend(target.iter().filter(|id| before.replica_on(**id).is_none()));
    after
}

/// Restores the original replicas, unless added ones may have the only copy of acknowledged records.
fn cancel(topic: &TopicImage, before: &PartitionImage, policy: &IsrPolicy<'_>) -> ItemResult<PartitionImage> {
    if !before.is_reassigning() {
        let message = "No reassignment of this partition is in progress.";
        return Err(ApiError::new(ErrorCode::NoReassignmentInProgress, message));
    }
    let mut after = before.clone();
    release(&mut after, &before.adding, policy).map_err(|LastCopies(holders)| {
        let message = format!(
            "The reassignment of {}-{} cannot be cancelled: no original replica is in sync, so {} may have the only \
             copy of acknowledged records. Wait until an original replica is in sync, or reassign the partition to \
             other brokers.",
            topic.name,
            before.index,
            named_nodes(&id_list(&holders))
        );
        ApiError::new(ErrorCode::InvalidReplicaAssignment, message)
    })?;
    after.removing.clear();
    Ok(after)
}
