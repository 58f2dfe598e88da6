//! The list of tasks that a registered broker runs until it stops.
//!
//! Tasks that a node needs before its registration, or without the broker role, start in `Broker::start` and on the
//! metadata thread.

use super::components::{BrokerComponents, DataLifetime, PeerFetchers};
use super::deleted_topics::make_room;
use super::error::BrokerError;
use super::metadata_runtime::MetadataRuntime;
use super::registration::Registration;
use crate::api::BrokerContext;
use crate::services::lag::group_lag;
use crate::services::leaders::events;
use crate::services::share_groups::{share_outcomes, share_state, share_stats};
use crate::services::transactions::hanging_transactions;
use crate::services::{Services, activity, balancer, cordon, failed_links, queues, scrub, tiering};
use common::retries::RetryBackoff;
use common::seam;
use common::types::{BrokerEpoch, BrokerId, ErrorCode};
use futures_util::future::join_all;
use metadata::Metadata;
use metadata::controller::DirectoriesFailed;
use replication::partition::cleaner::LogCleaner;
use replication::partition::log_maintenance::LogMaintenance;
use replication::partition::reconcile::{self, Reconciler, RoleChange};
use replication::partition::table::PartitionTable;
use replication::partition::{driver, moves, repair, truncated};
use replication::replica::IsrProposals;
use std::sync::Arc;
use std::time::Duration;
use storage::dirs::LogDirs;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::error::Elapsed;
use tokio::time::timeout;

/// Between the first reports of a failed log directory.
const REPORT_INTERVAL: Duration = Duration::from_millis(200);
/// Longest wait of a stop for the tasks that write to the log directories.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

pub struct BrokerTasks {
    /// Tasks that may be cancelled at any `await`.
    cancellable: Vec<JoinHandle<()>>,
    /// Tasks that write to the log directories on other threads. They finish their current step after `stop` is set.
    graceful: Vec<JoinHandle<()>>,
    stop: watch::Sender<bool>,
    services: Arc<Services>,
}

/// The queues that the reconciler fills.
pub struct ReconcilerQueues {
    /// For role changes that have another cause than the metadata.
    role_changes: mpsc::UnboundedSender<RoleChange>,
    roles: mpsc::UnboundedReceiver<RoleChange>,
    deletions: mpsc::UnboundedReceiver<reconcile::PendingDeletion>,
}

/// Opens the logs of this broker.
pub fn reconciler(components: &BrokerComponents) -> Result<(Reconciler, ReconcilerQueues), BrokerError> {
    let (role_changes, roles) = mpsc::unbounded_channel();
    let (requests, deletions) = mpsc::unbounded_channel();
    let reconciler = Reconciler::new(reconcile::ReconcilerContext {
        me: components.config.node_id,
        env: components.env.clone(),
        dirs: components.dirs.clone(),
        table: components.table.clone(),
        config: components.config.clone(),
        journal_file_bytes: match components.lifetime {
            DataLifetime::Durable => seam::journal_file_bytes(),
            DataLifetime::Disposable => 0,
        },
        roles: role_changes.clone(),
        deletions: requests,
    })?;
    Ok((reconciler, ReconcilerQueues { role_changes, roles, deletions }))
}

/// Starts all tasks. Also returns the context for request handlers.
pub fn spawn(
    components: &BrokerComponents,
    runtime: &MetadataRuntime,
    Registration { incarnation, epoch }: Registration,
    reconciler: Reconciler,
    queues: ReconcilerQueues,
) -> (Arc<BrokerContext>, BrokerTasks) {
    let (stop, stopping) = watch::channel(false);
    let ReconcilerQueues { role_changes, roles, deletions } = queues;
    let metadata = runtime.metadata();
    let table = components.table.clone();
    let clock = components.clock;
    let (proposals, proposed) = IsrProposals::channel();
    let context = components.context(metadata.clone(), runtime.handles().service.admin.clone(), proposals);
    let fetchers = components.fetchers(metadata.clone(), epoch);
    let maintenance =
        LogMaintenance::new(table.clone(), &components.dirs, &components.config, clock, deletions);
    let cleaner = LogCleaner::new(table.clone(), clock, stopping.clone());
    let mover = components.mover(metadata.clone(), epoch);
    let (dirs, services) = (components.dirs.clone(), context.services.clone());
    let cancellable = vec![
        // Replication and metadata.
        seam::spawn(components.isr_keeper(metadata.clone(), epoch, proposed).run()),
        seam::spawn(follow_roles(services.clone(), fetchers, roles)),
        seam::spawn(follow_metadata(context.clone())),
        seam::spawn(failed_links::run(services.clone(), components.contact.clone(), epoch)),
        // Damaged files.
        seam::spawn(scrub::run(services.clone(), dirs.clone())),
        seam::spawn(repair::run(components.repairer(metadata.clone(), epoch))),
        seam::spawn(truncated::run(table.clone(), dirs.clone(), metadata.clone(), clock)),
        seam::spawn(table.strays().clone().follow_deletions(components.env.disk.clone())),
        // Transactions whose marker or coordinator state was lost.
        seam::spawn(hanging_transactions::run(services.clone())),
        // Failed, full and cordoned log directories.
        seam::spawn(step_down_offline(table, role_changes, components.failures())),
        seam::spawn(report_failed_dirs(
            dirs.clone(),
            components.failures(),
            metadata.clone(),
            context.id,
            epoch,
        )),
        seam::spawn(make_room(dirs.clone(), metadata.clone(), context.id, clock)),
        seam::spawn(cordon::publish(metadata.clone(), components.config.clone(), dirs.clone(), epoch)),
        // Automatic balancing.
        seam::spawn(balancer::run(services.clone(), dirs.clone())),
        seam::spawn(balancer::move_between_directories(services.clone(), dirs.clone())),
        // Other clusters, and the object store.
        seam::spawn(mirror::run(services.mirrors.clone())),
        seam::spawn(tiering::run(services.clone(), incarnation)),
        seam::spawn(table::run(services.tables.clone())),
        // The schema registry.
        seam::spawn(services.schemas.clone().follow()),
        // Queues and share groups.
        seam::spawn(queues::delete_finished_records(services.clone())),
        seam::spawn(queues::start_listed_groups(services.clone())),
        seam::spawn(queues::expire_records(services.clone())),
        seam::spawn(share_state::prune_share_state(services.clone())),
        // Data for metrics and the console.
        seam::spawn(activity::run(services.clone(), dirs)),
        seam::spawn(activity::follow_share_groups(services.clone())),
        seam::spawn(group_lag::run(services.clone())),
        seam::spawn(share_stats::run(services.clone())),
        seam::spawn(share_outcomes::run(services.clone())),
        seam::spawn(queues::count_dead_letters(services.clone())),
        seam::spawn(queues::recover_merged_ranges(services.clone())),
    ];
    let graceful = vec![
        // Makes the partitions on disk match the metadata.
        seam::spawn(driver::run(reconciler, metadata, context.id, incarnation, clock, stopping.clone())),
        // Retention and flushing, compaction, and moves between log directories.
        seam::spawn(maintenance.run(stopping.clone())),
        seam::spawn(cleaner.run()),
        seam::spawn(moves::run(mover, stopping)),
    ];
    (context, BrokerTasks { cancellable, graceful, stop, services })
}

impl BrokerTasks {
    /// Stops all tasks. After an error, some may still write to the log directories.
    pub async fn stop(self) -> Result<(), Elapsed> {
        self.stop.send_replace(true);
        self.cancellable.iter().for_each(JoinHandle::abort);
        // A task that panicked has ended too.
        let stopped = async {
            join_all(self.cancellable).await;
            // No role change can start another one now.
            self.services.cancel_leader_tasks();
            tiering::release_lease(&self.services).await;
            join_all(self.graceful).await;
        };
        timeout(STOP_TIMEOUT, stopped).await
    }
}

async fn step_down_offline(
    table: Arc<PartitionTable>,
    role_changes: mpsc::UnboundedSender<RoleChange>,
    mut failures: watch::Receiver<usize>,
) {
    while failures.changed().await.is_ok() {
        reconcile::step_down_offline(&table, &role_changes);
    }
}

/// Repeats each report until the controller accepts it. Only then do other brokers lead the partitions of the
/// directory.
async fn report_failed_dirs(
    dirs: Arc<LogDirs>,
    mut failures: watch::Receiver<usize>,
    metadata: Metadata,
    id: BrokerId,
    epoch: BrokerEpoch,
) {
    while failures.changed().await.is_ok() {
        let failed = dirs.all().iter().filter(|dir| !dir.is_online());
        let command = DirectoriesFailed { id, epoch, directories: failed.map(|dir| dir.id()).collect() };
        let backoff = RetryBackoff::new(REPORT_INTERVAL);
        loop {
            match metadata.submit(command.clone()).await {
                // With a stale epoch, another process is the registered broker.
                Ok(()) | Err(ErrorCode::StaleBrokerEpoch) => break,
                Err(code) => {
                    tracing::warn!(%code, "failed to report a failed log directory to the controller; retrying")
                }
            }
            backoff.wait().await;
        }
    }
}

/// Starts and stops fetchers, coordinators and the tasks of partition leaders.
async fn follow_roles(
    services: Arc<Services>,
    mut fetchers: PeerFetchers,
    mut roles: mpsc::UnboundedReceiver<RoleChange>,
) {
    while let Some(change) = roles.recv().await {
        fetchers.role_changed(&change);
        events::role_changed(&services, &change);
    }
}

async fn follow_metadata(context: Arc<BrokerContext>) {
    let mut images = context.metadata.watch();
    let mut previous = images.borrow_and_update().clone();
    context.quotas.update(&previous.quotas);
    while images.changed().await.is_ok() {
        let image = images.borrow_and_update().clone();
        context.contact.record_fenced(&previous.brokers, &image.brokers);
        events::topics_changed(&context.services, &previous, &image);
        context.quotas.update(&image.quotas);
        previous = image;
    }
}
