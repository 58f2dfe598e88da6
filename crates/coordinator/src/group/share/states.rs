//! The partitions of a share group for which the share coordinators keep a state.
//!
//! ```text
//!   a member subscribes ──► initializing ──► initialized ──► deleting ──► gone
//! ```

use super::command::ShareStateOutcome;
use crate::group::fields::PartitionSet;
use common::types::{Offset, TopicPartition, Uuid};
use metadata::image::{TopicImage, TopicsImage};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareGroupStates {
    /// Partitions that get a state.
    pub initializing: BTreeMap<Uuid, ShareGroupTopic>,
    /// Partitions with a state. Only these are assigned. The first ones of a topic are all partitions that it had when
    /// the group began to read it.
    pub initialized: BTreeMap<Uuid, ShareGroupTopic>,
    /// The names of topics whose partitions lose their states.
    pub deleting: BTreeMap<Uuid, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareGroupTopic {
    pub name: String,
    pub partitions: BTreeSet<i32>,
}

impl ShareGroupTopic {
    fn places(&self, topic: Uuid) -> impl Iterator<Item = TopicPartition> {
        self.partitions.iter().map(move |partition| TopicPartition { topic, partition: *partition })
    }
}

impl ShareGroupStates {
    pub fn is_empty(&self) -> bool {
        self.initializing.is_empty() && self.initialized.is_empty() && self.deleting.is_empty()
    }

    /// Whether the partition has a state, or will have one.
    pub fn contains(&self, at: TopicPartition) -> bool {
        let mut known = [&self.initializing, &self.initialized].into_iter();
        known
            .any(|topics| topics.get(&at.topic).is_some_and(|found| found.partitions.contains(&at.partition)))
    }

    /// The partitions of the topic that have no state.
    pub fn missing(&self, topic: &TopicImage) -> Vec<i32> {
        let is_missing =
            |partition: &i32| !self.contains(TopicPartition { topic: topic.id, partition: *partition });
        (0..topic.partition_count()).filter(is_missing).collect()
    }

    /// Adds the partitions of the topic that have no state.
    pub fn initialize(&mut self, topic: &TopicImage) {
        let missing = self.missing(topic);
        if !missing.is_empty() {
            // A new state takes the place of the old one.
            self.deleting.remove(&topic.id);
            let added = self.initializing.entry(topic.id).or_default();
            added.name.clone_from(&topic.name);
            added.partitions.extend(missing);
        }
    }

    /// Gives up the states of a topic.
    pub fn delete(&mut self, topic: Uuid) {
        let found = [self.initializing.remove(&topic), self.initialized.remove(&topic)];
        self.deleting.extend(found.into_iter().flatten().map(|found| (topic, found.name)));
    }

    /// Whether the share coordinators have to create or delete states.
    pub fn is_changing(&self) -> bool {
        !self.initializing.is_empty() || !self.deleting.is_empty()
    }

    /// The topics for whose partitions the share coordinators may have states.
    pub fn topics(&self) -> BTreeSet<Uuid> {
        let topics = self.initializing.keys().chain(self.initialized.keys());
        topics.chain(self.deleting.keys()).copied().collect()
    }

    /// The partitions of a topic that have a state, or will have one.
    pub fn partitions_of(&self, topic: Uuid) -> PartitionSet {
        let found = [self.initializing.get(&topic), self.initialized.get(&topic)];
        found.into_iter().flatten().flat_map(|found| found.places(topic)).collect()
    }

    /// The partitions that can be assigned, if their topic exists.
    pub fn assignable(&self, topics: &TopicsImage) -> PartitionSet {
        let existing = self.initialized.iter().filter(|(id, _)| topics.by_id(**id).is_some());
        existing.flat_map(|(id, topic)| topic.places(*id)).collect()
    }

    /// The partitions that need a state, each with its start offset.
    pub(crate) fn to_initialize(&self) -> BTreeMap<TopicPartition, Option<Offset>> {
        let with_start = self.initializing.iter().flat_map(|(id, topic)| {
            // If the group reads the topic already, it reads later partitions from their beginning (KAFKA-20742).
            let start = self.initialized.contains_key(id).then_some(0);
            topic.places(*id).map(move |at| (at, start))
        });
        with_start.collect()
    }

    /// The partitions whose state is no longer needed.
    pub(crate) fn to_delete(&self, topics: &TopicsImage) -> PartitionSet {
        let partitions = self.deleting.keys().flat_map(|id| {
            // The log does not have their number. The share coordinators themselves remove all states of a topic that
            // was deleted, so that one partition is enough then.
            let deleted = || topics.restorable_by_id(*id).map(|deleted| &deleted.topic);
            let count = topics.by_id(*id).or_else(deleted).map_or(1, |topic| topic.partition_count());
            (0..count).map(|partition| TopicPartition { topic: *id, partition })
        });
        partitions.collect()
    }

    /// Forgets topics that were deleted.
    pub fn forget(&mut self, topic: Uuid) {
        self.initializing.remove(&topic);
        self.initialized.remove(&topic);
        self.deleting.remove(&topic);
    }

    /// The states after work for the share coordinators. Topics with failed partitions stay as they are.
    pub fn after(&self, outcome: &ShareStateOutcome) -> ShareGroupStates {
        let failed: BTreeSet<Uuid> = outcome.failed.keys().map(|at| at.topic).collect();
        let ShareGroupStates { mut initializing, mut initialized, mut deleting } = self.clone();
        initializing.retain(|id, topic| {
            let is_done =
                !failed.contains(id) && topic.places(*id).all(|at| outcome.work.initialize.contains_key(&at));
            if is_done {
                let states = initialized.entry(*id).or_default();
                states.name.clone_from(&topic.name);
                states.partitions.append(&mut topic.partitions);
            }
            !is_done
        });
        let deleted: BTreeSet<Uuid> = outcome.work.delete.iter().map(|at| at.topic).collect();
        deleted.difference(&failed).for_each(|id| _ = deleting.remove(id));
        ShareGroupStates { initializing, initialized, deleting }
    }
}
