//! The schema registry over Kafka connections: DescribeCluster with the field [`tagged::SCHEMA_REQUEST`]
//! or a later one.

use super::authorizer::Resource;
use super::configs::requester;
use super::context::{Context, Node};
use crate::services::leaders::leader_calls::{from_json, to_json};
use bytes::Bytes;
use common::types::ErrorCode;
use metadata::change::Operation;
use transport::wire::tagged;

pub(super) async fn serve(cx: Context<Node>, tag: i32, field: &[u8]) -> Result<Bytes, ErrorCode> {
    let Node::Broker(node) = &cx.node else { return Err(ErrorCode::MismatchedEndpointType) };
    let registry = &node.services.schemas;
    if tag == tagged::SCHEMA_REQUEST {
        return Ok(to_json(registry.serve((from_json(field)?, requester(&cx))).await));
    }
    cx.authorize(Operation::ClusterAction, Resource::Cluster)?;
    match tag {
        tagged::SCHEMA_CHANGE => registry.write(&from_json(field)?).await.map(to_json),
        _ => Ok(registry.read_log(from_json(field)?).await?.encode()),
    }
}
