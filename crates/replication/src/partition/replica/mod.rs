//! A replica of one partition: its log and its role, which change together under one lock.
//!
//! ```text
//!  append, truncate, retain ──► lock ──► log ──► state ──► publish ──► unlock ──► waiters, subscribers
//!  read ──────────────────────► reader (no lock), up to the published high watermark; for followers up to the log end
//! ```
//! Only this module and its submodules can take the lock. The state of topic features is in `partition::features`.

mod append;
mod damage;
pub mod deletion;
mod follow;
mod lead;
mod lock;
mod maintenance;
mod mirror;
mod overtaking;
mod read;
mod rejected;
mod settings;
mod shadow;
mod transactions;
mod unsent;

pub use super::faults::LogFault;
pub use super::features::AllowedRecipients;
pub use super::features::{AcceptedSchemas, PinRequest, QueueBacklog, TierUsage};
pub(super) use append::ProduceGuards;
pub use append::{Acks, AppendOutcome, AppendResults, ProducerAppend, ProducerBatches};
pub(super) use deletion::Truncation;
pub(crate) use follow::LeaderOffsets;
pub use follow::{FetchPosition, FetchedAt};
pub(crate) use lead::FollowerEnd;
pub use lead::{FollowerRead, FollowerReadResult};
pub use maintenance::CheckpointValues;
pub use mirror::OpenTransaction;
pub use overtaking::{ProduceRequestId, RefusedBatches};
pub use read::{BatchSelection, ConsumerRead, Isolation, ReadPosition, ReadRecords};
pub use rejected::AppendRejected;
pub use settings::{BackupCopy, ReplicaSettings, target_rules};
pub use shadow::SharedCopy;
pub use tiered::Downloads;
pub use transactions::{MarkerTag, TransactionMarker, UnmarkedTransaction, VerificationGuard};
pub use unsent::UnsentAppends;

use super::changes::{BackgroundTask, DirtyMarker, PartitionOffsets, PublishedOffsets, WakeUps};
use super::committer::Committer;
use super::durability::{CommitStage, LogDurability};
use super::faults::ReplicaHealth;
use super::features::{
    ReplicaFeatures, ReplicaFifo, ReplicaQueue, ReplicaSchedule, ReplicaSchemas, ReplicaTable, ReplicaTier,
    ReplicaTiering, ReplicaView,
};
use super::retained::RetainedStart;
use super::state::{Assignment, LogOffsets, RoleTransition, State};
use common::metrics::{RecentTraffic, TopicCounters};
use common::types::{BrokerId, ErrorCode, LeaderEpoch, Mono, Now, Offset, TopicPartition};
use config::is_coordinator_topic;
use lock::ReplicaLock;
use shadow::Shadow;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use storage::dirs::{DirHandle, PartitionName};
use storage::disk::WritePriority;
use storage::log::{LogError, LogReader, LogWriter};
use storage::sync::{ArcSwap, AtomicBool, Mutex};
use tiered::{RemoteLog, RemoteStore};
use transactions::{LastMarkers, Verifications};

/// With write caching, the balancer's copies reach the disk in small steps. Larger bursts of write-back stall the
/// appends of other logs. A saturated disk is busy anyway, and its rounds would pause for each of these fsyncs.
const MAX_UNSYNCED_COPY_BYTES: u64 = 1 << 20;

/// This broker's replica of a partition.
#[derive(Debug)]
pub struct Replica {
    id: TopicPartition,
    this: Weak<Replica>,
    me: BrokerId,
    topic: Arc<TopicCounters>,
    dir: ArcSwap<DirHandle>,
    reader: LogReader,
    published: Arc<PublishedOffsets>,
    settings: ArcSwap<ReplicaSettings>,
    features: ReplicaFeatures,
    health: ReplicaHealth,
    retained_start: RetainedStart,
    start_reason: deletion::StartReason,
    guards: OnceLock<Arc<ProduceGuards>>,
    /// Held during all steps of a truncation. That of an earlier leader would undo the limit for the recovery point.
    pub(super) truncating: Mutex<()>,
    is_balancer_copy: AtomicBool,
    /// Some partition of the topic has had an unclean election.
    had_unclean_election: AtomicBool,
    /// Retention waits for a round of compaction.
    is_retention_paused: AtomicBool,
    traffic: RecentTraffic,
    marker: DirtyMarker,
    inner: ReplicaLock,
}

/// The state under the lock.
#[derive(Debug)]
struct Inner {
    state: State,
    log: LogWriter,
    durability: LogDurability,
    /// That of the log directory.
    committer: Arc<Committer>,
    /// See [`PartitionOffsets::acknowledged_end`].
    acknowledged_end: Offset,
    /// Set while the replica moves to another log directory.
    shadow: Option<Shadow>,
    /// Transactions whose first batch here waits for the coordinator.
    verifications: Verifications,
    last_markers: LastMarkers,
    /// When this replica last began a leader epoch.
    elected: Mono,
    /// Readers of the changes since the replica was locked.
    wake_ups: WakeUps,
}

impl Replica {
    /// Takes over an open log. `high_watermark` is the checkpointed one.
    pub fn new(
        marker: DirtyMarker,
        topic: Arc<TopicCounters>,
        me: BrokerId,
        committer: Arc<Committer>,
        mut log: LogWriter,
        settings: Arc<ReplicaSettings>,
        high_watermark: Offset,
    ) -> Arc<Replica> {
        let (reader, dir) = (log.reader(), committer.dir().clone());
        let view = reader.view();
        let mut state = State::new(me, high_watermark, extent(&log, &settings));
        state.set_min_insync(settings.min_insync);
        state.set_write_caching(settings.caches_writes);
        // Recovery does not know which markers are committed.
        log.on_high_watermark(state.high_watermark());
        let inner = Inner {
            state,
            acknowledged_end: acknowledged_end(&log, &settings),
            log,
            committer,
            durability: LogDurability::after_recovery(&view),
            shadow: None,
            verifications: Verifications::default(),
            last_markers: LastMarkers::default(),
            elected: Mono::default(),
            wake_ups: WakeUps::default(),
        };
        Arc::new_cyclic(|this| Replica {
            id: marker.partition(),
            this: this.clone(),
            me,
            topic,
            dir: ArcSwap::new(dir),
            reader,
            published: Arc::new(PublishedOffsets::new(inner.offsets())),
            settings: ArcSwap::new(settings),
            features: ReplicaFeatures::default(),
            health: ReplicaHealth::after_recovery(view.lost_tail().is_some()),
            retained_start: RetainedStart::default(),
            start_reason: Default::default(),
            guards: OnceLock::new(),
            truncating: Mutex::default(),
            is_balancer_copy: AtomicBool::new(false),
            had_unclean_election: AtomicBool::new(false),
            is_retention_paused: AtomicBool::new(false),
            traffic: RecentTraffic::default(),
            marker,
            inner: ReplicaLock::new(inner),
        })
    }

    pub fn id(&self) -> TopicPartition {
        self.id
    }

    /// `topic-partition`, for log messages.
    pub fn name(&self) -> String {
        format!("{}-{}", self.topic(), self.id.partition)
    }

    /// The partition, as its directory and the checkpoint files name it.
    pub fn partition_name(&self) -> PartitionName {
        PartitionName { topic: self.topic().to_string(), partition: self.id().partition }
    }

    pub fn topic(&self) -> &Arc<str> {
        &self.topic.topic
    }

    /// The counters of the topic.
    pub fn counters(&self) -> &TopicCounters {
        &self.topic
    }

    pub fn traffic(&self) -> &RecentTraffic {
        &self.traffic
    }

    /// The log directory.
    pub fn dir(&self) -> Arc<DirHandle> {
        self.dir.load_full()
    }

    pub fn published(&self) -> &Arc<PublishedOffsets> {
        &self.published
    }

    pub fn published_offsets(&self) -> PartitionOffsets {
        self.published.current()
    }

    /// The size of the local log in bytes.
    pub fn size(&self) -> u64 {
        self.reader.view().size()
    }

    pub fn segment_count(&self) -> usize {
        self.reader.view().segment_count()
    }

    /// The number of producers whose state this replica holds.
    pub fn producer_count(&self) -> usize {
        self.reader.view().producer_count()
    }

    pub fn local_log_start(&self) -> Offset {
        self.reader.view().local_log_start_offset()
    }

    pub fn queue(&self) -> ReplicaQueue<'_> {
        self.features.queue(self.view())
    }

    pub fn fifo(&self) -> ReplicaFifo<'_> {
        self.features.fifo(self.view())
    }

    pub fn schedule(&self) -> ReplicaSchedule<'_> {
        self.features.schedule(self.view())
    }

    pub fn schemas(&self) -> ReplicaSchemas<'_> {
        self.features.schemas(self.view())
    }

    pub fn table(&self) -> ReplicaTable<'_> {
        self.features.table(self.view())
    }

    pub fn tiering(&self) -> ReplicaTiering<'_> {
        self.features.tiering(self.view())
    }

    fn view(&self) -> ReplicaView<'_> {
        let Replica { settings, published, reader, topic, marker, .. } = self;
        ReplicaView { settings, published, reader, counters: topic, marker }
    }

    pub(super) fn attach_store(&self, store: &Arc<RemoteStore>) -> Arc<ReplicaTier> {
        self.tiering().attach(|| RemoteLog::new(store.clone(), self.id, self.topic.clone()))
    }

    /// Uses those of the broker, which have refusals from before this replica was opened.
    pub(super) fn share_guards(&self, guards: &Arc<ProduceGuards>) {
        self.guards.get_or_init(|| guards.clone());
    }

    fn guards(&self) -> &ProduceGuards {
        self.guards.get_or_init(Arc::default)
    }

    /// Whether the balancer is creating this replica, or moving it to another log directory.
    pub fn is_balancer_copy(&self) -> bool {
        self.is_balancer_copy.load(Ordering::Relaxed)
    }

    pub(super) fn set_balancer_copy(&self, is_copy: bool) {
        self.is_balancer_copy.store(is_copy, Ordering::Relaxed);
    }

    pub(super) fn set_unclean_election(&self, has_had: bool) {
        self.had_unclean_election.store(has_had, Ordering::Relaxed);
    }

    /// Whether the replication throttle (KIP-73) counts records that this replica sends to followers.
    pub fn is_throttled_leader(&self) -> bool {
        let settings = self.settings.load();
        settings.leader_throttled.include(self.id.partition, self.me)
    }

    /// Whether the replication throttle (KIP-73) counts records that this replica fetches.
    pub(crate) fn is_throttled_follower(&self) -> bool {
        let settings = self.settings.load();
        settings.follower_throttled.include(self.id.partition, self.me)
    }

    /// Whether this replica is in the ISR. Then its fetches are never throttled.
    pub fn is_in_sync(&self) -> bool {
        self.inner.lock().state.is_in_sync(self.me)
    }

    /// Applies an assignment from the metadata.
    pub(crate) fn apply_assignment(self: &Arc<Self>, assignment: Assignment, now: Now) -> RoleTransition {
        let mut inner = self.inner.lock();
        let before = inner.state.assignment().isr.len();
        let turn = inner.state.apply_assignment(assignment, now.mono);
        self.count_isr_change(before, &inner);
        if matches!(turn, RoleTransition::Leads | RoleTransition::Follows) {
            inner.verifications = Verifications::default();
            inner.last_markers = LastMarkers::default();
            self.health.set_conflict(None);
        }
        match turn {
            RoleTransition::Leads => {
                let epoch = inner.state.assignment().leader_epoch;
                inner.log.begin_epoch(epoch);
                if let Err(error) = inner.log.end_copy() {
                    self.storage_error(&mut inner, &error);
                }
                inner.elected = now.mono;
                self.health.settle_tail();
                self.end_interrupted(&mut inner, now);
            }
            RoleTransition::Follows => inner.log.forget_unwritten_epoch(),
            RoleTransition::Stays | RoleTransition::Stale => {}
        }
        if matches!(turn, RoleTransition::Leads | RoleTransition::Follows) {
            inner.forget_mirrored_producers();
        }
        self.log_changed(&mut inner);
        self.published.mark_dirty();
        drop(inner);
        self.fifo().drop_outdated();
        turn
    }

    /// Whether the metadata has assigned a role.
    pub fn has_role(&self) -> bool {
        self.published_offsets().leader_epoch.known().is_some()
    }

    /// Applies a changed topic configuration. Only [`Replica::lower_min_insync`] lowers `min.insync.replicas`.
    pub fn configure(self: &Arc<Self>, settings: Arc<ReplicaSettings>) {
        if Arc::ptr_eq(&self.settings.load(), &settings) {
            return;
        }
        let mut inner = self.inner.lock();
        let min_insync = settings.min_insync.stricter(inner.state.min_insync());
        inner.state.set_min_insync(min_insync);
        inner.state.set_write_caching(settings.caches_writes);
        self.configure_log(&mut inner.log, settings.log.clone());
        self.settings.store(settings);
        self.mark_if_compacted();
        self.log_changed(&mut inner);
        drop(inner);
        self.fifo().drop_outdated();
    }

    /// Lowers `min.insync.replicas` to the configured value. The role must be at least as new: another leader could
    /// lack records that are committed here with fewer replicas.
    pub(crate) fn lower_min_insync(&self) {
        let min_insync = self.settings.load().min_insync;
        let mut inner = self.inner.lock();
        if inner.state.min_insync() != min_insync {
            inner.state.set_min_insync(min_insync);
            self.log_changed(&mut inner);
        }
    }

    /// `min.insync.replicas`
    pub fn min_insync(&self) -> config::MinInsync {
        self.settings.load().min_insync
    }

    /// `drave.record.ttl.enable`
    pub fn has_record_ttl(&self) -> bool {
        self.settings.load().has_record_ttl
    }

    /// `file.delete.delay.ms`
    pub fn delete_delay(&self) -> Duration {
        self.settings.load().delete_delay()
    }

    /// Checks that this broker leads, for a client that knows `epoch` (-1: unknown).
    pub fn check_leader(&self, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        self.check_dir()?;
        self.published_offsets().check_leader(epoch)
    }

    /// Marks the partition dirty for every background task again: a task that ran before the partition was in the table
    /// has skipped it.
    pub(super) fn mark_dirty_for_all(&self) {
        for task in [BackgroundTask::LogMaintenance, BackgroundTask::IsrCheck] {
            self.marker.taken(task);
            self.marker.mark_dirty(task);
        }
        self.marker.taken(BackgroundTask::Cleaner);
        self.mark_if_compacted();
        self.marker.taken(BackgroundTask::Reconciler);
        if self.reader.has_failed() {
            self.marker.mark_dirty(BackgroundTask::Reconciler);
        }
    }

    /// `task` has taken its dirty set and reads this partition next.
    pub(super) fn dirty_taken(&self, task: BackgroundTask) {
        self.marker.taken(task);
    }

    fn check_dir(&self) -> Result<(), ErrorCode> {
        if self.dir.load().is_online() { Ok(()) } else { Err(ErrorCode::KafkaStorageError) }
    }

    /// Whether the log directory has space for new records of the partition, as its leader or as a follower. Replicas
    /// of coordinators may use half of the reserve: their followers have to remain in the ISR.
    pub(in crate::partition) fn has_space(&self) -> bool {
        let dir = self.dir.load();
        if is_coordinator_topic(self.topic()) {
            !dir.space().is_reserve_low()
        } else {
            !dir.space().is_full()
        }
    }

    /// Checks that the log directory is online and has space for records of clients.
    fn check_space(&self) -> Result<(), AppendRejected> {
        self.check_dir()?;
        if !self.dir.load().space().is_low() {
            return Ok(());
        }
        let message =
            Some("this partition's disk is nearly full, so Produce requests are rejected".to_owned());
        Err(AppendRejected { message, ..ErrorCode::KafkaStorageError.into() })
    }

    /// Like [`Replica::check_space`], for small records without which consumers and transactions stop. The coordinator
    /// keeps its state after this error, and clients repeat their requests.
    fn check_space_for_coordinator(&self) -> Result<(), ErrorCode> {
        self.check_dir()?;
        if self.dir.load().space().is_reserve_low() { Err(ErrorCode::NotEnoughReplicas) } else { Ok(()) }
    }

    /// Updates the high watermark after a change of the log, and publishes the offsets.
    fn log_changed(&self, inner: &mut Inner) {
        let moved = self.note_extent(inner);
        self.publish(inner, moved);
    }

    /// Like [`Replica::log_changed`], but leaves it to the caller to publish the offsets. Returns whether the high
    /// watermark has changed.
    fn note_extent(&self, inner: &mut Inner) -> bool {
        let settings = self.settings.load();
        let mut extent = extent(&inner.log, &settings);
        inner.acknowledged_end = acknowledged_end(&inner.log, &settings);
        if let Some(shadow) = &inner.shadow {
            extent.promised_end = extent.promised_end.min(shadow.acknowledged_end());
            inner.acknowledged_end = inner.acknowledged_end.min(shadow.acknowledged_end());
        }
        self.marker.mark_dirty(BackgroundTask::LogMaintenance);
        self.request_commit_if_due(inner, &settings);
        inner.state.promise(extent)
    }

    fn request_commit_if_due(&self, inner: &mut Inner, settings: &ReplicaSettings) {
        let is_durable = inner.log.durable_end_offset() >= inner.log.log_end_offset();
        if is_durable || inner.durability.commit != CommitStage::None || inner.state.has_resigned() {
            return;
        }
        if settings.caches_writes && !settings.has_flush_limit && !self.needs_commit_despite_caching(inner) {
            return;
        }
        inner.durability.commit = CommitStage::Queued;
        let is_awaited = !settings.caches_writes && inner.state.is_in_sync(self.me);
        inner.committer.enqueue(self.this.clone(), is_awaited);
        inner.wake_ups.add_committer(inner.committer.clone());
    }

    fn needs_commit_despite_caching(&self, inner: &Inner) -> bool {
        let has_copied_much = self.is_balancer_copy()
            && inner.durability.unsynced_bytes() >= MAX_UNSYNCED_COPY_BYTES
            && !self.dir.load().space().write_back().is_rationed(WritePriority::Producer);
        inner.log.end_of_durable_markers() < inner.log.log_end_offset()
            || inner.has_unsynced_copy()
            || has_copied_much
    }

    /// Publishes the offsets. `moved`: the high watermark has changed.
    fn publish(&self, inner: &mut Inner, moved: bool) {
        if moved {
            inner.log.on_high_watermark(inner.state.high_watermark());
            self.marker.mark_dirty(BackgroundTask::LogMaintenance);
        }
        let offsets = inner.offsets();
        if offsets.last_stable < offsets.high_watermark {
            self.marker.mark_dirty(BackgroundTask::ProblemCheck);
        }
        self.published.publish(offsets, &mut inner.wake_ups);
        if !self.marker.is_dirty(BackgroundTask::IsrCheck)
            && (inner.state.has_lagging_follower() || inner.state.has_isr_events())
        {
            self.marker.mark_dirty(BackgroundTask::IsrCheck);
        }
        if inner.log.has_failed() {
            self.marker.mark_dirty(BackgroundTask::Reconciler);
        }
    }

    /// Handles an error of the log. The directory goes offline if the disk has failed. The replica resigns if the log
    /// has failed, so that no request waits for it.
    fn storage_error(&self, inner: &mut Inner, error: &LogError) -> ErrorCode {
        if matches!(error, LogError::Damaged(_)) && !inner.log.has_failed() {
            return self.block_client();
        }
        tracing::error!(partition = %self.name(), %error, "a log operation has failed");
        if let LogError::Io(error) = error {
            self.dir.load().handle_error(error);
        }
        if inner.log.has_failed() {
            self.resign(inner);
        }
        ErrorCode::KafkaStorageError
    }

    /// Ends the replica's role for good.
    fn resign(&self, inner: &mut Inner) {
        inner.state.resign();
        self.log_changed(inner);
    }
}

fn extent(log: &LogWriter, settings: &ReplicaSettings) -> LogOffsets {
    let promised_end =
        if settings.caches_writes { log.end_of_durable_markers() } else { log.durable_end_offset() };
    LogOffsets { log_start: log.log_start_offset(), log_end: log.log_end_offset(), promised_end }
}

fn acknowledged_end(log: &LogWriter, settings: &ReplicaSettings) -> Offset {
    if settings.syncs_every_acknowledgement { log.durable_end_offset() } else { log.log_end_offset() }
}

impl Inner {
    fn offsets(&self) -> PartitionOffsets {
        let LogOffsets { log_start, log_end, promised_end } = self.state.extent();
        let high_watermark = self.state.high_watermark();
        let first_unstable = self.log.producers().first_unstable();
        // DeleteRecords may delete the start of an open transaction.
        let last_stable =
            first_unstable.map_or(high_watermark, |first| first.min(high_watermark)).max(log_start);
        PartitionOffsets {
            leads: self.state.leads(),
            follows: self.state.follows(),
            leader_epoch: self.state.assignment().leader_epoch,
            partition_epoch: self.state.assignment().partition_epoch,
            log_start,
            log_end,
            promised_end,
            acknowledged_end: self.acknowledged_end,
            high_watermark,
            last_stable,
            low_watermark: self.state.low_watermark(),
            is_in_sync: self.state.check_in_sync().is_ok(),
            lacks_spare_replica: self.state.lacks_spare_replica(),
            has_handed_over: self.state.has_handed_over(),
        }
    }
}
