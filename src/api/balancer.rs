//! The private calls of automatic balancing.

use super::context::Context;
use super::private_calls::{CallError, CallResult};
use crate::services::balancer::{self, BrokerLoad, LoadRequest};
use common::types::ErrorCode;
use metadata::controller::SteerBalancer;
use placement::report::{BalancerReport, BalancerRequest};

pub(super) async fn serve(cx: &Context, request: Option<BalancerRequest>) -> CallResult<BalancerReport> {
    if let Some(request) = request {
        cx.node.metadata.submit(SteerBalancer(request)).await.map_err(explain)?;
        tracing::info!(?request, principal = %cx.peer.principal(), "the balancer has received a request");
    }
    Ok(balancer::report(&cx.node.services))
}

pub(super) async fn measure(cx: &Context, request: LoadRequest) -> CallResult<BrokerLoad> {
    Ok(BrokerLoad::measure(&cx.node.services, &cx.node.dirs, &request))
}

fn explain(code: ErrorCode) -> CallError {
    let message = match code {
        ErrorCode::UnsupportedVersion => Some(
            "the balancer requires drave.version 6: once all nodes run this release, run drave feature upgrade",
        ),
        ErrorCode::BrokerIdNotRegistered => Some("only a broker can be drained: see drave node list"),
        _ => None,
    };
    CallError::Failed(code, message.map(str::to_owned))
}
