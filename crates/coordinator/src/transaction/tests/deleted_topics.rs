//! Transactions that lose records to the deletion of a topic.

use super::driver::{Driver, FRESH, producer};
use crate::transaction::command::{TransactionAction, TransactionOutcome};
use common::types::{ErrorCode, LeaderEpoch, Uuid};
use metadata::change::{Change, DeletionBegun, TopicCreated, TopicRestored};

const TOPIC: Uuid = Uuid::from_u128(1);
const DELETED: Change = Change::DeletionBegun(DeletionBegun { id: TOPIC, at: 0 });

fn created(id: Uuid) -> Change {
    Change::TopicCreated(TopicCreated { id, name: "a".into() })
}

fn restored(leader_epoch: i32) -> Change {
    Change::TopicRestored(TopicRestored { id: TOPIC, leader_epochs: vec![LeaderEpoch(leader_epoch)] })
}

/// An open transaction in a topic that was restored before.
fn open() -> Driver {
    let mut driver = Driver::new();
    driver.change_metadata(&[created(TOPIC), DELETED, restored(1)]);
    driver.init(None);
    driver.add(producer(FRESH, 0), &["a"]);
    driver
}

#[test]
fn a_transaction_that_has_lost_records_can_only_be_aborted() {
    let producer = producer(FRESH, 0);
    for changes in [&[DELETED][..], &[DELETED, restored(2)], &[DELETED, created(Uuid::from_u128(2))]] {
        for (bumps_epoch, code) in
            [(true, ErrorCode::TransactionAbortable), (false, ErrorCode::UnknownProducerId)]
        {
            for fails_over in [false, true] {
                let end =
                    |committed| TransactionAction::End { producer, committed, bumps_epoch, fresh_id: None };
                let mut driver = open();
                driver.change_metadata(changes);
                if fails_over {
                    driver.fail_over();
                }
                driver.add(producer, &["a", "b"]);
                assert_eq!(driver.ask(end(true)), TransactionOutcome::Refused(code), "{changes:?}");
                let TransactionOutcome::Producer(next) = driver.ask(end(false)) else {
                    panic!("not aborted")
                };
                let ending = driver.ending();
                driver.mark(ending);
                driver.add(next, &["a"]);
                assert!(matches!(driver.end(next, true), TransactionOutcome::Producer(_)));
            }
        }
    }
}

#[test]
fn a_restore_before_the_transaction_does_not_affect_it() {
    let mut driver = open();
    driver.fail_over();
    assert!(driver.record().topics.encode().is_some());
    assert_eq!(driver.end(producer(FRESH, 0), true), TransactionOutcome::Producer(producer(FRESH, 1)));
}
