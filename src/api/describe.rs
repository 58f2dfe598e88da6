//! DescribeCluster and DescribeTopicPartitions: the metadata for administrators' tools.

use super::authorizer::Resource;
use super::context::{Context, ControllerContext, Node};
use super::fetch::session::TopicKey;
use super::metadata::{broker_ids, cluster_operations, controller, leader_of, offline_replicas, topic_name};
use super::{Api, ApiReply, Handled, private_calls};
use common::types::ErrorCode;
use config::is_coordinator_topic;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::describe_topic_partitions_response::*;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use metadata::MetadataImage;
use metadata::change::Operation;
use metadata::controller::topic_name_error;
use metadata::image::{BrokerRegistration, PartitionImage, TopicImage};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The endpoint types of DescribeCluster (KIP-919).
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;
/// First version of DescribeCluster with an endpoint type; before, a request always means brokers.
const ENDPOINT_TYPE_SINCE: i16 = 1;
/// First version of DescribeCluster with fenced brokers.
const FENCED_SINCE: i16 = 2;
/// The smallest page of DescribeTopicPartitions, in partitions, whatever the request and
/// `max.request.partition.size.limit` say.
const MIN_PAGE: i32 = 1;

impl Api<Node> for DescribeClusterRequest {
    async fn handle(self, cx: Context<Node>) -> Handled<DescribeClusterResponse> {
        if let Some(reply) = private_calls::serve_alone(&self, &cx).await {
            return Ok(reply);
        }
        let described = match &cx.node {
            Node::Broker(_) => describe_brokers(&self, &cx),
            Node::Controller(node) => {
                cx.authorize(Operation::Alter, Resource::Cluster)?;
                describe_controllers(&self, node, cx.version())
            }
        };
        let image = cx.node.metadata.image();
        let operations = cluster_operations(&cx, &image, self.include_cluster_authorized_operations);
        let described = private_calls::serve_beside(&self, &cx, described).await;
        Ok(ApiReply::Now(match described.error_code {
            0 => described.with_cluster_authorized_operations(operations),
            _ => described,
        }))
    }

    fn refuse(code: ErrorCode) -> DescribeClusterResponse {
        DescribeClusterResponse::default().with_error_code(code.code())
    }
}

fn describe_brokers(request: &DescribeClusterRequest, cx: &Context<Node>) -> DescribeClusterResponse {
    if request.endpoint_type != BROKERS && cx.version() >= ENDPOINT_TYPE_SINCE {
        let message = "this listener serves endpoint type 1 (brokers)";
        return wrong_endpoint_type(request.endpoint_type, CONTROLLERS, message);
    }
    let image = cx.node.metadata.image();
    let is_shown = |broker: &&Arc<BrokerRegistration>| !broker.fenced || request.include_fenced_brokers;
    let brokers = image.brokers.iter().filter(is_shown).filter_map(|broker| cluster_broker(cx, broker));
    DescribeClusterResponse::default()
        .with_cluster_id(cluster_id(&image))
        .with_controller_id(BrokerId(controller(&image).0))
        .with_brokers(brokers.collect())
}

fn describe_controllers(
    request: &DescribeClusterRequest,
    node: &ControllerContext,
    version: i16,
) -> DescribeClusterResponse {
    let message = "this listener serves endpoint type 2 (controllers)";
    match request.endpoint_type {
        _ if version < ENDPOINT_TYPE_SINCE => {
            let message = Some(StrBytes::from_static_str(message));
            return DescribeClusterRequest::refuse(ErrorCode::InvalidRequest).with_error_message(message);
        }
        CONTROLLERS => {}
        other => return wrong_endpoint_type(other, BROKERS, message),
    }
    let (controllers, leader) = node.controllers();
    let controllers = controllers.into_values().map(|address| {
        DescribeClusterBroker::default()
            .with_broker_id(BrokerId(address.node.0))
            .with_host(StrBytes::from_string(address.at.host))
            .with_port(address.at.port.into())
    });
    DescribeClusterResponse::default()
        .with_endpoint_type(CONTROLLERS)
        .with_cluster_id(cluster_id(&node.metadata.image()))
        .with_controller_id(BrokerId(leader.0))
        .with_brokers(controllers.collect())
}

/// `other` is the endpoint type that other listeners serve.
fn wrong_endpoint_type(requested: i8, other: i8, message: &'static str) -> DescribeClusterResponse {
    let code = if requested == other {
        ErrorCode::MismatchedEndpointType
    } else {
        ErrorCode::UnsupportedEndpointType
    };
    DescribeClusterRequest::refuse(code).with_error_message(Some(StrBytes::from_static_str(message)))
}

fn cluster_id(image: &MetadataImage) -> StrBytes {
    StrBytes::from_string(image.cluster_id.clone().unwrap_or_default())
}

fn cluster_broker(cx: &Context<Node>, broker: &BrokerRegistration) -> Option<DescribeClusterBroker> {
    let listener = broker.listener(&cx.peer.listener)?;
    Some(
        DescribeClusterBroker::default()
            .with_broker_id(BrokerId(broker.id.0))
            .with_host(StrBytes::from_string(listener.host.clone()))
            .with_port(listener.port.into())
            .with_rack(broker.rack.clone().map(StrBytes::from_string))
            .with_is_fenced(cx.version() >= FENCED_SINCE && broker.fenced),
    )
}

impl Api for DescribeTopicPartitionsRequest {
    /// Returns topics by name, in pages of partitions. The cursor is the first partition of the next page.
    async fn handle(self, cx: Context) -> Handled<DescribeTopicPartitionsResponse> {
        if !is_valid_cursor(&self) {
            return Ok(ApiReply::Now(refused(&self.topics, ErrorCode::InvalidRequest)));
        }
        let image = cx.image();
        let limit = self.response_partition_limit.min(cx.node.config.topics.max_described_partitions);
        let mut page = Page { left: limit.max(MIN_PAGE) as usize, topics: vec![], next: None };
        let start =
            self.cursor.as_ref().map(|cursor| (cursor.topic_name.to_string(), cursor.partition_index));
        let first = start.as_ref().map_or("", |(name, _)| name.as_str());
        for name in requested_names(&self, &cx, &image, first, page.left) {
            let from =
                start.as_ref().filter(|(topic, _)| *topic == name).map_or(0, |(_, partition)| *partition);
            if !page.add(&cx, &image, &name, from) {
                break;
            }
        }
        Ok(ApiReply::Now(
            DescribeTopicPartitionsResponse::default().with_topics(page.topics).with_next_cursor(page.next),
        ))
    }
}

/// The response has no top-level error code: every requested topic carries the error.
fn refused(
    topics: &[describe_topic_partitions_request::TopicRequest],
    code: ErrorCode,
) -> DescribeTopicPartitionsResponse {
    let refuse = |topic: &describe_topic_partitions_request::TopicRequest| {
        DescribeTopicPartitionsResponseTopic::default()
            .with_error_code(code.code())
            .with_name(Some(topic.name.clone()))
    };
    DescribeTopicPartitionsResponse::default().with_topics(topics.iter().map(refuse).collect())
}

/// Whether the cursor, if there is one, can come from an earlier page of the same request.
fn is_valid_cursor(request: &DescribeTopicPartitionsRequest) -> bool {
    let Some(cursor) = &request.cursor else { return true };
    let is_requested =
        request.topics.is_empty() || request.topics.iter().any(|topic| topic.name == cursor.topic_name);
    is_requested && cursor.partition_index >= 0
}

/// The requested names (all topics, if none) in order, from `first` on. They are enough for a page of `partitions`.
fn requested_names(
    request: &DescribeTopicPartitionsRequest,
    cx: &Context,
    image: &MetadataImage,
    first: &str,
    partitions: usize,
) -> Vec<String> {
    if request.topics.is_empty() {
        // The first topic may have no partitions left, and the last one is that of the cursor.
        return cx
            .topics(image, first, Operation::Describe)
            .take(partitions + 2)
            .map(|topic| topic.name.clone())
            .collect();
    }
    let names: BTreeSet<String> = request.topics.iter().map(|topic| topic.name.to_string()).collect();
    names.into_iter().filter(|name| name.as_str() >= first).collect()
}

/// The response while it is being filled.
struct Page {
    /// Partitions that still fit.
    left: usize,
    topics: Vec<DescribeTopicPartitionsResponseTopic>,
    next: Option<Cursor>,
}

impl Page {
    /// Adds a topic's partitions from `from` on. Returns false once the page is full and the cursor is set.
    fn add(&mut self, cx: &Context, image: &MetadataImage, name: &str, from: i32) -> bool {
        if self.left == 0 {
            self.next = Some(cursor(name, from));
            return false;
        }
        let response = DescribeTopicPartitionsResponseTopic::default()
            .with_name(Some(topic_name(name)))
            .with_is_internal(is_coordinator_topic(name));
        let found = cx.topic(image, &TopicKey::Name(topic_name(name)), Operation::Describe);
        if let Err(code @ ErrorCode::TopicAuthorizationFailed) = found {
            self.topics.push(response.with_error_code(code.code()).with_is_internal(false));
            return true;
        }
        let operations = cx.authorized_operations(image, true, Resource::Topic(name));
        let response = response.with_topic_authorized_operations(operations);
        match found {
            Err(code) => self.topics.push(response.with_error_code(lookup_error(name, code).code())),
            Ok(topic) => {
                let shown = self.partitions(image, topic, from);
                self.topics.push(response.with_topic_id(topic.id).with_partitions(shown));
            }
        }
        self.next.is_none()
    }

    fn partitions(
        &mut self,
        image: &MetadataImage,
        topic: &TopicImage,
        from: i32,
    ) -> Vec<DescribeTopicPartitionsResponsePartition> {
        let left = topic.partitions().skip(from.max(0) as usize);
        let shown: Vec<_> =
            left.take(self.left).map(|partition| partition_response(image, partition)).collect();
        self.left -= shown.len();
        let next = from.max(0) + shown.len() as i32;
        if next < topic.partition_count() {
            self.next = Some(cursor(&topic.name, next));
        }
        shown
    }
}

fn lookup_error(name: &str, code: ErrorCode) -> ErrorCode {
    if topic_name_error(name).is_none() { code } else { ErrorCode::InvalidTopicException }
}

fn cursor(name: &str, partition: i32) -> Cursor {
    Cursor::default().with_topic_name(topic_name(name)).with_partition_index(partition)
}

fn partition_response(
    image: &MetadataImage,
    partition: &PartitionImage,
) -> DescribeTopicPartitionsResponsePartition {
    let (leader, error) = leader_of(image, partition);
    let last_known = partition.last_known_leader.filter(|_| partition.leader.is_none());
    DescribeTopicPartitionsResponsePartition::default()
        .with_error_code(error)
        .with_partition_index(partition.index)
        .with_leader_id(leader)
        .with_leader_epoch(partition.leader_epoch.0)
        .with_replica_nodes(broker_ids(partition.replica_brokers()))
        .with_isr_nodes(broker_ids(partition.isr.iter().copied()))
        .with_eligible_leader_replicas(Some(broker_ids(partition.elr.iter().copied())))
        .with_last_known_elr(Some(broker_ids(last_known.into_iter())))
        .with_offline_replicas(broker_ids(offline_replicas(image, partition)))
}
