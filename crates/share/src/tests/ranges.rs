//! The tree of ranges beside a list with one entry for each offset, in numbers that need several levels.

use crate::OffsetRange;
use crate::delivery::{Delivery, DeliveryState};
use crate::ranges::RangeTree;
use common::types::Offset;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const END: Offset = 5000;

/// Changes up to `count` records from `first` on, as far as they are in one range.
#[derive(Clone, Debug)]
struct Change {
    first: Offset,
    count: i64,
    delivery: Delivery,
}

fn change() -> impl Strategy<Value = Change> {
    let count = prop_oneof![9 => Just(1), 1 => 1..200i64];
    let delivery = prop_oneof![
        3 => (1..4i16).prop_map(|count| Delivery::saved(DeliveryState::Available, count)),
        1 => Just(Delivery::FINISHED),
    ];
    (0..END, count, delivery).prop_map(|(first, count, delivery)| Change { first, count, delivery })
}

fn check(tree: &RangeTree, expected: &[Delivery]) {
    let mut next = tree.start();
    for run in expected[next as usize..].chunk_by(|a, b| a == b) {
        let range = tree.get(next + run.len() as i64 / 2);
        let last = if range.delivery == Delivery::UNDELIVERED && range.offsets.last == Offset::MAX {
            END - 1
        } else {
            range.offsets.last
        };
        assert_eq!((range.offsets.first, last, range.delivery), (next, next + run.len() as i64 - 1, run[0]));
        next = last + 1;
    }
    let is_available = |delivery: &Delivery| delivery.is_acquirable();
    let found = tree.next(tree.start(), |range| range.has_acquirable).map(|range| range.offsets.first);
    let first = expected[tree.start() as usize..].iter().position(is_available);
    assert_eq!(found, Some(first.map_or(END, |at| tree.start() + at as i64)));
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 5,
        rng_seed: RngSeed::Fixed(932),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn thousands_of_ranges_are_found_again(
        changes in prop::collection::vec(change(), 5000..10_000),
        start in 0..END,
    ) {
        let mut tree = RangeTree::new(0);
        let mut expected = vec![Delivery::UNDELIVERED; END as usize];
        for Change { first, count, delivery } in changes {
            let range = tree.get(first);
            prop_assert_eq!(range.delivery, expected[first as usize]);
            let last = range.offsets.last.min(first + count - 1).min(END - 1);
            tree.set(OffsetRange { first, last }, delivery);
            expected[first as usize..=last as usize].fill(delivery);
        }
        check(&tree, &expected);
        while tree.remove_below(start).is_some() {}
        prop_assert_eq!(tree.start(), start);
        check(&tree, &expected);
        // One long range takes the place of the others.
        for offset in start..END {
            tree.set(OffsetRange { first: offset, last: offset }, Delivery::FINISHED);
        }
        check(&tree, &vec![Delivery::FINISHED; END as usize]);
    }
}
