//! The records that a group has given up, and the leader epoch to which its offsets refer.

use super::driver::{Driver, batch, key};
use crate::mirrored::LastCopy;
use crate::share::counts::{AwaitingRedrive, ShareCounts};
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
        driver.finish(driver.machine.write(key("g"), change, None, START.wall)).unwrap();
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

#[test]
fn redriven_records_below_the_log_start_are_counted_until_they_end() {
    let mut driver = Driver::new(500);
    driver.initialize("g", 1, Some(2)).unwrap();
    let batches =
        vec![batch(4, 7, StoredDeliveryState::Archived, 1), batch(11, 12, StoredDeliveryState::Available, 2)];
    let state = ShareState { batches, ..driver.read("g", 0).unwrap() };
    let source = Some(RedriveSource::Copy { at: key("g").partition, shift: 0, epoch: LeaderEpoch(0) });
    let change = ShareStateChange {
        state,
        replaces: true,
        given_up: vec![GivenUpRange { first: 0, last: 10, source }],
    };
    driver.finish(driver.machine.write(key("g"), change, None, START.wall)).unwrap();
    let counts = ShareCounts { redriven: 4, attempted: 2, given_up: 6 };
    assert_eq!(driver.machine.counts(&key("g"), 10), counts);
    assert_eq!(driver.machine.counts(&key("g"), 0), ShareCounts { redriven: 0, ..counts });
}

#[test]
fn only_the_failed_records_of_spans_and_none_of_merged_ranges_are_counted() {
    let mut driver = Driver::new(0);
    driver.initialize("g", 1, Some(200)).unwrap();
    let (at, epoch) = (key("g").partition, LeaderEpoch(0));
    let source =
        Some(RedriveSource::Span(LetterSpan { at, epoch, first: 10, last: 30, records: 7, width: 100 }));
    let span = GivenUpRange { first: 0, last: 99, source };
    let given_up = vec![span, GivenUpRange { first: 100, last: 199, source: Some(RedriveSource::Merged) }];
    let change = ShareStateChange { state: driver.read("g", 0).unwrap(), replaces: false, given_up };
    driver.finish(driver.machine.write(key("g"), change, None, START.wall)).unwrap();
    let found = |driver: &Driver, start| driver.load_from(0).dead_lettered(|_| start).remove(0).1;
    let expected = |records, cut_spans| AwaitingRedrive { records, cut_spans, has_merged: true };
    assert_eq!(found(&driver, 10), expected(7, vec![]));
    assert_eq!(found(&driver, 11), expected(0, vec![span]));
    assert_eq!(found(&driver, 31), expected(0, vec![]));
    driver.initialize("g", 2, Some(50)).unwrap();
    assert_eq!(found(&driver, 0), expected(0, vec![GivenUpRange { last: 49, ..span }]));
}

#[test]
fn the_last_copy_of_a_mirror_survives_deliveries_seeks_and_restarts() {
    let (mut driver, copied) = (Driver::new(0), Some(LastCopy::Copied(3)));
    driver.initialize("g", 1, Some(3)).unwrap();
    driver.finish(driver.machine.remember_copy(key("g"), copied, START.wall)).unwrap();
    let state = ShareState { start_offset: Some(5), ..driver.read("g", 0).unwrap() };
    driver.write("g", state).unwrap();
    driver.initialize("g", 2, Some(1)).unwrap();
    let stored = driver.load_from(0).stored_positions().remove(0);
    assert_eq!((stored.offset, stored.last_copy), (1, copied));
    driver.initialize("g", 3, None).unwrap();
    driver.initialize("g", 4, Some(3)).unwrap();
    assert_eq!(driver.machine.stored_positions()[0].last_copy, None, "the copy was removed");
}

#[test]
fn outcomes_survive_repeated_and_delayed_writes_seeks_and_restarts() {
    for updates_per_snapshot in [0, 500] {
        let mut driver = Driver::new(updates_per_snapshot);
        driver.initialize("g", 1, Some(0)).unwrap();
        let state = driver.read("g", 0).unwrap();
        for (start, accepted, dropped, at) in [(0, 1, 0, 10), (5, 3, 2, 20), (5, 3, 2, 30), (0, 1, 0, 40)] {
            let state = ShareState { start_offset: Some(start), ..state.clone() };
            let change = ShareStateChange { state, replaces: false, given_up: vec![] };
            let outcomes = Some(ShareOutcomes { accepted, dropped, ..ShareOutcomes::default() });
            driver.finish(driver.machine.write(key("g"), change, outcomes, Wall::from_unix_ms(at))).unwrap();
        }
        driver.initialize("g", 2, Some(50)).unwrap();
        let expected = ShareOutcomes { accepted: 3, dropped: 2, dropped_at: 20, ..ShareOutcomes::default() };
        assert_eq!(driver.load_from(0).all_outcomes(), [(key("g"), expected)]);
    }
}

#[test]
fn a_lease_survives_restarts_until_its_record_is_written_without_it() {
    for updates_per_snapshot in [0, 500] {
        let mut driver = Driver::new(updates_per_snapshot);
        driver.initialize("g", 1, Some(0)).unwrap();
        let state = driver.read("g", 0).unwrap();
        let with = |batch| ShareState { batches: vec![batch], ..state.clone() };
        let hold = Some(LeaseHold { holder: 7, end: 2_000, delivery_count: 1 });
        let mut leases = ShareLeases { is_incomplete: true, ..ShareLeases::default() };
        leases.records.insert(0, 9, StoredLease { first_delivery: Some(1_000), hold });
        let leased = with(batch(0, 9, StoredDeliveryState::Available, 0));
        let change = ShareStateChange { state: leased, replaces: false, given_up: vec![] };
        driver
            .finish(driver.machine.write_leased(key("g"), change, None, leases.clone(), START.wall))
            .unwrap();
        assert_eq!(driver.load_from(0).leases(&key("g")), leases);

        driver.write("g", with(batch(4, 5, StoredDeliveryState::Acknowledged, 1))).unwrap();
        leases.records.remove(4, 5);
        assert_eq!(driver.load_from(0).leases(&key("g")), ShareLeases { is_incomplete: false, ..leases });

        driver.initialize("g", 2, Some(0)).unwrap();
        assert_eq!(driver.machine.leases(&key("g")), ShareLeases::default());
    }
}

#[test]
fn the_bytes_of_leases_are_final() {
    let hold = Some(LeaseHold { holder: 7, end: 20, delivery_count: 3 });
    let mut leases = ShareLeases { is_incomplete: true, ..ShareLeases::default() };
    leases.records.insert(4, 9, StoredLease { first_delivery: Some(10), hold });
    assert_eq!(postcard::to_vec(&leases).unwrap(), [1, 1, 8, 18, 1, 20, 1, 7, 40, 6]);
}
