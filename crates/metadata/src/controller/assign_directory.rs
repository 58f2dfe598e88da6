//! Moves replicas between log directories of a broker (KIP-858).

use super::isr_policy::DefaultIsrPolicy;
use super::leadership::{changed, settle};
use super::replicas::Directories;
use super::{Command, Decision, Inputs, check_epoch};
use crate::MetadataImage;
use crate::image::{Brokers, PartitionImage, ReplicaPlacement};
use common::types::{BrokerEpoch, BrokerId, ErrorCode, PartitionEpoch, Uuid};
use serde::{Deserialize, Serialize};

/// Moves the replica of a partition on `broker` to another of its log directories (KIP-858), which already has every
/// record that the replica acknowledged. The old directory may then be deleted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AssignDirectory {
    pub broker: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub topic: Uuid,
    pub partition: i32,
    /// A successful command raises the partition epoch, even if the replica is already in `directory`. So it cancels
    /// all earlier commands with this epoch.
    pub partition_epoch: PartitionEpoch,
    pub directory: Uuid,
}

impl Command for AssignDirectory {
    type Answer = Result<(), ErrorCode>;

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<Self::Answer> {
        check_epoch(image, self.broker, self.broker_epoch)?;
        let topic = image.topics.by_id(self.topic);
        let found = topic.and_then(|topic| Some((topic, topic.partition(self.partition)?)));
        let moved_replica = found.ok_or(ErrorCode::UnknownTopicId).and_then(|(topic, before)| {
            let moved = self.moved_replica(before, &image.brokers)?;
            // If the old directory had failed, the replica may now be elected.
            let policy = DefaultIsrPolicy::new(image, inputs.policy).for_topic(image, &topic.name);
            let settled = settle(&moved, moved.clone(), &policy, &mut Directories::new(image));
            Ok(settled.unwrap_or(PartitionImage { partition_epoch: moved.partition_epoch.next(), ..moved }))
        });
        Ok(match moved_replica {
            Ok(after) => (vec![changed(self.topic, after)], Ok(())),
            Err(code) => (Vec::new(), Err(code)),
        })
    }
}

impl AssignDirectory {
    fn moved_replica(&self, before: &PartitionImage, brokers: &Brokers) -> Result<PartitionImage, ErrorCode> {
        let old = *before.replica_on(self.broker).ok_or(ErrorCode::ReplicaNotAvailable)?;
        if before.partition_epoch != self.partition_epoch {
            return Err(ErrorCode::InvalidUpdateVersion);
        }
        let new = ReplicaPlacement { directory: self.directory, ..old };
        let broker = brokers.get(self.broker);
        if new != old && !broker.is_some_and(|broker| broker.directories.contains(&new.directory)) {
            return Err(ErrorCode::LogDirNotFound);
        }
        let mut after = before.clone();
        after.replicas.iter_mut().filter(|replica| **replica == old).for_each(|replica| *replica = new);
        after.released.push(old);
        after.released.retain(|released| *released != new);
        Ok(after)
    }
}
