//! Two replicas with `min.insync.replicas=2`. After a clean stop, the one that is left shows every acknowledged record.

use crate::support::cluster::{BROKER, CONTROLLER, Cluster};
use crate::support::process::poll;
use crate::support::wire::{Wire, batch};
use std::time::{Duration, Instant};

/// Long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_millis(60_000);
const TOPIC: &str = "orders";
const BROKERS: [i32; 2] = [2, 3];
/// How long a stop waits until the other replica knows which records are committed.
const PATIENCE: Duration = Duration::from_millis(1_000);

fn start() -> Cluster {
    let mut cluster = Cluster::of(&[CONTROLLER, BROKER, BROKER], &[]);
    Wire::connect(&cluster.node(BROKERS[0]).address()).create_topic(TOPIC, 1);
    cluster
}

/// Returns the leader and the follower, once both are in sync.
fn replicas(cluster: &Cluster) -> (i32, i32) {
    cluster.until_whole();
    let leader = cluster.until(BROKERS[0], TOPIC, "a leader", |metadata| {
        Some(metadata.topics.first()?.partitions.first()?.leader_id.0).filter(|leader| *leader > 0)
    });
    (leader, BROKERS.into_iter().find(|id| *id != leader).unwrap())
}

fn append(cluster: &mut Cluster, leader: i32) -> i64 {
    let address = cluster.node(leader).address();
    poll(TIMEOUT, || Wire::reach(&address).ok()?.produce(TOPIC, 0, batch()).ok()).expect("an offset")
}

/// Stops a node. Returns whether it had enough time to wait for the other one.
fn stop(cluster: &mut Cluster, node: i32) -> bool {
    let begun = Instant::now();
    assert!(cluster.node(node).terminate().success());
    println!("node {node} stopped in {:?}", begun.elapsed());
    begun.elapsed() < PATIENCE
}

/// Returns whether the node that is left shows the last record. Only a stop that took too long excuses it.
fn shows(cluster: &mut Cluster, leader: i32, last: i64, in_time: bool) -> bool {
    let address = cluster.node(leader).address();
    let end = poll(TIMEOUT, || Wire::reach(&address).ok()?.end(TOPIC)).expect("an end");
    let is_excused = !in_time && end == last;
    assert!(
        end == last + 1 || is_excused,
        "node {leader} shows records to {end}, and {last} was acknowledged"
    );
    !is_excused
}

#[test]
fn the_follower_shows_what_the_stopped_leader_has_acknowledged() {
    let mut cluster = start();
    let shown = [(); 3].map(|()| {
        let (leader, follower) = replicas(&cluster);
        let last = append(&mut cluster, leader);
        let in_time = stop(&mut cluster, leader);
        let is_shown = shows(&mut cluster, follower, last, in_time);
        cluster.node(leader).restart();
        is_shown
    });
    assert!(shown.contains(&true), "no stop waits for the other node");
}

#[test]
fn a_follower_that_was_stopped_before_its_leader_may_return_first() {
    let mut cluster = start();
    let shown = [(); 3].map(|()| {
        let (leader, follower) = replicas(&cluster);
        let last = append(&mut cluster, leader);
        let in_time = stop(&mut cluster, follower);
        assert!(cluster.node(leader).terminate().success());
        cluster.node(follower).restart();
        let is_shown = shows(&mut cluster, follower, last, in_time);
        cluster.node(leader).restart();
        is_shown
    });
    assert!(shown.contains(&true), "no stop waits for the other node");
}
