//! Mirrors: copies of another cluster's topics with the same offsets.
//!
//! ```text
//!   broker with the lowest id:  supervisor ─► ACLs, topics, settings, the progress of groups, a comparison
//!   every broker:               router ─► a fetcher for each source broker ─► a cursor for each partition that it leads
//! ```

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

pub use deep::{LocalChunk, RecordsRequest};
pub use problems::problems;
pub use report::{LedPositions, ObservedMirror, PositionsRequest, local_positions, observe};
pub use requests::serve;

use link::check_cluster;

use super::Services;
use super::access::acls::{RecentDenials, log_refusal, refusal};
use super::backup::error::BackupError;
use super::tiering::lowest_broker;
use client::ClientError;
use common::mirror::MirrorSource;
use common::types::{ErrorCode, TopicPartition};
use metadata::MetadataImage;
use metadata::change::{AclResourceType, MirrorDefinition, Operation};
use metadata::controller::{CLUSTER_NAME, EditMirror, ItemResult, MirrorEdit};
use metadata::image::AclRequester;
use metadata::principals::ConfigRequester;
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::sync::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Keeps the entries of the metadata log small.
const EDITS_PER_COMMAND: usize = 100;

#[derive(Default)]
pub struct Mirrors {
    roles: watch::Sender<()>,
    /// The partitions that this broker copies.
    partitions: Mutex<BTreeMap<TopicPartition, Arc<status::CopiedPartition>>>,
    /// By mirror, on the broker that supervises them.
    findings: Mutex<BTreeMap<String, supervisor::SyncFindings>>,
    /// Held while offsets are compared and written, so that an older pass cannot undo that of a promotion.
    progress: tokio::sync::Mutex<groups::ProgressMemory>,
    settings: settings::SettingsPasses,
    /// Held during a transition.
    switchover: tokio::sync::Mutex<()>,
    /// By mirror.
    seen_brokers: Mutex<BTreeMap<String, link::SeenBrokers>>,
    /// By mirror, if its source has a `_schemas` that is not mirrored.
    registries: Mutex<BTreeMap<String, schemas::SourceRegistry>>,
    denials: Mutex<RecentDenials>,
}

#[derive(Debug, thiserror::Error)]
enum MirrorError {
    #[error("the source cluster: {}", .0.to_string().replace("--command-config", "--from-config"))]
    Source(#[from] ClientError),
    #[error("this cluster: {0}")]
    Local(#[from] BackupError),
    #[error("{0}")]
    Refused(String),
}

type MirrorResult<T> = Result<T, MirrorError>;

/// One mirror, as seen from this broker.
#[derive(Clone)]
struct Mirror {
    services: Arc<Services>,
    name: String,
}

impl From<ErrorCode> for MirrorError {
    fn from(code: ErrorCode) -> MirrorError {
        BackupError::Cluster(code).into()
    }
}

impl From<String> for MirrorError {
    fn from(why: String) -> MirrorError {
        MirrorError::Refused(why)
    }
}

impl Mirrors {
    pub fn roles_changed(&self) {
        self.roles.send_replace(());
    }
}

/// Without mirrors, it wakes only for new metadata.
pub async fn run(services: Arc<Services>) {
    let mut images = services.broker.metadata.watch();
    let mut running = BTreeMap::<String, ((MirrorSource, bool), JoinSet<()>)>::new();
    loop {
        let image = images.borrow_and_update().clone();
        let supervises = lowest_broker(&image) == Some(services.broker.id);
        let basis = |definition: &Arc<MirrorDefinition>| (definition.source.clone(), supervises);
        running.retain(|name, (known, _)| image.mirrors.get(name).map(basis).as_ref() == Some(known));
        services.mirrors.findings.lock().retain(|name, _| running.contains_key(name));
        services.mirrors.registries.lock().retain(|name, _| running.contains_key(name));
        services.mirrors.partitions.lock().retain(|_, copied| image.mirrors.contains_key(&copied.mirror));
        services.mirrors.seen_brokers.lock().retain(|name, _| image.mirrors.contains_key(name));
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

    /// The error is a message.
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
                if self.services.mirrors.denials.lock().is_new(format!("{request}: {why}"), Instant::now()) {
                    log_refusal(requester, kind, name, &request, verdict);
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
