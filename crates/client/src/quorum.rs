//! The voters of the metadata log.

use super::acls::AclOperation;
use super::cluster::{ClusterClient, Destination};
use super::error::ClientError;
use kafka_protocol::messages::add_raft_voter_request::Listener;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::describe_quorum_response::{Node, ReplicaState};
use kafka_protocol::messages::{
    AddRaftVoterRequest, DescribeQuorumRequest, RemoveRaftVoterRequest, TopicName,
};
use transport::wire::text;
use uuid::Uuid;

const METADATA_TOPIC: &str = "__cluster_metadata";
const TIMEOUT_MS: i32 = 30_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedQuorum {
    pub leader: i32,
    pub epoch: i32,
    pub high_watermark: i64,
    pub voters: Vec<QuorumMember>,
    pub observers: Vec<QuorumMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumMember {
    pub node: i32,
    pub directory: Uuid,
    pub log_end: i64,
    /// Milliseconds since the epoch, or -1.
    pub last_fetch: i64,
    /// Milliseconds since the epoch, or -1.
    pub last_caught_up: i64,
    /// `NAME://host:port`
    pub endpoints: Vec<String>,
}

/// A controller listener: its name, host and port.
pub type ControllerListener = (String, String, u16);

impl ClusterClient {
    pub async fn quorum(&mut self) -> Result<DescribedQuorum, ClientError> {
        self.require_on_cluster(Destination::Any, AclOperation::Describe).await?;
        let topic = TopicData::default()
            .with_topic_name(TopicName(text(METADATA_TOPIC)))
            .with_partitions(vec![PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let response = self.call(Destination::Any, i16::MAX, &request).await?;
        ClientError::check("the quorum", response.error_code, response.error_message.as_deref())?;
        let found = response.topics.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default();
        ClientError::check("the quorum", found.error_code, found.error_message.as_deref())?;
        let member = |replica| QuorumMember::of(replica, &response.nodes);
        Ok(DescribedQuorum {
            leader: found.leader_id.0,
            epoch: found.leader_epoch,
            high_watermark: found.high_watermark,
            voters: found.current_voters.iter().map(member).collect(),
            observers: found.observers.iter().map(member).collect(),
        })
    }

    /// Gives a controller a vote. It must follow the quorum as an observer.
    pub async fn add_voter(
        &mut self,
        node: i32,
        directory: Uuid,
        listeners: &[ControllerListener],
    ) -> Result<(), ClientError> {
        let listener = |(name, host, port): &ControllerListener| {
            Listener::default().with_name(text(name)).with_host(text(host)).with_port(*port)
        };
        let request = AddRaftVoterRequest::default()
            .with_cluster_id(Some(text(&self.cluster_id)))
            .with_timeout_ms(TIMEOUT_MS)
            .with_voter_id(node)
            .with_voter_directory_id(directory)
            .with_listeners(listeners.iter().map(listener).collect());
        let response = self.call(Destination::Any, i16::MAX, &request).await?;
        let subject = format!("controller {node}");
        ClientError::check(&subject, response.error_code, response.error_message.as_deref())
    }

    pub async fn remove_voter(&mut self, node: i32, directory: Uuid) -> Result<(), ClientError> {
        let request = RemoveRaftVoterRequest::default()
            .with_cluster_id(Some(text(&self.cluster_id)))
            .with_voter_id(node)
            .with_voter_directory_id(directory);
        let response = self.call(Destination::Any, i16::MAX, &request).await?;
        let subject = format!("controller {node}");
        ClientError::check(&subject, response.error_code, response.error_message.as_deref())
    }
}

impl QuorumMember {
    fn of(replica: &ReplicaState, nodes: &[Node]) -> QuorumMember {
        let node = nodes.iter().find(|node| node.node_id == replica.replica_id);
        let listeners = node.iter().flat_map(|node| &node.listeners);
        let endpoints =
            listeners.map(|listener| format!("{}://{}:{}", listener.name, listener.host, listener.port));
        QuorumMember {
            node: replica.replica_id.0,
            directory: replica.replica_directory_id,
            log_end: replica.log_end_offset,
            last_fetch: replica.last_fetch_timestamp,
            last_caught_up: replica.last_caught_up_timestamp,
            endpoints: endpoints.collect(),
        }
    }
}
