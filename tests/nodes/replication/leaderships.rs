//! Leadership returns to the preferred replicas: by Kafka's tool, and automatically.

use crate::support::cluster::Cluster;
use crate::support::process::poll;
use crate::support::tool_server::quick_tool;
use crate::support::wire::{Wire, batch};
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;

const TOPIC: &str = "orders";
const PARTITIONS: i32 = 6;

#[test]
#[ignore = "slow, needs Kafka tools"]
fn kafkas_tool_elects_preferred_leaders() {
    let mut cluster = Cluster::start(3, &[("auto.leader.rebalance.enable", "false")]);
    let lost = lose_leaderships(&mut cluster);
    cluster.until_whole();
    cluster.until_all(1, "no partition led by the restarted node", |all| {
        all.iter().all(|partition| partition.leader_id.0 != lost)
    });
    let servers = cluster.bootstrap();
    let elect = |which: &[&str]| {
        let args = ["--bootstrap-server", &servers, "--election-type", "preferred"];
        quick_tool("kafka-leader-election", &[&args, which].concat(), "").ok()
    };
    let partition = cluster.until(1, TOPIC, "one of its partitions", |metadata| {
        let partitions = &metadata.topics.first()?.partitions;
        partitions
            .iter()
            .find(|partition| !is_led_as_preferred(partition))
            .map(|partition| partition.partition_index.to_string())
    });
    let said = elect(&["--topic", TOPIC, "--partition", &partition]);
    assert!(
        said.contains(&format!(
            "Successfully completed leader election (PREFERRED) for partitions {TOPIC}-{partition}"
        )),
        "{said}"
    );
    cluster.until_all(1, "one partition led by its preferred replica", |all| led_by(all, lost) == 1);
    elect(&["--all-topic-partitions"]);
    check_preferred_leaders(&mut cluster);
}

#[test]
fn preferred_leaders_are_elected_automatically() {
    let mut cluster = Cluster::start(3, &[("leader.imbalance.check.interval.seconds", "1")]);
    lose_leaderships(&mut cluster);
    check_preferred_leaders(&mut cluster);
}

/// Kills a node, waits for other leaders and restarts it. Each partition gets a record meanwhile.
fn lose_leaderships(cluster: &mut Cluster) -> i32 {
    Wire::connect(&cluster.node(1).address()).create_topic(TOPIC, PARTITIONS);
    let lost = cluster.until(1, TOPIC, "a leader", |metadata| {
        Some(metadata.topics.first()?.partitions.first()?.leader_id.0).filter(|leader| *leader > 0)
    });
    let witness = lost % 3 + 1;
    cluster.node(lost).kill9();
    cluster.until_all(witness, "other leaders", |all| {
        all.iter().all(|partition| partition.leader_id.0 > 0) && led_by(all, lost) == 0
    });
    (0..PARTITIONS).for_each(|partition| check_produce(cluster, witness, partition, 0));
    cluster.node(lost).restart();
    lost
}

/// Every partition is led by its preferred replica, which has the records written in between.
fn check_preferred_leaders(cluster: &mut Cluster) {
    for node in 1..=3 {
        cluster.until_all(node, "all partitions led by their preferred replicas", |all| {
            all.iter().all(|partition| is_led_as_preferred(partition))
        });
    }
    (0..PARTITIONS).for_each(|partition| check_produce(cluster, 1, partition, 1));
}

fn is_led_as_preferred(partition: &MetadataResponsePartition) -> bool {
    partition.replica_nodes.first() == Some(&partition.leader_id)
}

fn led_by(partitions: &[&MetadataResponsePartition], node: i32) -> usize {
    partitions.iter().filter(|partition| partition.leader_id.0 == node).count()
}

/// The partition's leader acknowledges a record at this offset.
fn check_produce(cluster: &mut Cluster, ask: i32, partition: i32, offset: i64) {
    let leads = cluster.until(ask, TOPIC, "a leader", |metadata| {
        let partitions = &metadata.topics.first()?.partitions;
        partitions.iter().find(|found| found.partition_index == partition).map(|found| found.leader_id.0)
    });
    let mut wire = Wire::connect(&cluster.node(leads).address());
    // A newly elected leader may not know of its election yet.
    let taken = poll(|| wire.produce(TOPIC, partition, batch()).ok());
    assert_eq!(taken, Some(offset), "partition {partition}");
}
