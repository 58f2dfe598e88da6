//! Extracts a replica's assignment from the metadata.

use crate::partition::state::Assignment;
use common::mirror::{MirrorState, PartitionMirror};
use common::types::BrokerId;
use metadata::image::{BrokerRegistration, Brokers, PartitionImage, ReplicaPlacement, TopicImage};
use std::sync::Arc;

pub(super) fn assignment(topic: &TopicImage, partition: &PartitionImage, brokers: &Brokers) -> Assignment {
    // A leader that is shutting down still proposes ISR changes, so that its successor can join the ISR.
    let may_lead = |broker: &BrokerRegistration| Some(broker.id) == partition.leader && !broker.fenced;
    let is_able = |broker: &&Arc<BrokerRegistration>| broker.is_active() || may_lead(broker);
    let able = |replica: &ReplicaPlacement| {
        let broker = brokers.get(replica.broker).filter(is_able)?;
        broker.can_use(replica.directory).then_some((broker.id, broker.epoch))
    };
    let is_stopping = |id: &BrokerId| brokers.get(*id).is_some_and(|broker| broker.shutting_down);
    let link = topic.mirror.as_ref().map(|link| (link.state, link.partition(partition.index)));
    // A restore appends batches at their own offsets, as a mirror does.
    let load = topic.is_loading().then(|| (MirrorState::Following, PartitionMirror::default()));
    Assignment {
        leader: partition.leader,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        replicas: partition.replica_brokers().collect(),
        isr: partition.isr.clone(),
        adding: partition.adding.clone(),
        first_copies: partition.first_copies().collect(),
        elr: partition.elr.clone(),
        epochs: partition.replicas.iter().filter_map(able).collect(),
        stopping: partition.replica_brokers().filter(is_stopping).collect(),
        restored_in: topic.restored_in(partition.index),
        blank: partition.blank.clone(),
        missed_commits: topic.missed_commits.clone(),
        mirror: link.or(load).map(Box::new),
    }
}
