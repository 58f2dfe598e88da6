//! Performs confirmed changes.

use super::error::ConsoleError;
use super::workers::{self, TIMEOUT};
use crate::api::authorizer::Resource;
use crate::http::UserConnection;
use cli::ConsoleCommand;
use client::{ClusterClient, NamedPartition};
use common::audit::{AuditEvent, AuditKind, AuditOutcome};
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use transport::wire::ClientInfo;

/// Each reassignment is followed by a thread until it is complete.
static REASSIGNMENTS: Semaphore = Semaphore::const_new(32);

pub async fn perform(
    connection: Arc<UserConnection>,
    client: &ClientInfo,
    command: ConsoleCommand,
) -> Result<Value, ConsoleError> {
    // The APIs that the command calls record its resources and values, but cannot tell it from one in a terminal.
    let change = command.action().map(|action| {
        let topic = command.written_topic();
        let resource = Some(topic.as_deref().map_or(Resource::Cluster, Resource::Topic).to_string());
        let (client, details) = (client.audited(None).into(), json!({ "action": action }));
        AuditEvent { kind: AuditKind::Change, client, request: "Console".into(), resource, details }.begin()
    });
    let attempt = async { command.run(&mut ClusterClient::within(connection.clone()).await?).await };
    let outcome = timeout(TIMEOUT, attempt).await.map_err(|_| ConsoleError::Unfinished)?;
    if let Some(change) = change {
        // The text of an error can quote a record.
        change.finish(&match &outcome {
            Ok((page, _)) if page["isIncomplete"].is_boolean() => AuditOutcome::Partial(None),
            Ok(_) => AuditOutcome::Success,
            Err(_) => AuditOutcome::Failure(None),
        });
    }
    let (shown, reassigned) = outcome?;
    if !reassigned.is_empty() {
        elect_when_moved(connection, reassigned).map_err(|_| ConsoleError::UnfollowedReassignment)?;
    }
    Ok(shown)
}

fn elect_when_moved(connection: Arc<UserConnection>, moved: Vec<NamedPartition>) -> Result<(), ConsoleError> {
    let permit = REASSIGNMENTS.try_acquire().map_err(|_| ConsoleError::Busy)?;
    workers::spawn(async move || {
        let elected =
            async { cli::elect_when_moved(&mut ClusterClient::within(connection).await?, &moved).await };
        if let Err(error) = elected.await {
            tracing::warn!(
                name: common::USER_ACTION,
                "cannot elect the leaders of reassigned partitions: {error}; run drave partition elect"
            );
        }
        drop(permit);
    })
}
