//! Followers that have to copy a compacted log again, and wait until the controller has made them blank. Otherwise an
//! unclean election could take an emptied log, and the other replicas would truncate theirs to match it.

use common::types::{BrokerId, LeaderEpoch, TopicPartition};
use metadata::MetadataImage;
use metadata::controller::MissingLog;
use std::collections::BTreeMap;
use storage::sync::Mutex;

/// Each with the epoch of the leader that demands it. A follower repeats its request with each fetch.
#[derive(Debug, Default)]
pub(super) struct RecopyRequests(Mutex<BTreeMap<TopicPartition, LeaderEpoch>>);

impl RecopyRequests {
    pub fn add(&self, at: TopicPartition, epoch: LeaderEpoch) {
        self.0.lock().insert(at, epoch);
    }

    pub fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// The reports for the controller. Their partition epochs ensure that no eligible replica becomes blank.
    pub fn take(&self, image: &MetadataImage, me: BrokerId) -> Vec<MissingLog> {
        let requests = std::mem::take(&mut *self.0.lock());
        let logs = requests.into_iter().filter_map(|(at, epoch)| {
            let partition = image.topics.partition(at).filter(|partition| partition.leader_epoch == epoch)?;
            let is_eligible = partition.isr.contains(&me) || partition.elr.contains(&me);
            (!is_eligible).then_some(MissingLog {
                topic: at.topic,
                partition: at.partition,
                partition_epoch: partition.partition_epoch,
                complete: vec![],
            })
        });
        logs.collect()
    }
}
