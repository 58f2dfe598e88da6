//! Properties of the assignors.

use super::{PartitionCounts, Subscriber, range, uniform};
use crate::group::consumer::records::PartitionSet;
use common::types::{TopicPartition, Uuid};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// Subscriptions to the topics 0 … 5 by member, and the partitions of each topic.
#[derive(Clone, Debug)]
struct Case {
    subscriptions: Vec<BTreeSet<u8>>,
    counts: Vec<i32>,
}

fn case() -> impl Strategy<Value = Case> {
    let topics = prop::collection::btree_set(0..6u8, 0..6);
    let different = prop::collection::vec(topics.clone(), 1..9);
    let equal = (topics, 1..9usize).prop_map(|(topics, count)| vec![topics; count]);
    let subscriptions = prop_oneof![different, equal];
    let counts = prop::collection::vec(1..12i32, 6);
    (subscriptions, counts).prop_map(|(subscriptions, counts)| Case { subscriptions, counts })
}

type Assign = fn(&[Subscriber<'_>], &PartitionCounts) -> Vec<PartitionSet>;

fn topic(number: u8) -> Uuid {
    Uuid::from_u128(number.into())
}

impl Case {
    fn counts(&self) -> PartitionCounts {
        let subscribed: BTreeSet<u8> = self.subscriptions.iter().flatten().copied().collect();
        subscribed.into_iter().map(|number| (topic(number), self.counts[usize::from(number)])).collect()
    }

    fn partitions(&self) -> PartitionSet {
        let all = |(topic, count): (Uuid, i32)| {
            (0..count).map(move |partition| TopicPartition { topic, partition })
        };
        self.counts().into_iter().flat_map(all).collect()
    }

    /// `previous` has the last assignment of the first members.
    fn assign(&self, assign: Assign, previous: &[PartitionSet]) -> Vec<PartitionSet> {
        let ids: Vec<String> = (0..self.subscriptions.len()).map(|at| format!("m{at}")).collect();
        let mut shared: HashMap<&BTreeSet<u8>, Arc<BTreeSet<Uuid>>> = HashMap::new();
        let mut subscribers = vec![];
        for (at, topics) in self.subscriptions.iter().enumerate() {
            let ids_of = || Arc::new(topics.iter().map(|number| topic(*number)).collect());
            let topics = shared.entry(topics).or_insert_with(ids_of).clone();
            subscribers.push(Subscriber { id: &ids[at], instance: None, topics, previous: previous.get(at) });
        }
        assign(&subscribers, &self.counts())
    }

    /// Each partition is assigned once, to a member that subscribes to its topic.
    fn check(&self, targets: &[PartitionSet]) {
        assert_eq!(targets.iter().map(PartitionSet::len).sum::<usize>(), self.partitions().len());
        assert_eq!(targets.iter().flatten().copied().collect::<PartitionSet>(), self.partitions());
        for (topics, target) in self.subscriptions.iter().zip(targets) {
            let topics: BTreeSet<Uuid> = topics.iter().map(|number| topic(*number)).collect();
            assert!(target.iter().all(|at| topics.contains(&at.topic)));
        }
    }

    fn has_equal_subscriptions(&self) -> bool {
        self.subscriptions.windows(2).all(|pair| pair[0] == pair[1])
    }
}

fn spread(sizes: impl Iterator<Item = usize> + Clone) -> usize {
    sizes.clone().max().unwrap_or_default() - sizes.min().unwrap_or_default()
}

fn moved(before: &[PartitionSet], after: &[PartitionSet]) -> usize {
    before.iter().zip(after).map(|(before, after)| before.difference(after).count()).sum()
}

/// The largest difference between two members in their number of partitions of one of these topics.
fn topic_spread(topics: &BTreeSet<u8>, targets: &[PartitionSet]) -> usize {
    let held = |number, target: &PartitionSet| target.iter().filter(|at| at.topic == topic(number)).count();
    let spreads = topics.iter().map(|number| spread(targets.iter().map(|target| held(*number, target))));
    spreads.max().unwrap_or_default()
}

#[test]
fn uniform_spreads_each_topic_while_members_join_and_leave() {
    for (counts, most) in [(vec![6; 3], 3), (vec![6; 6], 7), (vec![120, 12], 4)] {
        let topics: BTreeSet<u8> = (0..counts.len() as u8).collect();
        let mut targets = vec![];
        for members in (1..=most).chain([most - 1]) {
            let case = Case { subscriptions: vec![topics.clone(); members], counts: counts.clone() };
            targets = case.assign(uniform::assign, &targets);
            assert!(topic_spread(&topics, &targets) <= 1, "{members} members, {counts:?}: {targets:?}");
        }
    }
}

#[test]
fn uniform_spreads_the_common_topics_of_different_subscriptions() {
    let common = BTreeSet::from([0, 1, 2]);
    let mut case = Case { subscriptions: vec![common.clone()], counts: vec![6, 6, 6, 1] };
    let before = case.assign(uniform::assign, &[]);
    case.subscriptions.push([0, 1, 2, 3].into());
    let after = case.assign(uniform::assign, &before);
    assert_eq!((moved(&before, &after), topic_spread(&common, &after)), (8, 2));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_partition_has_one_subscriber(case in case()) {
        for assign in [uniform::assign as Assign, range::assign] {
            let targets = case.assign(assign, &[]);
            case.check(&targets);
            case.check(&case.assign(assign, &targets));
        }
    }

    #[test]
    fn uniform_is_even_and_moves_as_little_as_possible(case in case(), next in 1..9usize) {
        prop_assume!(case.has_equal_subscriptions());
        let before = case.assign(uniform::assign, &[]);
        prop_assert!(spread(before.iter().map(PartitionSet::len)) <= 1);
        prop_assert!(topic_spread(&case.subscriptions[0], &before) <= 1);
        prop_assert_eq!(&case.assign(uniform::assign, &before), &before);
        let subscriptions = vec![case.subscriptions[0].clone(); next];
        let resized = Case { subscriptions, ..case };
        let after = resized.assign(uniform::assign, &before);
        resized.check(&after);
        prop_assert!(spread(after.iter().map(PartitionSet::len)) <= 1);
        // Only partitions above the new share move, and only if there are more members.
        let surplus: usize = before.iter().take(next).map(|target| {
            target.len().saturating_sub(resized.partitions().len().div_ceil(next))
        }).sum();
        let bound = if next > before.len() { surplus + next } else { 0 };
        prop_assert!(moved(&before[..next.min(before.len())], &after) <= bound);
    }

    #[test]
    fn uniform_keeps_an_even_assignment_of_different_subscriptions(case in case()) {
        let before = case.assign(uniform::assign, &[]);
        let after = case.assign(uniform::assign, &before);
        prop_assert_eq!(moved(&before, &after), 0);
    }

    #[test]
    fn range_assigns_contiguous_partitions_of_each_topic(case in case()) {
        let targets = case.assign(range::assign, &[]);
        for target in &targets {
            let mut topics: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
            target.iter().for_each(|at| topics.entry(at.topic).or_default().push(at.partition));
            prop_assert!(topics.values().all(|range| range.windows(2).all(|pair| pair[1] == pair[0] + 1)));
        }
        for number in case.subscriptions.iter().flatten() {
            let of_topic = |target: &PartitionSet| target.iter().filter(|at| at.topic == topic(*number)).count();
            let subscribers = case.subscriptions.iter().zip(&targets).filter(|(topics, _)| topics.contains(number));
            prop_assert!(spread(subscribers.map(|(_, target)| of_topic(target))) <= 1);
        }
    }
}
