//! Certificates that are renewed on disk, without a command or a restart.

use crate::fixtures::user::User;
use crate::support::certificates::Certificates;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::process::{hang_limit, poll, wait_until};
use crate::support::wire::{Wire, batch};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

pub const TOPIC: &str = "orders";
const NODES: [i32; 3] = [1, 2, 3];
const DAY: Duration = Duration::from_secs(24 * 3600);

/// A producer with `acks=all` on the plaintext listeners, which the nodes do not use among themselves.
#[derive(Default)]
pub struct Load {
    acknowledged: AtomicI64,
    is_stopped: AtomicBool,
}

/// Ends the load, also if the test fails.
pub struct Stop<'a>(pub &'a Load);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.is_stopped.store(true, Ordering::Relaxed);
    }
}

impl Load {
    pub fn run(&self, addresses: &[String]) {
        let mut wires = Vec::from_iter(addresses.iter().map(|address| (address, Wire::connect(address))));
        let produce = |(address, wire): &mut (&String, Wire)| match wire.produce(TOPIC, 0, batch()) {
            Ok(_) => true,
            // Any error but that of a response has closed the connection.
            Err(error) if error.kind() == ErrorKind::Other => false,
            Err(_) => {
                Wire::reach(address).into_iter().for_each(|new| *wire = new);
                false
            }
        };
        while !self.is_stopped.load(Ordering::Relaxed) {
            wait_until("the leader acknowledges a record", || wires.iter_mut().any(produce));
            self.acknowledged.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub fn await_progress(&self) {
        let count = || self.acknowledged.load(Ordering::Relaxed);
        let before = count();
        wait_until("the producer makes progress", || count() > before + 20);
    }
}

/// Three nodes, and the addresses of their listeners with mutual TLS.
fn secured_cluster(certificates: &Certificates, key: &Path) -> (Cluster, [String; 3]) {
    let mut cluster = Cluster::prepared(&[BOTH; 3], &[("ssl.client.auth", "required")]);
    let addresses = NODES.map(|id| {
        let address = cluster.add_listener(id, "NODES", "SSL");
        let node = cluster.node(id);
        node.set("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,NODES:SSL,CONTROLLER:SSL");
        node.set("inter.broker.listener.name", "NODES");
        certificates.settings(key).iter().for_each(|(key, value)| node.set(key, value));
        address
    });
    cluster.begin();
    (cluster, addresses)
}

fn await_renewals(cluster: &mut Cluster, count: usize) {
    wait_until("each node applies the certificate", || {
        NODES
            .iter()
            .all(|id| cluster.node(*id).log().matches("reloaded the renewed key store").count() == count)
    });
}

#[test]
#[ignore = "slow"]
fn three_nodes_under_load_apply_renewals_before_and_after_the_expiry() {
    let certificates = Certificates::new();
    let key = certificates.create("node");
    certificates.write_expiring("node", &key, 2 * DAY);
    let (mut cluster, secured) = secured_cluster(&certificates, &key);
    let user = User::of(&cluster.bootstrap());
    let settings = certificates.settings(&certificates.create("client"));
    let properties =
        settings.map(|(key, value)| format!("{key}={value}\n")).concat() + "security.protocol=SSL";
    let clients = secured.map(|address| User::of(&address));
    let connects = |client: &User| client.with_properties(&properties, "topic list").status.success();
    Wire::connect(&cluster.node(1).address()).create_topic(TOPIC, 1);
    let (load, addresses) = (Load::default(), NODES.map(|id| cluster.node(id).address()));
    std::thread::scope(|scope| {
        scope.spawn(|| load.run(&addresses));
        let _stop = Stop(&load);
        user.await_text("status", "expires in 48h");
        let shown = user.drave("status");
        assert_eq!(shown.out.matches("expires in").count(), 1, "all nodes share the certificate: {shown}");

        // It must outlast a few checks of the files, also on a slow machine.
        certificates.write_expiring("node", &key, hang_limit() / 15);
        await_renewals(&mut cluster, 1);
        assert!(clients.iter().all(connects));
        load.await_progress();

        user.await_text("status", "has expired");
        wait_until("no client can connect", || !clients.iter().any(connects));
        load.await_progress();
        certificates.write("node", &key);
        await_renewals(&mut cluster, 2);
        assert!(clients.iter().all(connects));
        // The followers of these partitions need new connections to all leaders.
        user.await_success("topic create later -p 3 -c min.insync.replicas=3");
        for partition in ["0", "1", "2"] {
            user.run("drave", &["produce", "later", "--partition", partition], "x\n").ok();
        }
        load.await_progress();
    });
    let end = poll(|| addresses.iter().find_map(|address| Wire::connect(address).end(TOPIC)));
    assert!(end >= Some(load.acknowledged.into_inner()));
    assert!(!user.drave("status").to_string().contains("certificate"));

    // The other nodes present their new certificates to one that knows none of their connections.
    cluster.node(3).restart();
    cluster.until_whole();
}

#[test]
fn a_certificate_of_another_ca_waits_for_the_explicit_reload() {
    let (certificates, other) = (Certificates::new(), Certificates::new());
    let (key, mut cluster) = (certificates.create("node"), Cluster::prepared(&[BOTH], &[]));
    let address = cluster.add_listener(1, "SECURE", "SSL");
    certificates.settings(&key).iter().for_each(|(key, value)| cluster.node(1).set(key, value));
    cluster.begin();
    let (user, client) = (User::of(&cluster.bootstrap()), User::of(&address));
    let is_trusted_by = |certificates: &Certificates| {
        let properties =
            format!("security.protocol=SSL\nssl.truststore.location={}", certificates.authority());
        client.with_properties(&properties, "topic list").status.success()
    };
    other.write("node", &key);
    user.await_text("status", "node 1 has not applied a changed key store");
    cluster.node(1).await_log("leads to another root CA");
    assert!(is_trusted_by(&certificates));
    user.drave(&format!("config set node 1 listener.name.secure.ssl.keystore.location={}", key.display()))
        .ok();
    assert!(is_trusted_by(&other));
    assert!(!user.drave("status").to_string().contains("key store"));
}
