//! Leaked connections take no descriptors from logs or from other nodes.

use crate::fixtures::http::get;
use crate::fixtures::user::User;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::port::Port;
use crate::support::process::{poll, wait_until};
use crate::support::wire::{Wire, batch_of};
use std::net::TcpStream;

#[test]
fn a_node_at_its_connection_limit_writes_replicates_and_reports_the_leak() {
    // On a busy machine, node 1 may have to get its partition back.
    let settings = [("log.segment.bytes", "1048576"), ("leader.imbalance.check.interval.seconds", "1")];
    let mut cluster = Cluster::prepared(&[BOTH; 3], &settings);
    let (node, http) = (cluster.node(1), Port::reserve());
    let address = node.address();
    node.install_after("ulimit -n 256");
    node.set("drave.http.listeners", &format!("127.0.0.1:{}", http.number()));
    cluster.begin();
    let (user, mut producer) = (User::of(&address), Wire::connect(&address));
    producer.create_topic("orders", 3);
    cluster.until_whole();
    cluster.node(3).terminate();

    let leaked: Vec<_> = (0..300).map(|_| TcpStream::connect(&address).unwrap()).collect();
    cluster.node(3).restart();
    cluster.until_all(2, "a full ISR", |all| all.iter().all(|partition| partition.isr_nodes.len() == 3));
    let batch = batch_of(&vec![0; 600_000]);
    for _ in 0..4 {
        let mut write = |partition| producer.produce("orders", partition, batch.clone()).is_ok();
        wait_until("a write to a new segment", || (0..3).any(&mut write));
    }
    wait_until("the problem", || user.drave("status").out.contains("are from 127.0.0.1"));
    let (_, metrics) = poll(|| get(http.number(), "/metrics")).unwrap();
    assert!(metrics.contains("drave_connections_limit 48"));
    assert!(!metrics.contains("drave_connections_rejected_total 0"));
    assert!(!cluster.node(1).log().contains("Too many open files"));
    drop(leaked);
    user.wait_for("status");
}
