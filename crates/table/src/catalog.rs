//! The read-only part of Iceberg's REST catalog.

use crate::broker::{BrokerStep, TableServices};
use crate::committer::queries::Staleness;
use crate::error::TableError;
use crate::iceberg::{SnapshotHistory, read_latest};
use crate::jobs::committer_of;
use crate::reports::{NamedTable, named_tables};
use common::audit::AuditedClient;
use common::retries::RetryBackoff;
use common::types::counted;
use futures_util::future::BoxFuture;
use host::acls;
use host::metadata_wait::catch_up;
use metadata::MetadataImage;
use metadata::change::{AclResourceType, Operation};
use metadata::image::AclVerdict;
use metadata::principals::PresentUser;
use percent_encoding::percent_decode_str;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use transport::wire::tables::{CURRENT_NAMESPACE, SNAPSHOT_NAMESPACE, TablePhase};

const NAMESPACES: [&str; 2] = [CURRENT_NAMESPACE, SNAPSHOT_NAMESPACE];
/// The time in which a table has to catch up.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// For an answer from memory.
const QUICK_TIMEOUT: Duration = Duration::from_secs(1);
const FIRST_RETRY: Duration = Duration::from_millis(20);
/// Between the levels of a namespace.
const SEPARATOR: char = '\x1f';

pub struct CatalogUser {
    pub user: PresentUser,
    pub client: Arc<AuditedClient>,
}

/// Each has a status, and the name of the exception that Iceberg's clients expect with it.
#[derive(Debug, thiserror::Error)]
pub enum CatalogError {
    #[error("{0}")]
    Unauthorized(String),
    #[error("{0}")]
    Forbidden(String),
    #[error("The catalog has the namespaces {CURRENT_NAMESPACE} and {SNAPSHOT_NAMESPACE}")]
    NoNamespace,
    #[error("{0}")]
    NoTable(String),
    #[error("The catalog has no such path")]
    NoPath,
    /// Clients would repeat the request several times after a status of 503, each with its wait.
    #[error("{0}")]
    Stale(String),
    #[error("{0}")]
    Unavailable(String),
}

impl CatalogError {
    /// The status and the body.
    pub fn to_response(&self) -> (u16, String) {
        let (code, kind) = match self {
            CatalogError::Unauthorized(_) => (401, "NotAuthorizedException"),
            CatalogError::Forbidden(_) => (403, "ForbiddenException"),
            CatalogError::NoNamespace => (404, "NoSuchNamespaceException"),
            CatalogError::NoTable(_) => (404, "NoSuchTableException"),
            CatalogError::NoPath => (404, "NotFoundException"),
            CatalogError::Stale(_) => (409, "StaleTableException"),
            CatalogError::Unavailable(_) => (503, "ServiceUnavailableException"),
        };
        (code, json!({"error": {"message": self.to_string(), "type": kind, "code": code}}).to_string())
    }
}

/// Returns JSON. `path` is the percent-encoded part after the catalog's own.
pub fn respond<'a>(
    tables: &'a Arc<TableServices>,
    user: &'a CatalogUser,
    (method, path, query): (&'a str, &'a str, &'a str),
) -> BoxFuture<'a, Result<String, CatalogError>> {
    Box::pin(async move {
        if !["GET", "HEAD"].contains(&method) {
            return Err(CatalogError::Forbidden(
                "The catalog is read-only: produce to the topic instead".into(),
            ));
        }
        let segments = Vec::from_iter(
            path.trim_matches('/').split('/').map(|it| percent_decode_str(it).decode_utf8_lossy()),
        );
        let catalog = Catalog { tables, user };
        let body = match Vec::from_iter(segments.iter().map(|it| &**it))[..] {
            ["v1", "config"] => configuration(),
            // Namespaces have no children.
            ["v1", "namespaces"]
                if query.split('&').any(|it| it.starts_with("parent=") && it != "parent=") =>
            {
                json!({"namespaces": []})
            }
            ["v1", "namespaces"] => json!({"namespaces": NAMESPACES.map(|name| [name])}),
            ["v1", "namespaces", name] => json!({"namespace": [namespace(name)?], "properties": {}}),
            ["v1", "namespaces", name, "tables"] => catalog.list(namespace(name)?),
            ["v1", "namespaces", levels, "tables", last] => {
                // Clients split the name of a topic at its dots.
                let mut parts = levels.split(SEPARATOR).chain([last]);
                let space = namespace(parts.next().unwrap_or_default())?;
                return catalog.load(space, &Vec::from_iter(parts).join(".")).await;
            }
            _ => return Err(CatalogError::NoPath),
        };
        Ok(body.to_string())
    })
}

fn configuration() -> Value {
    let paths = ["", "/{namespace}", "/{namespace}/tables", "/{namespace}/tables/{table}"];
    let endpoints = paths.map(|path| format!("GET /v1/{{prefix}}/namespaces{path}"));
    json!({"defaults": {}, "overrides": {}, "endpoints": endpoints})
}

fn namespace(name: &str) -> Result<&'static str, CatalogError> {
    NAMESPACES.into_iter().find(|known| *known == name).ok_or(CatalogError::NoNamespace)
}

fn resource(topic: Option<&str>) -> (AclResourceType, &str) {
    topic.map_or((AclResourceType::Cluster, "kafka-cluster"), |topic| (AclResourceType::Topic, topic))
}

struct Catalog<'a> {
    tables: &'a Arc<TableServices>,
    user: &'a CatalogUser,
}

impl Catalog<'_> {
    fn refusal(
        &self,
        image: &MetadataImage,
        (operation, topic): (Operation, Option<&str>),
    ) -> Option<AclVerdict> {
        let (kind, name) = resource(topic);
        acls::refusal(&self.tables.broker.config, image, self.user.user.asking(operation), kind, name)
    }

    fn list(&self, namespace: &str) -> Value {
        let image = self.tables.broker.metadata.image();
        let is_listed = |table: &NamedTable<'_>| match table.phase {
            TablePhase::On | TablePhase::Off => true,
            TablePhase::TopicDeleted => namespace == SNAPSHOT_NAMESPACE,
            TablePhase::Dropping => false,
        };
        let mut listed = named_tables(&image);
        listed
            .retain(|it| is_listed(it) && self.refusal(&image, it.permission(Operation::Describe)).is_none());
        let identifiers = listed.iter().map(|table| json!({"namespace": [namespace], "name": table.name}));
        json!({"identifiers": Vec::from_iter(identifiers)})
    }

    fn find<'a>(
        &self,
        image: &'a MetadataImage,
        namespace: &str,
        name: &str,
    ) -> Result<NamedTable<'a>, CatalogError> {
        let found =
            named_tables(image).into_iter().find(|it| it.name == name && it.phase != TablePhase::Dropping);
        let (operation, topic) =
            found.as_ref().map_or((Operation::Read, Some(name)), |it| it.permission(Operation::Read));
        if let Some(verdict) = self.refusal(image, (operation, topic)) {
            let (kind, resource) = resource(topic);
            acls::log_refusal(self.user.client.clone(), operation, kind, resource, "IcebergCatalog", verdict);
            let why = format!("This table requires the {operation:?} permission on {kind:?}:{resource:.249}");
            return Err(CatalogError::Forbidden(why));
        }
        let why = match found {
            Some(table) if table.phase != TablePhase::TopicDeleted || namespace == SNAPSHOT_NAMESPACE => {
                return Ok(table);
            }
            Some(_) => format!("The topic of this table is deleted: query {SNAPSHOT_NAMESPACE}.{name}"),
            None => {
                format!("Topic {name:.249} has no table: see `drave table list` and `drave table create`")
            }
        };
        Err(CatalogError::NoTable(why))
    }

    async fn load(&self, namespace: &str, name: &str) -> Result<String, CatalogError> {
        let metadata = &self.tables.broker.metadata;
        if matches!(self.find(&metadata.image(), namespace, name), Err(CatalogError::NoTable(_))) {
            // Another broker may just have turned the table on.
            let _ = timeout(QUICK_TIMEOUT, catch_up(metadata)).await;
        }
        let (deadline, backoff) =
            (Instant::now() + QUERY_TIMEOUT, RetryBackoff::between(FIRST_RETRY, QUICK_TIMEOUT / 4));
        loop {
            let image = metadata.image();
            let table = self.find(&image, namespace, name)?;
            let within =
                (namespace == CURRENT_NAMESPACE).then(|| deadline.saturating_duration_since(Instant::now()));
            let stale = match self.ask_committer(&image, &table, within).await {
                Ok(body) => return Ok(body.get().into()),
                Err(stale) => stale,
            };
            if within.is_none() {
                return self.read_store(&table).await;
            }
            if Instant::now() + QUICK_TIMEOUT >= deadline || stale.cause == Some(TableError::Off) {
                return Err(CatalogError::Stale(explain(name, &stale)));
            }
            backoff.wait().await;
        }
    }

    async fn ask_committer(
        &self,
        image: &MetadataImage,
        table: &NamedTable<'_>,
        within: Option<Duration>,
    ) -> Result<Box<RawValue>, Staleness> {
        let (definition, committer) =
            table.definition.zip(committer_of(image, table.topic)).ok_or(TableError::NoCommitter)?;
        let (step, limit) =
            (BrokerStep::Load { table: definition.id, within }, within.unwrap_or_default() + QUICK_TIMEOUT);
        self.tables.ask(committer, step, limit).await?
    }

    /// The last version, without the table's committer.
    async fn read_store(&self, table: &NamedTable<'_>) -> Result<String, CatalogError> {
        let unavailable = |why: &dyn ToString| {
            CatalogError::Unavailable(format!(
                "Table {} is unavailable: {}; see `drave status`",
                table.name,
                why.to_string()
            ))
        };
        let unwritten = || unavailable(&"it has no snapshot yet");
        let definition = table.definition.ok_or_else(unwritten)?;
        let latest = async { read_latest(&self.tables.files(definition)?, definition).await }.await;
        let latest = latest.map_err(|error| unavailable(&error))?;
        if latest.number == 0 { Err(unwritten()) } else { Ok(latest.for_catalog(SnapshotHistory::Real)) }
    }
}

fn explain(name: &str, Staleness { lag, cause }: &Staleness) -> String {
    let lag = match lag {
        Some(lag @ 1..) => format!("lags {} behind its topic", counted(*lag, "offset")),
        _ => "has an unknown lag".into(),
    };
    let first = if *cause == Some(TableError::Off) { "Turn it on" } else { "Retry" };
    let cause = cause.as_ref().map_or("it is still converting records".into(), ToString::to_string);
    format!(
        "Table {name} {lag}: {cause}. {first}, or query {SNAPSHOT_NAMESPACE}.{name} for its last snapshot; see \
         `drave table show {name}`"
    )
}
