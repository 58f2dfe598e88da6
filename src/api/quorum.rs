//! DescribeQuorum: the voters and observers of the metadata quorum, and their log end offsets.

use super::authorizer::Resource;
use super::context::{Context, ControllerContext, Node};
use super::{Api, ApiReply, Handled};
use common::types::ErrorCode;
use kafka_protocol::messages::describe_quorum_request::TopicData as RequestedTopic;
use kafka_protocol::messages::describe_quorum_response::{
    self, Listener, PartitionData, ReplicaState, TopicData,
};
use kafka_protocol::messages::{BrokerId, DescribeQuorumRequest, DescribeQuorumResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::change::Operation;
use peer::{QuorumDescription, QuorumReplica};

/// Kafka's name for the metadata log, which has one partition.
const METADATA_TOPIC: &str = "__cluster_metadata";
/// First version with directory ids and the voters' endpoints.
const DIRECTORIES_SINCE: i16 = 2;

impl Api<Node> for DescribeQuorumRequest {
    async fn handle(self, cx: Context<Node>) -> Handled<DescribeQuorumResponse> {
        cx.authorize(Operation::Describe, Resource::Cluster)?;
        let is_metadata = |topic: &RequestedTopic| {
            let partitions = topic.partitions.iter().map(|partition| partition.partition_index);
            topic.topic_name.as_str() == METADATA_TOPIC && partitions.eq([0])
        };
        if self.topics.len() != 1 || !self.topics.iter().all(is_metadata) {
            return Ok(ApiReply::Now(unknown_topics(cx.version(), self.topics)));
        }
        Ok(ApiReply::Now(match cx.node.quorum.describe().await {
            Ok(quorum) => quorum_response(&cx.node, cx.version(), quorum),
            Err(refusal) => Self::refuse(refusal.code),
        }))
    }

    fn refuse(code: ErrorCode) -> DescribeQuorumResponse {
        DescribeQuorumResponse::default().with_error_code(code.code())
    }
}

/// Other topics exist, but no quorum leads them.
fn unknown_topics(version: i16, topics: Vec<RequestedTopic>) -> DescribeQuorumResponse {
    let code = ErrorCode::UnknownTopicOrPartition;
    let message = (version >= DIRECTORIES_SINCE).then(|| StrBytes::from_string(code.to_string()));
    let topics = topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            PartitionData::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(code.code())
                .with_error_message(message.clone())
        });
        TopicData::default().with_topic_name(topic.topic_name).with_partitions(partitions.collect())
    });
    DescribeQuorumResponse::default().with_topics(topics.collect())
}

fn quorum_response(
    node: &ControllerContext,
    version: i16,
    quorum: QuorumDescription,
) -> DescribeQuorumResponse {
    let states =
        |replicas: &[QuorumReplica]| replicas.iter().map(|replica| replica_state(version, replica)).collect();
    let partition = PartitionData::default()
        .with_leader_id(BrokerId(quorum.leader.0))
        .with_leader_epoch(quorum.epoch)
        .with_high_watermark(quorum.high_watermark)
        .with_current_voters(states(&quorum.voters))
        .with_observers(states(&quorum.observers));
    let name = TopicName(StrBytes::from_static_str(METADATA_TOPIC));
    let topic = TopicData::default().with_topic_name(name).with_partitions(vec![partition]);
    let response = DescribeQuorumResponse::default().with_topics(vec![topic]);
    if version < DIRECTORIES_SINCE {
        return response;
    }
    response.with_nodes(voter_nodes(node, &quorum.voters))
}

fn replica_state(version: i16, replica: &QuorumReplica) -> ReplicaState {
    let state = ReplicaState::default()
        .with_replica_id(BrokerId(replica.node.0))
        .with_log_end_offset(replica.log_end)
        .with_last_fetch_timestamp(replica.last_fetch)
        .with_last_caught_up_timestamp(replica.last_caught_up);
    if version >= DIRECTORIES_SINCE { state.with_replica_directory_id(replica.directory) } else { state }
}

/// The voters' endpoints. A node that votes with two directories is listed once.
fn voter_nodes(node: &ControllerContext, voters: &[QuorumReplica]) -> Vec<describe_quorum_response::Node> {
    let mut nodes: Vec<describe_quorum_response::Node> = vec![];
    let name = node.controller_listener();
    for voter in voters {
        let listener = Listener::default()
            .with_name(StrBytes::from_string(name.to_owned()))
            .with_host(StrBytes::from_string(voter.host.clone()))
            .with_port(voter.port);
        if nodes.iter().all(|node| node.node_id.0 != voter.node.0) {
            let node = describe_quorum_response::Node::default().with_node_id(BrokerId(voter.node.0));
            nodes.push(node.with_listeners(vec![listener]));
        }
    }
    nodes
}
