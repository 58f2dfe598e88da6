//! The bounds of the index.

use super::*;

#[test]
fn a_stalled_key_holds_up_only_its_own_records() {
    let hot = (0..5_000).map(|_| Stored::Key(0));
    let mut world = World::of(hot.chain((0..3_000).map(|nth| Stored::Key(1 + nth % 15))), 100_000);
    assert_eq!(world.work(&[0]).len(), 3_000);
    assert_eq!((world.partition.stats().blocked, world.stall_after(60)), (4_999, None));
}

#[test]
fn a_key_that_fills_the_lookahead_is_reported() {
    let mut world = World::of((0..500).map(|nth| Stored::Key((!(3..=400).contains(&nth)).into())), 160);
    assert_eq!(world.work(&[3]), [0, 1, 2]);
    assert_eq!(world.stall_after(9), None);
    assert_eq!(world.stall_after(10), Some(Stall::Key { head: 3, behind: 166 }));
    world.now = world.now.plus(LIMITS.backoff);
    assert_eq!((world.work(&[]).len(), world.stall_after(60)), (497, None));
}

#[test]
fn only_the_lookahead_limits_blocked_records_between_complete_ones() {
    for other in [Stored::NoKey, Stored::Filtered(1)] {
        let mut world = World::of([Stored::Key(0), other].into_iter().cycle().take(34_000), 15_000);
        world.work(&[0]);
        let ranges = world.partition.ranges.count();
        assert!((30_000..32_000).contains(&ranges), "{ranges}");
        assert!(matches!(world.stall_after(10), Some(Stall::Key { head: 0, .. })));
        assert!(world.partition.reopen(&[OffsetRange::single(1)]).is_ok(), "a redrive still has room");
        world.now = world.now.plus(LIMITS.backoff);
        world.work(&[]);
        assert_eq!(world.partition.stats().start_offset, world.end());
    }
}

#[test]
fn a_lookahead_that_is_full_of_different_keys_blames_none() {
    let mut world = World::of((0..200).map(|_| Stored::NoKey), 100);
    world.work(&Vec::from_iter(0..200));
    assert_eq!(world.stall_after(10), Some(Stall::Key { head: 0, behind: 0 }));
}

#[test]
fn a_record_does_not_expire_before_a_locked_one_with_its_key() {
    let mut world = World::of([Stored::Key(0)].into_iter(), 100);
    assert_eq!(world.fetch(0, 1, 1), [0]);
    let (later, keys) = (OffsetRange { first: 1, last: 2 }, [(1, HashedKey::new(2)), (2, HashedKey::new(3))]);
    world.partition.scanned(later, &keys, &[], &[later]);
    world.partition.expire_records(later, &[]);
    assert_eq!([1, 2].map(|offset| world.delivery(offset).has_ended()), [false, true]);
    assert_eq!(world.partition.oldest_available(), None);
}

#[test]
fn partitions_share_the_budget_and_none_is_left_without_an_index() {
    let budget = OrderBudget::new(96_000);
    let stalled = || {
        let mut world = World::new(vec![Stored::Key(0); 5_000], LIMITS, 100_000, budget.clone());
        world.work(&[0]);
        world
    };
    let first = stalled();
    assert_eq!([&first, &stalled()].map(|world| world.partition.stats().blocked), [999, 99]);
    drop(first);
    assert_eq!(stalled().partition.stats().blocked, 999);
}

#[test]
fn expiry_between_skipped_records_waits_for_its_dead_letters_at_the_limit_of_ranges() {
    let limits = ShareLimits { has_dead_letter_topic: true, ..LIMITS };
    let mut world = World::new(vec![], limits, 100_000, OrderBudget::new(0));
    let skipped = Vec::from_iter((0..13_000).map(|nth| OffsetRange::single(2 * nth + 1)));
    while world.partition.stats().start_offset < 26_000 {
        if let Some(first) = world.partition.oldest_available().filter(|first| *first < 26_000) {
            world.partition.expire_records(OffsetRange { first, last: 25_999 }, &skipped);
        }
        assert!(world.partition.ranges.count() <= 22_002, "{}", world.partition.ranges.count());
        world.start_write();
        world.end_write(true, true);
        let letters = world.partition.next_dead_letters(world.now);
        world.partition.dead_letters_written(&WrittenLetters { letters, ..Default::default() }, |_| true);
    }
    let outcomes = world.partition.outcomes();
    assert_eq!((outcomes.dead_lettered, outcomes.skipped), (13_000, 13_000));
}
