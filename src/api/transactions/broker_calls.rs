//! Requests of other brokers: DescribeCluster with the field [`tagged::TRANSACTION`].

use crate::api::authorizer::Resource;
use crate::api::context::{Context, Node};
use crate::api::{ApiReply, Handled};
use crate::services::leaders::leader_calls::from_json;
use crate::services::transactions::transaction_calls::TransactionCall;
use common::types::ErrorCode;
use kafka_protocol::messages::DescribeClusterResponse;
use metadata::change::Operation;
use transport::wire::tagged;

/// The connection's next requests are served meanwhile, so that their syncs overlap.
pub async fn serve(cx: Context<Node>, field: &[u8]) -> Handled<DescribeClusterResponse> {
    cx.authorize(Operation::ClusterAction, Resource::Cluster)?;
    let Node::Broker(node) = cx.node else { return Err(ErrorCode::MismatchedEndpointType) };
    let call: TransactionCall = from_json(field)?;
    Ok(ApiReply::of(async move {
        let response = DescribeClusterResponse::default();
        match call.serve(&node.services).await {
            Ok(answer) => response.with_unknown_tagged_field(tagged::TRANSACTION, answer),
            Err(code) => response.with_error_code(code.code()),
        }
    })
    .await)
}
