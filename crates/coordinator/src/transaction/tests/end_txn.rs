//! EndTxn in each state, as Apache Kafka 4.3.1 answers it.

use super::driver::{Driver, partitions, producer};
use crate::connection_order::REPLACED_CONNECTION;
use crate::transaction::command::{TransactionAction, TransactionOutcome};
use crate::transaction::record::{TransactionRecord, TransactionStatus};
use common::types::{Mono, ProducerIdAndEpoch, Wall};
use std::time::Duration;

const P: i64 = 7;
const EPOCH: i16 = 5;

/// For each state: versions 0 to 4 at the current epoch, version 5 at the current epoch, and version 5 at the previous
/// one, which is a retry. Each commits, then aborts.
const TABLE: &str = "
    Ongoing         ok         ok          next     next     fenced   fenced
    PrepareCommit   concurrent concurrent  concurrent concurrent  concurrent concurrent
    PrepareAbort    concurrent concurrent  concurrent concurrent  concurrent concurrent
    Empty           invalid    invalid     invalid  next     fenced   fenced
    CompleteCommit  ok         invalid     invalid  next     ok       invalid
    CompleteAbort   invalid    ok          invalid  next     invalid  ok
";

fn in_state(status: TransactionStatus) -> TransactionRecord {
    let is_empty = status == TransactionStatus::Empty;
    TransactionRecord {
        producer: producer(P, EPOCH),
        status,
        partitions: if is_empty { partitions(&[]) } else { partitions(&["t"]) },
        started: (!is_empty).then_some(Wall::from_unix_ms(1_000_000)),
        // Only a transaction that has ended is marked so.
        bumps_epoch: !is_empty,
        ..TransactionRecord::new(P, 60_000, Wall::from_unix_ms(1_000_000))
    }
}

fn answer(status: TransactionStatus, bumps_epoch: bool, epoch: i16, committed: bool) -> &'static str {
    let producer = producer(P, epoch);
    let mut driver = Driver::with(in_state(status));
    match driver.ask(TransactionAction::End { producer, committed, bumps_epoch, fresh_id: None }) {
        TransactionOutcome::Producer(next) if next.epoch == EPOCH => "ok",
        TransactionOutcome::Producer(next) if next.epoch == EPOCH + 1 => "next",
        TransactionOutcome::Refused(code) => match code.to_string().as_str() {
            "PRODUCER_FENCED" => "fenced",
            "INVALID_TXN_STATE" => "invalid",
            "CONCURRENT_TRANSACTIONS" => "concurrent",
            other => panic!("{other}"),
        },
        other => panic!("{other:?}"),
    }
}

#[test]
fn each_state_has_its_answer_to_end_txn() {
    for row in TABLE.trim().lines() {
        let mut words = row.split_whitespace();
        let name = words.next().unwrap();
        let status = TransactionStatus::ALL.into_iter().find(|status| status.name() == name).unwrap();
        let requests = [(false, EPOCH), (true, EPOCH), (true, EPOCH - 1)];
        let answers = requests.into_iter().flat_map(|(bumps_epoch, epoch)| {
            [true, false].map(|committed| answer(status, bumps_epoch, epoch, committed))
        });
        assert_eq!(answers.collect::<Vec<_>>(), words.collect::<Vec<_>>(), "{name}");
    }
}

/// A producer without KIP-890 has repeated a commit on the connection that it opened at `retried_at`, and has begun its
/// next transaction.
fn after_a_repeated_commit(driver: &mut Driver, retried_at: Mono) -> ProducerIdAndEpoch {
    let TransactionOutcome::Producer(producer) = driver.init(None) else { panic!() };
    driver.add(producer, &["t"]);
    assert_eq!(commit_on(driver, producer, retried_at), TransactionOutcome::Producer(producer));
    let ending = driver.ending();
    driver.mark(ending);
    driver.add(producer, &["t"]);
    producer
}

fn commit_on(driver: &mut Driver, producer: ProducerIdAndEpoch, connected_at: Mono) -> TransactionOutcome {
    driver.connected_at = Some(connected_at);
    driver.ask(TransactionAction::End { producer, committed: true, bumps_epoch: false, fresh_id: None })
}

#[test]
fn a_late_commit_does_not_end_the_next_transaction() {
    for fails_over in [false, true] {
        let mut driver = Driver::new();
        let first = driver.now.mono;
        driver.pass(Duration::from_secs(2));
        let second = driver.now.mono;
        let producer = after_a_repeated_commit(&mut driver, second);
        if fails_over {
            driver.fail_over();
        }
        assert_eq!(commit_on(&mut driver, producer, first), TransactionOutcome::Refused(REPLACED_CONNECTION));
        assert_eq!(driver.record().status, TransactionStatus::Ongoing);
        assert_eq!(commit_on(&mut driver, producer, second), TransactionOutcome::Producer(producer));
    }
}

#[test]
fn a_new_instance_may_use_an_older_connection() {
    let mut driver = Driver::new();
    let first = driver.now.mono;
    driver.pass(Duration::from_secs(2));
    let second = driver.now.mono;
    let producer = after_a_repeated_commit(&mut driver, second);
    commit_on(&mut driver, producer, second);
    let ending = driver.ending();
    driver.mark(ending);
    driver.fail_over();
    after_a_repeated_commit(&mut driver, first);
}

#[test]
fn a_new_coordinator_trusts_an_old_connection_on_which_it_has_added_partitions() {
    let mut driver = Driver::new();
    let connected_at = driver.now.mono;
    let producer = after_a_repeated_commit(&mut driver, connected_at);
    driver.pass(Duration::from_secs(2));
    driver.fail_over();
    driver.add(producer, &["t"]);
    assert_eq!(commit_on(&mut driver, producer, connected_at), TransactionOutcome::Producer(producer));
}
