//! FindCoordinator: the broker that coordinates a group, a transactional id or a share partition.

use crate::api::authorizer::Resource;
use crate::api::context::{BrokerContext, Context};
use crate::api::metadata::leaders_elected;
use crate::api::redirection::{REDIRECTED, is_redirected};
use crate::api::request_merge::first_of_each;
use crate::api::{Api, ApiReply, Handled, auto_create};
use common::types::{ErrorCode, SharePartitionKey};
use host::metadata_wait::catch_up;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{BrokerId, FindCoordinatorRequest, FindCoordinatorResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::change::Operation;
use metadata::controller::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use metadata::features;
use std::time::Duration;
use tokio::time::timeout;
use transport::wire::text;

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;
/// First version with several keys in a request.
const BATCH_SINCE: i16 = 4;
/// First version with coordinators of share partitions (KIP-932).
const SHARE_SINCE: i16 = 6;
/// How long a request waits until its coordinator knows of its election and has loaded the group.
const LOAD_TIMEOUT: Duration = Duration::from_secs(1);

struct CoordinatorAddress {
    node: BrokerId,
    host: StrBytes,
    port: i32,
}

struct LookupError {
    code: ErrorCode,
    message: &'static str,
}

impl Api for FindCoordinatorRequest {
    async fn handle(self, cx: Context) -> Handled<FindCoordinatorResponse> {
        if let Ok(topic) = topic_of(&cx, self.key_type)
            && may_create(&cx, topic)
        {
            auto_create::internal(&cx, topic).await;
            let topic = MetadataRequestTopic::default().with_name(Some(TopicName(text(topic))));
            leaders_elected(&cx, Some(&[topic])).await;
        }
        let response = answer(&cx, self);
        let mut codes = response.coordinators.iter().map(|it| it.error_code).chain([response.error_code]);
        if is_redirected(&cx) && codes.any(|code| code == ErrorCode::CoordinatorNotAvailable.code()) {
            return Ok(ApiReply::Last(response, REDIRECTED));
        }
        Ok(ApiReply::Now(response))
    }

    fn refuse(code: ErrorCode) -> FindCoordinatorResponse {
        FindCoordinatorResponse::default()
            .with_error_code(code.code())
            .with_node_id(BrokerId(-1))
            .with_port(-1)
    }
}

fn answer(cx: &Context, request: FindCoordinatorRequest) -> FindCoordinatorResponse {
    let response = FindCoordinatorResponse::default();
    if cx.version() >= BATCH_SINCE {
        let keys = first_of_each(request.coordinator_keys, StrBytes::clone);
        let coordinators = keys.iter().map(|key| coordinator(key, find(cx, request.key_type, key)));
        return response.with_coordinators(coordinators.collect());
    }
    match find(cx, request.key_type, &request.key) {
        Ok(found) => response.with_node_id(found.node).with_host(found.host).with_port(found.port),
        Err(error) => {
            FindCoordinatorRequest::refuse(error.code).with_error_message(Some(text(error.message)))
        }
    }
}

fn coordinator(key: &StrBytes, outcome: Result<CoordinatorAddress, LookupError>) -> Coordinator {
    let response = Coordinator::default().with_key(key.clone());
    match outcome {
        Ok(found) => response.with_node_id(found.node).with_host(found.host).with_port(found.port),
        Err(error) => response
            .with_node_id(BrokerId(-1))
            .with_port(-1)
            .with_error_code(error.code.code())
            .with_error_message(Some(text(error.message))),
    }
}

fn find(cx: &Context, key_type: i8, key: &StrBytes) -> Result<CoordinatorAddress, LookupError> {
    let topic = topic_of(cx, key_type)?;
    let (operation, resource) = match topic {
        TRANSACTIONS_TOPIC => (Operation::Describe, Resource::TransactionalId(key)),
        SHARE_STATE_TOPIC => (Operation::ClusterAction, Resource::Cluster),
        _ => (Operation::Describe, Resource::Group(key)),
    };
    let permitted = cx.authorize(operation, resource);
    permitted.map_err(|code| LookupError {
        code,
        message: "the client is not authorized to look up this coordinator",
    })?;
    if topic == SHARE_STATE_TOPIC && SharePartitionKey::parse(key).is_none() {
        let message = "a share partition key must have the form group:topic id:partition";
        return Err(LookupError { code: ErrorCode::InvalidRequest, message });
    }
    let message = match topic {
        TRANSACTIONS_TOPIC => "the __transaction_state partition for this transactional id has no leader",
        SHARE_STATE_TOPIC => "the __share_group_state partition for this share partition has no leader",
        _ => "the __consumer_offsets partition for this group has no leader",
    };
    let code = ErrorCode::CoordinatorNotAvailable;
    address(cx, topic, key).ok_or(LookupError { code, message })
}

/// Whether the request of this client may create the topic. Only other nodes look for share coordinators.
fn may_create(cx: &Context, topic: &str) -> bool {
    topic != SHARE_STATE_TOPIC || cx.may(&cx.image(), Operation::ClusterAction, Resource::Cluster)
}

/// The topic in which coordinators of this type keep their state.
fn topic_of(cx: &Context, key_type: i8) -> Result<&'static str, LookupError> {
    let error = |code, message| Err(LookupError { code, message });
    match key_type {
        GROUP => Ok(OFFSETS_TOPIC),
        TRANSACTION if features::has_transactions(&cx.image()) => Ok(TRANSACTIONS_TOPIC),
        TRANSACTION => error(
            ErrorCode::TransactionalIdAuthorizationFailed,
            "transactions are disabled until transaction.version is upgraded",
        ),
        SHARE if cx.version() >= SHARE_SINCE && features::has_share_groups(&cx.image()) => {
            Ok(SHARE_STATE_TOPIC)
        }
        _ => error(ErrorCode::InvalidRequest, "this coordinator type is not supported"),
    }
}

fn address(cx: &Context, topic: &str, key: &str) -> Option<CoordinatorAddress> {
    let image = cx.image();
    let coordinator = image.topics.coordinator_of(topic, key)?;
    if coordinator == cx.node.id && is_redirected(cx) {
        return None;
    }
    let leader = image.brokers.get(coordinator).filter(|leader| !leader.fenced)?;
    let listener = leader.listener(&cx.peer.listener)?;
    let host = text(listener.host.clone());
    let port = listener.port.into();
    Some(CoordinatorAddress { node: BrokerId(leader.id.0), host, port })
}

/// If this broker coordinates the group, waits until it has loaded it. The client may know the new coordinator from
/// another broker before this one does, and a refused client retries only after seconds.
pub(super) async fn loaded(cx: &Context, group: &str) {
    let loaded = async {
        if cx.image().topics.by_name(OFFSETS_TOPIC).is_none() {
            // If this fails, so does the request.
            let _ = catch_up(&cx.node.metadata).await;
        }
        loaded_if_elected(&cx.node, group).await;
    };
    // After the timeout the request gets the error of a coordinator that is still loading.
    let _ = timeout(LOAD_TIMEOUT, loaded).await;
}

/// Like [`loaded`], without asking the controller. FindCoordinator names this broker before it has taken its role.
pub(super) async fn loaded_if_elected(node: &BrokerContext, group: &str) {
    if node.metadata.image().topics.coordinator_of(OFFSETS_TOPIC, group) == Some(node.id) {
        node.services.groups.wait_until_loaded(group, LOAD_TIMEOUT).await;
    }
}
