//! Requests, and the errors that fence them.

use super::driver::{Driver, batch, key};
use crate::share::batches::{merge, remove_below};
use common::types::{ErrorCode, LeaderEpoch, Offset, ShareState, ShareStateBatch, StoredDeliveryState};

const AVAILABLE: StoredDeliveryState = StoredDeliveryState::Available;
const ACKNOWLEDGED: StoredDeliveryState = StoredDeliveryState::Acknowledged;

/// A write of the leader in epoch 3, which has read the state in its first epoch.
fn changes(start_offset: Offset, batches: Vec<ShareStateBatch>) -> ShareState {
    ShareState {
        state_epoch: 1,
        leader_epoch: LeaderEpoch(3),
        start_offset: Some(start_offset),
        delivery_complete_count: 0,
        batches,
    }
}

/// A share partition that begins at offset 10, and whose leader in epoch 3 has read it.
fn led() -> Driver {
    let mut driver = Driver::new(500);
    driver.initialize("g", 1, Some(10)).unwrap();
    assert_eq!(driver.read("g", 3), Ok(changes(10, vec![])));
    driver
}

#[test]
fn a_share_partition_has_no_state_before_it_is_initialised() {
    let mut driver = Driver::new(500);
    assert_eq!(driver.read("g", 3), Err(ErrorCode::InvalidRequest));
    assert_eq!(driver.write("g", changes(10, vec![])), Err(ErrorCode::InvalidRequest));
    assert_eq!(driver.machine.summary(&key("g")), None);
    assert_eq!(driver.delete("g"), Ok(()));
    assert!(driver.log.is_empty());
    driver.initialize("g", 1, None).unwrap();
    let summary = driver.machine.summary(&key("g")).unwrap();
    assert_eq!((summary.state_epoch, summary.start_offset, summary.delivery_complete_count), (1, None, -1));
}

#[test]
fn only_a_later_state_epoch_replaces_the_state() {
    let mut driver = led();
    let acknowledged = changes(10, vec![batch(11, 12, ACKNOWLEDGED, 1)]);
    driver.write("g", acknowledged.clone()).unwrap();
    assert_eq!(driver.initialize("g", 0, Some(10)), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(driver.initialize("g", 1, Some(10)), Ok(()), "the first request arrives again");
    assert_eq!(driver.read("g", 3), Ok(acknowledged.clone()));
    // An administrator resets the offset.
    driver.initialize("g", 2, Some(5)).unwrap();
    assert_eq!(driver.write("g", acknowledged), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(driver.read("g", 3), Ok(ShareState { state_epoch: 2, ..changes(5, vec![]) }));
}

#[test]
fn a_leader_is_fenced_once_the_next_one_has_read_the_state() {
    let mut driver = led();
    let records = driver.log.len();
    assert!(driver.read("g", 3).is_ok());
    assert_eq!(driver.log.len(), records, "a leader that reads again needs no record");
    assert_eq!(driver.read("g", 4).map(|state| state.leader_epoch), Ok(LeaderEpoch(4)));
    assert_eq!(driver.write("g", changes(10, vec![])), Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(driver.read("g", 3), Err(ErrorCode::FencedLeaderEpoch));
    driver.initialize("g", 2, Some(10)).unwrap();
    assert_eq!(driver.read("g", 3), Err(ErrorCode::FencedLeaderEpoch), "a new state does not help it");
}

/// Its state belongs to a group that was deleted. The new group has the same epochs.
#[test]
fn a_leader_cannot_write_a_state_that_it_has_not_read() {
    let mut driver = Driver::new(500);
    driver.initialize("g", 1, Some(0)).unwrap();
    let state = driver.read("g", 0).unwrap();
    driver.delete("g").unwrap();
    assert_eq!(driver.write("g", state.clone()), Err(ErrorCode::InvalidRequest));
    driver.initialize("g", 1, Some(0)).unwrap();
    assert_eq!(driver.write("g", state), Err(ErrorCode::FencedLeaderEpoch));
}

#[test]
fn a_delayed_write_undoes_nothing() {
    let mut driver = led();
    let released = batch(11, 20, AVAILABLE, 1);
    let early = ShareState { delivery_complete_count: 7, ..changes(10, vec![released]) };
    let late = ShareState {
        delivery_complete_count: 2,
        ..changes(12, vec![batch(14, 14, ACKNOWLEDGED, 2), batch(15, 15, ACKNOWLEDGED, 2)])
    };
    driver.write("g", late).unwrap();
    driver.write("g", early).unwrap();
    let batches =
        vec![batch(12, 13, AVAILABLE, 1), batch(14, 15, ACKNOWLEDGED, 2), batch(16, 20, AVAILABLE, 1)];
    let expected = ShareState { delivery_complete_count: 2, ..changes(12, batches) };
    assert_eq!(driver.read("g", 3), Ok(expected));
}

#[test]
fn only_a_complete_state_moves_the_start_offset_back() {
    let mut driver = led();
    driver.write("g", changes(20, vec![batch(25, 25, ACKNOWLEDGED, 1)])).unwrap();
    let archived = StoredDeliveryState::Archived;
    let reopened = changes(12, vec![batch(12, 12, AVAILABLE, 0), batch(13, 19, archived, 0)]);
    driver.write("g", reopened.clone()).unwrap();
    assert_eq!(driver.read("g", 3).unwrap().start_offset, Some(20));
    driver.replace("g", reopened.clone()).unwrap();
    assert_eq!(driver.read("g", 3), Ok(reopened.clone()));
    let of_predecessor = ShareState { leader_epoch: LeaderEpoch(2), ..reopened.clone() };
    assert_eq!(driver.replace("g", of_predecessor), Err(ErrorCode::FencedLeaderEpoch));
    let of_deleted_group = ShareState { state_epoch: 0, ..reopened };
    assert_eq!(driver.replace("g", of_deleted_group), Err(ErrorCode::FencedStateEpoch));
}

/// The leader moves the start offset only with its next write, and an idle one writes nothing.
#[test]
fn finished_records_end_before_the_first_unfinished_one() {
    let mut driver = led();
    let end = |driver: &Driver| driver.machine.progress(&key("g"), 0).map(|progress| progress.finished);
    assert_eq!(end(&driver), Some(10));
    let archived = batch(13, 13, StoredDeliveryState::Archived, 1);
    let finished = vec![batch(10, 12, ACKNOWLEDGED, 1), archived, batch(15, 15, ACKNOWLEDGED, 1)];
    driver.write("g", changes(10, finished)).unwrap();
    assert_eq!(end(&driver), Some(14), "record 14 was not delivered");
    for state in [AVAILABLE, StoredDeliveryState::Archiving] {
        driver.write("g", changes(10, vec![batch(14, 14, state, 1)])).unwrap();
        assert_eq!(end(&driver), Some(14), "{state:?}");
    }
    driver.write("g", changes(10, vec![batch(14, 14, ACKNOWLEDGED, 2)])).unwrap();
    assert_eq!(end(&driver), Some(16));
}

/// The leader got no response to the first write, and told the member that its acknowledgement has failed.
#[test]
fn a_failed_acknowledgement_can_be_withdrawn() {
    let mut driver = led();
    driver.write("g", changes(10, vec![batch(11, 20, ACKNOWLEDGED, 1)])).unwrap();
    driver.write("g", changes(10, vec![batch(13, 14, AVAILABLE, 1)])).unwrap();
    let batches =
        vec![batch(11, 12, ACKNOWLEDGED, 1), batch(13, 14, AVAILABLE, 1), batch(15, 20, ACKNOWLEDGED, 1)];
    assert_eq!(driver.read("g", 3), Ok(changes(10, batches)));
}

#[test]
fn invalid_requests_are_refused() {
    let mut driver = led();
    for (first, last) in [(5, 4), (-1, 4), (0, Offset::MAX)] {
        let invalid = changes(10, vec![batch(first, last, AVAILABLE, 1)]);
        assert_eq!(driver.write("g", invalid), Err(ErrorCode::InvalidRequest));
    }
    assert_eq!(driver.initialize(&"g".repeat(40_000), 1, None), Err(ErrorCode::InvalidRequest));
}

#[test]
fn a_snapshot_follows_the_configured_number_of_updates() {
    let mut driver = Driver::new(2);
    driver.initialize("g", 1, Some(10)).unwrap();
    driver.read("g", 3).unwrap();
    for offset in 10..16 {
        driver.write("g", changes(offset, vec![])).unwrap();
    }
    let types: Vec<u8> = driver.log.iter().map(|record| record.key[1]).collect();
    assert_eq!(types, [0, 1, 1, 0, 1, 1, 0, 1]);
    assert_eq!(driver.machine.needed_from(), 6);
}

#[test]
fn neither_idle_nor_deleted_share_partitions_keep_the_log() {
    let mut driver = Driver::new(2);
    driver.initialize("deleted", 1, None).unwrap();
    driver.initialize("idle", 1, Some(10)).unwrap();
    driver.initialize("g", 1, Some(10)).unwrap();
    driver.read("g", 3).unwrap();
    driver.delete("deleted").unwrap();
    assert_eq!(driver.machine.needed_from(), 1);
    for offset in 10..100 {
        driver.write("g", changes(offset, vec![])).unwrap();
        assert!(driver.log.len() as Offset - driver.machine.needed_from() < 20);
    }
    assert_eq!(driver.machine.summary(&key("idle")).unwrap().start_offset, Some(10));
    driver.delete("idle").unwrap();
    driver.delete("g").unwrap();
    assert_eq!(driver.machine.needed_from(), driver.log.len() as Offset, "no record is needed");
}

/// The limit of a partition's locks, with each record acknowledged by itself and none joined.
#[test]
fn two_thousand_batches_take_less_than_100_kib() {
    let mut batches = vec![];
    for offset in (0..2000).map(|number| number * 7 % 2000) {
        merge(&mut batches, batch(2 * offset, 2 * offset, ACKNOWLEDGED, 1));
    }
    assert_eq!(batches.len(), 2000);
    assert!(batches.capacity() * size_of::<ShareStateBatch>() < 100 << 10);
    remove_below(&mut batches, 3998);
    assert_eq!(batches, [batch(3998, 3998, ACKNOWLEDGED, 1)]);
    assert!(batches.capacity() < 10, "the memory is free again");
}
