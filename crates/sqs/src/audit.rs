//! The audit events that name a request's action. Those of its Kafka requests, which can be on other brokers, have the
//! new settings and the missing permissions.

use crate::call::{SqsCall, SqsReply};
use crate::error::SqsCode;
use crate::fan_out::may_name_group;
use crate::queue::{name_in, name_in_url};
use crate::request::{SqsAction, SqsRequest};
use common::audit::{AuditEvent, AuditKind, AuditOutcome};
use serde_json::json;
use std::sync::atomic::Ordering;

/// Records a change, or a denial that only a leader or the controller has found. Any user can repeat a request that
/// fails or has no effect, so repeats are counted.
pub fn record(call: &SqsCall<'_>, resource: Option<(&str, &str)>, reply: &SqsReply) {
    let code = reply.as_ref().err().map(|error| error.code);
    let kind = match code {
        Some(SqsCode::AccessDenied) if call.has_logged_denial.load(Ordering::Relaxed) => return,
        Some(SqsCode::AccessDenied) => AuditKind::Denied,
        _ if call.action.is_change() => AuditKind::RoutineChange,
        _ => return,
    };
    // The message of an error can quote the request.
    let outcome = match code {
        None => AuditOutcome::Success,
        Some(SqsCode::ServiceUnavailable) => AuditOutcome::Unknown,
        Some(code) => AuditOutcome::failure(format_args!("{code:?}")),
    };
    let resource = resource.map(|(kind, name)| format!("{kind}:{name}"));
    let (client, details) =
        (call.user().audited(call.origin).into(), json!({ "action": call.action.name() }));
    AuditEvent { kind, client, request: "Sqs".into(), resource, details }.record(&outcome);
}

/// The kind and the name of the queue in a request, before the request changes it.
pub fn resource<'a>(call: &SqsCall<'_>, request: &'a SqsRequest) -> Option<(&'static str, &'a str)> {
    let name = queue_name(call.action, request)?;
    Some((if may_name_group(&call.broker.metadata().peek(), name) { "Group" } else { "Topic" }, name))
}

/// Reads only the parameter that the action uses, so that a client cannot name another queue in the event.
fn queue_name(action: SqsAction, request: &SqsRequest) -> Option<&str> {
    match action {
        SqsAction::CreateQueue | SqsAction::GetQueueUrl => request.queue_name.as_deref(),
        SqsAction::StartMessageMoveTask | SqsAction::ListMessageMoveTasks => {
            name_in(request.source_arn.as_deref()?)
        }
        SqsAction::CancelMessageMoveTask => Some(request.task_handle.as_deref()?.split_once(':')?.0),
        _ => request.queue_url.as_deref().map(name_in_url),
    }
}
