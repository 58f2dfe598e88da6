//! Runs a script for local clusters of Apache Kafka, if there is one, with this build's binary.

use crate::support::broker::this_build;
use crate::support::process::poll;
use crate::support::script_cluster::{NODES, ScriptCluster};
use crate::support::wire::{Wire, batch};
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{MetadataRequest, MetadataResponse};
use std::net::TcpStream;
use std::time::Duration;

/// Long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_millis(120_000);
const TOPIC: &str = "orders";
const METADATA_VERSION: i16 = 12;

#[test]
#[ignore = "slow"]
fn a_script_for_local_kafka_clusters_runs_this_build() {
    let Some(cluster) = ScriptCluster::up(Some(this_build()), &[]) else { return };
    Wire::connect(&cluster.address(1)).create_topic(TOPIC, 1);
    let leader = until(&cluster, "a full ISR", |partition| {
        (partition.isr_nodes.len() == 3).then_some(partition.leader_id.0)
    });
    assert_eq!(produce(&cluster), 0);
    cluster.control(&["kill", &leader.to_string()]);
    until(&cluster, "another leader", |partition| {
        (![-1, leader].contains(&partition.leader_id.0)).then_some(())
    });
    assert_eq!(produce(&cluster), 1);
    cluster.control(&["start", &leader.to_string()]);
    until(&cluster, "a full ISR again", |partition| (partition.isr_nodes.len() == 3).then_some(()));
    assert_eq!(produce(&cluster), 2);
    cluster.control(&["down"]);
    for node in 1..=NODES {
        assert!(cluster.log(node).ends_with("stopped\n"), "node {node} did not stop cleanly");
        assert!(TcpStream::connect(cluster.address(node)).is_err(), "node {node} still listens");
    }
}

/// The partition as a node describes it, if it responds.
fn partition(cluster: &ScriptCluster, node: u16) -> Option<MetadataResponsePartition> {
    let asked = MetadataRequest::default().with_topics(None);
    let answer: MetadataResponse =
        Wire::reach(&cluster.address(node)).ok()?.try_call(METADATA_VERSION, &asked).ok()?;
    answer.topics.into_iter().next()?.partitions.into_iter().next()
}

/// Waits until all running nodes show the partition as `wanted`. Returns the result of one of them.
#[track_caller]
fn until<T>(
    cluster: &ScriptCluster,
    what: &str,
    wanted: impl Fn(&MetadataResponsePartition) -> Option<T>,
) -> T {
    let found = poll(TIMEOUT, || {
        let seen: Vec<_> = (1..=NODES).filter_map(|node| partition(cluster, node)).collect();
        let found: Option<Vec<T>> = seen.iter().map(&wanted).collect();
        found?.pop()
    });
    found.unwrap_or_else(|| panic!("not within {TIMEOUT:?}: {what}: {:?}", partition(cluster, 1)))
}

/// Produces one record; returns its offset.
fn produce(cluster: &ScriptCluster) -> i64 {
    cluster.ask("a record is acknowledged", |wire| wire.produce(TOPIC, 0, batch()).ok())
}
