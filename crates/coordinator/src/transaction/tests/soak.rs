//! Random requests, refused appends and failovers. Whatever happens, each transaction has one outcome.

use super::driver::{Driver, FRESH, TIMEOUT_MS, partitions, producer};
use crate::machine::CoordinatorRecord;
use crate::transaction::command::*;
use crate::transaction::record::{TransactionEvent, TransactionRecord, TransactionStatus};
use common::types::ProducerIdAndEpoch;
use std::time::Duration;

/// Xorshift. The seed is not 0.
struct Random(u64);

impl Random {
    fn below(&mut self, end: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % end
    }
}

fn action(random: &mut Random, known: ProducerIdAndEpoch) -> TransactionAction {
    let older = producer(known.id, (known.epoch - random.below(2) as i16).max(0));
    let committed = random.below(2) == 0;
    match random.below(6) {
        0 => TransactionAction::Init {
            timeout_ms: TIMEOUT_MS,
            known: committed.then_some(older),
            fresh_id: FRESH + random.below(1000) as i64,
        },
        1..=3 => {
            let name = ["a", "b", "c"][random.below(3) as usize];
            TransactionAction::Add { producer: older, partitions: partitions(&[name]) }
        }
        _ => TransactionAction::End {
            producer: older,
            committed,
            bumps_epoch: random.below(4) > 0,
            fresh_id: None,
        },
    }
}

/// Checks each record against the one before it.
fn check(log: &[CoordinatorRecord], seed: u64) {
    let records = log.iter().filter_map(|record| TransactionEvent::decode(record.clone())?.value);
    let records: Vec<TransactionRecord> = records.collect();
    for (before, after) in records.iter().zip(&records[1..]) {
        let step = (before.status, after.status);
        let is_valid = match before.status {
            TransactionStatus::PrepareCommit => after.status == TransactionStatus::CompleteCommit,
            TransactionStatus::PrepareAbort => after.status == TransactionStatus::CompleteAbort,
            TransactionStatus::Ongoing => {
                after.status.is_ending() || after.status == TransactionStatus::Ongoing
            }
            _ => !after.status.is_ending(),
        };
        assert!(is_valid, "seed {seed}: {step:?}");
        let before = before.producer;
        let after = after.producer;
        assert!(before.id != after.id || before.epoch <= after.epoch, "seed {seed}: the epoch fell");
    }
}

fn run(seed: u64) {
    let mut random = Random(seed);
    let mut driver = Driver::new();
    let mut known = producer(FRESH, 0);
    for _ in 0..300 {
        driver.refuses = random.below(8) == 0;
        match random.below(12) {
            0 => driver.fail_over(),
            1 => driver.pass(Duration::from_secs(random.below(90))),
            2..=4 => {
                let mut ending = driver.ending();
                ending.retain(|_| random.below(3) > 0);
                driver.mark(ending);
            }
            _ => _ = driver.request(action(&mut random, known)),
        }
        driver.refuses = false;
        driver.tick();
        known = driver.find().map_or(known, |record| record.producer);
    }
    check(&driver.log, seed);
    // Without faults, the id becomes usable again.
    driver.fail_over();
    // The first tick may abort a transaction whose timeout has expired.
    for _ in 0..2 {
        let ending = driver.ending();
        driver.mark(ending);
    }
    assert!(driver.find().is_none_or(|record| !record.status.is_ending()), "seed {seed}: it never ends");
}

#[test]
fn every_transaction_has_one_outcome() {
    (1..=200).for_each(run);
}
