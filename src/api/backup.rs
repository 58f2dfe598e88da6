//! The private calls of backups and restores.

use super::authorizer::Resource;
use super::configs::requester;
use super::context::Context;
use super::private_calls::CallResult;
use crate::services::backup::{LoadPosition, LoadStep};
use crate::services::private_call::{Encoded, WithBatches, to_json};
use crate::services::steps::BackupStep;
use crate::services::tiering::backup_broker;
use metadata::change::Operation;
use transport::wire::backup::{BackupOverview, BackupReport, BackupRequest};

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
        BackupRequest::Start(operation) => jobs.start(operation, requester(cx))?,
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

pub(super) async fn perform_step(cx: &Context, step: BackupStep) -> CallResult<Encoded> {
    Ok(Encoded(cx.node.services.steps.perform(step).await?))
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
