//! Mirrors: copies of another cluster's topics with the same offsets.
//!
//! ```text
//!   broker with the lowest id:  supervisor ─► ACLs, topics, settings, the progress of groups, a comparison
//!   every broker:               router ─► a fetcher for each source broker ─► a cursor for each partition that it leads
//! ```

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod acls;
mod compare;
mod create;
mod cursor;
mod deep;
mod discard;
mod failback;
mod failover;
mod fence;
mod fetcher;
mod fork;
mod gaps;
mod groups;
mod link;
mod logs;
mod merge;
mod problems;
mod promote;
mod quotas;
mod rejoin;
mod report;
mod requests;
mod router;
mod schemas;
mod selection;
mod settings;
mod source_log;
mod status;
mod supervisor;
mod topics;
mod verify;

pub use deep::{LocalChunk, RECORDS_CALL, RecordsRequest};
pub use problems::problems;
pub use report::{LedPositions, ObservedMirror, POSITIONS_CALL, PositionsRequest, local_positions, observe};
pub use requests::serve;

use link::check_cluster;

use client::ClientError;
use common::mirror::MirrorSource;
use common::types::{ErrorCode, TopicPartition, Uuid};
use futures_util::future::{BoxFuture, FutureExt};
use host::LocalBroker;
use host::acls::{RecentDenials, absent_client, log_refusal, refusal};
use host::lowest_broker;
use host::steps::{StepError, Steps};
use metadata::MetadataImage;
use metadata::change::{AclResourceType, MirrorDefinition, Operation};
use metadata::controller::{CLUSTER_NAME, EditMirror, ItemResult, MirrorEdit};
use metadata::image::AclRequester;
use metadata::principals::ConfigRequester;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use storage::sync::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Keeps the entries of the metadata log small.
const EDITS_PER_COMMAND: usize = 100;

/// The transaction coordinators of this cluster.
pub trait LocalTransactions: Send + Sync {
    /// Aborts the open transactions that include one of these topics. Returns once none of them can commit.
    fn abort<'a>(&'a self, topics: &'a BTreeSet<String>) -> BoxFuture<'a, Result<(), ErrorCode>>;
}

/// The built-in schema registry of this cluster.
pub trait LocalRegistry: Send + Sync {
    fn is_enabled(&self) -> bool;

    /// The GUID of each schema id.
    fn ids(&self) -> BoxFuture<'_, Result<BTreeMap<i32, Uuid>, ErrorCode>>;
}

/// The parts of the broker with which mirrors work, and the state of all mirrors.
pub struct MirrorServices {
    broker: LocalBroker,
    steps: Arc<Steps>,
    transactions: Arc<dyn LocalTransactions>,
    schemas: Arc<dyn LocalRegistry>,
    state: MirrorsState,
}

#[derive(Default)]
struct MirrorsState {
    roles: watch::Sender<()>,
    /// The partitions that this broker copies.
    partitions: Mutex<BTreeMap<TopicPartition, Arc<status::CopiedPartition>>>,
    /// The outcome of the last pass of each mirror, on the broker that supervises the mirrors.
    findings: Mutex<BTreeMap<String, supervisor::SyncFindings>>,
    /// Held while offsets are compared and written, so that an older pass cannot undo that of a promotion.
    progress: tokio::sync::Mutex<groups::ProgressMemory>,
    settings: settings::SettingsPasses,
    /// Held during a transition.
    switchover: tokio::sync::Mutex<()>,
    /// The brokers of the source of each mirror.
    seen_brokers: Mutex<BTreeMap<String, link::SeenBrokers>>,
    /// The registry of the source of each mirror, if its `_schemas` is not mirrored.
    registries: Mutex<BTreeMap<String, schemas::SourceRegistry>>,
    denials: Mutex<RecentDenials>,
}

#[derive(Debug, thiserror::Error)]
enum MirrorError {
    #[error("the source cluster: {}", .0.to_string().replace("--command-config", "--from-config"))]
    Source(#[from] ClientError),
    #[error("this cluster: {0}")]
    Local(#[from] StepError),
    #[error("{0}")]
    Refused(String),
}

type MirrorResult<T> = Result<T, MirrorError>;

/// One mirror, as seen from this broker.
#[derive(Clone)]
struct Mirror {
    services: Arc<MirrorServices>,
    name: String,
}

impl From<ErrorCode> for MirrorError {
    fn from(code: ErrorCode) -> MirrorError {
        StepError::Cluster(code).into()
    }
}

impl From<String> for MirrorError {
    fn from(why: String) -> MirrorError {
        MirrorError::Refused(why)
    }
}

impl MirrorServices {
    pub fn new(
        steps: Arc<Steps>,
        transactions: Arc<dyn LocalTransactions>,
        schemas: Arc<dyn LocalRegistry>,
    ) -> MirrorServices {
        let broker = steps.broker.clone();
        MirrorServices { broker, steps, transactions, schemas, state: MirrorsState::default() }
    }

    pub fn roles_changed(&self) {
        self.state.roles.send_replace(());
    }
}

/// Runs the tasks of all mirrors. Without mirrors, it wakes only for new metadata.
pub fn run(services: Arc<MirrorServices>) -> BoxFuture<'static, ()> {
    run_tasks(services).boxed()
}

async fn run_tasks(services: Arc<MirrorServices>) {
    let mut images = services.broker.metadata.watch();
    let mut running = BTreeMap::<String, ((MirrorSource, bool), JoinSet<()>)>::new();
    loop {
        let image = images.borrow_and_update().clone();
        let supervises = lowest_broker(&image) == Some(services.broker.id);
        let basis = |definition: &Arc<MirrorDefinition>| (definition.source.clone(), supervises);
        running.retain(|name, (known, _)| image.mirrors.get(name).map(basis).as_ref() == Some(known));
        services.state.findings.lock().retain(|name, _| running.contains_key(name));
        services.state.registries.lock().retain(|name, _| running.contains_key(name));
        services.state.partitions.lock().retain(|_, copied| image.mirrors.contains_key(&copied.mirror));
        services.state.seen_brokers.lock().retain(|name, _| image.mirrors.contains_key(name));
        for (name, definition) in &image.mirrors {
            running.entry(name.clone()).or_insert_with(|| {
                let (mirror, mut tasks) =
                    (Mirror { services: services.clone(), name: name.clone() }, JoinSet::new());
                tasks.spawn(router::run(mirror.clone()));
                if supervises {
                    tasks.spawn(supervisor::run(mirror));
                }
                (basis(definition), tasks)
            });
        }
        if images.changed().await.is_err() {
            return;
        }
    }
}

impl Mirror {
    fn image(&self) -> Arc<MetadataImage> {
        self.services.broker.metadata.image()
    }

    fn now_ms(&self) -> i64 {
        self.services.broker.clock.now().wall.unix_ms()
    }

    fn definition(&self) -> MirrorResult<Arc<MirrorDefinition>> {
        Ok(self
            .image()
            .mirrors
            .get(&self.name)
            .cloned()
            .ok_or_else(|| format!("mirror {} does not exist", self.name))?)
    }

    async fn edit(&self, edits: Vec<MirrorEdit>) -> MirrorResult<Vec<ItemResult<()>>> {
        let mut outcomes = vec![];
        for some in edits.chunks(EDITS_PER_COMMAND) {
            let command = EditMirror { name: self.name.clone(), edits: some.to_vec() };
            outcomes.extend(self.services.broker.metadata.submit(command).await?);
        }
        Ok(outcomes)
    }

    async fn edit_all(&self, edits: Vec<MirrorEdit>) -> MirrorResult<()> {
        self.edit(edits)
            .await?
            .into_iter()
            .try_for_each(|outcome| outcome.map_err(|error| error.message.into()))
    }

    async fn redefine(&self, change: impl FnOnce(&mut MirrorDefinition)) -> MirrorResult<()> {
        let old = Box::new((*self.definition()?).clone());
        let mut new = old.clone();
        change(&mut new);
        self.edit_all(Vec::from_iter(
            (new != old).then_some(MirrorEdit::Define { old: Some(old), new: Some(new) }),
        ))
        .await
    }

    /// Checks that `user` may perform the operations, and may alter the cluster.
    fn authorize(
        &self,
        user: &ConfigRequester,
        operations: &[Operation],
        kind: AclResourceType,
        name: &str,
    ) -> Result<(), String> {
        let (ConfigRequester { principal, host }, image) = (user, self.image());
        let on_cluster = (Operation::Alter, AclResourceType::Cluster, CLUSTER_NAME);
        for (operation, kind, name) in operations.iter().map(|it| (*it, kind, name)).chain([on_cluster]) {
            let requester = AclRequester { principal, host, operation };
            if let Some(verdict) = refusal(&self.services.broker.config, &image, requester, kind, name) {
                let why = format!(
                    "{principal} lacks the {operation:?} permission on {kind:?}:{name} in this cluster"
                );
                let request = format!("Mirror {}", self.name);
                if self.services.state.denials.lock().is_new(format!("{request}: {why}"), Instant::now()) {
                    log_refusal(absent_client(user), operation, kind, name, &request, verdict);
                }
                return Err(why);
            }
        }
        Ok(())
    }
}

/// Names the missing permission, if that is the cause.
fn source_error(code: ErrorCode, permission: &str) -> String {
    match code {
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed => {
            format!("the mirror's user lacks the {permission} permission at the source")
        }
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => {
            "the source no longer contains it; the copy stays until you delete it or fail over".into()
        }
        _ => format!("the source responds with {code}"),
    }
}

fn item_error(error: &ClientError, permission: &str) -> String {
    error.code().map_or_else(|| error.to_string(), |code| source_error(code, permission))
}
