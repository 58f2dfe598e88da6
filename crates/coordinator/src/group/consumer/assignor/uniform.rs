//! The assignor `uniform`. Its goals, in this order: members have equally many partitions, few partitions move, and
//! each topic is spread over the members, because one topic may have most of the traffic.

use super::{PartitionCounts, Subscriber, have_equal_topics};
use crate::group::consumer::records::{PartitionSet, numbers_by_topic};
use common::types::{TopicPartition, Uuid};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, btree_set};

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
    let total = free.len();
    let shares = numbers_by_topic(&free).into_iter();
    let shares = shares.map(|(topic, all)| (topic, (all.len() / subscribers.len()) as isize)).collect();
    let mut targets = keep_previous(subscribers, &mut free);
    let quotas = quotas(total, &targets);
    let mut surplus = Surplus { shares, released: BTreeMap::new() };
    let mut takers = BTreeSet::new();
    for (member, (target, quota)) in targets.iter_mut().zip(quotas).enumerate() {
        if target.len() > quota {
            surplus.release(target, quota, &mut free);
        } else if target.len() < quota {
            takers.insert(Taker { held: 0, room: Reverse(quota - target.len()), member });
        }
    }
    for (topic, partitions) in numbers_by_topic(&free) {
        let members = choose_takers(topic, partitions.len(), &mut takers, &targets);
        for (member, partition) in members.into_iter().zip(partitions) {
            targets[member].insert(TopicPartition { topic, partition });
        }
    }
    targets
}

/// The number of partitions for each member. Some get one more than the others: first those that already have it.
fn quotas(total: usize, kept: &[PartitionSet]) -> Vec<usize> {
    let share = total / kept.len();
    let mut order: Vec<usize> = (0..kept.len()).collect();
    order.sort_by_key(|member| kept[*member].len() <= share);
    let mut quotas = vec![share; kept.len()];
    order[..total % kept.len()].iter().for_each(|member| quotas[*member] += 1);
    quotas
}

/// Chooses the partitions that members above their quota give up.
struct Surplus {
    /// The partitions per member of each topic, rounded down.
    shares: BTreeMap<Uuid, isize>,
    /// The number of partitions of each topic that members have given up so far.
    released: BTreeMap<Uuid, isize>,
}

impl Surplus {
    fn release(&mut self, target: &mut PartitionSet, quota: usize, free: &mut PartitionSet) {
        let topics = numbers_by_topic(&*target).into_iter();
        let mut topics: BinaryHeap<_> =
            topics.map(|(topic, held)| (self.rank(topic, held.len()), topic, held)).collect();
        while target.len() > quota
            && let Some((_, topic, mut held)) = topics.pop()
        {
            let Some(partition) = held.pop() else { continue };
            free.extend(target.take(&TopicPartition { topic, partition }));
            *self.released.entry(topic).or_default() += 1;
            topics.push((self.rank(topic, held.len()), topic, held));
        }
    }

    /// Highest for the topic in which the member is furthest above its share. On a tie, members give up different
    /// topics, since one new member may get all that they release.
    fn rank(&self, topic: Uuid, held: usize) -> (isize, isize) {
        let share = self.shares[&topic];
        (held as isize - share, share - self.released.get(&topic).unwrap_or(&0))
    }
}

/// A member below its quota. The first in this order gets the next partition.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Taker {
    /// Its partitions of the current topic. 0 until its first turn, so that a small topic does not visit every member.
    held: usize,
    room: Reverse<usize>,
    member: usize,
}

/// The members for `count` free partitions of a topic, in ascending order.
fn choose_takers(
    topic: Uuid,
    count: usize,
    takers: &mut BTreeSet<Taker>,
    targets: &[PartitionSet],
) -> Vec<usize> {
    let mut chosen = Vec::with_capacity(count);
    while chosen.len() < count
        && let Some(mut taker) = takers.pop_first()
    {
        let mut kept = of_topic(topic, &targets[taker.member]).peekable();
        if taker.held == 0 && kept.peek().is_some() {
            taker.held = kept.count();
        } else {
            chosen.push(taker.member);
            taker.held += 1;
            taker.room.0 -= 1;
        }
        if taker.room.0 > 0 {
            takers.insert(taker);
        }
    }
    let visited = takers.split_off(&Taker { held: 1, room: Reverse(usize::MAX), member: 0 });
    takers.extend(visited.into_iter().map(|taker| Taker { held: 0, ..taker }));
    chosen.sort_unstable();
    chosen
}

/// For different subscriptions: gives each free partition to the subscriber with the fewest partitions, then moves
/// partitions between subscribers of the same topic until their numbers are even.
fn assign_by_topic(subscribers: &[Subscriber<'_>], mut free: PartitionSet) -> Vec<PartitionSet> {
    let mut targets = keep_previous(subscribers, &mut free);
    let mut members: BTreeMap<Uuid, Vec<usize>> = BTreeMap::new();
    for (at, subscriber) in subscribers.iter().enumerate() {
        subscriber.topics.iter().for_each(|topic| members.entry(*topic).or_default().push(at));
    }
    for (topic, members) in &members {
        let mut loads = loads(members, &targets);
        for next in of_topic(*topic, &free) {
            let Some((load, least)) = loads.pop_first() else { break };
            targets[least].insert(*next);
            loads.insert((load + 1, least));
        }
    }
    // At first, members keep their share of each topic. Otherwise the first topics would move as a whole.
    for (topic, members) in &members {
        let total: usize = members.iter().map(|at| of_topic(*topic, &targets[*at]).count()).sum();
        even_out(*topic, members, total.div_ceil(members.len()), &mut targets);
    }
    for _ in 0..PASSES_MAX {
        let moved: usize =
            members.iter().map(|(topic, members)| even_out(*topic, members, 0, &mut targets)).sum();
        if moved == 0 {
            break;
        }
    }
    targets
}

/// Moves partitions of one topic from the members with the most partitions to those with the fewest. Returns how many.
/// Each member keeps its first `keep` partitions of the topic.
fn even_out(topic: Uuid, members: &[usize], keep: usize, targets: &mut [PartitionSet]) -> usize {
    let mut first_spare = BTreeMap::new();
    let mut loads = loads(members, targets);
    let mut moved = 0;
    // A member that has nothing left to give leaves the loop, but can still receive.
    let mut givers = loads.clone();
    while let (Some(&(most, giver)), Some(&(fewest, taker))) = (givers.last(), loads.first()) {
        if most < fewest + 2 {
            break;
        }
        givers.pop_last();
        let mut held = of_topic(topic, &targets[giver]).copied();
        let first = *first_spare.entry(giver).or_insert_with(|| held.clone().nth(keep));
        let Some(next) = held.next_back().filter(|last| first.is_some_and(|first| first <= *last)) else {
            continue;
        };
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

/// Takes the partitions out of `free` that each member had and still subscribes to.
fn keep_previous(subscribers: &[Subscriber<'_>], free: &mut PartitionSet) -> Vec<PartitionSet> {
    let keep = |subscriber: &Subscriber<'_>| {
        let previous = subscriber.previous.into_iter().flatten();
        previous.filter(|at| subscriber.topics.contains(&at.topic) && free.remove(at)).copied().collect()
    };
    subscribers.iter().map(keep).collect()
}

fn partitions(topic: Uuid, count: i32) -> impl Iterator<Item = TopicPartition> {
    (0..count).map(move |partition| TopicPartition { topic, partition })
}

fn of_topic(topic: Uuid, partitions: &PartitionSet) -> btree_set::Range<'_, TopicPartition> {
    partitions.range(TopicPartition { topic, partition: 0 }..=TopicPartition { topic, partition: i32::MAX })
}
