//! The assignor `simple`: each partition has a member, and each member has a partition, if there are any.
//!
//! With at most as many members as partitions, each partition has one. With more members, several share a partition.
//! All partitions then have the same number of members, so that none falls behind, and some members have two
//! partitions:
//!
//! ```text
//!   3 partitions, 4 members:   0: a d   1: b a   2: c b
//! ```
//! Takes O((members + partitions) log) time if all members have the same subscription.

#[cfg(test)]
mod tests;

use crate::group::consumer::assignor::{Subscriber, have_equal_topics, uniform};
use crate::group::fields::PartitionSet;
use common::types::{TopicPartition, Uuid};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The name of the assignor in ShareGroupDescribe.
pub const SIMPLE: &str = "simple";
/// Limit of members times partitions up to which all members share all partitions. The assignment must fit a batch.
const SHARED_PARTITIONS_MAX: usize = 20_000;

/// The target assignment of each member. It keeps most of its previous one.
pub fn assign(subscribers: &[Subscriber<'_>], partitions: &PartitionSet) -> Vec<PartitionSet> {
    let mut sharing = Sharing::new(subscribers, partitions);
    if have_equal_topics(subscribers) && subscribers.len() > partitions.len() && !partitions.is_empty() {
        let each = subscribers.len().div_ceil(partitions.len());
        sharing.place_idle(|_| each);
        sharing.fill(each);
    } else {
        let targets = uniform::assign_all(subscribers, partitions.clone());
        for (member, target) in targets.into_iter().enumerate() {
            target.into_iter().for_each(|at| sharing.add(member, at));
        }
        let shares = shares(subscribers, partitions);
        sharing.place_idle(|topic| shares.get(&topic).copied().unwrap_or_default());
    }
    sharing.targets
}

/// The same for a group with priorities for `topics`. They apply among the partitions of a member, so each member gets
/// all partitions: urgent records may be in any of them. In a very large group, it gets some of each of these topics.
///
/// A group with a record limit or an order names all its topics, so that no record waits for a busy member.
pub(crate) fn assign_with_priorities(
    subscribers: &[Subscriber<'_>],
    partitions: &PartitionSet,
    topics: &BTreeSet<Uuid>,
) -> Vec<PartitionSet> {
    if subscribers.len() * partitions.len() <= SHARED_PARTITIONS_MAX {
        let all = |subscriber: &Subscriber<'_>| {
            partitions.iter().filter(|at| subscriber.topics.contains(&at.topic)).copied().collect()
        };
        return subscribers.iter().map(all).collect();
    }
    let mut by_priority: BTreeMap<Option<&Uuid>, PartitionSet> = BTreeMap::new();
    partitions.iter().for_each(|at| _ = by_priority.entry(topics.get(&at.topic)).or_default().insert(*at));
    let mut targets = vec![PartitionSet::new(); subscribers.len()];
    for partitions in by_priority.values() {
        targets
            .iter_mut()
            .zip(assign(subscribers, partitions))
            .for_each(|(target, part)| target.extend(part));
    }
    targets
}

/// The number of members for each partition of a topic, if its subscribers had no other topic.
fn shares(subscribers: &[Subscriber<'_>], partitions: &PartitionSet) -> BTreeMap<Uuid, usize> {
    let mut counts: BTreeMap<Uuid, (usize, usize)> = BTreeMap::new();
    partitions.iter().for_each(|at| counts.entry(at.topic).or_default().0 += 1);
    for topic in subscribers.iter().flat_map(|subscriber| subscriber.topics.iter()) {
        if let Some((_, members)) = counts.get_mut(topic) {
            *members += 1;
        }
    }
    counts.into_iter().map(|(topic, (partitions, members))| (topic, members.div_ceil(partitions))).collect()
}

struct Sharing<'a> {
    subscribers: &'a [Subscriber<'a>],
    targets: Vec<PartitionSet>,
    /// The number of members of each partition.
    sizes: BTreeMap<TopicPartition, usize>,
    /// The same, those with the fewest members first.
    order: BTreeSet<(usize, TopicPartition)>,
}

impl<'a> Sharing<'a> {
    fn new(subscribers: &'a [Subscriber<'a>], partitions: &PartitionSet) -> Self {
        Sharing {
            subscribers,
            targets: vec![PartitionSet::new(); subscribers.len()],
            sizes: partitions.iter().map(|at| (*at, 0)).collect(),
            order: partitions.iter().map(|at| (0, *at)).collect(),
        }
    }

    /// The members with this number of partitions.
    fn with_load(&self, load: usize) -> VecDeque<usize> {
        (0..self.targets.len()).filter(|member| self.targets[*member].len() == load).collect()
    }

    fn add(&mut self, member: usize, at: TopicPartition) {
        let size = self.sizes.entry(at).or_default();
        self.order.remove(&(*size, at));
        *size += 1;
        self.order.insert((*size, at));
        self.targets[member].insert(at);
    }

    /// Gives a partition to each member without one: a previous one if that has fewer members than its share, else the
    /// one with the fewest members.
    fn place_idle(&mut self, share: impl Fn(Uuid) -> usize) {
        for member in self.with_load(0) {
            self.keep_one(member, &share);
        }
        for member in self.with_load(0) {
            let topics = &self.subscribers[member].topics;
            let fewest = self.order.iter().find(|(_, at)| topics.contains(&at.topic));
            if let Some((_, at)) = fewest.copied() {
                self.add(member, at);
            }
        }
    }

    /// Gives back one more of the previous partitions of a member, if there is room.
    fn keep_one(&mut self, member: usize, share: impl Fn(Uuid) -> usize) {
        let Subscriber { previous, topics, .. } = &self.subscribers[member];
        let has_room = |at: &&TopicPartition| {
            topics.contains(&at.topic)
                && !self.targets[member].contains(at)
                && self.sizes.get(at).is_some_and(|size| *size < share(at.topic))
        };
        let kept = previous.iter().copied().flatten().find(has_room).copied();
        if let Some(at) = kept {
            self.add(member, at);
        }
    }

    /// Gives second partitions to members, until each partition has `each` members.
    fn fill(&mut self, each: usize) {
        (0..self.subscribers.len()).for_each(|member| self.keep_one(member, |_| each));
        let mut others = self.with_load(1);
        while let Some((size, at)) = self.order.first().copied()
            && size < each
        {
            // Fewer than `each` members are passed over: they have this partition.
            let place = others.iter().position(|member| !self.targets[*member].contains(&at));
            let Some(member) = place.and_then(|place| others.remove(place)) else { break };
            self.add(member, at);
        }
    }
}
