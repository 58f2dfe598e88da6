//! The private calls of backups and restores.

use super::audit::private_change;
use super::authorizer::{Resource, present_user};
use super::context::Context;
use super::private_calls::CallResult;
use backup::{LoadPosition, LoadStep};
use host::backup_broker;
use host::private_call::{Encoded, WithBatches, to_json};
use host::steps::{BackupStep, InstantStep};
use metadata::change::Operation;
use serde_json::{Value, json};
use transport::wire::backup::{BackupOperation, BackupOverview, BackupReport, BackupRequest, EraseOptions};

/// A poll needs no permission, because the restored ACLs may take it from the user who has started the job.
pub(super) fn is_change(request: &BackupRequest) -> bool {
    match request {
        BackupRequest::Start(_) | BackupRequest::FindBroker => true,
        BackupRequest::Overview | BackupRequest::Poll { .. } => false,
    }
}

pub(super) async fn serve(cx: &Context, request: BackupRequest) -> CallResult<Encoded> {
    let services = &cx.node.services;
    let jobs = &services.backups.jobs;
    Ok(Encoded(to_json(match request {
        BackupRequest::Start(operation) => {
            let change = audited(&operation)
                .map(|(resource, details)| private_change(cx, "Backup", resource, details));
            jobs.start(operation, present_user(&cx.peer), change)?
        }
        BackupRequest::Overview => return Ok(Encoded(to_json(visible_overview(cx)))),
        BackupRequest::FindBroker => {
            let broker = backup_broker(&cx.image()).map(|id| id.0);
            BackupReport { is_done: true, broker, ..BackupReport::default() }
        }
        BackupRequest::Poll { job } => jobs
            .poll(job, &cx.peer.principal())
            .unwrap_or_else(|| ended("the node has restarted: run the command again")),
    })))
}

/// The resource and the details of an operation that changes something.
fn audited(operation: &BackupOperation) -> Option<(String, Value)> {
    let cluster = || Resource::Cluster.to_string();
    Some(match operation {
        BackupOperation::Create => (cluster(), json!({ "action": "create" })),
        BackupOperation::TakeOver => (cluster(), json!({ "action": "take-over" })),
        BackupOperation::Delete { backup, is_dry_run: false } => {
            (format!("Backup:{backup}"), json!({ "action": "delete" }))
        }
        BackupOperation::DeleteCluster { store_id, is_dry_run: false } => {
            (format!("Store:{store_id}"), json!({ "action": "delete" }))
        }
        BackupOperation::Erase(EraseOptions { topic, before, is_dry_run: false }) => {
            (Resource::Topic(topic).to_string(), json!({ "action": "erase", "before_offset": before }))
        }
        BackupOperation::Restore(options) if !options.is_dry_run => {
            let target = options.new_name.as_ref().or(options.topic.as_ref());
            let details = json!({
                "action": "restore",
                "from": options.from.as_deref().map(without_credentials),
                "topic": options.topic,
                "backup": options.plan.as_ref().map(|plan| plan.backup).or(options.backup),
                "accept_loss": options.accepts_loss,
            });
            (target.map_or_else(cluster, |name| Resource::Topic(name).to_string()), details)
        }
        BackupOperation::Delete { .. }
        | BackupOperation::DeleteCluster { .. }
        | BackupOperation::Erase(_)
        | BackupOperation::Restore(_)
        | BackupOperation::List
        | BackupOperation::ListAll
        | BackupOperation::ListFrom { .. }
        | BackupOperation::Verify(_) => return None,
    })
}

/// A URL without its user and its query.
fn without_credentials(url: &str) -> String {
    let url = url.split('?').next().unwrap_or_default();
    match (url.split_once("://"), url.rsplit_once('@')) {
        (Some((scheme, _)), Some((_, place))) => format!("{scheme}://{place}"),
        _ => url.to_owned(),
    }
}

pub(super) async fn perform_step(cx: &Context, step: BackupStep) -> CallResult<Encoded> {
    Ok(Encoded(cx.node.services.steps.perform(step).await?))
}

pub(super) async fn perform_for_instant(cx: &Context, step: InstantStep) -> CallResult<Encoded> {
    Ok(Encoded(cx.node.services.steps.local.perform_for_instant(step).await?))
}

pub(super) async fn load(cx: &Context, request: WithBatches<LoadStep>) -> CallResult<LoadPosition> {
    let WithBatches(step, batches) = request;
    Ok(step.perform(&cx.node.services.broker, batches).await?)
}

fn visible_overview(cx: &Context) -> Option<BackupOverview> {
    let image = cx.image();
    if !cx.may(&image, Operation::Describe, Resource::Cluster) {
        return None;
    }
    let mut overview = cx.node.services.for_backups().backup_overview()?;
    let all = overview.uncovered_topics.len();
    overview.uncovered_topics.retain(|name| cx.may(&image, Operation::Describe, Resource::Topic(name)));
    overview.hidden_topics = all - overview.uncovered_topics.len();
    Some(overview)
}

fn ended(why: &str) -> BackupReport {
    BackupReport { is_done: true, error: Some(why.into()), ..BackupReport::default() }
}
