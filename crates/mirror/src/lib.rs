//! Mirrors: copies of another cluster's topics with the same offsets, together with their settings, ACLs and the
//! progress of their groups.
//!
//! ```text
//!   broker with the lowest id:  supervisor ─► ACLs, topics, settings, the progress of groups, a comparison
//!   every broker:               router ─► a fetcher for each source broker ─► a cursor for each partition that it leads
//! ```
//!
//! | term | meaning |
//! |---|---|
//! | source | the other cluster, which a mirror reads as an ordinary client |
//! | definition | a mirror's source, options and owner, in the metadata |
//! | link | the metadata of a mirrored topic: its mirror, its original, and its state |
//! | to follow | to take over each change of the source. A following topic is read-only |
//! | pass | one round of the supervisor. Its errors and notes are the findings |
//! | last copy | the value of a setting, ACL or offset that the mirror wrote last. Another local value is a local change |
//! | lag | a difference that the mirror removes by itself |
//! | switch | a promotion or failover, which makes topics writable, or a failback or rejoin, which lets them follow again |
//!
//! # Invariants
//!
//! - A mirrored batch keeps its offsets. A partition stops rather than continue another history
//!   (`drave-mirror-fetcher`).
//! - A topic appears only after its ACLs (`settings`), and an offset only after the records before it (`groups`).
//! - A switch discards no record that its confirmed plan did not count (`discard`).
//! - The metadata has everything that must outlast a broker, and the controller checks each edit against the state of
//!   the link. The locks of a [`Mirror`] only order the work on one broker.
//! - Mirrors share no lock that is held while a cluster responds, so none delays another.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod acls;
mod compare;
mod create;
mod deep;
mod discard;
mod error;
mod failback;
mod failover;
mod fence;
mod fork;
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
mod supervisor;
mod topics;
mod verify;

pub use deep::{LocalChunk, RECORDS_CALL, RecordsRequest};
pub use problems::problems;
pub use report::{LedPositions, ObservedMirror, POSITIONS_CALL, PositionsRequest, local_positions, observe};
pub use requests::serve;

use error::{MirrorError, MirrorResult, Patterns, item_error, source_error};
use link::check_cluster;

use common::mirror::MirrorSource;
use common::types::{ErrorCode, TopicPartition, UserGroups, Uuid};
use futures_util::future::BoxFuture;
use host::LocalBroker;
use host::acls::{RecentDenials, absent_client, log_refusal, refusal};
use host::lowest_broker;
use host::steps::Steps;
use metadata::MetadataImage;
use metadata::change::{AclResourceType, MirrorDefinition, Operation};
use metadata::controller::{CLUSTER_NAME, EditMirror, ItemResult, MirrorEdit};
use metadata::image::AclRequester;
use metadata::principals::ConfigRequester;
use mirror_fetcher::CopiedPartition;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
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

/// The parts of the broker with which mirrors work.
pub struct MirrorServices {
    broker: LocalBroker,
    steps: Arc<Steps>,
    transactions: Arc<dyn LocalTransactions>,
    schemas: Arc<dyn LocalRegistry>,
    /// Changes whenever this broker gains or loses the leadership of a partition.
    roles: watch::Sender<()>,
    /// Tasks and requests own their mirror, so its state ends with the last of them.
    mirrors: Mutex<BTreeMap<String, Weak<Mirror>>>,
}

/// One mirror on this broker. It has no definition before its creation, or after its deletion.
///
/// The asynchronous locks are taken in the order of their fields.
struct Mirror {
    services: Arc<MirrorServices>,
    name: String,
    /// Held during a switch.
    switchover: tokio::sync::Mutex<()>,
    /// The time at which the ACLs last followed, in milliseconds since the epoch. Held while ACLs and settings follow,
    /// so that an older pass cannot undo that of a promotion.
    settings_pass: tokio::sync::Mutex<Option<i64>>,
    /// Held while offsets are compared and written, for the same reason.
    progress: tokio::sync::Mutex<groups::WaitingCheckpoints>,
    /// The partitions that this broker copies.
    partitions: Mutex<BTreeMap<TopicPartition, Arc<CopiedPartition>>>,
    /// The outcome of the last pass, on the broker that supervises the mirrors.
    findings: Mutex<supervisor::SyncFindings>,
    /// The source's registry, if its `_schemas` is not mirrored.
    source_registry: Mutex<Option<schemas::SourceRegistry>>,
    denials: Mutex<RecentDenials>,
}

/// The background work of a mirror, which stops when this is dropped.
struct MirrorTasks {
    /// The tasks start again when the source's settings change, or the supervising broker.
    basis: (MirrorSource, bool),
    _running: JoinSet<()>,
}

impl MirrorServices {
    pub fn new(
        steps: Arc<Steps>,
        transactions: Arc<dyn LocalTransactions>,
        schemas: Arc<dyn LocalRegistry>,
    ) -> MirrorServices {
        let broker = steps.broker.clone();
        let (roles, mirrors) = Default::default();
        MirrorServices { broker, steps, transactions, schemas, roles, mirrors }
    }

    pub fn roles_changed(&self) {
        self.roles.send_replace(());
    }

    /// `None` unless a task or a request is working on the mirror.
    fn find(&self, name: &str) -> Option<Arc<Mirror>> {
        self.mirrors.lock().get(name)?.upgrade()
    }

    fn mirror(self: &Arc<Self>, name: &str) -> Arc<Mirror> {
        let mut all = self.mirrors.lock();
        if let Some(known) = all.get(name).and_then(Weak::upgrade) {
            return known;
        }
        let mirror = Arc::new(Mirror {
            services: self.clone(),
            name: name.into(),
            switchover: Default::default(),
            settings_pass: Default::default(),
            progress: Default::default(),
            partitions: Mutex::default(),
            findings: Mutex::default(),
            source_registry: Mutex::default(),
            denials: Mutex::default(),
        });
        all.retain(|_, other| other.strong_count() > 0);
        all.insert(name.into(), Arc::downgrade(&mirror));
        mirror
    }
}

/// Runs the tasks of all mirrors. Without mirrors, it wakes only for new metadata.
pub fn run(services: Arc<MirrorServices>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut images = services.broker.metadata.watch();
        let mut running = BTreeMap::<String, MirrorTasks>::new();
        loop {
            let image = images.borrow_and_update().clone();
            let supervises = lowest_broker(&image) == Some(services.broker.id);
            running.retain(|name, _| image.mirrors.contains_key(name));
            for (name, definition) in &image.mirrors {
                let basis = (definition.source.clone(), supervises);
                if running.get(name).is_none_or(|tasks| tasks.basis != basis) {
                    let mirror = services.mirror(name);
                    running.remove(name);
                    running.insert(name.clone(), MirrorTasks::start(mirror, basis));
                }
            }
            if images.changed().await.is_err() {
                return;
            }
        }
    })
}

impl MirrorTasks {
    fn start(mirror: Arc<Mirror>, basis @ (_, supervises): (MirrorSource, bool)) -> MirrorTasks {
        *mirror.findings.lock() = Default::default();
        *mirror.source_registry.lock() = None;
        let mut running = JoinSet::new();
        running.spawn(router::run(mirror.clone()));
        if supervises {
            running.spawn(supervisor::run(mirror));
        }
        MirrorTasks { basis, _running: running }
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
        self.image().mirrors.get(&self.name).cloned().ok_or_else(|| MirrorError::Unknown(self.name.clone()))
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
        self.edit(edits).await?.into_iter().try_for_each(|outcome| Ok(outcome?))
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
    ) -> MirrorResult<()> {
        self.authorize_member(user, UserGroups::none(), operations, (kind, name))
    }

    fn authorize_member(
        &self,
        user: &ConfigRequester,
        groups: &UserGroups,
        operations: &[Operation],
        (kind, name): (AclResourceType, &str),
    ) -> MirrorResult<()> {
        let (ConfigRequester { principal, host }, image) = (user, self.image());
        let on_cluster = (Operation::Alter, AclResourceType::Cluster, CLUSTER_NAME);
        for (operation, kind, name) in operations.iter().map(|it| (*it, kind, name)).chain([on_cluster]) {
            let requester = AclRequester { principal, groups, host, operation };
            if let Some(verdict) = refusal(&self.services.broker.config, &image, requester, kind, name) {
                let why = MirrorError::Forbidden {
                    principal: principal.clone(),
                    operation,
                    kind,
                    name: name.into(),
                };
                let request = format!("Mirror {}", self.name);
                if self.denials.lock().is_new(format!("{request}: {why}"), Instant::now()) {
                    log_refusal(absent_client(user), operation, kind, name, &request, verdict);
                }
                return Err(why);
            }
        }
        Ok(())
    }
}
