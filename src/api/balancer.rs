//! Automatic balancing: DescribeCluster with the field [`tagged::BALANCER`] or [`tagged::BROKER_LOAD`].

use super::authorizer::Resource;
use super::context::{Context, Node};
use crate::services::balancer::{self, BrokerLoad};
use crate::services::leaders::leader_calls::{from_json, to_json};
use bytes::Bytes;
use common::types::ErrorCode;
use metadata::change::Operation;
use metadata::controller::SteerBalancer;
use transport::wire::tagged;

pub(super) async fn serve(cx: Context<Node>, tag: i32, field: &[u8]) -> Result<Bytes, ErrorCode> {
    let Node::Broker(node) = &cx.node else { return Err(ErrorCode::MismatchedEndpointType) };
    if tag == tagged::BROKER_LOAD {
        cx.authorize(Operation::ClusterAction, Resource::Cluster)?;
        return Ok(to_json(BrokerLoad::measure(&node.services, &node.dirs, &from_json(field)?)));
    }
    // The same permissions as for listing and altering reassignments.
    cx.authorize(Operation::Describe, Resource::Cluster)?;
    if let Some(request) = from_json(field)? {
        cx.authorize(Operation::Alter, Resource::Cluster)?;
        node.metadata.submit(SteerBalancer(request)).await?;
        tracing::info!(?request, principal = %cx.peer.principal(), "the balancer has received a request");
    }
    Ok(to_json(balancer::report(&node.services)))
}

pub(super) fn explain(code: ErrorCode) -> Option<&'static str> {
    match code {
        ErrorCode::ClusterAuthorizationFailed => Some(
            "this requires the Describe permission on the cluster, and changes require the Alter permission",
        ),
        ErrorCode::UnsupportedVersion => Some(
            "the balancer requires drave.version 6: once all nodes run this release, run drave feature upgrade",
        ),
        ErrorCode::BrokerIdNotRegistered => Some("only a broker can be drained: see drave node list"),
        _ => None,
    }
}
