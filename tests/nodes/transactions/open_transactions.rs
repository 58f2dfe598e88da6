//! Transactions stay open while the nodes of their cluster are restarted, one after the other.

use crate::fixtures::transaction_requests::Producer;
use crate::support::cluster::Cluster;
use crate::support::process::{NOT_YET, poll, wait_until};
use crate::support::wire::{Wire, text};
use kafka_protocol::messages::FindCoordinatorRequest;
use std::time::{Duration, Instant};

/// `transaction.timeout.ms` of the producers.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Long enough for a busy machine.
const LIMIT: Duration = Duration::from_secs(120);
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
    let started = Instant::now();
    Wire::connect(&cluster.node(1).address()).create_topic("orders", 1);
    wait_until("the nodes run for longer than the timeout", LIMIT, || started.elapsed() > TIMEOUT);
    for node in 1..=3 {
        // If a restart takes longer than the timeout, the transactions are aborted rightly.
        let is_in_time = (0..5).any(|_| restart(&mut cluster, node) < TIMEOUT);
        assert!(is_in_time, "each restart of node {node} took longer than {TIMEOUT:?}");
    }
}

/// Restarts a node between the begin and the commit of transactions. Returns the age that they had.
fn restart(cluster: &mut Cluster, node: i32) -> Duration {
    let other = node % 3 + 1;
    let begun = Instant::now();
    let producers = IDS.map(|id| (id, begin(cluster, other, id)));
    assert!(cluster.node(node).terminate().success());
    let codes = producers.map(|(id, producer)| {
        coordinated(cluster, other, id, |wire| Producer::restore(wire, id, producer).end(5, true))
    });
    let age = begun.elapsed();
    assert!(
        codes == [0; 6] || age >= TIMEOUT,
        "node {node} was restarted, and the commits failed: {codes:?}"
    );
    cluster.node(node).restart();
    cluster.until_whole();
    age
}

/// Begins a transaction. Returns its producer id and epoch.
fn begin(cluster: &mut Cluster, ask: i32, id: &str) -> (i64, i16) {
    let mut begun = (-1, -1);
    let code = coordinated(cluster, ask, id, |wire| {
        let mut producer = Producer::restore(wire, id, (-1, -1));
        let code = producer.init(TIMEOUT.as_millis() as i32);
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
    let code = poll(LIMIT, || {
        let found = Wire::connect(&cluster.node(ask).address()).call(4, &find);
        let found = found.coordinators.first().filter(|found| found.error_code == 0)?;
        let mut wire = Wire::reach(&cluster.node(found.node_id.0).address()).ok()?;
        Some(request(&mut wire)).filter(|code| !NOT_YET.contains(code) && *code != CONCURRENT_TRANSACTIONS)
    });
    code.expect("a coordinator")
}
