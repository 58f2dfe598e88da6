//! The records that a group has given up, and the leader epoch to which its offsets refer.

use super::driver::{Driver, batch, key};
use common::testing::START;
use common::types::*;

#[test]
fn a_retained_record_survives_snapshots_and_seeks() {
    for updates_per_snapshot in [0, 500] {
        let mut driver = Driver::new(updates_per_snapshot);
        driver.initialize("g", 1, Some(0)).unwrap();
        let batches = vec![batch(0, 9, StoredDeliveryState::Archived, 1)];
        let state = ShareState { batches, ..driver.read("g", 2).unwrap() };
        let given_up = vec![GivenUpRange { first: 4, last: 4, source: Some(RedriveSource::Retained) }];
        let change = ShareStateChange { state, replaces: false, given_up };
        driver.finish(driver.machine.write(key("g"), change, START.wall)).unwrap();
        let written = QueueProgress { finished: 10, epoch: Some(LeaderEpoch(2)), retained: Some(4) };
        assert_eq!(driver.machine.progress(&key("g"), 0), Some(written));
        assert_eq!(driver.machine.progress(&key("g"), 5), Some(QueueProgress { retained: None, ..written }));

        driver
            .finish(driver.machine.initialize(key("g"), 2, Some(50), Some(LeaderEpoch(7)), START.wall))
            .unwrap();
        let sought = QueueProgress { finished: 50, epoch: Some(LeaderEpoch(7)), ..written };
        assert_eq!(driver.machine.progress(&key("g"), 0), Some(sought));
    }
}

#[test]
fn a_seek_without_an_epoch_does_not_refer_to_that_of_the_last_leader() {
    let mut driver = Driver::new(500);
    driver.initialize("g", 1, Some(0)).unwrap();
    driver.read("g", 2).unwrap();
    driver.initialize("g", 2, Some(50)).unwrap();
    assert_eq!(driver.machine.progress(&key("g"), 0).unwrap().epoch, None);
}
