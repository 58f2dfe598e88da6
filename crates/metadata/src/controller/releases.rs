//! Released replicas: directories that a broker may delete, listed until it has confirmed that.

use super::draft::Draft;
use super::isr_policy::IsrPolicy;
use super::leadership::changed;
use super::{Command, Decision, Inputs, check_epoch};
use crate::MetadataImage;
use crate::change::Change;
use crate::image::{PartitionImage, ReplicaPlacement};
use common::types::{BrokerEpoch, BrokerId, TopicPartition, Uuid};
use serde::{Deserialize, Serialize};

/// No live member of the ISR would stay, so these replicas may have the only copy of acknowledged records.
#[derive(Debug)]
pub(super) struct LastCopies(pub Vec<BrokerId>);

/// Takes the replicas on `leaving` from the partition, and lets their brokers delete them. Nothing else does that. A
/// member of the ELR proves nothing, because it has failed.
pub(super) fn release(
    partition: &mut PartitionImage,
    leaving: &[BrokerId],
    policy: &IsrPolicy<'_>,
) -> Result<(), LastCopies> {
    let stays = |id: &BrokerId| !leaving.contains(id);
    let has_other_copy = partition.isr.iter().any(|id| stays(id) && policy.brokers.is_alive(*id));
    let holders = Vec::from_iter(leaving.iter().copied().filter(|id| partition.has_been_in_sync(*id)));
    if !has_other_copy && !holders.is_empty() && !policy.unclean_election {
        return Err(LastCopies(holders));
    }
    let PartitionImage { replicas, released, isr, blank, adding, removing, .. } = partition;
    released.extend(replicas.extract_if(.., |replica| !stays(&replica.broker)));
    [isr, blank, adding, removing].into_iter().for_each(|list| list.retain(stays));
    Ok(())
}

/// Confirms that `broker` has renamed the directories of these released replicas for deletion.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ConfirmReleases {
    pub broker: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub replicas: Vec<Released>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Released {
    pub topic: Uuid,
    pub partition: i32,
    pub directory: Uuid,
}

impl Command for ConfirmReleases {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, _inputs: &mut Inputs<'_>) -> Decision<()> {
        check_epoch(image, self.broker, self.broker_epoch)?;
        let mut draft = Draft::new(image);
        for confirmed in &self.replicas {
            let at = TopicPartition { topic: confirmed.topic, partition: confirmed.partition };
            let replica = ReplicaPlacement { broker: self.broker, directory: confirmed.directory };
            let change = remove_released(image, draft.image(), at, |released| *released == replica);
            draft.add(change.into_iter().collect());
        }
        Ok((draft.into_changes(), ()))
    }
}

/// Removes all released replicas of `broker`, which will not confirm them any more. `drafted` is `image` with the
/// changes of the decision so far.
pub(super) fn forget_broker(image: &MetadataImage, drafted: &MetadataImage, broker: BrokerId) -> Vec<Change> {
    let partitions = drafted.topics.iter().flat_map(|topic| {
        topic.partitions().map(|partition| TopicPartition { topic: topic.id, partition: partition.index })
    });
    let is_gone = |released: &ReplicaPlacement| released.broker == broker;
    partitions.filter_map(|at| remove_released(image, drafted, at, is_gone)).collect()
}

/// Removes released replicas from a partition. Its epoch is one above that in `image`, however often a decision changes
/// it.
fn remove_released(
    image: &MetadataImage,
    drafted: &MetadataImage,
    at: TopicPartition,
    is_gone: impl Fn(&ReplicaPlacement) -> bool,
) -> Option<Change> {
    let mut after = PartitionImage::clone(drafted.topics.partition(at)?);
    let known = after.released.len();
    after.released.retain(|released| !is_gone(released));
    after.partition_epoch = image.topics.partition(at)?.partition_epoch.next();
    (after.released.len() < known).then(|| changed(at.topic, after))
}
