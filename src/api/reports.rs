//! The private calls for a node's id and for its reports.

use super::authorizer::Resource;
use super::context::{Context, FILTERED_LOG, Node};
use super::private_calls::{CallError, CallResult};
use super::problems;
use bytes::Bytes;
use common::seam;
use host::private_call::{Encoded, Payload};
use metadata::change::Operation;
use serde_json::json;
use transport::sasl::DelegationTokenKey;
use transport::wire::tagged;

pub struct NodeIdRequest;

/// For example [`tagged::PROBLEMS`].
pub struct ReportName(String);

impl Payload for NodeIdRequest {
    fn to_field(&self) -> Bytes {
        Bytes::new()
    }

    fn from_field(_: Bytes) -> Option<NodeIdRequest> {
        Some(NodeIdRequest)
    }
}

impl Payload for ReportName {
    fn to_field(&self) -> Bytes {
        self.0.clone().into()
    }

    fn from_field(field: Bytes) -> Option<ReportName> {
        Some(ReportName(String::from_utf8_lossy(&field).into_owned()))
    }
}

pub(super) async fn node_id(cx: &Context<Node>, _: NodeIdRequest) -> CallResult<Encoded> {
    Ok(Encoded(tagged::encode_numbers([i64::from(cx.node.config.node_id.0)])))
}

pub(super) async fn report(cx: &Context<Node>, ReportName(name): ReportName) -> CallResult<Encoded> {
    let text = match &*name {
        tagged::PROBLEMS => Some(problems::report(cx)),
        tagged::CONTROLLER_PROBLEMS => Some(problems::controller_report(cx).await),
        tagged::SILENT_MAJORITY => Some(json!(cx.node.quorum.silent_majority().await).to_string()),
        tagged::DAMAGE => Some(problems::damage_report(cx)),
        // With a fingerprint, a client could test guesses of the key.
        tagged::TOKEN_KEY => {
            is_admin(cx).then(|| cx.node.token_key.as_deref().map(fingerprint).unwrap_or_default())
        }
        tagged::LOG if !is_admin(cx) => process_report(cx, FILTERED_LOG.to_owned()).await,
        _ => process_report(cx, name).await,
    };
    text.map(|text| Encoded(text.into())).ok_or(CallError::Unknown)
}

/// A user who may alter the cluster can grant itself any other permission.
fn is_admin(cx: &Context<Node>) -> bool {
    cx.may(&cx.node.metadata.image(), Operation::Alter, Resource::Cluster)
}

/// Nodes of all releases must compute the same one. No token id contains a space, so it reveals no password.
fn fingerprint(key: &DelegationTokenKey) -> String {
    hex::encode(&key.hmac("drave key fingerprint")[..4])
}

async fn process_report(cx: &Context<Node>, name: String) -> Option<String> {
    let reports = cx.node.reports.clone();
    seam::run_blocking(move || reports.get()?(&name)).await
}
