//! The last copies of a mirror, beside committed offsets.

use super::driver::{Driver, config};
use crate::group::backup::SavedOffset;
use crate::group::machine::{GroupMachine, GroupOutput};
use crate::group::records::{GroupEvent, OffsetKey};
use crate::machine::{CoordinatorMachine, Ticket};
use crate::mirrored::LastCopy::{self, Copied, Superseded};
use common::types::{Offset, TopicPartition};

/// The group `g` after the mirror has copied offset 5 of `t1-0`.
fn copied() -> (Driver, TopicPartition) {
    let mut driver = Driver::new(config());
    driver.set_topics(&["t1:1"]);
    let at = TopicPartition { topic: driver.image.lock().topics.by_name("t1").unwrap().id, partition: 0 };
    let offsets = vec![SavedOffset { at, offset: 5, metadata: String::new() }];
    let output = driver.machine.copy_offsets("g", offsets, Ticket::new(0), driver.now);
    append(&mut driver, output);
    (driver, at)
}

fn append(driver: &mut Driver, output: GroupOutput) {
    driver.log.extend(output.events.iter().map(GroupMachine::encode));
    output.events.iter().for_each(|event| driver.machine.apply(event));
}

fn remember(driver: &mut Driver, at: TopicPartition, last_copy: LastCopy) {
    let output = driver.machine.remember_copies("g", vec![(at, Some(last_copy))], Ticket::new(0));
    append(driver, output);
}

fn stored(driver: &Driver) -> Option<(Offset, Option<LastCopy>)> {
    driver.machine.stored_positions_where(|_| true).pop().map(|found| (found.offset, found.last_copy))
}

#[test]
fn only_an_offset_that_equals_its_last_copy_is_removed() {
    for (last_copy, expected) in [(Copied(5), None), (Copied(3), Some((5, Some(Copied(3)))))] {
        let (mut driver, at) = copied();
        assert_eq!(stored(&driver), Some((5, Some(Copied(5)))));
        remember(&mut driver, at, last_copy);
        driver.restart();
        let output = driver.machine.remove_copies("g", vec![at], Ticket::new(0));
        append(&mut driver, output);
        assert_eq!(stored(&driver), expected);
    }
}

#[test]
fn only_a_failback_overrides_the_offset_of_an_open_transaction() {
    for (last_copy, expected) in [(Copied(3), 9), (Superseded(None), 5)] {
        let (mut driver, at) = copied();
        let key = OffsetKey { group: "g".into(), topic: "t1".into(), partition: 0 };
        let mut value = driver.machine.offsets.get("g", "t1", 0).unwrap().clone();
        value.offset = 9;
        driver.machine.apply(&GroupEvent::PendingOffset { producer_id: 7, key, value });
        remember(&mut driver, at, last_copy);
        driver.machine.apply(&GroupEvent::TransactionEnded { producer_id: 7, committed: true });
        assert_eq!(stored(&driver).unwrap().0, expected);
    }
}
