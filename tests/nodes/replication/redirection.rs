//! Real clients, with their default settings, of a broker that no controller confirms.

use crate::fixtures::admin::place;
use crate::fixtures::firewall::Firewall;
use crate::fixtures::user::User;
use crate::support::cluster::{BOTH, Cluster, DEFAULT_TIMEOUTS};
use crate::support::java::java_program;
use crate::support::process::{Running, wait_until};
use crate::support::python::client_command;
use std::path::Path;

const CONSUMERS: [&str; 3] = ["librdkafka", "aiokafka", "java"];

/// Writes its name to a topic, and prints what it reads there.
fn start(client: &str, bootstrap: &str, topic_and_group: &[&str], folder: &Path) -> Running {
    let is_java = matches!(client, "java" | "worker");
    let mut command =
        if is_java { java_program("KeepWorking", &[]) } else { client_command("keep_working.py") };
    let said = folder.join(format!("{client}-{}", topic_and_group.join("-")));
    Running::start(command.args([bootstrap, client]).args(topic_and_group), &said)
}

/// Waits until the client has read `marker`, and then a record of each of the `writers`.
fn await_reading(client: &Running, marker: &str, writers: &[&str]) {
    wait_until(&format!("a client reads {writers:?} after {marker:?}"), || {
        let said = client.said();
        let later = Vec::from_iter(said.lines().skip_while(|line| *line != marker));
        !later.is_empty() && writers.iter().all(|writer| later.contains(writer))
    });
}

/// Three nodes, each with a firewall before its controller listener.
fn cluster_with_firewalls() -> (Cluster, [Firewall; 3]) {
    let settings = [&DEFAULT_TIMEOUTS[..], &[("offsets.topic.num.partitions", "1")]].concat();
    let mut cluster = Cluster::prepared(&[BOTH; 3], &settings);
    let firewalls = [1, 2, 3].map(|id| Firewall::before(cluster.controller(id)));
    let voters = Vec::from_iter((1..).zip(&firewalls).map(|(id, it)| format!("{id}@{}", it.address)));
    for (id, firewall) in (1..).zip(&firewalls) {
        let node = cluster.node(id);
        node.set("controller.quorum.voters", &voters.join(","));
        node.set(
            "advertised.listeners",
            &format!("PLAINTEXT://{},CONTROLLER://{}", node.address(), firewall.address),
        );
    }
    cluster.begin();
    (cluster, firewalls)
}

fn leader(cluster: &Cluster, witness: i32, topic: &str) -> Option<i32> {
    let leader = cluster.metadata(witness, topic).topics.first()?.partitions.first()?.leader_id.0;
    (leader > 0).then_some(leader)
}

#[test]
#[ignore = "slow, needs Kafka applications, Python clients"]
fn the_clients_of_a_replaced_leader_and_coordinator_find_its_successor() {
    let (mut cluster, firewalls) = cluster_with_firewalls();
    let folder = cluster.node(1).scratch().to_owned();
    let _creates_the_offsets_topic = start("librdkafka", &cluster.bootstrap(), &["other", "other"], &folder);
    let old = cluster
        .until(1, "__consumer_offsets", "a coordinator", |_| leader(&cluster, 1, "__consumer_offsets"));
    let [next, last] = [old % 3 + 1, (old + 1) % 3 + 1];
    let (address, user) = (cluster.node(old).address(), User::of(&cluster.node(next).address()));
    place(&address, "orders", &[old, next, last], &[]);
    let names = [&CONSUMERS[..], &["worker"]].concat();
    let running = Vec::from_iter(names.iter().map(|name| start(name, &address, &["orders", name], &folder)));
    running.iter().for_each(|client| await_reading(client, "java", &names));

    firewalls[old as usize - 1].close();
    wait_until("another node leads", || leader(&cluster, next, "orders").is_some_and(|it| it != old));
    user.run("drave", &["produce", "orders"], "replaced\n").ok();
    running.iter().for_each(|client| await_reading(client, "replaced", &names));
    let new = CONSUMERS.map(|name| start(name, &address, &["orders"], &folder));
    new.iter().for_each(|client| await_reading(client, "replaced", &[]));
    user.await_text("status", &format!("node {old}"));
}

#[test]
#[ignore = "slow, needs Kafka applications, Python clients"]
fn the_last_of_three_nodes_serves_committed_records_and_topics_with_one_replica() {
    let mut cluster = Cluster::start(3, &[]);
    let (address, folder) = (cluster.node(1).address(), cluster.node(1).scratch().to_owned());
    let user = User::of(&address);
    place(&address, "orders", &[1, 2, 3], &[]);
    place(&address, "single", &[1], &[("min.insync.replicas", "1")]);
    user.run("drave", &["produce", "orders"], "committed\n").ok();
    let running = CONSUMERS.map(|name| start(name, &cluster.bootstrap(), &["single"], &folder));
    running.iter().for_each(|client| await_reading(client, "java", &CONSUMERS));

    [2, 3].into_iter().for_each(|id| cluster.node(id).kill9());
    cluster.node(1).await_log("it disconnects its clients");
    for round in ["first", "second", "third"] {
        let new = CONSUMERS.map(|name| start(name, &cluster.bootstrap(), &["orders"], &folder));
        new.iter().for_each(|client| await_reading(client, "committed", &[]));
        user.run("drave", &["produce", "single"], &format!("{round}\n")).ok();
        running.iter().for_each(|client| await_reading(client, round, &CONSUMERS));
    }
}
