//! Three nodes in three racks: consumers read from the replica in their own rack (KIP-392).

use crate::support::cluster::Cluster;
use crate::support::process::poll;
use crate::support::python::run_client;
use crate::support::wire::{Wire, batch_of, text};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, TopicName};

const TOPIC: &str = "orders";
const RECORDS: i64 = 5;
/// A follower that does not learn of a new high watermark at once would wait this many milliseconds for it.
const MAX_WAIT_MS: &str = "3600000";

/// Starts a cluster and a topic whose records all replicas have. Returns the leader and a follower too.
fn start() -> (Cluster, i32, i32) {
    let selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
    let keys = [
        ("broker.rack", "rack-{id}"),
        ("replica.selector.class", selector),
        ("replica.fetch.wait.max.ms", MAX_WAIT_MS),
        ("replica.lag.time.max.ms", MAX_WAIT_MS),
        ("replica.socket.timeout.ms", MAX_WAIT_MS),
    ];
    let mut cluster = Cluster::steady(3, &keys);
    Wire::connect(&cluster.node(1).address()).create_topic(TOPIC, 1);
    let leader = cluster.until(1, TOPIC, "a full ISR", |metadata| {
        let partition = metadata.topics.first()?.partitions.first()?;
        (partition.isr_nodes.len() == 3 && partition.leader_id.0 > 0).then_some(partition.leader_id.0)
    });
    cluster
        .until(leader, TOPIC, "the topic", |metadata| metadata.topics.first()?.partitions.first().map(drop));
    let mut wire = Wire::connect(&cluster.node(leader).address());
    // A newly elected leader may not know of its election yet.
    for _ in 0..RECORDS {
        let taken = poll(|| wire.produce(TOPIC, 0, batch_of(b"value")).ok());
        assert!(taken.is_some(), "the leader accepts no record");
    }
    (cluster, leader, leader % 3 + 1)
}

/// Fetches from `node` as a consumer in the rack of `near`.
fn fetch(cluster: &mut Cluster, node: i32, version: i16, near: i32, offset: i64) -> PartitionData {
    let partition = FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic(TopicName(text(TOPIC))).with_partitions(vec![partition]);
    let request = FetchRequest::default().with_max_bytes(1 << 20).with_topics(vec![topic]);
    let request = match version {
        11.. => request.with_rack_id(text(format!("rack-{near}"))),
        _ => request,
    };
    let answer = Wire::connect(&cluster.node(node).address()).call(version, &request);
    answer.responses[0].partitions[0].clone()
}

fn bytes(answer: &PartitionData) -> usize {
    answer.records.as_ref().map_or(0, |records| records.len())
}

#[test]
fn a_consumer_is_redirected_to_the_follower_in_its_rack() {
    const OUT_OF_RANGE: i16 = 1;
    const NOT_LEADER: i16 = 6;
    let (mut cluster, leader, follower) = start();
    let sent = poll(|| {
        let answer = fetch(&mut cluster, leader, 11, follower, 0);
        (answer.preferred_read_replica.0 == follower).then_some(answer)
    });
    assert_eq!(bytes(&sent.expect("a redirect to the follower")), 0);
    let near = fetch(&mut cluster, leader, 11, leader, 0);
    assert!(near.preferred_read_replica.0 == -1 && bytes(&near) > 0, "the leader is near");
    let read = poll(|| {
        Some(fetch(&mut cluster, follower, 11, follower, 0)).filter(|answer| answer.high_watermark == RECORDS)
    });
    assert_eq!(bytes(&read.expect("the leader's high watermark")), bytes(&near));
    assert_eq!(
        fetch(&mut cluster, follower, 10, follower, 0).error_code,
        NOT_LEADER,
        "the follower must report the offset as out of range"
    );
    assert_eq!(fetch(&mut cluster, follower, 11, follower, RECORDS + 9).error_code, OUT_OF_RANGE);
}

#[test]
#[ignore = "slow, needs Python clients"]
fn librdkafka_reads_from_the_follower_in_its_rack() {
    let (cluster, _, follower) = start();
    run_client(
        "nearest.py",
        &cluster.bootstrap(),
        &[TOPIC, &format!("rack-{follower}"), &follower.to_string()],
    );
}
