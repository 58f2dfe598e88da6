//! Transactions whose producer outlives a loss of unsynced writes.

use super::driver::{Driver, FRESH, producer};
use crate::transaction::command::TransactionAction;
use common::types::Uuid;
use metadata::change::{Change, TopicCreated, UncleanElection};
use metadata::controller::TRANSACTIONS_TOPIC as STATE;
use std::time::Duration;

fn initialised() -> Driver {
    let mut driver = Driver::new();
    for (id, name) in (1..).map(Uuid::from_u128).zip([STATE, "plain", "ledger"]) {
        driver.change_metadata(&[Change::TopicCreated(TopicCreated { id, name: name.into() })]);
    }
    driver.init(None);
    driver
}

fn elect_uncleanly(driver: &mut Driver, topic: &str) {
    let image = driver.image();
    let (topic, index) = (image.topics.by_name(topic).unwrap().id, image.last_entry + 1);
    driver.change_metadata(&[Change::UncleanElection(UncleanElection { topic, index })]);
    driver.fail_over();
}

fn in_doubt(driver: &mut Driver) -> String {
    driver.fail_over();
    driver.record().topics_in_doubt(&driver.image()).collect()
}

fn complete(driver: &mut Driver) {
    let ending = driver.ending();
    driver.mark(ending);
}

#[test]
fn only_an_election_during_the_transaction_puts_its_records_in_doubt() {
    let mut driver = initialised();
    elect_uncleanly(&mut driver, "plain");
    driver.add(producer(FRESH, 0), &["plain"]);
    assert_eq!(in_doubt(&mut driver), "");
    elect_uncleanly(&mut driver, "plain");
    driver.add(producer(FRESH, 0), &["ledger"]);
    assert_eq!(in_doubt(&mut driver), "plain");
}

#[test]
fn a_lost_beginning_is_suspected_until_the_producer_ends_the_transaction() {
    // The log keeps the previous transaction as open, as decided, or as complete.
    for kept in 2..=4 {
        let mut driver = initialised();
        driver.add(producer(FRESH, 0), &["plain"]);
        driver.end(producer(FRESH, 0), true);
        complete(&mut driver);
        driver.add(producer(FRESH, 1), &["plain"]);
        driver.log.truncate(kept);
        elect_uncleanly(&mut driver, STATE);
        driver.pass(Duration::from_secs(70));
        complete(&mut driver);
        driver.add(producer(FRESH, 1), &["ledger"]);
        assert_eq!(in_doubt(&mut driver), STATE, "{kept}");
        elect_uncleanly(&mut driver, STATE);
        assert_eq!(in_doubt(&mut driver), STATE, "{kept}, after a second failure");

        driver.end(producer(FRESH, 1), false);
        complete(&mut driver);
        driver.add(producer(FRESH, 2), &["ledger"]);
        assert_eq!((driver.record().partitions.len(), in_doubt(&mut driver).as_str()), (1, ""));
    }
}

#[test]
fn a_new_instance_and_a_synced_registration_are_not_in_doubt() {
    let mut driver = initialised();
    elect_uncleanly(&mut driver, STATE);
    driver.init(None);
    driver.add(producer(FRESH, 1), &["ledger"]);
    elect_uncleanly(&mut driver, STATE);
    assert_eq!((driver.record().partitions.len(), in_doubt(&mut driver).as_str()), (1, ""));
}

#[test]
fn a_lost_beginning_is_suspected_while_the_producer_keeps_its_epoch() {
    for committed in [false, true] {
        let (mut driver, first) = (initialised(), producer(FRESH, 0));
        let end = |driver: &mut Driver, committed: bool| {
            let producer = first;
            driver.ask(TransactionAction::End { producer, committed, bumps_epoch: false, fresh_id: None });
            complete(driver);
        };
        elect_uncleanly(&mut driver, STATE);
        driver.add(first, &["plain"]);
        end(&mut driver, committed);
        driver.add(first, &["ledger"]);
        assert_eq!(in_doubt(&mut driver), STATE, "{committed}");

        end(&mut driver, false);
        driver.init(Some(first));
        driver.add(producer(FRESH, 1), &["ledger"]);
        assert_eq!((driver.record().partitions.len(), in_doubt(&mut driver).as_str()), (1, ""));
    }
}
