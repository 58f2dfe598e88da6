//! The life of a transactional id.

use super::driver::{Driver, FRESH, ID, TIMEOUT_MS, partitions, producer};
use super::driver::{TransactionCommand, TransactionReply};
use crate::machine::CoordinatorMachine;
use crate::transaction::command::*;
use crate::transaction::record::{TransactionRecord, TransactionStatus};
use common::testing::START;
use common::types::{ErrorCode, LeaderEpoch, Wall};
use replication::partition::replica::TransactionMarker;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_millis(TIMEOUT_MS as u64);

fn is(epoch: i16) -> TransactionOutcome {
    TransactionOutcome::Producer(producer(FRESH, epoch))
}

fn refused(code: ErrorCode) -> TransactionOutcome {
    TransactionOutcome::Refused(code)
}

/// A driver with an open transaction in epoch 0.
fn open() -> Driver {
    let mut driver = Driver::new();
    assert_eq!(driver.init(None), is(0));
    driver.add(producer(FRESH, 0), &["a", "b"]);
    driver
}

#[test]
fn a_transaction_ends_when_all_partitions_have_their_markers() {
    let mut driver = open();
    assert!(driver.ending().is_empty());
    assert_eq!(driver.end(producer(FRESH, 0), true), is(1));
    let mut ending = driver.ending();
    let marker = TransactionMarker {
        producer: producer(FRESH, 1),
        committed: true,
        coordinator_epoch: LeaderEpoch(7),
        bumps_epoch: true,
        tag: None,
    };
    assert_eq!((ending.len(), ending[0].marker(LeaderEpoch(7))), (1, marker), "it has the next epoch");
    let again = driver.send(TransactionCommand::AwaitEnding { again: true });
    assert_eq!(driver.reply(again), Some(TransactionReply::Ending(ending.clone())));
    assert!(driver.ending().is_empty(), "each transaction is announced once");
    let rest = EndingTransaction { partitions: partitions(&["b"]), ..ending[0].clone() };
    ending[0].partitions = partitions(&["a"]);
    driver.mark(ending);
    assert_eq!(
        (driver.record().status, driver.record().partitions),
        (TransactionStatus::PrepareCommit, partitions(&["b"]))
    );
    driver.mark(vec![rest]);
    assert_eq!(driver.record().status, TransactionStatus::CompleteCommit);
}

#[test]
fn the_writer_of_markers_is_answered_with_the_prepare_record() {
    let mut driver = open();
    assert!(driver.ending().is_empty());
    driver.refuses = true;
    let end = TransactionAction::End {
        producer: producer(FRESH, 0),
        committed: true,
        bumps_epoch: true,
        fresh_id: None,
    };
    driver.request(end.clone());
    assert!(driver.ending().is_empty(), "the log refused the record");
    driver.request(end);
    assert_eq!(driver.ending().len(), 1);
}

#[test]
fn the_next_transaction_waits_for_the_end_of_the_last_one() {
    let mut driver = open();
    driver.end(producer(FRESH, 0), true);
    let next = TransactionAction::Add { producer: producer(FRESH, 1), partitions: partitions(&["a"]) };
    let waiting = driver.request(next.clone());
    assert_eq!(driver.reply(waiting), None);
    let ending = driver.ending();
    driver.mark(ending);
    let none_missing = TransactionReply::Request(TransactionOutcome::Missing(partitions(&[])));
    assert_eq!(driver.reply(waiting), Some(none_missing));
    assert_eq!(driver.record().status, TransactionStatus::Ongoing);

    driver.end(producer(FRESH, 1), true);
    let next = TransactionAction::Add { producer: producer(FRESH, 2), partitions: partitions(&["a"]) };
    assert_eq!(driver.ask(next), refused(ErrorCode::ConcurrentTransactions), "the markers take too long");
}

#[test]
fn a_new_instance_aborts_the_transaction_of_the_old_one() {
    let mut driver = open();
    let action = TransactionAction::Init { timeout_ms: TIMEOUT_MS, known: None, fresh_id: 1 };
    let new = driver.request(action);
    let ending = driver.ending();
    assert_eq!((ending[0].committed, ending[0].producer.epoch), (false, 1));
    driver.mark(ending);
    assert_eq!(driver.reply(new), Some(TransactionReply::Request(is(2))));
    assert_eq!(driver.add(producer(FRESH, 0), &["a"]), refused(ErrorCode::ProducerFenced));
    assert_eq!(driver.end(producer(FRESH, 0), true), refused(ErrorCode::ProducerFenced));
    assert_eq!(driver.add(producer(9, 2), &["a"]), refused(ErrorCode::InvalidProducerIdMapping));
}

#[test]
fn a_refused_abort_is_repeated_with_the_same_epoch() {
    let mut driver = open();
    driver.refuses = true;
    driver.init(None);
    assert_eq!(driver.record().producer.epoch, 1, "the repetition aborts");
    assert_eq!(driver.ending()[0].producer.epoch, 1);
}

#[test]
fn a_producer_that_repeats_its_request_keeps_its_epoch() {
    let mut driver = Driver::new();
    assert_eq!(driver.init(None), is(0));
    assert_eq!(driver.init(Some(producer(FRESH, 0))), is(1));
    assert_eq!(driver.init(Some(producer(FRESH, 0))), is(1), "its response was lost (KIP-360)");
    assert_eq!(driver.init(Some(producer(FRESH, 1))), is(2));
    assert_eq!(driver.init(Some(producer(FRESH, 0))), refused(ErrorCode::ProducerFenced));
    driver.fail_over();
    let fenced = refused(ErrorCode::ProducerFenced);
    assert_eq!(driver.init(Some(producer(FRESH, 1))), fenced, "as in Kafka, a new coordinator does not know");
}

/// Otherwise both instances would write as one, and end each other's transactions.
#[test]
fn a_replaced_instance_does_not_get_the_epoch_of_its_successor() {
    let last = i16::MAX - 1;
    for (epoch, successor) in [(3, producer(7, 4)), (last, producer(FRESH, 0))] {
        let old = producer(7, epoch);
        let record = TransactionRecord { producer: old, ..TransactionRecord::new(7, 1000, START.wall) };
        let mut driver = Driver::with(record);
        assert_eq!(driver.init(None), TransactionOutcome::Producer(successor));
        assert_eq!(driver.init(Some(old)), refused(ErrorCode::ProducerFenced));
        driver.fail_over();
        assert_eq!(driver.init(Some(old)), refused(ErrorCode::ProducerFenced));
        assert_eq!(driver.record().producer, successor);
    }
}

/// The response to EndTxn was lost, or the timeout has expired. The producer then asks for the next epoch.
#[test]
fn a_producer_continues_after_the_end_of_its_transaction() {
    let mut committed = open();
    let mut expired = open();
    committed.end(producer(FRESH, 0), true);
    expired.pass(2 * TIMEOUT);
    for mut driver in [committed, expired] {
        let ending = driver.ending();
        driver.mark(ending);
        driver.fail_over();
        assert_eq!(driver.init(Some(producer(FRESH, 0))), is(1));
        assert_eq!(driver.init(Some(producer(FRESH, 0))), is(1));
    }
}

/// Only a cluster at level 2 lets a producer continue whose transaction was aborted.
#[test]
fn aborts_of_the_coordinator_follow_the_transaction_version() {
    for (level, continues) in [(1, false), (2, true)] {
        let mut driver = Driver::at(level);
        driver.init(None);
        driver.add(producer(FRESH, 0), &["a"]);
        driver.pass(2 * TIMEOUT);
        let ending = driver.ending();
        assert_eq!((ending[0].producer.epoch, ending[0].bumps_epoch), (1, continues));
        driver.mark(ending);
        let fenced = refused(ErrorCode::ProducerFenced);
        assert_eq!(driver.init(Some(producer(FRESH, 0))), if continues { is(1) } else { fenced });
    }
}

#[test]
fn a_transaction_is_aborted_after_its_timeout() {
    let mut driver = open();
    driver.pass(TIMEOUT - Duration::from_secs(1));
    assert_eq!(driver.record().status, TransactionStatus::Ongoing);
    driver.fail_over();
    driver.tick();
    assert_eq!(driver.record().status, TransactionStatus::Ongoing, "the next coordinator continues it");
    driver.pass(Duration::from_secs(8));
    assert_eq!(
        driver.record().status,
        TransactionStatus::Ongoing,
        "its producer may have waited for a coordinator"
    );
    driver.pass(Duration::from_secs(4));
    assert_eq!(driver.record().status, TransactionStatus::PrepareAbort, "the start is in the log");
    let ending = driver.ending();
    driver.mark(ending);
    assert_eq!(driver.end(producer(FRESH, 0), true), refused(ErrorCode::InvalidTxnState));
    assert_eq!(driver.end(producer(FRESH, 0), false), is(1));
    assert_eq!(driver.add(producer(FRESH, 0), &["a"]), refused(ErrorCode::ProducerFenced));
}

#[test]
fn a_new_coordinator_finishes_transactions() {
    let mut driver = open();
    driver.end(producer(FRESH, 0), false);
    driver.fail_over();
    let ending = driver.ending();
    assert_eq!((ending[0].id.as_str(), ending[0].committed, ending[0].partitions.len()), (ID, false, 2));
    driver.mark(ending);
    assert_eq!(driver.record().status, TransactionStatus::CompleteAbort);
}

#[test]
fn a_new_coordinator_whose_clock_is_ahead_keeps_the_timeout() {
    let (mut driver, month) = (open(), Duration::from_secs(30 * 24 * 3600));
    driver.now.wall = driver.now.wall.plus(month);
    driver.machine.set_expiry_lag(month);
    driver.machine.loaded(driver.now);
    driver.pass(Duration::from_secs(55));
    assert_eq!(driver.record().status, TransactionStatus::Ongoing);
    driver.pass(Duration::from_secs(10));
    assert_eq!(driver.record().status, TransactionStatus::PrepareAbort);
}

/// Epochs are 16 bits. The last one belongs to the marker of the last transaction.
#[test]
fn a_new_producer_id_follows_the_last_epoch() {
    let last = i16::MAX - 1;
    let record = |epoch| TransactionRecord {
        producer: producer(7, epoch),
        ..TransactionRecord::new(7, 1000, Wall::from_unix_ms(0))
    };
    let new = TransactionOutcome::Producer(producer(FRESH, 0));
    assert_eq!(Driver::with(record(last - 1)).init(None), TransactionOutcome::Producer(producer(7, last)));
    let mut driver = Driver::with(record(last));
    assert_eq!(driver.init(Some(producer(7, last))), new);
    assert_eq!(driver.init(Some(producer(7, last))), new, "a retry");

    let mut driver = Driver::with(record(last));
    driver.add(producer(7, last), &["a"]);
    assert_eq!(driver.ask(commit(last, None)), TransactionOutcome::Exhausted);
    assert_eq!(driver.ask(commit(last, Some(FRESH))), new);
    let ending = driver.ending();
    assert_eq!(ending[0].producer, producer(7, i16::MAX));
    driver.mark(ending);
    assert_eq!(driver.ask(commit(last, None)), new, "a retry");
    assert_eq!(driver.add(producer(FRESH, 0), &["a"]), TransactionOutcome::Missing(partitions(&[])));
}

/// Commits a transaction of producer 7.
fn commit(epoch: i16, fresh_id: Option<i64>) -> TransactionAction {
    TransactionAction::End { producer: producer(7, epoch), committed: true, bumps_epoch: true, fresh_id }
}

#[test]
fn a_timeout_in_the_last_epoch_leaves_the_id_usable() {
    let last = i16::MAX - 1;
    let record = TransactionRecord {
        producer: producer(7, last),
        ..TransactionRecord::new(7, 1000, Wall::from_unix_ms(0))
    };
    let mut driver = Driver::with(record);
    driver.add(producer(7, last), &["a"]);
    driver.pass(Duration::from_secs(15));
    let ending = driver.ending();
    driver.mark(ending);
    assert_eq!(driver.end(producer(7, last), false), TransactionOutcome::Exhausted);
    assert_eq!(driver.init(None), TransactionOutcome::Producer(producer(FRESH, 0)));
}

#[test]
fn unused_ids_are_removed() {
    let mut driver = open();
    driver.pass(Duration::from_secs(8 * 24 * 3600));
    assert_eq!(driver.record().status, TransactionStatus::PrepareAbort, "it waits for its markers");
    let ending = driver.ending();
    driver.mark(ending);
    driver.machine.set_expiry_lag(Duration::from_secs(8 * 24 * 3600));
    driver.pass(Duration::from_secs(8 * 24 * 3600));
    assert!(driver.find().is_some(), "the clock is in doubt");
    driver.pass(Duration::from_secs(8 * 24 * 3600));
    assert_eq!(driver.find(), None);
    assert_eq!(driver.add(producer(FRESH, 0), &["a"]), refused(ErrorCode::InvalidProducerIdMapping));
}

/// Its record could not be read again, and a transaction with this id would never end.
#[test]
fn an_id_that_does_not_fit_into_a_record_is_refused() {
    let mut driver = Driver::new();
    let action = TransactionAction::Init { timeout_ms: TIMEOUT_MS, known: None, fresh_id: FRESH };
    let request = TransactionRequest { id: "x".repeat(40_000), action, connected_at: None };
    let ticket = driver.send(TransactionCommand::Request(request));
    let refusal = TransactionReply::Request(refused(ErrorCode::InvalidRequest));
    assert_eq!((driver.reply(ticket), driver.log.len()), (Some(refusal), 0));
}
