//! Properties of the assignor `simple`.

use super::{assign, assign_with_priorities};
use crate::group::consumer::assignor::Subscriber;
use crate::group::fields::PartitionSet;
use common::types::{TopicPartition, Uuid};
use proptest::prelude::*;
use rustix::time::{ClockId, clock_gettime};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// Subscriptions to the topics 0 … 3 by member, and the partitions of each topic.
#[derive(Clone, Debug)]
struct Case {
    subscriptions: Vec<BTreeSet<u8>>,
    counts: Vec<i32>,
}

fn topic(number: u8) -> Uuid {
    Uuid::from_u128(number.into())
}

fn equal() -> impl Strategy<Value = Case> {
    let topics = prop::collection::btree_set(0..4u8, 1..4);
    let subscriptions = (topics, 1..20usize).prop_map(|(topics, count)| vec![topics; count]);
    (subscriptions, prop::collection::vec(1..6i32, 4))
        .prop_map(|(subscriptions, counts)| Case { subscriptions, counts })
}

fn different() -> impl Strategy<Value = Case> {
    let subscriptions = prop::collection::vec(prop::collection::btree_set(0..4u8, 0..4), 1..20);
    (subscriptions, prop::collection::vec(1..6i32, 4))
        .prop_map(|(subscriptions, counts)| Case { subscriptions, counts })
}

impl Case {
    fn partitions(&self) -> PartitionSet {
        let subscribed: BTreeSet<u8> = self.subscriptions.iter().flatten().copied().collect();
        let of_topic = |number: u8| {
            let count = self.counts[usize::from(number)];
            (0..count).map(move |partition| TopicPartition { topic: topic(number), partition })
        };
        subscribed.into_iter().flat_map(of_topic).collect()
    }

    /// `previous` has the last assignment of the first members.
    fn assign(&self, previous: &[PartitionSet]) -> Vec<PartitionSet> {
        assign(&self.subscribers(previous), &self.partitions())
    }

    fn subscribers<'a>(&self, previous: &'a [PartitionSet]) -> Vec<Subscriber<'a>> {
        let mut shared: HashMap<&BTreeSet<u8>, Arc<BTreeSet<Uuid>>> = HashMap::new();
        let mut subscribers = vec![];
        for (at, topics) in self.subscriptions.iter().enumerate() {
            let ids = || Arc::new(topics.iter().map(|number| topic(*number)).collect());
            let topics = shared.entry(topics).or_insert_with(ids).clone();
            subscribers.push(Subscriber { id: "", instance: None, topics, previous: previous.get(at) });
        }
        subscribers
    }

    /// Each partition has a member, each member has a partition if it subscribes to any, and no other ones.
    fn check(&self, targets: &[PartitionSet]) {
        let assigned: PartitionSet = targets.iter().flatten().copied().collect();
        assert_eq!(assigned, self.partitions());
        for (topics, target) in self.subscriptions.iter().zip(targets) {
            let topics: BTreeSet<Uuid> = topics.iter().map(|number| topic(*number)).collect();
            assert_eq!(topics.is_empty(), target.is_empty());
            assert!(target.iter().all(|at| topics.contains(&at.topic)));
        }
    }
}

fn spread(sizes: impl Iterator<Item = usize> + Clone) -> usize {
    sizes.clone().max().unwrap_or_default() - sizes.min().unwrap_or_default()
}

/// The number of partitions that the members lose.
fn lost(before: &[PartitionSet], after: &[PartitionSet]) -> usize {
    before.iter().zip(after).map(|(before, after)| before.difference(after).count()).sum()
}

fn members_by_partition(targets: &[PartitionSet]) -> BTreeMap<TopicPartition, usize> {
    let mut sizes = BTreeMap::new();
    targets.iter().flatten().for_each(|at| *sizes.entry(*at).or_default() += 1);
    sizes
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn members_with_equal_subscriptions_share_the_work_evenly(case in equal(), next in 1..20usize) {
        let before = case.assign(&[]);
        let subscriptions = vec![case.subscriptions[0].clone(); next];
        let resized = Case { subscriptions, ..case.clone() };
        for (case, targets) in [(&case, &before), (&resized, &resized.assign(&before))] {
            case.check(targets);
            let sizes = members_by_partition(targets);
            let each = case.subscriptions.len().div_ceil(sizes.len());
            prop_assert!(sizes.values().all(|size| *size == each), "{sizes:?}");
            prop_assert!(spread(targets.iter().map(PartitionSet::len)) <= 1);
            prop_assert_eq!(&case.assign(targets), targets);
        }
    }

    #[test]
    fn a_new_member_takes_only_its_share(case in equal()) {
        let before = case.assign(&[]);
        let mut larger = case.clone();
        larger.subscriptions.push(case.subscriptions[0].clone());
        let share = case.partitions().len().div_ceil(larger.subscriptions.len());
        prop_assert!(lost(&before, &larger.assign(&before)) <= share);
    }

    #[test]
    fn members_with_different_subscriptions_all_have_work(case in different(), next in different()) {
        let before = case.assign(&[]);
        case.check(&before);
        prop_assert_eq!(lost(&before, &case.assign(&before)), 0);
        next.check(&next.assign(&before));
    }
}

/// Takes milliseconds if it is compiled for speed. Quadratic costs would take minutes.
#[test]
fn large_groups_take_little_time() {
    let start = clock_gettime(ClockId::ThreadCPUTime).tv_sec;
    for (members, partitions) in [(1_000, 10_000), (10_000, 1_000), (10_000, 9_999)] {
        for odd in [0, 1] {
            let mut subscriptions = vec![BTreeSet::from([0, 1]); members];
            subscriptions[0] = BTreeSet::from([odd, 1]);
            let case = Case { subscriptions, counts: vec![partitions - 1, 1] };
            let targets = case.assign(&[]);
            case.check(&targets);
            case.check(&case.assign(&targets));
        }
    }
    let elapsed = clock_gettime(ClockId::ThreadCPUTime).tv_sec - start;
    assert!(elapsed < 20, "used {elapsed} s of CPU time");
}

#[test]
fn each_member_has_partitions_of_each_priority() {
    for (members, partitions) in [(2, 1), (3, 8), (8, 3), (200, 150), (100, 300)] {
        let mut subscriptions = vec![BTreeSet::from([0, 1, 2]); members];
        subscriptions.push(BTreeSet::from([1]));
        let case = Case { subscriptions, counts: vec![1, partitions, 2] };
        let previous = case.assign(&[]);
        let subscribers = case.subscribers(&previous);
        let targets = assign_with_priorities(&subscribers, &case.partitions(), &[topic(0), topic(1)].into());
        case.check(&targets);
        for (subscriber, target) in subscribers.iter().zip(targets) {
            assert_eq!(*subscriber.topics, target.iter().map(|at| at.topic).collect());
        }
    }
}
