//! Assignment of replicas to log directories.

use super::{ApiError, ItemResult};
use crate::MetadataImage;
use crate::image::{BrokerRegistration, Brokers, PartitionImage, ReplicaPlacement, TopicsImage};
use common::types::{BrokerId, ErrorCode, LeaderEpoch, PartitionEpoch, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Checks the requested brokers of a partition.
pub(super) fn check_brokers(
    index: i32,
    chosen: &[BrokerId],
    factor: usize,
    brokers: &Brokers,
) -> ItemResult<()> {
    let refuse = |message| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    if chosen.is_empty() {
        return refuse(format!("Partition {index} is not assigned to any broker."));
    }
    if chosen.len() != factor {
        return refuse(format!(
            "Partition {index} has {} replica(s), but others have {factor}: all partitions must have the \
             same replication factor.",
            chosen.len()
        ));
    }
    if let Some(unknown) = chosen.iter().find(|id| brokers.get(**id).is_none()) {
        return refuse(format!(
            "Partition {index} is assigned to broker {unknown}, which is not registered."
        ));
    }
    if BTreeSet::from_iter(chosen.iter().copied()).len() == factor {
        Ok(())
    } else {
        refuse(format!("Partition {index} is assigned to the same broker twice."))
    }
}

/// Chooses log directories for replicas: on each broker, the one with the fewest.
pub(super) struct Directories {
    topics: TopicsImage,
    brokers: Brokers,
    /// The number of replicas that this decision has added to each directory.
    added: BTreeMap<Uuid, usize>,
}

impl Directories {
    /// For a decision on the basis of `image`.
    pub fn new(image: &MetadataImage) -> Directories {
        Directories { topics: image.topics.clone(), brokers: image.brokers.clone(), added: BTreeMap::new() }
    }

    /// A directory of `broker` for a new replica. Nil if it has none, and cordoned only if all are.
    pub fn choose(&mut self, broker: Option<&Arc<BrokerRegistration>>) -> Uuid {
        let directories = broker.map(|broker| broker.directories.as_slice()).unwrap_or_default();
        if let [] | [_] = directories {
            return directories.first().copied().unwrap_or_default();
        }
        let cordoned = broker.map(|broker| self.brokers.cordoned_dirs(broker.id)).unwrap_or_default();
        let load =
            |directory: &Uuid| self.topics.replicas_in(*directory) + self.added.get(directory).unwrap_or(&0);
        let rank = |directory: &Uuid| (cordoned.contains(directory), load(directory));
        let chosen = directories.iter().copied().min_by_key(rank).unwrap_or_default();
        *self.added.entry(chosen).or_default() += 1;
        chosen
    }
}

/// Moves replicas from lost directories to others of their brokers, where they start empty. As a lost directory may
/// return with its disk, it is given up only if other replicas have every acknowledged record, and if it does not
/// belong to the last leader, which may be elected later.
pub(super) fn relocate_lost(
    partition: &mut PartitionImage,
    brokers: &Brokers,
    directories: &mut Directories,
) {
    let PartitionImage { replicas, isr, elr, last_known_leader, blank, .. } = partition;
    let is_available = !isr.is_empty() || !elr.is_empty();
    let is_needed = |id| isr.contains(&id) || elr.contains(&id) || *last_known_leader == Some(id);
    let has_lost = |replica: &ReplicaPlacement| {
        brokers.get(replica.broker).is_some_and(|broker| broker.has_lost(replica.directory))
    };
    let is_to_move =
        |replica: &&mut ReplicaPlacement| is_available && !is_needed(replica.broker) && has_lost(replica);
    for replica in replicas.iter_mut().filter(is_to_move) {
        replica.directory = directories.choose(brokers.get(replica.broker));
        blank.retain(|id| *id != replica.broker);
        blank.push(replica.broker);
    }
}

/// A new partition on these brokers. The active ones form the ISR, and the first of them is the leader.
pub(super) fn new_partition(
    brokers: &Brokers,
    directories: &mut Directories,
    index: i32,
    assigned: &[BrokerId],
) -> ItemResult<PartitionImage> {
    let isr: Vec<BrokerId> = assigned.iter().copied().filter(|id| brokers.is_active(*id)).collect();
    let Some(leader) = isr.first().copied() else {
        let message =
            format!("None of the brokers {assigned:?} of partition {index} is active: all are fenced.");
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    };
    let replica =
        |id: &BrokerId| ReplicaPlacement { broker: *id, directory: directories.choose(brokers.get(*id)) };
    Ok(PartitionImage {
        index,
        replicas: assigned.iter().map(replica).collect(),
        blank: assigned.iter().copied().filter(|id| !isr.contains(id)).collect(),
        isr,
        elr: Vec::new(),
        leader: Some(leader),
        last_known_leader: None,
        recovery: Default::default(),
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        adding: Vec::new(),
        removing: Vec::new(),
        released: Vec::new(),
    })
}
