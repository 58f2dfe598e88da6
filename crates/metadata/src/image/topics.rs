//! Topics and their partitions, by name and by id, and deleted topics.
//!
//! ```text
//!   exists ── DeletionBegun ──► can be restored ── TopicDeleted ──► its directories are deleted ──► forgotten
//!      ▲                              │
//!      └────────── TopicRestored ─────┘
//! ```

use super::changed_keys::ChangedKeys;
use crate::change::{
    PartitionImage, PartitionMirrorSet, TopicLoad, TopicLoadSet, TopicMirrorSet, TopicOrigin, UncleanElection,
};
use common::mirror::TopicMirror;
use common::types::{BrokerId, LeaderEpoch, TopicPartition, Uuid, coordinator_partition};
use rpds::{RedBlackTreeMapSync, VectorSync};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// All topics.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicsImage {
    by_id: RedBlackTreeMapSync<Uuid, Arc<TopicImage>>,
    by_name: RedBlackTreeMapSync<String, Uuid>,
    /// Deleted topics that can be restored. Several can have the same name.
    restorable: RedBlackTreeMapSync<Uuid, Arc<RestorableTopic>>,
    /// Deleted topics, each with the brokers that may still have directories of it.
    deleted: RedBlackTreeMapSync<Uuid, Arc<Vec<BrokerId>>>,
    partition_count: usize,
    offline_count: usize,
    reassigning_count: usize,
    /// The number of replicas of existing topics, by log directory. None is 0.
    directory_loads: RedBlackTreeMapSync<Uuid, usize>,
    /// The number of partitions, by their first two replicas. None is 0.
    successions: RedBlackTreeMapSync<(BrokerId, BrokerId), usize>,
    /// The topics that have changed in `by_id`, or have left `restorable`.
    changed: ChangedKeys<Uuid>,
}

/// One topic. Partitions are numbered from 0 without gaps.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicImage {
    pub id: Uuid,
    pub name: String,
    partitions: VectorSync<Arc<PartitionImage>>,
    /// The first leader epoch of each partition after the last restore. Empty if the topic was never deleted.
    restored_in: Arc<[LeaderEpoch]>,
    /// The producers whose transactions committed during the last deletion, and may lack their markers.
    pub missed_commits: Arc<Vec<i64>>,
    /// `None` unless the topic was restored from a backup.
    pub origin: Option<Arc<TopicOrigin>>,
    /// `None` unless that restore has written to the disks.
    pub load: Option<TopicLoad>,
    /// `None` unless the topic is or was mirrored.
    pub mirror: Option<Arc<TopicMirror>>,
    last_unclean_election: Option<u64>,
}

/// A deleted topic as it was.
#[derive(Clone, Debug, PartialEq)]
pub struct RestorableTopic {
    pub topic: Arc<TopicImage>,
    pub configs: Arc<BTreeMap<String, String>>,
    /// The time of the deletion, in milliseconds since 1970.
    pub deleted_at: i64,
}

impl TopicImage {
    pub fn new(id: Uuid, name: String) -> Self {
        TopicImage {
            id,
            name,
            partitions: VectorSync::new_sync(),
            restored_in: Arc::default(),
            missed_commits: Arc::default(),
            origin: None,
            load: None,
            mirror: None,
            last_unclean_election: None,
        }
    }

    pub fn partition(&self, index: i32) -> Option<&Arc<PartitionImage>> {
        self.partitions.get(usize::try_from(index).ok()?)
    }

    /// All partitions, by ascending number.
    pub fn partitions(&self) -> impl ExactSizeIterator<Item = &Arc<PartitionImage>> {
        self.partitions.iter()
    }

    pub fn partition_count(&self) -> i32 {
        self.partitions.len() as i32
    }

    /// The replicas of the first partition, without those that a reassignment adds.
    pub fn replication_factor(&self) -> usize {
        self.partition(0).map_or(0, |first| first.settled_replicas().count())
    }

    pub fn partition_ids(&self) -> impl Iterator<Item = TopicPartition> + use<> {
        let topic = self.id;
        (0..self.partition_count()).map(move |partition| TopicPartition { topic, partition })
    }

    /// The first leader epoch of a partition after the last restore of the topic. `None` if it was never deleted.
    pub fn restored_in(&self, partition: i32) -> Option<LeaderEpoch> {
        self.restored_in.get(usize::try_from(partition).ok()?).copied()
    }

    /// The index of the last [`UncleanElection`]. Logs from below `drave.version` 7 lack their elections.
    pub fn last_unclean_election(&self) -> Option<u64> {
        self.last_unclean_election
    }

    pub fn is_read_only(&self) -> bool {
        self.mirror.as_ref().is_some_and(|link| !link.state.is_writable())
    }

    /// Whether a restore has yet to write some of its records.
    pub fn is_loading(&self) -> bool {
        matches!(self.load, Some(TopicLoad::Running | TopicLoad::Verifying | TopicLoad::Salvaging))
    }

    /// The offsets of a partition that a restore has left only in the object store.
    pub fn restored_in_store(&self, partition: i32) -> Option<&std::ops::Range<common::types::Offset>> {
        self.origin.as_ref().filter(|_| self.load.is_none())?.offsets_of(partition)
    }

    pub fn was_restored(&self) -> bool {
        !self.restored_in.is_empty()
    }

    /// The first leader epochs after the last restore.
    pub(super) fn all_restored_in(&self) -> &[LeaderEpoch] {
        &self.restored_in
    }

    /// Adds the next partition or replaces one. False if the number would leave a gap.
    fn put_partition(&mut self, partition: PartitionImage) -> bool {
        let Ok(index) = usize::try_from(partition.index) else { return false };
        match index.cmp(&self.partitions.len()) {
            Ordering::Less => self.partitions.set_mut(index, Arc::new(partition)),
            Ordering::Equal => {
                self.partitions.push_back_mut(Arc::new(partition));
                true
            }
            Ordering::Greater => false,
        }
    }
}

fn add_to_count<K: Ord>(counts: &mut RedBlackTreeMapSync<K, usize>, key: K, added: isize) {
    match counts.get(&key).copied().unwrap_or(0).wrapping_add_signed(added) {
        0 => _ = counts.remove_mut(&key),
        count => counts.insert_mut(key, count),
    }
}

impl TopicsImage {
    pub fn by_id(&self, id: Uuid) -> Option<&Arc<TopicImage>> {
        self.by_id.get(&id)
    }

    pub fn by_name(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.by_id(*self.by_name.get(name)?)
    }

    pub fn partition(&self, at: TopicPartition) -> Option<&Arc<PartitionImage>> {
        self.by_id(at.topic)?.partition(at.partition)
    }

    /// The broker that coordinates a group, a transactional id or a share partition: the leader of the partition of the
    /// internal `topic` in which the state of `key` is.
    pub fn coordinator_of(&self, topic: &str, key: &str) -> Option<BrokerId> {
        let topic = self.by_name(topic)?;
        topic.partition(coordinator_partition(key, topic.partition_count()))?.leader
    }

    /// Every topic, by name.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.by_name.values().filter_map(|id| self.by_id.get(id))
    }

    /// The topics of a mirror, including the promoted ones.
    pub fn mirrored_by(&self, mirror: &str) -> Vec<(&Arc<TopicImage>, &Arc<TopicMirror>)> {
        let linked = self.iter().filter_map(|topic| Some((topic, topic.mirror.as_ref()?)));
        linked.filter(|(_, link)| link.mirror == mirror).collect()
    }

    /// Topics whose names sort at or after `start`, for paged listings.
    pub fn from_name(&self, start: &str) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.by_name.range(start.to_owned()..).filter_map(|(_, id)| self.by_id.get(id))
    }

    /// Every topic, by id.
    pub(super) fn ids(&self) -> impl Iterator<Item = (Uuid, &Arc<TopicImage>)> {
        self.by_id.iter().map(|(id, topic)| (*id, topic))
    }

    /// The topics that may differ in `older`.
    pub(crate) fn touched_since(&self, older: &TopicsImage) -> BTreeSet<Uuid> {
        let all = || self.by_id.keys().chain(older.by_id.keys()).chain(older.restorable.keys()).collect();
        self.changed.since(&older.changed).unwrap_or_else(all).into_iter().copied().collect()
    }

    /// The number of replicas in a log directory.
    pub(crate) fn replicas_in(&self, directory: Uuid) -> usize {
        self.directory_loads.get(&directory).copied().unwrap_or(0)
    }

    /// The number of partitions that `successor` takes over if their preferred leader `leader` fails.
    pub(crate) fn successions(&self, leader: BrokerId, successor: BrokerId) -> usize {
        self.successions.get(&(leader, successor)).copied().unwrap_or(0)
    }

    pub fn len(&self) -> usize {
        self.by_id.size()
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// The number of partitions in all topics.
    pub fn partition_count(&self) -> usize {
        self.partition_count
    }

    /// The number of partitions without a leader.
    pub fn offline_count(&self) -> usize {
        self.offline_count
    }

    /// Whether a partition is being moved.
    pub fn has_reassignments(&self) -> bool {
        self.reassigning_count > 0
    }

    /// The deleted topics that can be restored, by id.
    pub fn restorable(&self) -> impl Iterator<Item = &Arc<RestorableTopic>> {
        self.restorable.values()
    }

    /// A deleted topic that can be restored.
    pub fn restorable_by_id(&self, id: Uuid) -> Option<&Arc<RestorableTopic>> {
        self.restorable.get(&id)
    }

    /// Whether the topic exists or can be restored.
    pub fn is_kept(&self, id: Uuid) -> bool {
        self.by_id.contains_key(&id) || self.restorable.contains_key(&id)
    }

    /// Whether the log deleted this topic. Only then may a broker delete its directories.
    pub fn is_deleted(&self, id: Uuid) -> bool {
        self.deleted.contains_key(&id)
    }

    /// The deleted topics for which `broker` has not confirmed the deletion of its directories.
    pub fn deletions_of(&self, broker: BrokerId) -> impl Iterator<Item = Uuid> {
        self.deleted.iter().filter(move |(_, brokers)| brokers.contains(&broker)).map(|(id, _)| *id)
    }

    /// Every partition with a replica on `broker`.
    pub fn hosted_by(
        &self,
        broker: BrokerId,
    ) -> impl Iterator<Item = (&Arc<TopicImage>, &Arc<PartitionImage>)> {
        self.iter()
            .flat_map(|topic| topic.partitions().map(move |partition| (topic, partition)))
            .filter(move |(_, partition)| partition.replica_on(broker).is_some())
    }

    /// Every deleted topic with unconfirmed deletions, and the brokers that have not confirmed.
    pub(super) fn deleted(&self) -> impl Iterator<Item = (Uuid, &Arc<Vec<BrokerId>>)> {
        self.deleted.iter().map(|(id, held_by)| (*id, held_by))
    }

    /// False if the name or the id is in use.
    pub(super) fn create(&mut self, id: Uuid, name: &str) -> bool {
        if self.by_id.contains_key(&id) || self.by_name.contains_key(name) {
            return false;
        }
        self.by_id.insert_mut(id, Arc::new(TopicImage::new(id, name.to_owned())));
        self.by_name.insert_mut(name.to_owned(), id);
        self.changed.push(id);
        true
    }

    fn edit(&mut self, id: Uuid) -> Option<&mut TopicImage> {
        self.changed.push(id);
        self.by_id.get_mut(&id).map(Arc::make_mut)
    }

    /// Adds `sign`, 1 or -1, to the counts that include this partition.
    fn count(&mut self, partition: &PartitionImage, sign: isize) {
        self.partition_count = self.partition_count.wrapping_add_signed(sign);
        if partition.leader.is_none() {
            self.offline_count = self.offline_count.wrapping_add_signed(sign);
        }
        if partition.is_reassigning() {
            self.reassigning_count = self.reassigning_count.wrapping_add_signed(sign);
        }
        for replica in &partition.replicas {
            add_to_count(&mut self.directory_loads, replica.directory, sign);
        }
        if let [first, second, ..] = &partition.replicas[..] {
            add_to_count(&mut self.successions, (first.broker, second.broker), sign);
        }
    }

    /// False if the topic is unknown.
    pub(super) fn set_unclean_election(&mut self, election: &UncleanElection) -> bool {
        let Some(topic) = self.edit(election.topic) else { return false };
        topic.last_unclean_election = Some(election.index);
        true
    }

    /// False if the topic is unknown.
    pub(super) fn set_origin(&mut self, origin: &TopicOrigin) -> bool {
        let Some(topic) = self.edit(origin.topic) else { return false };
        topic.origin = Some(Arc::new(origin.clone()));
        true
    }

    /// False if the topic is unknown.
    pub(super) fn set_load(&mut self, set: &TopicLoadSet) -> bool {
        let Some(topic) = self.edit(set.topic) else { return false };
        topic.load = Some(set.load);
        true
    }

    /// False if the topic is unknown.
    pub(super) fn set_mirror(&mut self, set: &TopicMirrorSet) -> bool {
        let Some(topic) = self.edit(set.topic) else { return false };
        topic.mirror = set.link.clone().map(Arc::new);
        true
    }

    /// `None` if the topic is unknown, or not mirrored.
    pub(super) fn set_partition_mirror(&mut self, set: &PartitionMirrorSet) -> Option<()> {
        let link = self.edit(set.at.topic)?.mirror.as_mut()?;
        Arc::make_mut(link).partitions.insert(set.at.partition, set.state.clone());
        Some(())
    }

    /// Adds the next partition or replaces one, also of a deleted topic that can be restored. False if the topic is
    /// unknown or the number would leave a gap.
    pub(super) fn put_partition(&mut self, topic: Uuid, partition: PartitionImage) -> bool {
        if let Some(deleted) = self.restorable.get_mut(&topic).map(Arc::make_mut) {
            return Arc::make_mut(&mut deleted.topic).put_partition(partition);
        }
        let Some(topic) = self.edit(topic) else { return false };
        let (index, old) = (partition.index, topic.partition(partition.index).cloned());
        let is_valid = topic.put_partition(partition);
        let changes_counts = |new: &&Arc<PartitionImage>| {
            old.as_ref().is_none_or(|old| {
                old.replicas != new.replicas
                    || old.leader.is_some() != new.leader.is_some()
                    || old.is_reassigning() != new.is_reassigning()
            })
        };
        if let Some(new) = topic.partition(index).filter(changes_counts).cloned() {
            self.count(&new, 1);
            old.inspect(|old| self.count(old, -1));
        }
        is_valid
    }

    /// Removes the topic from those that clients see, and keeps it with its settings. False if it does not exist.
    pub(super) fn begin_deletion(
        &mut self,
        id: Uuid,
        configs: Arc<BTreeMap<String, String>>,
        deleted_at: i64,
    ) -> bool {
        let Some(mut topic) = self.take(id) else { return false };
        Arc::make_mut(&mut topic).missed_commits = Arc::default();
        self.restorable.insert_mut(id, Arc::new(RestorableTopic { topic, configs, deleted_at }));
        true
    }

    /// False if the topic cannot be restored.
    pub(super) fn add_missed_commit(&mut self, id: Uuid, producer_id: i64) -> bool {
        let Some(deleted) = self.restorable.get_mut(&id).map(Arc::make_mut) else { return false };
        Arc::make_mut(&mut Arc::make_mut(&mut deleted.topic).missed_commits).push(producer_id);
        true
    }

    /// Returns the topic as it was kept. `None` if it cannot be restored, or another topic has its name.
    pub(super) fn restore(
        &mut self,
        id: Uuid,
        leader_epochs: &[LeaderEpoch],
    ) -> Option<Arc<RestorableTopic>> {
        let kept = self.restorable.get(&id).cloned()?;
        let name = &kept.topic.name;
        if self.by_name.contains_key(name) {
            return None;
        }
        self.restorable.remove_mut(&id);
        self.by_name.insert_mut(name.clone(), id);
        kept.topic.partitions().for_each(|partition| self.count(partition, 1));
        self.changed.push(id);
        let topic = TopicImage { restored_in: leader_epochs.into(), ..TopicImage::clone(&kept.topic) };
        self.by_id.insert_mut(id, Arc::new(topic));
        Some(kept)
    }

    /// Removes a topic that clients see.
    fn take(&mut self, id: Uuid) -> Option<Arc<TopicImage>> {
        self.changed.push(id);
        let topic = self.by_id.get(&id).cloned()?;
        self.by_id.remove_mut(&id);
        self.by_name.remove_mut(&topic.name);
        topic.partitions().for_each(|partition| self.count(partition, -1));
        Some(topic)
    }

    /// Removes the topic if it exists or can be restored, and keeps its id until all brokers in `held_by` have
    /// confirmed the deletion.
    pub(super) fn delete(&mut self, id: Uuid, held_by: Vec<BrokerId>) {
        self.take(id);
        self.restorable.remove_mut(&id);
        if !held_by.is_empty() {
            self.deleted.insert_mut(id, Arc::new(held_by));
        }
    }

    /// `broker` has deleted its directories of the topic.
    pub(super) fn confirm_deletion(&mut self, id: Uuid, broker: BrokerId) {
        let Some(held_by) = self.deleted.get_mut(&id).map(Arc::make_mut) else { return };
        held_by.retain(|holder| *holder != broker);
        if held_by.is_empty() {
            self.deleted.remove_mut(&id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::PartitionEpoch;

    fn led_by(leader: i32, index: i32) -> PartitionImage {
        PartitionImage {
            index,
            replicas: vec![],
            isr: vec![],
            elr: vec![],
            leader: Some(BrokerId(leader)),
            last_known_leader: None,
            recovery: Default::default(),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            adding: vec![],
            removing: vec![],
            released: vec![],
            blank: vec![],
        }
    }

    #[test]
    fn the_leader_of_a_keys_partition_coordinates_it() {
        let mut topics = TopicsImage::default();
        assert_eq!(topics.coordinator_of("__consumer_offsets", "g"), None);
        let topic = Uuid::from_u128(1);
        assert!(topics.create(topic, "__consumer_offsets"));
        assert!((0..3).all(|index| topics.put_partition(topic, led_by(10 + index, index))));
        // The hash of "g" is 103.
        assert_eq!(topics.coordinator_of("__consumer_offsets", "g"), Some(BrokerId(11)));
    }
}
