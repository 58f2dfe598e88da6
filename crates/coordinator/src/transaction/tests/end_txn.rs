//! EndTxn in each state, as Apache Kafka 4.3.1 answers it.

use super::driver::{Driver, partitions, producer};
use crate::transaction::command::{TransactionAction, TransactionOutcome};
use crate::transaction::record::{TransactionRecord, TransactionStatus};
use common::types::Wall;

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
