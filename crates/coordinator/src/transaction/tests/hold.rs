//! A backup's hold on commits.

use super::driver::TransactionCommand::{Hold, Release};
use super::driver::TransactionReply::{Confirmed, Request};
use super::driver::{Driver, FRESH, TransactionCommand, TransactionReply, producer};
use crate::transaction::command::{TransactionAction, TransactionOutcome};
use crate::transaction::hold::MAX_HOLD;

const COMMIT: TransactionAction = TransactionAction::End {
    producer: common::types::ProducerIdAndEpoch { id: FRESH, epoch: 0 },
    committed: true,
    bumps_epoch: true,
    fresh_id: None,
};

fn with_open_transaction() -> Driver {
    let mut driver = Driver::new();
    driver.init(None);
    driver.add(producer(FRESH, 0), &["t"]);
    driver
}

fn ask(driver: &mut Driver, command: TransactionCommand) -> Option<TransactionReply> {
    let ticket = driver.send(command);
    driver.tick();
    driver.reply(ticket)
}

#[test]
fn a_commit_waits_for_the_release_and_nothing_else_waits() {
    let mut driver = with_open_transaction();
    assert_eq!(ask(&mut driver, Hold(1)), Some(Confirmed(true)), "an open transaction delays nobody");
    assert_eq!(driver.add(producer(FRESH, 0), &["u"]), TransactionOutcome::Missing([].into()));
    let commit = driver.request(COMMIT);
    assert_eq!(
        [Hold(2), Release(2)].map(|other| ask(&mut driver, other)),
        [Some(Confirmed(false)), Some(Confirmed(false))]
    );
    assert_eq!(driver.reply(commit), None);
    assert_eq!(ask(&mut driver, Release(1)), Some(Confirmed(true)));
    assert_eq!(driver.reply(commit), Some(Request(TransactionOutcome::Producer(producer(FRESH, 1)))));
}

#[test]
fn a_hold_ends_by_itself_and_is_broken_only_by_a_commit() {
    for commits in [false, true] {
        let mut driver = with_open_transaction();
        ask(&mut driver, Hold(1));
        let commit = commits.then(|| driver.request(COMMIT));
        driver.pass(MAX_HOLD);
        assert!(commit.is_none_or(|commit| driver.reply(commit).is_some()));
        assert_eq!(ask(&mut driver, Release(1)), Some(Confirmed(!commits)));
    }
}

#[test]
fn a_hold_awaits_the_markers_of_earlier_commits() {
    for is_marked in [true, false] {
        let mut driver = with_open_transaction();
        driver.ask(COMMIT);
        let hold = driver.send(Hold(1));
        driver.pass(MAX_HOLD / 2);
        assert_eq!(driver.reply(hold), None);
        let ending = driver.ending();
        if is_marked {
            driver.mark(ending)
        } else {
            driver.pass(MAX_HOLD / 2)
        }
        assert_eq!(driver.reply(hold), Some(Confirmed(is_marked)));
    }
}
