//! The private calls of automatic balancing.

use super::audit::private_change;
use super::authorizer::Resource;
use super::context::Context;
use super::private_calls::{CallError, CallResult};
use crate::services::balancer::{self, BrokerLoad, LoadRequest};
use common::audit::AuditOutcome;
use common::types::ErrorCode;
use metadata::controller::SteerBalancer;
use placement::report::{BalancerReport, BalancerRequest};
use serde_json::json;

pub(super) async fn serve(cx: &Context, request: Option<BalancerRequest>) -> CallResult<BalancerReport> {
    if let Some(request) = request {
        let (action, resource) = match request {
            BalancerRequest::Pause => ("pause", Resource::Cluster.to_string()),
            BalancerRequest::Resume => ("resume", Resource::Cluster.to_string()),
            BalancerRequest::Cancel => ("cancel", Resource::Cluster.to_string()),
            BalancerRequest::Drain(id) => ("drain", format!("Node:{id}")),
            BalancerRequest::Undrain(id) => ("undrain", format!("Node:{id}")),
        };
        let change = private_change(cx, "Balancer", resource, json!({ "action": action })).begin();
        let outcome = cx.node.metadata.submit(SteerBalancer(request)).await;
        change.finish(&AuditOutcome::of_result(&outcome));
        outcome.map_err(explain)?;
    }
    Ok(balancer::report(&cx.node.services))
}

pub(super) async fn measure(cx: &Context, request: LoadRequest) -> CallResult<BrokerLoad> {
    Ok(BrokerLoad::measure(&cx.node.services, &cx.node.dirs, &request))
}

fn explain(code: ErrorCode) -> CallError {
    if code == ErrorCode::BrokerIdNotRegistered {
        return CallError::Failed(code, Some("only a broker can be drained: see drave node list".into()));
    }
    code.into()
}
