//! The broker role of a node: from the registration with the controller until its logs are closed.

use super::clock_keeper::ClockKeeper;
use super::components::{Advertised, BrokerComponents};
use super::error::{BrokerError, MetadataRuntimeError};
use super::found_logs;
use super::hanging_disks::HangingDiskFence;
use super::leader_proof::ProofWatch;
use super::metadata_runtime::MetadataRuntime;
use super::pauses::Pauses;
use super::redirection::Redirection;
use super::registration::{Registration, register, submit_until_decided};
use super::tasks::{self, BrokerTasks};
use crate::api::BrokerContext;
use crate::services::cordon;
use common::seam;
use common::types::BrokerId;
use metadata::controller::{BeginShutdown, FenceBroker, ReportCrashedLogs, ReportLostTails, UnfenceBroker};
use metadata::{Metadata, features};
use peer::{DesiredState, HeartbeatSender};
use replication::partition::log_maintenance;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// Longest wait of a stop for the controller to fence this broker.
const FENCE_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest wait of a stop for the share coordinators to store the last leases.
const LEASES_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest wait of a stop for its disks before it hands over. One of them may hang.
const WITHDRAW_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest wait of a stop for other brokers to lead. The quorum may have elected a leader with slow disks just now.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3);
/// Time in which a broker that has handed over its partitions still responds. Its clients ask for the new leaders, and
/// may ask this broker, or one that does not know them yet.
const REDIRECT_TIME: Duration = Duration::from_millis(200);
/// Longest wait of a stop for the high watermarks of other leaders. They answer a fetch after
/// `replica.fetch.wait.max.ms` at the latest.
const WATERMARK_TIMEOUT: Duration = Duration::from_secs(1);
const WATERMARK_POLL_INTERVAL: Duration = Duration::from_millis(20);

pub struct RegisteredBroker {
    context: Arc<BrokerContext>,
    registration: Registration,
    tasks: BrokerTasks,
    /// Followed by the heartbeats.
    desired: watch::Sender<DesiredState>,
    /// See [`HeartbeatSender::accepted`].
    accepted: watch::Sender<Option<Instant>>,
    /// See [`HeartbeatSender::is_suspended`].
    is_suspended: watch::Sender<bool>,
    /// The state of its [`ProofWatch`].
    is_overdue: watch::Sender<bool>,
}

impl RegisteredBroker {
    /// Registers the broker, starts its tasks and unfences it.
    pub async fn start(
        components: &BrokerComponents,
        metadata: &MetadataRuntime,
        advertised: Advertised,
        clock: ClockKeeper,
    ) -> Result<RegisteredBroker, BrokerError> {
        let (mut reconciler, queues) = tasks::reconciler(components)?;
        let intact = reconciler.intact_dirs(&metadata.metadata().image(), |dir| seam::mount_id(dir.path()));
        found_logs::report(&reconciler, &metadata.metadata()).await?;
        let registration = register(components, metadata, advertised, intact).await?;
        components.record_boot(registration.epoch);
        let id = components.config.node_id;
        found_logs::adopt(&mut reconciler, &metadata.metadata(), id, registration.epoch).await?;
        clock.follow(&metadata.metadata());
        let (context, tasks) = tasks::spawn(components, metadata, registration, reconciler, queues);
        clock.start(metadata).await;
        let desired = watch::Sender::new(DesiredState::Serving);
        let broker = RegisteredBroker {
            context,
            registration,
            tasks,
            desired,
            accepted: watch::Sender::default(),
            is_suspended: watch::Sender::default(),
            is_overdue: watch::Sender::default(),
        };
        tokio::select! {
            biased;
            error = registration.lost(metadata.metadata(), id) => return Err(error),
            activated = broker.activate(components, metadata) => activated?,
        }
        Ok(broker)
    }

    /// Unfences the broker, and starts the tasks that keep it unfenced while it can serve.
    async fn activate(
        &self,
        components: &BrokerComponents,
        metadata: &MetadataRuntime,
    ) -> Result<(), BrokerError> {
        let heartbeats = metadata.spawn(self.heartbeats(components, metadata).first_accepted());
        let heartbeats =
            heartbeats.await.map_err(|_| MetadataRuntimeError::Failed("its thread exited".into()))?;
        self.unfence(metadata).await?;
        // If the broker is fenced from here on, the sender of its heartbeats unfences it.
        metadata.spawn(heartbeats.run(self.desired.subscribe()));
        let proof = ProofWatch {
            node: self.context.clone(),
            heartbeats: self.heartbeats(components, metadata),
            is_overdue: self.is_overdue.clone(),
            pauses: Pauses::of(&self.context),
        };
        metadata.spawn(proof.run(self.desired.subscribe()));
        metadata.spawn(self.hanging_disk_fence(components, metadata).run());
        Ok(())
    }

    fn hanging_disk_fence(
        &self,
        components: &BrokerComponents,
        metadata: &MetadataRuntime,
    ) -> HangingDiskFence {
        HangingDiskFence {
            disk: components.reserving.clone(),
            isolating: components.isolating.clone(),
            dirs: components.dirs.clone(),
            table: components.table.clone(),
            requests: tokio::runtime::Handle::current(),
            metadata: metadata.metadata(),
            fence: FenceBroker { id: self.id(), epoch: self.registration.epoch },
            desired: self.desired.clone(),
            clock: components.clock,
        }
    }

    fn heartbeats(&self, components: &BrokerComponents, metadata: &MetadataRuntime) -> HeartbeatSender {
        let handles = metadata.handles();
        HeartbeatSender {
            broker: self.id(),
            epoch: self.registration.epoch,
            incarnation: self.registration.incarnation,
            metadata: handles.metadata.clone(),
            quorum: handles.quorum.clone(),
            client: handles.client.clone(),
            events: handles.events.clone(),
            interval: Duration::from_millis(components.config.heartbeats.interval_ms.max(1) as u64),
            late: components.contact.late.clone(),
            piggybacked: handles.service.piggybacked.watch(),
            response_time: Duration::ZERO,
            accepted: self.accepted.clone(),
            is_suspended: self.is_suspended.clone(),
        }
    }

    /// Unfences the broker once its partitions match the metadata.
    async fn unfence(&self, metadata: &MetadataRuntime) -> Result<(), BrokerError> {
        let metadata = metadata.metadata();
        self.context.replicas.caught_up(metadata.image().applied.index).await;
        self.report_incomplete_logs(&metadata).await?;
        self.record_recovery().await;
        cordon::published(&metadata, &self.context.config, &self.context.dirs).await;
        submit_until_decided(&metadata, UnfenceBroker { id: self.id(), epoch: self.registration.epoch })
            .await
            .map_err(BrokerError::Refused)?;
        self.context.replicas.caught_up(metadata.image().applied.index).await;
        Ok(())
    }

    /// Keeps replicas that lack their last records, or may lack them, from being elected in place of complete ones.
    async fn report_incomplete_logs(&self, metadata: &Metadata) -> Result<(), BrokerError> {
        let (broker, broker_epoch) = (self.id(), self.registration.epoch);
        let lost = self.context.replicas.all().into_iter().filter(|replica| replica.had_lost_tail());
        let mut lost: BTreeSet<_> = lost.map(|replica| replica.id()).collect();
        let mut crashed = self.context.replicas.crashed();
        if !features::has_crash_reports(&metadata.image()) {
            // A stricter report: an election that compares the logs then waits for all replicas.
            lost.append(&mut crashed);
        }
        if !lost.is_empty() {
            let report = ReportLostTails { broker, broker_epoch, partitions: lost.into_iter().collect() };
            submit_until_decided(metadata, report).await.map_err(BrokerError::Refused)?;
        }
        if !crashed.is_empty() {
            let report =
                ReportCrashedLogs { broker, broker_epoch, partitions: crashed.into_iter().collect() };
            submit_until_decided(metadata, report).await.map_err(BrokerError::Refused)?;
        }
        self.context.replicas.note_crashes_reported();
        Ok(())
    }

    /// Leaves the evidence with which the next start can tell what a crash has lost. Nothing waits for the part that
    /// needs a sync.
    async fn record_recovery(&self) {
        let (table, mut dirs) = (self.context.replicas.clone(), self.context.dirs.all().to_vec());
        dirs.retain(|dir| table.is_recovered(dir));
        let mark = move || {
            dirs.iter().for_each(|dir| dir.mark_recovered());
            dirs
        };
        let dirs = seam::run_blocking(mark).await;
        seam::blocking(move || table.synced_logs().vouch(&dirs));
    }

    /// Redirects clients whenever this broker may have been replaced.
    pub fn start_redirection(&self, disconnect_clients: impl Fn() + Send + 'static) {
        let (node, is_suspended) = (self.context.clone(), self.is_suspended.subscribe());
        seam::spawn(Redirection { node, is_suspended, disconnect_clients }.run(self.is_overdue.subscribe()));
    }

    pub fn context(&self) -> &Arc<BrokerContext> {
        &self.context
    }

    pub fn id(&self) -> BrokerId {
        self.context.id
    }

    pub fn registration(&self) -> Registration {
        self.registration
    }

    pub(crate) fn close_coordinators(&self) {
        self.context.services.close_coordinators();
    }

    /// Lets other brokers lead the partitions of this one. Without a controller, the session of this broker expires
    /// instead.
    pub async fn hand_over(&self, metadata: &MetadataRuntime) {
        let table = self.context.replicas.clone();
        let withdrawal = seam::run_blocking(move || table.synced_logs().withdraw());
        let is_withdrawn = timeout(WITHDRAW_TIMEOUT, withdrawal).await.unwrap_or(false);
        // Otherwise the sender of the heartbeats would unfence the broker again.
        self.desired.send_replace(DesiredState::ShuttingDown);
        let (id, epoch, metadata) = (self.id(), self.registration.epoch, metadata.metadata());
        // Both commands are idempotent.
        if is_withdrawn {
            let command = BeginShutdown { id, epoch };
            let _ = timeout(HAND_OVER_TIMEOUT, submit_until_decided(&metadata, command)).await;
        } else {
            // After a controlled shutdown, the next leaders would commit records that this broker has not synced,
            // although it could still be elected after a power failure.
            let command = FenceBroker { id, epoch };
            let _ = timeout(HAND_OVER_TIMEOUT, submit_until_decided(&metadata, command)).await;
        }
        if metadata.image().brokers.iter().any(|other| other.id != self.id() && !other.fenced) {
            let learned = timeout(WATERMARK_TIMEOUT, self.high_watermarks_known());
            let _ = tokio::join!(sleep(REDIRECT_TIME), learned);
        }
    }

    /// Returns once all records that this broker has as a follower are known to be committed. If the leaders stop too,
    /// it may return first, and shows consumers only these records.
    async fn high_watermarks_known(&self) {
        let replicas = self.context.replicas.all().into_iter();
        let mut lagging: Vec<_> =
            replicas.map(|replica| (replica.published_offsets().log_end, replica)).collect();
        loop {
            lagging.retain(|(log_end, replica)| {
                let offsets = replica.published_offsets();
                offsets.follows && offsets.high_watermark < offsets.log_end.min(*log_end)
            });
            if lagging.is_empty() {
                return;
            }
            sleep(WATERMARK_POLL_INTERVAL).await;
        }
    }

    pub async fn stop(self, components: &BrokerComponents, metadata: &MetadataRuntime) {
        let _ = timeout(LEASES_TIMEOUT, self.context.services.share_leader.store_leases()).await;
        self.close_coordinators();
        self.desired.send_replace(DesiredState::Stopped);
        let id = self.id();
        let epoch = self.registration.epoch;
        // Without a controller, the session of this broker expires instead.
        let _ = timeout(FENCE_TIMEOUT, metadata.metadata().submit_committed(FenceBroker { id, epoch })).await;
        if self.tasks.stop().await.is_err() {
            tracing::warn!(
                "a log directory is not responding; no log was closed, so all logs will be recovered at the \
                 next startup"
            );
            return;
        }
        log_maintenance::close_all(&components.table, &components.dirs, epoch).await;
    }
}
