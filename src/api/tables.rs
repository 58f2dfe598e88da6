//! The private calls of Iceberg tables.

use super::audit::private_change;
use super::authorizer::Resource;
use super::context::Context;
use super::private_calls::{CallError, CallResult};
use common::audit::AuditOutcome;
use common::types::{ErrorCode, Uuid};
use config::HostPort;
use host::metadata_wait::catch_up;
use host::private_call::Encoded;
use metadata::change::Operation;
use metadata::controller::EditTable;
use serde_json::json;
use std::time::Duration;
use table::{NamedTable, TableStep, named_tables, report_tables};
use tokio::time::timeout;
use transport::wire::tables::{CATALOG_PATH, TableListing, TableRequest};

/// Without a controller, this broker's metadata has to do.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) async fn perform_step(cx: &Context, step: TableStep) -> CallResult<Encoded> {
    Ok(Encoded(table::perform_step(&cx.node.services.tables, step).await))
}

pub(super) async fn serve(cx: &Context, request: TableRequest) -> CallResult<TableListing> {
    match request {
        TableRequest::List { name, with_progress } => Ok(list(cx, name.as_deref(), with_progress).await),
        TableRequest::Drop { id } => drop_table(cx, id).await.map(|()| TableListing::default()),
    }
}

fn permission<'a>(table: &NamedTable<'a>, operation: Operation) -> (Operation, Resource<'a>) {
    match table.permission(operation) {
        (operation, Some(topic)) => (operation, Resource::Topic(topic)),
        (operation, None) => (operation, Resource::Cluster),
    }
}

async fn list(cx: &Context, name: Option<&str>, with_progress: bool) -> TableListing {
    if with_progress {
        // The client may just have created the table through another broker.
        let _ = timeout(CATCH_UP_TIMEOUT, catch_up(&cx.node.metadata)).await;
    }
    let image = cx.image();
    let may = |table: &NamedTable<'_>, operation| {
        let (operation, resource) = permission(table, operation);
        cx.may(&image, operation, resource)
    };
    let mut named = named_tables(&image);
    named.retain(|table| name.is_none_or(|name| [table.topic_name, &table.name].contains(&name)));
    named.retain(|table| may(table, Operation::Describe));
    let reports = report_tables(&cx.node.services.tables, &image, &named, with_progress).await;
    let mut tables = vec![];
    for (table, mut report) in named.iter().zip(reports) {
        // The columns tell what the topic's schemas contain.
        if let Some(progress) = report.progress.as_mut().filter(|_| !may(table, Operation::Read)) {
            progress.columns.clear();
        }
        tables.extend(Some(report).filter(|report| !report.is_gone()));
    }
    let security = cx.node.config.security.listeners.get(&*cx.peer.listener);
    let scheme = if security.is_some_and(|it| it.tls.is_some()) { "https" } else { "http" };
    TableListing {
        tables,
        catalog: catalog_address(cx).map(|address| format!("{scheme}://{address}{CATALOG_PATH}")),
        needs_login: security.is_some_and(|it| !it.mechanisms.is_empty()),
    }
}

/// For a listener on all interfaces, it has the host at which the client reaches this broker.
fn catalog_address(cx: &Context) -> Option<HostPort> {
    let mut address = cx.node.config.monitoring.schema_registry.listeners.0.first()?.clone();
    if ["", "0.0.0.0", "::"].contains(&&*address.host) {
        address.host = cx.image().brokers.get(cx.node.id)?.listener(&cx.peer.listener)?.host.clone();
    }
    Some(address)
}

async fn drop_table(cx: &Context, id: Uuid) -> CallResult<()> {
    // The permission depends on whether the topic still exists.
    catch_up(&cx.node.metadata).await?;
    let image = cx.image();
    let found = named_tables(&image).into_iter().find(|table| table.definition.is_some_and(|it| it.id == id));
    let table = found.ok_or(CallError::Failed(ErrorCode::ResourceNotFound, Some("no such table".into())))?;
    let (operation, resource) = permission(&table, Operation::Delete);
    let denied = |code| {
        CallError::Failed(code, Some(format!("this requires the {operation:?} permission on {resource}")))
    };
    cx.authorize(operation, resource).map_err(denied)?;
    if matches!(resource, Resource::Topic(topic) if image.configs.is_protected(topic)) {
        let why = "its topic is protected: set drave.deletion.protection=false first";
        return Err(CallError::Failed(ErrorCode::PolicyViolation, Some(why.into())));
    }
    let topic = Resource::Topic(table.topic_name).to_string();
    let change = private_change(cx, "Table", topic, json!({ "action": "drop", "table": table.name })).begin();
    let outcome = cx.node.metadata.submit(EditTable::Drop(id)).await;
    change.finish(&AuditOutcome::of_result(&outcome));
    Ok(outcome?)
}
