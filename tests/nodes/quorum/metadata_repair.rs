//! The metadata log of a stopped node is damaged.

use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::cluster::Cluster;
use crate::support::process::poll;
use crate::support::sample::{Sample, section};
use crate::support::wire::{Wire, batch_of};
use std::fs;

const TOPIC: &str = "orders";
const LOG: &str = "drave-metadata/00000000000000000001.wal";

/// Produces a record with acks=all to the current leader. Returns its offset.
fn append(cluster: &mut Cluster) -> i64 {
    let appended = poll(|| {
        let leader = cluster.metadata(1, TOPIC).topics.first()?.partitions.first()?.leader_id.0;
        let address = cluster.node(if leader > 0 { leader } else { return None }).address();
        Wire::reach(&address).ok()?.produce(TOPIC, 0, batch_of(b"order")).ok()
    });
    appended.expect("no record is acknowledged")
}

/// Returns the remaining bytes.
fn cut_log(node: &Broker) -> Vec<u8> {
    let mut bytes = fs::read(node.data().join(LOG)).unwrap();
    bytes.truncate(bytes.len() / 2);
    fs::write(node.data().join(LOG), &bytes).unwrap();
    bytes
}

#[test]
fn each_voter_in_turn_fetches_its_log_and_keeps_its_partitions() {
    let mut cluster = Cluster::start(3, &[]);
    Wire::connect(&cluster.node(1).address()).create_topic(TOPIC, 1);
    assert_eq!(append(&mut cluster), 0);
    for id in 1..=3 {
        cluster.until_whole();
        let node = cluster.node(id);
        node.kill9();
        let damaged = cut_log(node);
        node.restart();
        node.await_log("repaired the metadata log from the quorum");
        assert_eq!(fs::read(node.data().join(format!("{LOG}.damaged"))).unwrap(), damaged);
        let mut names = fs::read_dir(node.data()).unwrap().map(|entry| entry.unwrap().file_name());
        assert!(!names.any(|name| name.to_string_lossy().ends_with("-stray")));
    }
    cluster.until_whole();
    assert_eq!(append(&mut cluster), 1);
}

#[test]
fn a_sole_voter_says_what_to_do() {
    let mut node = Broker::start(&[]);
    assert!(node.terminate().success());
    let damaged = cut_log(&node);
    node.begin();
    assert!(!node.await_end().success());
    node.await_log("this node is the only voter, so restore it from a backup");
    assert_eq!(fs::read(node.data().join(LOG)).unwrap(), damaged);
}

fn mark(node: &Broker) -> String {
    format!("node mark metadata-lost {}", node.data().display())
}

#[test]
fn a_sole_voter_gives_up_its_latest_changes_only_with_consent() {
    let (mut node, user) = (Broker::start(&[]), User::of(""));
    let mut wire = Wire::connect(&node.address());
    wire.create_topic(TOPIC, 1);
    wire.produce(TOPIC, 0, batch_of(b"order")).unwrap();
    user.refused(&format!("{} --yes", mark(&node)), "stop the node first");
    assert!(node.terminate().success());
    assert!(user.drave(&mark(&node)).err.contains("lacks nothing"));
    let mut damaged = fs::read(node.data().join(LOG)).unwrap();
    damaged.pop();
    fs::write(node.data().join(LOG), &damaged).unwrap();
    user.refused(&mark(&node), "--yes");
    node.begin();
    assert!(!node.await_end().success());
    node.await_log(&mark(&node));
    let mut terminal = user.terminal(&format!("drave {}", mark(&node)));
    terminal.await_text("[y/N] ");
    let advice = section(include_str!("../../../docs/operate/repair.md"), "No voter has an intact log");
    Sample::all(advice).remove(0).ignoring(&["11 of 12"]).check(&terminal.finish("y\n").ok());
    node.restart();
    assert_eq!(poll(|| Wire::connect(&node.address()).end(TOPIC)), Some(1));
    assert_eq!(fs::read(node.data().join(format!("{LOG}.damaged"))).unwrap(), damaged);
}

#[test]
#[ignore = "slow"]
fn a_damaged_majority_fetches_the_log_of_the_intact_voter_once_it_is_marked() {
    let (mut cluster, user) = (Cluster::start(3, &[]), User::of(""));
    Wire::connect(&cluster.node(3).address()).create_topic(TOPIC, 1);
    assert_eq!(append(&mut cluster), 0);
    cluster.until_whole();
    (1..=3).for_each(|id| cluster.node(id).kill9());
    for id in 1..=2 {
        let node = cluster.node(id);
        cut_log(node);
        user.refused(&format!("{} --yes", mark(node)), "start the node, which fetches its log");
        node.begin();
        node.await_log(&mark(node));
        node.kill9();
        user.drave(&format!("{} --yes", mark(node))).ok();
    }
    cluster.begin();
    cluster.until_whole();
    assert_eq!(append(&mut cluster), 1);
}
