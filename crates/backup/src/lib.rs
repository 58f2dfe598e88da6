//! Backups of the cluster in its object store, and restores from them.
//!
//! A backup is one object with the metadata, the progress of groups, and a manifest for each partition. The leaders
//! upload the records themselves. A restore copies them to new topics, so it never changes the backup or disturbs a
//! cluster that still runs.
//!
//! | term | meaning |
//! |---|---|
//! | store id | the name of a cluster's directory in the store |
//! | head | the current list of a partition's uploaded segments |
//! | manifest | an immutable copy of a head, as of one backup |
//! | pin | a note in a head that keeps the objects of a manifest when the partition deletes their records |
//! | catalog | the backups of this cluster and their stages, in the metadata. Leaders release pins by it |
//! | cut | the end of a log at the backup's instant, at which no commit was under way. A restore stops there |
//! | gap | a partition or coordinator that was unavailable, and is as old as in an earlier backup |
//! | hold | an object with which a restore keeps its backup from expiring |
//! | erasure | an order to remove a topic's records from all backups |
//! | job | an operation that `drave backup` starts and polls |
//!
//! # Invariants
//!
//! - The progress of groups is read before the records are pinned, so a restored group repeats records, but skips none
//!   (`create`).
//! - A backup has cuts only with the proof that they split no transaction (`create::instant`).
//! - The store lists a backup only while the catalog keeps its pins (`catalog`).
//! - One broker takes the backups and applies their retention. For a moment two may believe that they are it, so the
//!   controller decides each event of the catalog.
//! - Every step of a restore can be repeated, and a topic that lacks records is never writable (`restore`).
//! - A stored backup is never rewritten, and later releases read every format (`contents`).

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod access;
mod catalog;
mod contents;
mod create;
mod deleted_topics;
mod erasure;
mod error;
mod jobs;
mod overview;
mod restore;
mod source;
mod store_access;
mod verify;

use common::problems::abridged;
pub use jobs::BackupJobs;
pub use restore::{LoadPosition, LoadStep, RESTORE_CALL};

use common::backup_catalog::BackupErasure;
use common::seam::Clock;
use common::types::{TopicPartition, Uuid, Wall};
use contents::ClusterBackup;
use create::BackupCause;
use deleted_topics::PrunedTopics;
use futures_util::future::{BoxFuture, join4};
use host::LocalBroker;
use host::backup_broker;
use host::steps::Steps;
use std::sync::Arc;
use std::time::Duration;
use storage::kafka_uuid;
use storage::sync::Mutex;
use tiered::{FoundRecords, IntactManifests, RemoteLog, RemoteStore, TierError, TierFailure};
use tokio::time::{Instant, sleep_until};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const PARALLEL_PARTITIONS: usize = 8;

#[derive(Default)]
pub struct Backups {
    pub jobs: BackupJobs,
    /// Empty unless this broker is responsible for the backups.
    pub health: Mutex<BackupHealth>,
    /// The last failure of an expiry or an erasure.
    pub cleanup_failure: TierFailure,
    deleted_topics: PrunedTopics,
    intact: Mutex<IntactManifests>,
    last_whole: Mutex<catalog::LastWholeBackup>,
    /// Keeps a backup from being adopted while it is being removed.
    cataloguing: tokio::sync::Mutex<()>,
    creating: tokio::sync::Mutex<()>,
    restoring: tokio::sync::Mutex<()>,
}

#[derive(Clone, Debug, Default)]
pub struct BackupHealth {
    pub last_complete: Option<Wall>,
    /// As of the last complete backup, like `backup_only_bytes`.
    uncovered_topics: Vec<String>,
    backup_only_bytes: Option<u64>,
    /// The reason why the last backup has failed or is incomplete.
    pub failure: Option<String>,
    /// How many of the last backups lack their instant, and why the latest one does.
    pub without_instant: Option<(u32, String)>,
    pub running_since: Option<Instant>,
}

/// The cluster's own object store, whose lease and uploads the broker keeps.
pub trait BackupStore: Sync {
    /// `None` if the cluster has no store.
    fn store(&self) -> Option<&Arc<RemoteStore>>;

    /// The reason why this broker cannot write to the store, unless it may still be transient.
    fn failure(&self) -> Option<TierError>;

    /// Backups need fewer objects of deleted topics.
    fn pins_released(&self);

    /// Claims the lease from another cluster. This broker may write once the previous lease has expired.
    fn take_over<'a>(&'a self, broker: &'a LocalBroker) -> BoxFuture<'a, Result<(), TierError>>;
}

/// The parts of the broker with which backups and restores work.
#[derive(Clone, Copy)]
pub struct BackupServices<'a> {
    pub broker: &'a LocalBroker,
    pub backups: &'a Backups,
    pub tiering: &'a dyn BackupStore,
    pub steps: &'a Steps,
}

#[derive(Clone, Copy)]
struct BackupContext<'a> {
    services: BackupServices<'a>,
    /// The cluster's own store, or the one that `--from` names.
    store: &'a Arc<RemoteStore>,
}

impl BackupContext<'_> {
    fn is_own_store(&self) -> bool {
        self.services.tiering.store().is_some_and(|own| Arc::ptr_eq(own, self.store))
    }

    /// The store id of this cluster, if this is its store.
    fn own_id(&self) -> Option<Uuid> {
        self.services.broker.metadata.image().store_id().filter(|_| self.is_own_store())
    }

    /// The store ids that `--from` admits. A lifecycle rule may have deleted an announcement.
    async fn clusters(&self, from: Option<&str>) -> Result<Vec<Uuid>, TierError> {
        if let Some(from) = from {
            return Ok(Vec::from_iter(kafka_uuid::decode(from)));
        }
        let mut clusters = self.store.clusters().await?;
        let unannounced = self.own_id().filter(|own| !clusters.contains(own));
        clusters.extend(unannounced);
        Ok(clusters)
    }

    fn place(&self, from: Option<&str>) -> String {
        match from {
            Some(from) => format!("with store id {from}"),
            None => format!("in {}", self.store.settings.url.as_deref().unwrap_or_default()),
        }
    }

    /// Includes the erasures that this cluster has decided, but not stored yet.
    async fn erasures_of(&self, store_id: Uuid) -> Result<Vec<BackupErasure>, TierError> {
        let mut erasures = self.store.of_cluster(store_id).erasures().await?;
        let image = self.services.broker.metadata.image();
        if image.store_id() == Some(store_id) {
            erasures.extend(image.backups.erasures.keys().copied());
        }
        Ok(erasures)
    }

    fn remote_log(&self, store: &Arc<RemoteStore>, topic: &str, at: TopicPartition) -> Arc<RemoteLog> {
        RemoteLog::new(store.clone(), at, self.services.broker.replicas.traffic().of(topic))
    }
}

/// Runs the jobs, takes the periodic backups and applies their retention. Never returns.
pub fn run<'a>(services: BackupServices<'a>, store: &'a Arc<RemoteStore>) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let cx = BackupContext { services, store };
        join4(
            run_jobs(services),
            catalog::clean_up(cx),
            restore::expire_copies(cx),
            back_up_periodically(cx),
        )
        .await;
    })
}

/// Runs only the jobs, for a cluster without a store. Never returns.
pub fn run_jobs(services: BackupServices<'_>) -> BoxFuture<'_, ()> {
    Box::pin(services.backups.jobs.run(services))
}

/// Deletes the objects of deleted topics, as far as no backup needs them.
pub fn prune_deleted_topics<'a>(
    services: BackupServices<'a>,
    store: &'a Arc<RemoteStore>,
) -> BoxFuture<'a, Result<(), TierError>> {
    Box::pin(deleted_topics::prune(services, store))
}

async fn back_up_periodically(cx: BackupContext<'_>) {
    let (BackupServices { broker, backups, .. }, settings) = (cx.services, &cx.store.settings);
    let (mut due, mut backoff) = (None, Duration::ZERO);
    let manual_one_lacks_instant = || backups.health.lock().without_instant.is_some();
    loop {
        sleep_until(broker.clock.next_tick(CHECK_INTERVAL)).await;
        if backup_broker(&broker.metadata.image()) != Some(broker.id) {
            (*backups.health.lock(), due) = Default::default();
        } else if settings.backup_interval.is_zero() || cx.store.check_writable().is_err() {
            continue;
        } else if due.is_none() {
            due = Some(broker.clock.mono().plus(continue_schedule(cx).await));
        } else if due <= Some(broker.clock.mono()) || backoff.is_zero() && manual_one_lacks_instant() {
            let begun = broker.clock.mono();
            let is_complete = create::create(cx, BackupCause::Periodic, &|_| {})
                .await
                .is_ok_and(|backup| backup.is_whole());
            // Each attempt costs requests for all other partitions too.
            backoff = if is_complete {
                Duration::ZERO
            } else {
                backoff.saturating_mul(2).max(settings.task_interval)
            };
            let pause =
                if is_complete { settings.backup_interval } else { backoff.min(settings.backup_interval) };
            due = Some(begun.plus(pause));
        }
    }
}

/// Continues the schedule of the previous broker. Returns the time until the next backup.
async fn continue_schedule(cx: BackupContext<'_>) -> Duration {
    let latest = ClusterBackup::latest(cx.store).await.ok().flatten();
    let Some(backup) = latest.filter(|backup| backup.gaps.is_empty()) else { return Duration::ZERO };
    cx.services.backups.health.lock().set_complete(&backup);
    if backup.instant.is_some() && !backup.has_instant() {
        return Duration::ZERO;
    }
    let time = Wall::from_unix_ms(backup.time);
    cx.store.settings.backup_interval.saturating_sub(Clock::wall().since(time))
}

fn describe_losses(partition: &str, found: &FoundRecords) -> Option<String> {
    let losses = Vec::from_iter(found.losses.iter().map(ToString::to_string));
    (!losses.is_empty()).then(|| format!("{partition}: {}", abridged(&losses)))
}
