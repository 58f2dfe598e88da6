//! Mirrors: DescribeCluster with the field [`tagged::MIRROR`], or with a request of another broker.

use super::authorizer::Resource;
use super::configs::requester;
use super::context::{Context, Node};
use crate::services::leaders::leader_calls::{from_json, to_json};
use crate::services::mirror;
use bytes::Bytes;
use common::mirror::MirrorRequest;
use common::types::ErrorCode;
use metadata::change::Operation;
use transport::wire::tagged;

pub(super) async fn serve(cx: Context<Node>, tag: i32, field: &[u8]) -> Result<Bytes, ErrorCode> {
    let Node::Broker(node) = &cx.node else { return Err(ErrorCode::MismatchedEndpointType) };
    if tag == tagged::MIRROR_POSITIONS {
        cx.authorize(Operation::ClusterAction, Resource::Cluster)?;
        return Ok(to_json(mirror::local_positions(&node.services, &from_json(field)?)));
    }
    if tag == tagged::MIRROR_RECORDS {
        cx.authorize(Operation::ClusterAction, Resource::Cluster)?;
        return mirror::serve_records(&node.services, field).await;
    }
    cx.authorize(Operation::Describe, Resource::Cluster)?;
    let request = from_json(field)?;
    if !matches!(request, MirrorRequest::Describe | MirrorRequest::Show(_)) {
        cx.authorize(Operation::Alter, Resource::Cluster)?;
    }
    Ok(to_json(mirror::serve(&node.services, request, requester(&cx)).await))
}
