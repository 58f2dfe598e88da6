//! Transactions stay atomic across power failures, and after their coordinator has lost them.

use crate::fixtures::transaction_requests::Producer;
use crate::fixtures::user::drave;
use crate::support::broker::Broker;
use crate::support::process::wait_until;
use crate::support::wire::Wire;
use std::collections::BTreeSet;
use std::fs;
use storage::batch::{Outcome, batches};
use storage::log::marker_of;

const SMALL: [(&str, &str); 2] =
    [("transaction.state.log.num.partitions", "1"), ("offsets.topic.num.partitions", "1")];

#[test]
fn an_open_transaction_can_commit_after_a_machine_crash() {
    let mut broker = Broker::start(&SMALL);
    let mut wire = Wire::connect(&broker.address());
    let topics = ["ledger", "audit"];
    topics.iter().for_each(|topic| _ = wire.create_topic(topic, 1));
    let mut bank = Producer::start(&mut wire, "bank");
    topics.iter().for_each(|topic| wait_until(topic, || bank.produce(12, topic, 0) == 0));
    let producer = bank.producer;
    broker.kill9();
    fs::remove_file(broker.data().join("boot.id")).unwrap();
    broker.restart();
    let mut wire = Wire::connect(&broker.address());
    assert_eq!(Producer::restore(&mut wire, "bank", producer).end_loaded(5, true), 0);
    for topic in topics {
        wait_until(topic, || markers(&broker, topic) == [None, Some(Outcome::Commit)]);
    }
}

/// The outcomes of the markers in a topic, and `None` for each other batch.
fn markers(broker: &Broker, topic: &str) -> Vec<Option<Outcome>> {
    let files =
        fs::read_dir(broker.data().join(format!("{topic}-0"))).unwrap().map(|file| file.unwrap().path());
    let segments: BTreeSet<_> =
        files.filter(|path| path.extension().is_some_and(|kind| kind == "log")).collect();
    let log = segments.iter().flat_map(|path| fs::read(path).unwrap()).collect();
    batches(&log).flatten().map(|batch| marker_of(&batch).map(|marker| marker.outcome)).collect()
}

#[test]
fn a_transaction_that_its_coordinator_has_lost_is_aborted() {
    const PRODUCER_FENCED: i16 = 90;
    let mut broker = Broker::start(&SMALL);
    let mut wire = Wire::connect(&broker.address());
    // Each transactional id writes to the topic of its name.
    let ids = ["rewrites", "adds", "sleeps", "intact"];
    let producers = ids.map(|id| {
        wire.create_topic(id, 1);
        let mut producer = Producer::start(&mut wire, id);
        assert_eq!(producer.produce(12, id, 0), 0);
        producer.producer
    });
    assert!(broker.terminate().success());
    let path = broker.data().join(format!("__transaction_state-0/{:020}.log", 0));
    let mut log = fs::read(&path).unwrap();
    for id in &ids[..3] {
        let at = log.windows(id.len()).rposition(|bytes| bytes == id.as_bytes()).unwrap();
        log[at] ^= 1;
    }
    fs::write(path, log).unwrap();
    broker.restart();
    drave(&broker.address(), "check __transaction_state").failed();
    drave(&broker.address(), "partition accept-loss __transaction_state 0 --yes").ok();

    let mut wire = Wire::connect(&broker.address());
    let (abort, commit) = (Some(Outcome::Abort), Some(Outcome::Commit));
    let mut rewrites = Producer::start(&mut wire, "rewrites");
    assert_eq!((rewrites.produce(12, "rewrites", 0), rewrites.end(5, true)), (0, 0));
    let mut adds = Producer::start(&mut wire, "adds");
    assert_eq!((adds.add(3, "adds"), adds.end(5, true)), (0, 0));
    for (topic, expected) in [
        ("rewrites", &[None, abort, None, commit][..]),
        ("adds", &[None, abort, commit]),
        ("sleeps", &[None, abort]),
    ] {
        wait_until(topic, || markers(&broker, topic) == expected);
    }
    assert_eq!(Producer::restore(&mut wire, "sleeps", producers[2]).end(3, true), PRODUCER_FENCED);
    assert_eq!(markers(&broker, "intact"), [None]);
}
