//! The private calls of mirrors.

use super::audit::private_change;
use super::authorizer::present_user;
use super::context::Context;
use super::private_calls::CallResult;
use common::audit::AuditOutcome;
use common::mirror::{
    MirrorChangeRequest, MirrorCreation, MirrorPromotion, MirrorRejoin, MirrorReport, MirrorRequest,
    MirrorSource,
};
use host::private_call::WithBatches;
use mirror::{LedPositions, LocalChunk, PositionsRequest, RecordsRequest};
use serde_json::{Value, json};

pub(super) fn is_change(request: &MirrorRequest) -> bool {
    !matches!(request, MirrorRequest::Describe | MirrorRequest::Show(_))
}

pub(super) async fn serve(cx: &Context, request: MirrorRequest) -> CallResult<MirrorReport> {
    let change = match &request {
        MirrorRequest::Change { name, order } => {
            audit_details(order).map(|it| private_change(cx, "Mirror", format!("Mirror:{name}"), it).begin())
        }
        _ => None,
    };
    let report = mirror::serve(&cx.node.services.mirrors, request, present_user(&cx.peer)).await;
    if let Some(change) = change {
        // The text of an error can quote the source's credentials.
        change.finish(if report.errors.is_empty() {
            &AuditOutcome::Success
        } else {
            &AuditOutcome::Failure(None)
        });
    }
    Ok(report)
}

/// `None` if only a plan is requested. Of the source's settings, only its address is no secret.
fn audit_details(request: &MirrorChangeRequest) -> Option<Value> {
    Some(match request {
        MirrorChangeRequest::Create(MirrorCreation { source, options, is_failback, confirmed }) => json!({
            "action": if *is_failback { "failback" } else { "create" },
            "source": source.bootstrap(),
            "options": options,
            "discarded_records": (*confirmed)?,
        }),
        MirrorChangeRequest::Set { source, options } => {
            json!({ "action": "set", "source": source.as_ref().map(MirrorSource::bootstrap), "options": options })
        }
        MirrorChangeRequest::Promote(MirrorPromotion { topics, is_failover, is_confirmed: true }) => {
            json!({ "action": if *is_failover { "failover" } else { "promote" }, "topics": topics })
        }
        MirrorChangeRequest::Rejoin(MirrorRejoin { topics, confirmed }) => {
            json!({ "action": "rejoin", "topics": topics, "discarded_records": (*confirmed)? })
        }
        MirrorChangeRequest::Pause => json!({ "action": "pause" }),
        MirrorChangeRequest::Resume => json!({ "action": "resume" }),
        MirrorChangeRequest::Delete => json!({ "action": "delete" }),
        MirrorChangeRequest::Promote(_) | MirrorChangeRequest::PlanSet(_) => return None,
    })
}

pub(super) async fn positions(cx: &Context, request: PositionsRequest) -> CallResult<LedPositions> {
    Ok(mirror::local_positions(&cx.node.services.mirrors, &request.0))
}

pub(super) async fn records(cx: &Context, request: RecordsRequest) -> CallResult<WithBatches<LocalChunk>> {
    let chunk = request.serve(&cx.node.services.broker).await?;
    let batches = chunk.batches.clone();
    Ok(WithBatches(chunk, batches))
}
