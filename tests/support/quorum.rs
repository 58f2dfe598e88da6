//! The quorum, as described by any node.

use super::cluster::Cluster;
use super::process::poll;
use super::wire::{Wire, text};
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::describe_quorum_response::ReplicaState;
use kafka_protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse, TopicName};
use uuid::Uuid;

/// First version that returns directory ids.
const DESCRIBE_VERSION: i16 = 2;

/// Node id and metadata directory id.
pub type Identity = (i32, Uuid);

/// Leader, voters and observers.
#[derive(Debug)]
pub struct Quorum {
    pub leader: i32,
    pub voters: Vec<Identity>,
    pub observers: Vec<Identity>,
    /// Controller addresses of the voters.
    pub endpoints: Vec<String>,
}

/// Describes the quorum through node `ask`. `None` while there is no leader.
pub fn quorum(cluster: &mut Cluster, ask: i32) -> Option<Quorum> {
    let partitions = vec![PartitionData::default()];
    let log = TopicData::default().with_topic_name(TopicName(text("__cluster_metadata")));
    let asked = DescribeQuorumRequest::default().with_topics(vec![log.with_partitions(partitions)]);
    let mut wire = Wire::connect(&cluster.node(ask).address());
    let answer: DescribeQuorumResponse = wire.call(DESCRIBE_VERSION, &asked);
    let partition = answer.topics.first()?.partitions.first()?.clone();
    let identities = |replicas: Vec<ReplicaState>| {
        replicas.iter().map(|replica| (replica.replica_id.0, replica.replica_directory_id)).collect()
    };
    let listeners = answer.nodes.iter().flat_map(|node| &node.listeners);
    let endpoints = listeners.map(|listener| format!("{}:{}", listener.host.as_str(), listener.port));
    Some(Quorum {
        endpoints: endpoints.collect(),
        leader: partition.leader_id.0,
        voters: identities(partition.current_voters),
        observers: identities(partition.observers),
    })
}

/// Waits until the description from node `ask` satisfies `wanted`.
pub fn until<T>(cluster: &mut Cluster, ask: i32, what: &str, wanted: impl Fn(&Quorum) -> Option<T>) -> T {
    let mut seen = None;
    let found = poll(|| {
        seen = quorum(cluster, ask);
        seen.as_ref().and_then(&wanted)
    });
    found.unwrap_or_else(|| panic!("node {ask} does not show {what}, but {seen:?}"))
}

/// Directory id of a node.
pub fn directory(of: &[Identity], node: i32) -> Option<Uuid> {
    of.iter().find(|(id, _)| *id == node).map(|(_, directory)| *directory)
}
