//! The assignor `uniform`.

use super::{PartitionCounts, Subscriber, have_equal_topics};
use crate::group::consumer::records::PartitionSet;
use common::types::{TopicPartition, Uuid};
use std::collections::{BTreeMap, BTreeSet};

/// Limit of the passes that even out different subscriptions. More passes move partitions for little.
const PASSES_MAX: usize = 16;

pub(super) fn assign(subscribers: &[Subscriber<'_>], counts: &PartitionCounts) -> Vec<PartitionSet> {
    let all = counts.iter().flat_map(|(topic, count)| partitions(*topic, *count));
    assign_all(subscribers, all.collect())
}

/// Gives each partition in `free` to one of the members that subscribe to its topic.
pub(in crate::group) fn assign_all(subscribers: &[Subscriber<'_>], free: PartitionSet) -> Vec<PartitionSet> {
    if have_equal_topics(subscribers) {
        assign_evenly(subscribers, free)
    } else {
        assign_by_topic(subscribers, free)
    }
}

/// For equal subscriptions. Each member keeps its partitions up to its share, so that as few as possible move.
fn assign_evenly(subscribers: &[Subscriber<'_>], mut free: PartitionSet) -> Vec<PartitionSet> {
    if subscribers.is_empty() {
        return vec![];
    }
    // Some members get one partition more than the others: first of all members that already have it.
    let share = free.len() / subscribers.len();
    let mut extra = free.len() % subscribers.len();
    let mut targets = Vec::with_capacity(subscribers.len());
    for subscriber in subscribers {
        let mut kept = kept(subscriber, &free);
        let has_extra = kept.len() > share && extra > 0;
        extra -= usize::from(has_extra);
        kept = kept.into_iter().take(share + usize::from(has_extra)).collect();
        kept.iter().for_each(|at| _ = free.remove(at));
        targets.push(kept);
    }
    for target in &mut targets {
        let has_extra = target.len() <= share && extra > 0;
        extra -= usize::from(has_extra);
        while target.len() < share + usize::from(has_extra)
            && let Some(next) = free.pop_first()
        {
            target.insert(next);
        }
    }
    targets
}

/// For different subscriptions: gives each free partition to the subscriber with the fewest partitions, then moves
/// partitions between subscribers of the same topic until their numbers are even.
fn assign_by_topic(subscribers: &[Subscriber<'_>], mut free: PartitionSet) -> Vec<PartitionSet> {
    let mut targets: Vec<PartitionSet> = Vec::with_capacity(subscribers.len());
    for subscriber in subscribers {
        let kept = kept(subscriber, &free);
        kept.iter().for_each(|at| _ = free.remove(at));
        targets.push(kept);
    }
    let mut members: BTreeMap<Uuid, Vec<usize>> = BTreeMap::new();
    for (at, subscriber) in subscribers.iter().enumerate() {
        subscriber.topics.iter().for_each(|topic| members.entry(*topic).or_default().push(at));
    }
    for (topic, members) in &members {
        let mut loads = loads(members, &targets);
        for next in free.range(first_of(*topic)..).take_while(|at| at.topic == *topic) {
            let Some((load, least)) = loads.pop_first() else { break };
            targets[least].insert(*next);
            loads.insert((load + 1, least));
        }
    }
    for _ in 0..PASSES_MAX {
        let moved: usize =
            members.iter().map(|(topic, members)| even_out(*topic, members, &mut targets)).sum();
        if moved == 0 {
            break;
        }
    }
    targets
}

/// Moves partitions of one topic from the members with the most partitions to those with the fewest. Returns how many.
fn even_out(topic: Uuid, members: &[usize], targets: &mut [PartitionSet]) -> usize {
    let mut loads = loads(members, targets);
    let mut moved = 0;
    // A member that has nothing left to give leaves the loop, but can still receive.
    let mut givers = loads.clone();
    while let (Some(&(most, giver)), Some(&(fewest, taker))) = (givers.last(), loads.first()) {
        if most < fewest + 2 {
            break;
        }
        givers.pop_last();
        let Some(next) = last_of(topic, &targets[giver]) else { continue };
        targets[giver].remove(&next);
        targets[taker].insert(next);
        for (before, at, after) in [(most, giver, most - 1), (fewest, taker, fewest + 1)] {
            loads.remove(&(before, at));
            loads.insert((after, at));
            if givers.remove(&(before, at)) || at == giver {
                givers.insert((after, at));
            }
        }
        moved += 1;
    }
    moved
}

/// The members by their number of partitions.
fn loads(members: &[usize], targets: &[PartitionSet]) -> BTreeSet<(usize, usize)> {
    members.iter().map(|at| (targets[*at].len(), *at)).collect()
}

/// The partitions that the member had and can keep: it still subscribes to them, and no one else got them.
fn kept(subscriber: &Subscriber<'_>, free: &PartitionSet) -> PartitionSet {
    let previous = subscriber.previous.into_iter().flatten();
    previous.filter(|at| subscriber.topics.contains(&at.topic) && free.contains(at)).copied().collect()
}

fn partitions(topic: Uuid, count: i32) -> impl Iterator<Item = TopicPartition> {
    (0..count).map(move |partition| TopicPartition { topic, partition })
}

fn first_of(topic: Uuid) -> TopicPartition {
    TopicPartition { topic, partition: 0 }
}

fn last_of(topic: Uuid, target: &PartitionSet) -> Option<TopicPartition> {
    let last = TopicPartition { topic, partition: i32::MAX };
    target.range(first_of(topic)..=last).next_back().copied()
}
