//! The replicas and the minimum ISR of topics in a cluster whose files set neither.

use crate::fixtures::user::User;
use crate::support::cluster::{Cluster, DEFAULT_DURABILITY};
use crate::support::wire::{Wire, batch};

fn minimum(user: &User, topic: &str) -> String {
    let settings = user.drave(&format!("config show topic {topic} --all")).ok();
    let line = settings.lines().find(|line| line.contains("min.insync.replicas")).expect("the setting");
    line.split_whitespace()
        .skip_while(|word| *word != "min.insync.replicas")
        .nth(1)
        .expect("a value")
        .to_owned()
}

#[test]
fn topics_get_three_replicas_and_a_minimum_that_follows_them() {
    let mut cluster = Cluster::of_brokers(3, &DEFAULT_DURABILITY);
    let user = User::of(&cluster.node(1).address());
    user.drave("topic create orders").ok();
    user.drave("queue create jobs --group workers").ok();
    for topic in ["orders", "jobs", "dlq.jobs"] {
        assert_eq!(cluster.metadata(1, topic).topics[0].partitions[0].replica_nodes.len(), 3, "{topic}");
        assert_eq!(minimum(&user, topic), "2");
    }
    assert!(!user.await_success("status").contains("one copy"));

    user.drave("topic set orders --replicas 1 --yes").ok();
    user.await_text("status", "1 topic with only one copy: orders");
    user.await_success("status");
    assert_eq!(minimum(&user, "orders"), "1");

    user.drave("topic set orders --replicas 3").ok();
    cluster.until_whole();
    let leader = cluster.metadata(1, "orders").topics[0].partitions[0].leader_id.0;
    for follower in (1..=3).filter(|id| *id != leader) {
        assert!(cluster.node(follower).terminate().success());
    }
    let refused = Wire::connect(&cluster.node(leader).address()).produce("orders", 0, batch());
    assert!(format!("{refused:?}").contains("19"), "NOT_ENOUGH_REPLICAS: {refused:?}");
}
