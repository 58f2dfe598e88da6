//! A replica of one partition: its log and its role, which change together under one lock.
//!
//! ```text
//!  append, truncate, retain ──► lock ──► log ──► state ──► publish ──► unlock ──► waiters, subscribers
//!  read ──────────────────────► reader (no lock), up to the published high watermark; for followers up to the log end
//! ```

mod append;
mod backup;
mod batches;
mod compaction;
mod copy_lag;
mod damage;
pub mod deletion;
mod faults;
mod follow;
mod isr;
mod lock;
mod maintenance;
mod mirror;
mod offsets;
mod overtaking;
mod queue;
mod read;
mod rejected;
mod remote_read;
mod schedule;
mod schemas;
mod settings;
mod shadow;
mod stream;
mod sync_on_request;
mod throttled;
mod tier;
mod transactions;
mod unsent;

pub use append::{Acks, AppendOutcome, AppendResults, ProducerAppend, ProducerBatches};
pub use backup::PinRequest;
pub use batches::BatchSelection;
pub(super) use deletion::Truncation;
pub use faults::LogFault;
pub use follow::{FetchPosition, FetchedAt, LeaderOffsets};
pub use maintenance::CheckpointValues;
pub use mirror::OpenTransaction;
pub use overtaking::{ProduceRequestId, RefusedBatches};
pub use read::{ConsumerRead, FollowerRead, FollowerReadResult, Isolation, ReadPosition, ReadRecords};
pub use rejected::AppendRejected;
pub use schemas::AcceptedSchemas;
pub use settings::{ReplicaSettings, target_rules};
pub use shadow::SharedCopy;
pub(crate) use stream::FollowerEnd;
pub(super) use tier::ReplicaTier;
pub use tier::TierUsage;
pub use tiered::Downloads;
pub use transactions::{MarkerTag, TransactionMarker, UnmarkedTransaction, VerificationGuard};
pub use unsent::UnsentAppends;

// A released name.
pub use crate::released::LeaderAppend;

use super::changes::{BackgroundTask, DirtyMarker, PartitionOffsets, PublishedOffsets, WakeUps};
use super::state::{Assignment, LogOffsets, RoleTransition, State};
use common::metrics::{RecentTraffic, TopicCounters};
use common::types::{BrokerId, ErrorCode, LeaderEpoch, Mono, Now, Offset, TopicPartition};
use config::is_coordinator_topic;
use lock::ReplicaLock;
pub use queue::QueueBacklog;
use shadow::Shadow;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use storage::dirs::{DirHandle, PartitionName};
use storage::log::{LogError, LogReader, LogWriter};
use storage::sync::{ArcSwap, AtomicBool, AtomicI64, AtomicU8};
use transactions::{LastMarkers, Verifications};

/// This broker's replica of a partition.
#[derive(Debug)]
pub struct Replica {
    id: TopicPartition,
    me: BrokerId,
    topic: Arc<TopicCounters>,
    dir: ArcSwap<DirHandle>,
    reader: LogReader,
    published: Arc<PublishedOffsets>,
    settings: ArcSwap<ReplicaSettings>,
    /// See `maintenance`.
    flush_state: AtomicU8,
    /// See `sync_on_request`.
    sync_turn: Arc<tokio::sync::Mutex<()>>,
    /// See `overtaking`.
    refused: OnceLock<Arc<RefusedBatches>>,
    backlog: storage::sync::Mutex<QueueBacklog>,
    /// See [`Replica::room_wanted`].
    room_wanted: tokio::sync::Notify,
    /// See [`Replica::retained_from`].
    first_retained: storage::sync::Mutex<Option<mirror::RetainedRecord>>,
    /// In a schedule topic: the number of offsets, from 0 on, that are known to have no pending record.
    settled_records: AtomicI64,
    /// The last one in a schedule topic, with its time.
    timing_mistake: storage::sync::Mutex<Option<(common::timing::TimingMistake, Mono)>>,
    faults: storage::sync::Mutex<Vec<(LogFault, String)>>,
    /// The log start offset that the last deletion has set. Readers must not wait for the lock.
    start_reason: storage::sync::Mutex<Option<(Offset, deletion::DeletionReason)>>,
    /// Held during all steps of a truncation. That of an earlier leader would undo the limit for the recovery point.
    pub(super) truncating: storage::sync::Mutex<()>,
    /// See `damage`.
    has_blocked_client: AtomicBool,
    had_lost_tail: bool,
    /// See `throttled`.
    is_balancer_copy: AtomicBool,
    /// Retention waits for a round of compaction.
    is_retention_paused: AtomicBool,
    /// Set once a record is validated against the schema registry.
    schemas: OnceLock<Box<schemas::SchemaValidation>>,
    traffic: RecentTraffic,
    /// Set by `partition::tiering`.
    tier: OnceLock<Arc<ReplicaTier>>,
    marker: DirtyMarker,
    inner: ReplicaLock,
}

/// The state under the lock.
#[derive(Debug)]
struct Inner {
    state: State,
    log: LogWriter,
    /// `None` after a sync of the whole log.
    unsynced: Option<UnsyncedTail>,
    /// Bytes synced since log maintenance last took the count. It writes the recovery points after enough of them.
    synced_bytes: u64,
    /// The log start in the checkpoint.
    checkpointed_log_start: Offset,
    /// Limits the checkpoints during a truncation: the records above are about to be removed.
    max_recovery_point: Offset,
    /// The end of the records that the log had when it was opened. The checkpointed high watermark may be older than
    /// their commit.
    recovered_end: Offset,
    /// Set while the replica moves to another log directory.
    shadow: Option<Shadow>,
    /// Transactions whose first batch here waits for the coordinator.
    verifications: Verifications,
    last_markers: LastMarkers,
    /// When this replica last began a leader epoch.
    elected: Mono,
    /// The partition was removed from this broker, and its directory renamed.
    is_retired: bool,
    /// Recovery has found a lost tail, and the replica has neither led nor fetched since.
    has_unclaimed_tail: bool,
    /// Readers of the changes since the replica was locked.
    wake_ups: WakeUps,
}

/// The records that a power failure would lose.
#[derive(Clone, Copy, Debug)]
struct UnsyncedTail {
    /// The time of the oldest append.
    since: Now,
    bytes: u64,
}

impl Replica {
    /// Takes over an open log. `high_watermark` is the checkpointed one.
    pub fn new(
        marker: DirtyMarker,
        topic: Arc<TopicCounters>,
        me: BrokerId,
        dir: Arc<DirHandle>,
        mut log: LogWriter,
        settings: Arc<ReplicaSettings>,
        high_watermark: Offset,
    ) -> Replica {
        let reader = log.reader();
        let view = reader.view();
        let mut state = State::new(me, high_watermark, extent(&log, settings.requires_sync));
        state.set_min_insync(settings.min_insync);
        // Recovery does not know which markers are committed.
        log.on_high_watermark(state.high_watermark());
        // Records that recovery found above the recovery point count as appended when the process started.
        let is_synced = view.synced_end_offset >= view.log_end_offset;
        let unsynced = (!is_synced).then(|| UnsyncedTail { since: Now::default(), bytes: 0 });
        let max_recovery_point = Offset::MAX;
        let checkpointed_log_start = log.log_start_offset();
        let inner = Inner {
            state,
            log,
            unsynced,
            synced_bytes: 0,
            checkpointed_log_start,
            max_recovery_point,
            recovered_end: view.log_end_offset,
            shadow: None,
            verifications: Verifications::default(),
            last_markers: LastMarkers::default(),
            elected: Mono::default(),
            is_retired: false,
            has_unclaimed_tail: view.lost_tail().is_some(),
            wake_ups: WakeUps::default(),
        };
        Replica {
            id: marker.partition(),
            me,
            topic,
            dir: ArcSwap::new(dir),
            reader,
            published: Arc::new(PublishedOffsets::new(inner.offsets())),
            settings: ArcSwap::new(settings),
            flush_state: AtomicU8::new(0),
            sync_turn: Arc::default(),
            refused: OnceLock::new(),
            backlog: Default::default(),
            room_wanted: Default::default(),
            timing_mistake: Default::default(),
            first_retained: Default::default(),
            start_reason: Default::default(),
            truncating: Default::default(),
            faults: Default::default(),
            has_blocked_client: AtomicBool::new(false),
            had_lost_tail: inner.has_unclaimed_tail,
            settled_records: AtomicI64::new(0),
            tier: OnceLock::new(),
            schemas: OnceLock::new(),
            is_balancer_copy: AtomicBool::new(false),
            is_retention_paused: AtomicBool::new(false),
            traffic: RecentTraffic::default(),
            marker,
            inner: ReplicaLock::new(inner),
        }
    }

    pub fn id(&self) -> TopicPartition {
        self.id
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

    /// Applies an assignment from the metadata. A new leader also syncs the records that recovery has found and that
    /// are not acknowledged yet, without waiting for the next append.
    pub fn apply_assignment(self: &Arc<Self>, assignment: Assignment, now: Now) -> RoleTransition {
        let mut inner = self.inner.lock();
        let before = inner.state.assignment().isr.len();
        let turn = inner.state.apply_assignment(assignment, now.mono);
        self.count_isr_change(before, &inner);
        if matches!(turn, RoleTransition::Leads | RoleTransition::Follows) {
            inner.verifications = Verifications::default();
            inner.last_markers = LastMarkers::default();
        }
        match turn {
            RoleTransition::Leads => {
                let epoch = inner.state.assignment().leader_epoch;
                inner.log.begin_epoch(epoch);
                inner.elected = now.mono;
                inner.has_unclaimed_tail = false;
                self.end_interrupted(&mut inner, now);
                self.flush_if_due(&inner);
            }
            RoleTransition::Follows => inner.log.forget_unwritten_epoch(),
            RoleTransition::Stays | RoleTransition::Stale => {}
        }
        if matches!(turn, RoleTransition::Leads | RoleTransition::Follows) {
            inner.forget_mirrored_producers();
        }
        self.log_changed(&mut inner);
        self.published.mark_dirty();
        turn
    }

    /// Whether the metadata has assigned a role.
    pub fn has_role(&self) -> bool {
        self.published_offsets().leader_epoch.known().is_some()
    }

    /// Applies a changed topic configuration. Only [`Replica::relax`] lowers `min.insync.replicas`.
    pub fn configure(self: &Arc<Self>, settings: Arc<ReplicaSettings>) {
        if Arc::ptr_eq(&self.settings.load(), &settings) {
            return;
        }
        let mut inner = self.inner.lock();
        let min_insync = settings.min_insync.max(inner.state.min_insync());
        inner.state.set_min_insync(min_insync);
        self.configure_log(&mut inner.log, settings.log.clone());
        self.settings.store(settings);
        self.mark_if_compacted();
        self.log_changed(&mut inner);
        // If `flush.messages` is 1 now, waiting requests need this sync.
        self.flush_if_due(&inner);
    }

    /// Lowers `min.insync.replicas` to the configured value. The role must be at least as new: another leader could
    /// lack records that are committed here with fewer replicas.
    pub fn relax(&self) {
        let min_insync = self.settings.load().min_insync;
        let mut inner = self.inner.lock();
        if inner.state.min_insync() != min_insync {
            inner.state.set_min_insync(min_insync);
            self.log_changed(&mut inner);
        }
    }

    /// `min.insync.replicas`
    pub fn min_insync(&self) -> usize {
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
        let mut extent = extent(&inner.log, self.settings.load().requires_sync);
        if let Some(shadow) = &inner.shadow {
            extent.promised_end = extent.promised_end.min(shadow.acknowledged_end());
        }
        self.marker.mark_dirty(BackgroundTask::LogMaintenance);
        inner.state.promise(extent)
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

/// The offsets of the log. With `synced`, only durable records are acknowledged.
fn extent(log: &LogWriter, synced: bool) -> LogOffsets {
    let log_start = log.log_start_offset();
    let log_end = log.log_end_offset();
    LogOffsets { log_start, log_end, promised_end: if synced { log.synced_end_offset() } else { log_end } }
}

impl Inner {
    fn note_unsynced(&mut self, bytes: u64, now: Now) {
        self.unsynced.get_or_insert(UnsyncedTail { since: now, bytes: 0 }).bytes += bytes;
    }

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
            acknowledged_end: promised_end,
            high_watermark,
            last_stable,
            low_watermark: self.state.low_watermark(),
            is_in_sync: self.state.check_in_sync().is_ok(),
        }
    }
}
