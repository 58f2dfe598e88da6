//! Transactions stay atomic across power failures, and after their coordinator has lost them.

use crate::fixtures::transaction_requests::Producer;
use crate::fixtures::user::drave;
use crate::support::broker::Broker;
use crate::support::cluster::Cluster;
use crate::support::process::{coordinated, wait_until};
use crate::support::wire::{Wire, text};
use kafka_protocol::messages::FindCoordinatorRequest;
use std::collections::BTreeSet;
use std::fs;
use storage::batch::{Outcome, batches};
use storage::log::marker_of;

const SMALL: [(&str, &str); 2] =
    [("transaction.state.log.num.partitions", "1"), ("offsets.topic.num.partitions", "1")];

fn log_flushes(address: &str) -> u64 {
    let metrics = Wire::connect(address).metrics().to_lowercase();
    let count = metrics
        .lines()
        .find(|line| !line.starts_with('#') && line.contains("logflush") && line.contains("_count"));
    count.map_or(0, |line| line.rsplit(' ').next().unwrap().parse().unwrap())
}

fn coordinator(address: &str, key_type: i8) -> Wire {
    let find = FindCoordinatorRequest::default().with_key_type(key_type).with_key(text("bank"));
    let found = coordinated(|| Wire::connect(address).call(3, &find), |found| found.error_code);
    Wire::connect(&format!("{}:{}", found.host, found.port))
}

#[test]
fn all_replicas_sync_each_step_only_if_a_topic_has_flush_messages_1() {
    let mut cluster = Cluster::steady(3, &SMALL);
    let nodes = [1, 2, 3].map(|id| cluster.node(id).address());
    drave(&nodes[0], "topic create ledger -p 1 --config flush.messages=1").ok();
    drave(&nodes[0], "topic create plain -p 1").ok();
    let (mut groups, mut transactions) = (coordinator(&nodes[0], 0), coordinator(&nodes[0], 1));
    cluster.until_whole();
    let flushes = || nodes.each_ref().map(|node| log_flushes(node));
    let fewest_since =
        |before: [u64; 3]| flushes().iter().zip(before).map(|(now, then)| now - then).min().unwrap();
    let mut bank = Producer::start(&mut transactions, "bank");
    let mut offsets = Producer::restore(&mut groups, "bank", bank.producer);
    // Logs are also flushed periodically.
    wait_until("a transaction causes no fsync", || {
        let before = flushes();
        [bank.add(3, "plain"), offsets.commit_offset(5, "plain"), bank.end(3, true), bank.end(3, true)]
            == [0; 4]
            && flushes() == before
    });

    let before = flushes();
    assert_eq!(coordinated(|| bank.add(3, "ledger"), |code| *code), 0);
    assert!(fewest_since(before) >= 1, "the registration");
    assert_eq!(coordinated(|| offsets.commit_offset(5, "plain"), |code| *code), 0);
    let before = flushes();
    assert_eq!(bank.end_loaded(3, true), 0);
    assert!(fewest_since(before) >= 2, "the offsets and the decision");
    assert_eq!(bank.end_loaded(3, true), 0, "a retry waits for the markers");
    assert!(fewest_since(before) >= 3, "the marker of the offsets");
}

#[test]
fn a_transaction_cannot_commit_if_a_machine_crash_may_have_lost_part_of_it() {
    const UNKNOWN_PRODUCER_ID: i16 = 59;
    const TRANSACTION_ABORTABLE: i16 = 120;
    let mut broker = Broker::start(&SMALL);
    drave(&broker.address(), "topic create ledger -p 1 --config flush.messages=1").ok();
    drave(&broker.address(), "topic create plain -p 1").ok();
    for (topics, machine_crashes, version, expected) in [
        (&["ledger", "plain"][..], true, 3, UNKNOWN_PRODUCER_ID),
        (&["ledger", "plain"], true, 5, TRANSACTION_ABORTABLE),
        (&["ledger", "plain"], false, 5, 0),
        (&["ledger"], true, 5, 0),
    ] {
        let write = |bank: &mut Producer| {
            for topic in topics {
                wait_until(topic, || bank.produce(12, topic, 0) == 0);
            }
        };
        let mut wire = Wire::connect(&broker.address());
        let mut bank = Producer::start(&mut wire, "bank");
        write(&mut bank);
        assert_eq!(bank.end_loaded(5, true), 0, "it began after the last crash");
        write(&mut bank);
        let producer = bank.producer;
        broker.kill9();
        if machine_crashes {
            fs::remove_file(broker.data().join("boot.id")).unwrap();
        }
        broker.restart();
        let mut wire = Wire::connect(&broker.address());
        assert_eq!(Producer::restore(&mut wire, "bank", producer).end_loaded(version, true), expected);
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
