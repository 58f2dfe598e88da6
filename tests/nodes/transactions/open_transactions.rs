//! Transactions stay open while the nodes of their cluster are restarted, one after the other.

use crate::fixtures::transaction_requests::Producer;
use crate::support::cluster::Cluster;
use crate::support::process::{NOT_YET, poll};
use crate::support::wire::{Wire, text};
use kafka_protocol::messages::FindCoordinatorRequest;

/// `transaction.timeout.ms` of the producers.
const TRANSACTION_TIMEOUT_MS: i32 = 900_000;
const CONCURRENT_TRANSACTIONS: i16 = 51;
/// Each node coordinates some of them.
const IDS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

#[test]
fn a_rolling_restart_aborts_no_transaction() {
    let own = [
        ("transaction.state.log.num.partitions", "3"),
        ("transaction.state.log.replication.factor", "3"),
        ("transaction.state.log.min.isr", "2"),
    ];
    let mut cluster = Cluster::start(3, &own);
    Wire::connect(&cluster.node(1).address()).create_topic("orders", 1);
    (1..=3).for_each(|node| restart(&mut cluster, node));
}

/// Restarts a node between the begin and the commit of transactions.
fn restart(cluster: &mut Cluster, node: i32) {
    let other = node % 3 + 1;
    let producers = IDS.map(|id| (id, begin(cluster, other, id)));
    assert!(cluster.node(node).terminate().success());
    let codes = producers.map(|(id, producer)| {
        coordinated(cluster, other, id, |wire| Producer::restore(wire, id, producer).end(5, true))
    });
    assert_eq!(codes, [0; 6], "the commits after node {node} has stopped");
    cluster.node(node).restart();
    cluster.until_whole();
}

/// Begins a transaction. Returns its producer id and epoch.
fn begin(cluster: &mut Cluster, ask: i32, id: &str) -> (i64, i16) {
    let mut begun = (-1, -1);
    let code = coordinated(cluster, ask, id, |wire| {
        let mut producer = Producer::restore(wire, id, (-1, -1));
        let code = producer.init(TRANSACTION_TIMEOUT_MS);
        begun = producer.producer;
        if code == 0 { producer.add(3, "orders") } else { code }
    });
    assert_eq!(code, 0);
    begun
}

/// Repeats a request to the coordinator that node `ask` names, until the coordinator can answer. Returns the error
/// code.
fn coordinated(cluster: &mut Cluster, ask: i32, id: &str, mut request: impl FnMut(&mut Wire) -> i16) -> i16 {
    let find = FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(vec![text(id)]);
    let code = poll(|| {
        let found = Wire::connect(&cluster.node(ask).address()).call(4, &find);
        let found = found.coordinators.first().filter(|found| found.error_code == 0)?;
        let mut wire = Wire::reach(&cluster.node(found.node_id.0).address()).ok()?;
        Some(request(&mut wire)).filter(|code| !NOT_YET.contains(code) && *code != CONCURRENT_TRANSACTIONS)
    });
    code.expect("a coordinator")
}
