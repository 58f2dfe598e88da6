//! Backups and restores: DescribeCluster with the field [`tagged::BACKUP`] or [`tagged::BACKUP_STEP`].

use super::authorizer::Resource;
use super::configs::requester;
use super::context::{Context, Node};
use crate::services::Services;
use crate::services::backup::steps::BackupStep;
use crate::services::leaders::leader_calls::{from_json, to_json};
use crate::services::tiering::backup_broker;
use bytes::Bytes;
use common::types::ErrorCode;
use metadata::change::Operation;
use transport::wire::backup::{BackupOverview, BackupReport, BackupRequest};
use transport::wire::tagged;

pub(super) async fn serve(cx: Context<Node>, tag: i32, field: &[u8]) -> Result<Bytes, ErrorCode> {
    let Node::Broker(node) = &cx.node else { return Err(ErrorCode::MismatchedEndpointType) };
    let services = &node.services;
    if tag == tagged::BACKUP_STEP {
        cx.authorize(Operation::ClusterAction, Resource::Cluster)?;
        return from_json::<BackupStep>(field)?.perform(services).await;
    }
    let (jobs, principal) = (&services.backups.jobs, cx.peer.principal().to_string());
    let report = match from_json(field)? {
        BackupRequest::Start(operation) => {
            // With it, a user can create any ACL and any user anyway.
            cx.authorize(Operation::Alter, Resource::Cluster)?;
            match services.tiering.store {
                Some(_) => jobs.start(operation, requester(&cx))?,
                None => ended("backups require an object store: set drave.remote.storage.url on all nodes"),
            }
        }
        BackupRequest::Overview => return Ok(to_json(visible_overview(&cx, services))),
        BackupRequest::FindBroker => {
            cx.authorize(Operation::Alter, Resource::Cluster)?;
            let broker = backup_broker(&services.broker.metadata.image()).map(|id| id.0);
            BackupReport { is_done: true, broker, ..BackupReport::default() }
        }
        // The restored ACLs may take the permission from the user who has started the job.
        BackupRequest::Poll { job } => jobs
            .poll(job, &principal)
            .unwrap_or_else(|| ended("the node has restarted: run the command again")),
    };
    Ok(to_json(report))
}

fn visible_overview(cx: &Context<Node>, services: &Services) -> Option<BackupOverview> {
    let image = services.broker.metadata.image();
    if !cx.may(&image, Operation::Describe, Resource::Cluster) {
        return None;
    }
    let mut overview = services.backup_overview()?;
    let all = overview.uncovered_topics.len();
    overview.uncovered_topics.retain(|name| cx.may(&image, Operation::Describe, Resource::Topic(name)));
    overview.hidden_topics = all - overview.uncovered_topics.len();
    Some(overview)
}

fn ended(why: &str) -> BackupReport {
    BackupReport { is_done: true, error: Some(why.into()), ..BackupReport::default() }
}
