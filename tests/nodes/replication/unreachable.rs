//! A leader whose port for brokers is closed, while it still reaches the controller and serves clients.

use crate::fixtures::admin::place;
use crate::fixtures::firewall::Firewall;
use crate::fixtures::user::User;
use crate::support::cluster::{BOTH, BROKER, Cluster, DEFAULT_LAG};
use crate::support::process::{poll, wait_until};
use crate::support::wire::{Wire, batch};

const TOPIC: &str = "orders";

/// Three nodes that reach each other through a firewall for each. They are not started yet.
fn cluster_with_firewalls(roles: [&str; 3]) -> (Cluster, [Firewall; 3]) {
    let settings = [
        DEFAULT_LAG,
        ("inter.broker.listener.name", "NODES"),
        ("leader.imbalance.check.interval.seconds", "1"),
    ];
    let mut cluster = Cluster::prepared(&roles, &settings);
    let firewalls = [1, 2, 3].map(|id| {
        let firewall = Firewall::before(cluster.add_listener(id, "NODES", "PLAINTEXT"));
        let node = cluster.node(id);
        let advertised = format!("PLAINTEXT://{},NODES://{}", node.address(), firewall.address);
        node.set("advertised.listeners", &advertised);
        firewall
    });
    (cluster, firewalls)
}

fn leader(cluster: &Cluster) -> i32 {
    cluster.until(1, TOPIC, "a leader", |metadata| {
        Some(metadata.topics.first()?.partitions.first()?.leader_id.0).filter(|id| *id > 0)
    })
}

/// Returns the offset of a record that the present leader has acknowledged.
fn produce(cluster: &mut Cluster) -> i64 {
    let offset = poll(|| {
        let leader = leader(cluster);
        Wire::connect(&cluster.node(leader).address()).produce(TOPIC, 0, batch()).ok()
    });
    offset.expect("a leader acknowledges the record")
}

#[test]
fn an_unreachable_leader_hands_over_until_its_port_is_open_again() {
    check_handover([BOTH; 3]);
}

#[test]
#[ignore = "slow"]
fn an_unreachable_leader_that_is_only_a_broker_hands_over_too() {
    check_handover([BOTH, BROKER, BROKER]);
}

fn check_handover(roles: [&str; 3]) {
    let (mut cluster, firewalls) = cluster_with_firewalls(roles);
    cluster.begin();
    let user = User::of(&cluster.bootstrap());
    let preferred = 2;
    place(&cluster.node(1).address(), TOPIC, &[preferred, 3, 1], &[]);
    let acknowledged = produce(&mut cluster);
    cluster.until_whole();
    wait_until("the preferred replica leads", || leader(&cluster) == preferred);

    let firewall = &firewalls[preferred as usize - 1];
    firewall.close();
    assert!(produce(&mut cluster) > acknowledged);
    user.await_text("status", &format!("cannot reach node {preferred} at {}", firewall.address));
    cluster.until_whole();
    user.drave("partition elect");
    assert_ne!(leader(&cluster), preferred);

    firewall.open();
    wait_until("the preferred replica leads again", || leader(&cluster) == preferred);
    assert!(produce(&mut cluster) > acknowledged + 1);
    user.wait_for("status");
}
