//! AddRaftVoter, RemoveRaftVoter and UnregisterController: change the members of the metadata quorum (KIP-853).

use super::authorizer::Resource;
use super::context::{Context, ControllerContext, Node};
use super::reply::message;
use super::{Api, ApiReply, Handled};
use common::types::{BrokerId, ErrorCode, Uuid, millis};
use kafka_protocol::protocol::StrBytes;
use metadata::change::Operation;
use peer::{QuorumError, ReplicaKey};
use std::time::Duration;
use transport::messages::*;

/// How long before the client's own timeout it gets the reason for a failure.
const RESPONSE_MARGIN: Duration = Duration::from_secs(2);

impl Api<Node> for AddRaftVoterRequest {
    async fn handle(self, cx: Context<Node>) -> Handled<AddRaftVoterResponse> {
        cx.authorize(Operation::Alter, Resource::Cluster)?;
        Ok(ApiReply::Now(match add_voter(self, &cx.node).await {
            Ok(()) => AddRaftVoterResponse::default(),
            Err(refusal) => Self::refuse(refusal.code).with_error_message(message(refusal.why)),
        }))
    }

    fn refuse(code: ErrorCode) -> AddRaftVoterResponse {
        AddRaftVoterResponse::default().with_error_code(code.code())
    }
}

/// Ignores the requested addresses: the new voter registered its own when it joined. At least one listener must have
/// the name of a controller listener of this cluster. Returns once the new voters are committed, also if the client
/// would be content with less.
async fn add_voter(request: AddRaftVoterRequest, node: &ControllerContext) -> Result<(), QuorumError> {
    let voter = voter(node, &request.cluster_id, BrokerId(request.voter_id), request.voter_directory_id)?;
    let names = &node.config.controller_listener_names;
    let is_known =
        |name: &str| names.is_empty() || names.iter().any(|known| known.eq_ignore_ascii_case(name));
    if !request.listeners.iter().any(|listener| is_known(&listener.name)) {
        let why = format!("specify a controller listener: {}", names.join(", "));
        return Err(QuorumError { code: ErrorCode::InvalidRequest, why });
    }
    let limit = millis(request.timeout_ms);
    let limit = limit - RESPONSE_MARGIN.min(limit / 2);
    node.quorum.add_voter(voter, limit).await
}

impl Api<Node> for RemoveRaftVoterRequest {
    async fn handle(self, cx: Context<Node>) -> Handled<RemoveRaftVoterResponse> {
        cx.authorize(Operation::Alter, Resource::Cluster)?;
        let removed = async {
            let voter = voter(&cx.node, &self.cluster_id, BrokerId(self.voter_id), self.voter_directory_id)?;
            cx.node.quorum.remove_voter(voter).await
        };
        Ok(ApiReply::Now(match removed.await {
            Ok(()) => RemoveRaftVoterResponse::default(),
            Err(refusal) => Self::refuse(refusal.code).with_error_message(message(refusal.why)),
        }))
    }

    fn refuse(code: ErrorCode) -> RemoveRaftVoterResponse {
        RemoveRaftVoterResponse::default().with_error_code(code.code())
    }
}

impl Api<Node> for UnregisterControllerRequest {
    async fn handle(self, cx: Context<Node>) -> Handled<UnregisterControllerResponse> {
        cx.authorize(Operation::Alter, Resource::Cluster)?;
        let unregistered = cx.node.quorum.unregister_controller(BrokerId(self.controller_id)).await;
        Ok(ApiReply::Now(match unregistered {
            Ok(()) => UnregisterControllerResponse::default().with_error_message(None),
            Err(refusal) => Self::refuse(refusal.code).with_error_message(message(refusal.why)),
        }))
    }

    fn refuse(code: ErrorCode) -> UnregisterControllerResponse {
        UnregisterControllerResponse::default().with_error_code(code.code()).with_error_message(None)
    }
}

/// The requested voter, if the request is for this cluster.
fn voter(
    node: &ControllerContext,
    requested_cluster: &Option<StrBytes>,
    id: BrokerId,
    directory: Uuid,
) -> Result<ReplicaKey, QuorumError> {
    let cluster = node.metadata.image().cluster_id.clone().unwrap_or_default();
    if let Some(other) = requested_cluster.as_ref().filter(|requested| requested.as_str() != cluster) {
        let why = format!("this is cluster {cluster}, not {}", other.as_str());
        return Err(QuorumError { code: ErrorCode::InconsistentClusterId, why });
    }
    if id.known().is_none() || directory.is_nil() {
        let why = "a voter requires a node id and a metadata directory id".into();
        return Err(QuorumError { code: ErrorCode::InvalidRequest, why });
    }
    Ok(ReplicaKey { node: id, directory })
}
