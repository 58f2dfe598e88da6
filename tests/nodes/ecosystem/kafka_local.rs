//! The configuration files of a cluster of Apache Kafka run this build.

use crate::support::broker::this_build;
use crate::support::local_cluster::{LocalCluster, NODES};
use crate::support::process::poll;
use crate::support::wire::{Wire, batch};
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{MetadataRequest, MetadataResponse};
use std::net::TcpStream;

const TOPIC: &str = "orders";
const METADATA_VERSION: i16 = 12;

#[test]
#[ignore = "slow"]
fn the_configuration_of_a_kafka_cluster_runs_this_build() {
    let mut cluster = LocalCluster::start(Some(this_build()), &[]);
    Wire::connect(&cluster.address(1)).create_topic(TOPIC, 1);
    let leader = until(&cluster, "a full ISR", |partition| {
        (partition.isr_nodes.len() == 3).then_some(partition.leader_id.0)
    });
    assert_eq!(produce(&cluster), 0);
    cluster.kill(leader);
    until(&cluster, "another leader", |partition| {
        (![-1, leader].contains(&partition.leader_id.0)).then_some(())
    });
    assert_eq!(produce(&cluster), 1);
    cluster.restart(leader);
    until(&cluster, "a full ISR again", |partition| (partition.isr_nodes.len() == 3).then_some(()));
    assert_eq!(produce(&cluster), 2);
    for node in 1..=NODES {
        cluster.stop(node);
        assert!(cluster.log(node).ends_with("stopped\n"), "node {node} did not stop cleanly");
        assert!(TcpStream::connect(cluster.address(node)).is_err(), "node {node} still listens");
    }
}

/// The partition as a node describes it, if it responds.
fn partition(cluster: &LocalCluster, node: i32) -> Option<MetadataResponsePartition> {
    let asked = MetadataRequest::default().with_topics(None);
    let answer: MetadataResponse =
        Wire::reach(&cluster.address(node)).ok()?.try_call(METADATA_VERSION, &asked).ok()?;
    answer.topics.into_iter().next()?.partitions.into_iter().next()
}

/// Waits until all running nodes show the partition as `wanted`. Returns the result of one of them.
#[track_caller]
fn until<T>(
    cluster: &LocalCluster,
    what: &str,
    wanted: impl Fn(&MetadataResponsePartition) -> Option<T>,
) -> T {
    let found = poll(|| {
        let seen: Vec<_> = (1..=NODES).filter_map(|node| partition(cluster, node)).collect();
        let found: Option<Vec<T>> = seen.iter().map(&wanted).collect();
        found?.pop()
    });
    found.unwrap_or_else(|| panic!("timed out: {what}: {:?}", partition(cluster, 1)))
}

/// Produces one record; returns its offset.
fn produce(cluster: &LocalCluster) -> i64 {
    cluster.ask("a record is acknowledged", |wire| wire.produce(TOPIC, 0, batch()).ok())
}
