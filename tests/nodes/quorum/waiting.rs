//! A node that waits for a controller logs its address, and the error of the last attempt.

use crate::support::broker::Broker;
use crate::support::certificates::Certificates;
use crate::support::cluster::{BOTH, BROKER, Cluster};
use crate::support::process::wait_until;

fn await_reason(node: &Broker, wait: &str, address: &str, error: &str) {
    let parts = [wait, &format!("; {address} cannot be reached: "), error];
    wait_until(&format!("the log says: {parts:?}"), || {
        node.log().lines().any(|line| parts.iter().all(|part| line.contains(part)))
    });
}

#[test]
fn a_new_node_names_a_refused_connection_and_a_refused_certificate() {
    let (trusted, other) = (Certificates::new(), Certificates::new());
    let mut cluster = Cluster::prepared(&[BOTH, BROKER], &[("ssl.client.auth", "required")]);
    let controller = cluster.controller(1);
    for (id, key) in [(1, trusted.create("controller")), (2, other.create("broker"))] {
        let node = cluster.node(id);
        node.set("listener.security.protocol.map", "CONTROLLER:SSL,PLAINTEXT:PLAINTEXT");
        trusted.settings(&key).iter().for_each(|(key, value)| node.set(key, value));
    }
    cluster.node(2).begin();
    await_reason(cluster.node(2), "waiting for the cluster", &controller, "Connection refused");
    cluster.node(1).restart();
    cluster.node(2).kill9();
    cluster.node(2).begin();
    await_reason(cluster.node(2), "waiting for the cluster", &controller, "received fatal alert");
}

#[test]
#[ignore = "slow"]
fn a_restarted_node_names_the_controller_that_it_cannot_reach() {
    for roles in [BOTH, BROKER] {
        let mut cluster = Cluster::of(&[BOTH, roles], &[]);
        let controller = cluster.controller(1);
        [1, 2].into_iter().for_each(|id| cluster.node(id).kill9());
        cluster.node(2).begin();
        await_reason(cluster.node(2), "still waiting for a controller", &controller, "Connection refused");
    }
}
