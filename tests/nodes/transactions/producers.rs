//! Transactions of real clients.

use crate::fixtures::transaction_requests::Producer;
use crate::support::broker::Broker;
use crate::support::cluster::Cluster;
use crate::support::process::{coordinated, wait_until};
use crate::support::python::run_client;
use crate::support::tool_server::quick_tool;
use crate::support::wire::Wire;

#[test]
#[ignore = "needs Python clients"]
fn every_client_commits_and_aborts_transactions() {
    let cluster = Cluster::steady(3, &[]);
    run_client("transactions.py", &cluster.bootstrap(), &[]);
}

/// The last sequence of a transaction does not continue in the next epoch, and an older epoch is refused (KIP-890).
#[test]
fn each_transaction_has_its_own_epoch() {
    const INVALID_PRODUCER_EPOCH: i16 = 47;
    let broker = Broker::start(&[]);
    let mut wire = Wire::connect(&broker.address());
    wire.create_topic("orders", 1);
    let mut producer = Producer::start(&mut wire, "shop");
    for _ in 0..3 {
        assert_eq!(producer.produce(12, "orders", 0), 0);
        assert_eq!(producer.produce(12, "orders", 1), 0);
        assert_eq!(producer.end(5, true), 0);
    }
    // The partition knows the epoch once it has the marker of the last transaction, which the next batch waits for.
    assert_eq!((producer.producer.1, producer.produce(12, "orders", 0)), (3, 0));
    producer.producer.1 = 2;
    assert_eq!(producer.produce(12, "orders", 2), INVALID_PRODUCER_EPOCH);
}

/// After an unclean election, the partition may have lost the first records of a transaction. It must not accept the
/// rest.
#[test]
fn a_transaction_begins_with_its_first_record() {
    const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
    let broker = Broker::start(&[]);
    let mut wire = Wire::connect(&broker.address());
    wire.create_topic("orders", 1);
    let mut producer = Producer::start(&mut wire, "shop");
    assert_eq!(producer.produce(12, "orders", 5), OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_eq!(producer.produce(12, "orders", 0), 0);
    // As in Kafka, the partition does not know where the transactions of older clients begin.
    let mut older = Producer::start(&mut wire, "older");
    assert_eq!((older.add(3, "orders"), older.produce(11, "orders", 5)), (0, 0));
}

#[test]
fn old_clients_add_their_partitions_themselves() {
    const INVALID_TXN_STATE: i16 = 48;
    const TRANSACTION_ABORTABLE: i16 = 120;
    let broker = Broker::start(&[]);
    let mut wire = Wire::connect(&broker.address());
    wire.create_topic("orders", 1);
    let mut producer = Producer::start(&mut wire, "shop");
    assert_eq!(producer.produce(10, "orders", 0), INVALID_TXN_STATE);
    assert_eq!(producer.produce(11, "orders", 0), TRANSACTION_ABORTABLE);
    assert_eq!(producer.add(3, "orders"), 0);
    assert_eq!(producer.produce(10, "orders", 0), 0);
    assert_eq!(producer.end(4, true), 0);
    assert_eq!(producer.end(4, true), 0, "a retry");
    assert_eq!(producer.end(4, false), INVALID_TXN_STATE);
}

/// Flink saves producer id and epoch with its state, and ends the transaction after a restart, perhaps twice.
#[test]
fn a_saved_producer_ends_its_transaction_after_a_restart() {
    let mut broker = Broker::start(&[]);
    let mut wire = Wire::connect(&broker.address());
    wire.create_topic("orders", 1);
    let mut producer = Producer::start(&mut wire, "flink");
    assert_eq!(producer.produce(12, "orders", 0), 0);
    let saved = producer.producer;
    broker.kill9();
    broker.restart();
    for _ in 0..2 {
        let mut wire = Wire::connect(&broker.address());
        let mut restored = Producer::restore(&mut wire, "flink", saved);
        assert_eq!(restored.end_loaded(5, true), 0);
        assert_eq!(restored.producer, (saved.0, saved.1 + 1));
    }
}

#[test]
#[ignore = "slow, needs Kafka tools"]
fn kafkas_tool_shows_and_ends_transactions() {
    let broker = Broker::start(&[]);
    let mut wire = Wire::connect(&broker.address());
    wire.create_topic("orders", 1);
    let mut producer = Producer::start(&mut wire, "shop");
    assert_eq!(producer.produce(12, "orders", 0), 0);
    let address = broker.address();
    let tool = |args: &[&str]| {
        let args = [&["--bootstrap-server", &address], args].concat();
        quick_tool("kafka-transactions", &args, "").ok()
    };
    let listed = tool(&["list"]);
    assert!(listed.contains("shop") && listed.contains("Ongoing"), "{listed}");
    let described = tool(&["describe", "--transactional-id", "shop"]);
    assert!(described.contains("orders-0"), "{described}");
    let partition = ["--topic", "orders", "--partition", "0"];
    let producers = tool(&[&["describe-producers"][..], &partition].concat());
    assert!(!producers.contains("None"), "{producers}");
    tool(&[&["abort"][..], &partition, &["--start-offset", "0"]].concat());
    let producers = tool(&[&["describe-producers"][..], &partition].concat());
    assert!(producers.contains("None"), "no transaction is open: {producers}");
    assert_eq!(producer.end(5, false), 0, "the coordinator ends it too");
}

/// Without KIP-890, only its connection tells the abandoned copy of a request from one of the next transaction.
#[test]
fn a_late_request_on_a_replaced_connection_closes_it() {
    let broker = Broker::start(&[]);
    let mut abandoned = [(); 2].map(|()| Wire::connect(&broker.address()));
    abandoned[0].create_topic("orders", 1);
    Producer::start(&mut abandoned[1], "shop");
    let mut wire = Wire::connect(&broker.address());
    let mut producer = Producer::start(&mut wire, "shop");
    let begin = |producer: &mut Producer| {
        wait_until("the next transaction", || producer.add_offsets(3) == 0);
        assert_eq!(coordinated(|| producer.commit_offset(3, "orders"), |code| *code), 0);
    };
    begin(&mut producer);
    assert_eq!(producer.end(3, true), 0);
    begin(&mut producer);
    assert!(abandoned[0].try_call(3, &producer.offset_commit("orders")).is_err());
    assert!(abandoned[1].try_call(3, &producer.end_request(true)).is_err());
    assert_eq!(producer.end(3, false), 0);
}
