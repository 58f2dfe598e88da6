//! Makes this broker's partitions match the metadata image.
//!
//! Level-triggered: each image is compared with the last one that was applied, however many lie between. Only an image
//! that contains this process's registration is applied: an older image predates the data on these disks.
//!
//! Leadership does not wait for disks. Creating or deleting a large topic takes many calls, and each applies the newest
//! image:
//!
//! ```text
//!   newest image ─► compare ─► roles of open logs ─► disk work, one batch ─► roles of new logs ─► confirm
//!        ▲                                                                          │
//!        └──────────────────────────── while disk work is left ─────────────────────┘
//! ```
//!
//! A directory is deleted only if the image records that its topic was deleted, or that a reassignment released this
//! very directory. Any other directory without a place in the image is renamed to `-stray` and kept. That of a deleted
//! topic returns if the topic is restored (`stray`), unless it is gone (`missing`). Before the first image is applied,
//! the metadata is corrected where it differs from the disks (`found_logs`).

mod assignment;
mod balancer;
mod config;
mod confirm;
mod crash;
mod creation;
mod deleted_names;
mod disk_inventory;
mod elections;
mod found_logs;
mod lost_logs;
mod missing;
mod moves;
mod removal;
mod role_change;
mod stray;
mod topic_ids;

use confirm::ConfirmationState;
pub use confirm::Confirmations;
pub use found_logs::{Adoption, adoptions, unexpected_logs};
pub use role_change::{Role, RoleChange, step_down_offline};

use super::changes::{BackgroundTask, DirtyMarker};
use super::checkpoint;
use super::committer::Committer;
use super::deletion::skip_restored;
use super::parallel::{self, SYNCING_THREADS};
use super::replica::{CheckpointValues, Replica, ReplicaSettings};
use super::state::RoleTransition;
use super::table::{OfflinePartition, PartitionSlot, PartitionTable};
use super::truncation::truncate_for_failback;
use ::config::BrokerConfig;
use assignment::assignment;
use common::types::{BrokerId, Mono, Now, TopicPartition, Uuid};
use config::TopicSettings;
use disk_inventory::{CheckpointedOffsets, DiskInventory};
use metadata::MetadataImage;
use metadata::image::{Brokers, PartitionImage, TopicImage};
use removal::RemovedPartition;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use storage::checkpoint::{CheckpointError, read_topic_id, write_topic_id};
use storage::dirs::{DirHandle, LogDirs, PartitionName};
use storage::disk::{DiskErrorKind, classify_error};
use storage::journal::Journal;
use storage::kafka_uuid;
use storage::log::{LogCheckpoint, LogEnv, LogError, LogWriter, ReplicaCheckpoint};
use tokio::sync::mpsc;

/// Most directories removed, and most logs opened, before the next image is applied.
const BATCH_SIZE: usize = 64;

/// The parts of the broker that a reconciler uses.
pub struct ReconcilerContext {
    pub me: BrokerId,
    pub env: LogEnv,
    pub dirs: Arc<LogDirs>,
    pub table: Arc<PartitionTable>,
    pub config: Arc<BrokerConfig>,
    /// The limit for each file of a journal. With 0, all logs are synced in place.
    pub journal_file_bytes: u64,
    /// Receives each role change, in order.
    pub roles: mpsc::UnboundedSender<RoleChange>,
    /// Receives directories to delete once no reader can open a file in them.
    pub deletions: mpsc::UnboundedSender<PendingDeletion>,
}

/// A directory renamed to `-delete`.
#[derive(Debug)]
pub struct PendingDeletion {
    pub dir: Arc<DirHandle>,
    pub path: PathBuf,
    /// When the topic's `file.delete.delay.ms` has passed.
    pub due: Mono,
}

/// The only writer of the [`PartitionTable`].
pub struct Reconciler {
    parts: ReconcilerContext,
    configs: TopicSettings,
    inventory: DiskInventory,
    phase: Phase,
    /// The last image that was applied.
    last_image: Arc<MetadataImage>,
    /// Topics with open replicas that have no role yet.
    without_role: HashSet<Uuid>,
    disk_work: DiskWork,
    confirmation: ConfirmationState,
    awaited: missing::AwaitedLogs,
    elections: BTreeMap<TopicPartition, elections::PendingElection>,
}

/// Progress of the reconciler since the process started.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// No image was applied yet: the directories are as the last process left them.
    Startup,
    /// Logs were opened whose recovery points on disk may be too high. No replica gets a role until these are lowered.
    LoweringRecoveryPoints,
    /// Roles follow each image at once.
    Steady,
}

/// Disk work that the images applied so far ask for, in the order in which it is done.
#[derive(Default)]
struct DiskWork {
    /// Partitions that have left the table, while their directories still have their names.
    removals: VecDeque<RemovedPartition>,
    /// Checkpoint rows of removed logs, by directory id.
    stale_rows: HashMap<Uuid, BTreeSet<PartitionName>>,
    /// Logs to open, with their topics as of the last image.
    opens: BTreeMap<TopicPartition, LogToOpen>,
}

/// A log to open.
struct LogToOpen {
    topic: Arc<TopicImage>,
    partition: Arc<PartitionImage>,
    dir: Arc<DirHandle>,
    /// Its directory was created with others, and synced.
    has_durable_name: bool,
}

impl Reconciler {
    /// Replays the journals, lists the log directories, and opens no log yet.
    pub fn new(parts: ReconcilerContext) -> io::Result<Reconciler> {
        for dir in parts.dirs.all() {
            if let Err(error) = crash::replay_journal(&parts.env, dir, &parts.table) {
                dir.fail(&error);
            }
            let journal =
                Journal::new(parts.env.disk.clone(), dir.path().to_owned(), parts.journal_file_bytes);
            parts.table.add_committer(Committer::new(dir.clone(), &parts.table, journal));
        }
        let inventory = DiskInventory::take(&parts.dirs, &parts.table)?;
        let configs = TopicSettings::new(parts.config.clone());
        Ok(Reconciler {
            parts,
            configs,
            inventory,
            phase: Phase::Startup,
            last_image: Arc::default(),
            without_role: HashSet::new(),
            disk_work: DiskWork::default(),
            confirmation: ConfirmationState::default(),
            awaited: BTreeMap::new(),
            elections: BTreeMap::new(),
        })
    }

    /// Gives open replicas their roles in `image`, and does one batch of disk work. While [`Reconciler::has_more`],
    /// call it again at once with the newest image. The last call returns the confirmations for the controller. Blocks.
    pub fn reconcile(&mut self, image: Arc<MetadataImage>, now: Now) -> Confirmations {
        let last_image = std::mem::replace(&mut self.last_image, image.clone());
        self.configs.update(&image, &self.parts.table, now.mono);
        self.throttle_balancer(&last_image, now);
        let is_startup = self.phase == Phase::Startup;
        if is_startup {
            self.sort_inventory(&image, now);
            self.phase = Phase::LoweringRecoveryPoints;
        }
        self.close_failed();
        let changed = self.compare(&last_image, &image, now);
        let roles_wait = self.phase == Phase::LoweringRecoveryPoints;
        if !roles_wait {
            self.assign_roles(&changed, &last_image, &image, now);
        }
        // At startup all logs are opened at once: the checkpoints are rewritten next, with rows for open logs only.
        let opened = self.do_disk_work(if is_startup { usize::MAX } else { BATCH_SIZE }, now);
        if self.phase == Phase::LoweringRecoveryPoints && !self.lower_recovery_points() {
            // The next call compares with the same image again, and assigns the roles of the logs opened by this one.
            self.last_image = last_image;
            self.without_role
                .extend(changed.iter().chain(opened.iter().map(|log| &log.topic)).map(|topic| topic.id));
            return Confirmations::default();
        }
        self.phase = Phase::Steady;
        if roles_wait {
            self.assign_roles(&changed, &last_image, &image, now);
        }
        opened.iter().for_each(|log| self.assign_role(&log.topic, &log.partition, &image.brokers, now));
        if self.has_more() {
            return Confirmations::default();
        }
        self.inventory.discard_checkpoints();
        self.parts.table.set_applied(image.applied.index);
        self.check_last_epochs(&image, now);
        self.confirmations(&image, now.mono)
    }

    /// Whether disk work is left that can be done at once.
    pub fn has_more(&self) -> bool {
        let DiskWork { removals, opens, .. } = &self.disk_work;
        self.phase != Phase::LoweringRecoveryPoints && (!removals.is_empty() || !opens.is_empty())
    }

    /// Removes partitions that `image` does not place here, and queues logs to open. Returns the topics that need
    /// roles.
    fn compare(&mut self, last: &MetadataImage, image: &MetadataImage, now: Now) -> Vec<Arc<TopicImage>> {
        let mut delta = image.topics.delta_since(&last.topics);
        self.note_released(&delta);
        self.note_elections(&delta, image, now.mono);
        self.note_deleted_names(&delta.gone, last, image, now.mono);
        self.note_restored(&delta, last, image);
        self.add_unfinished(image, &mut delta.changed);
        for topic in delta.gone.iter().filter_map(|id| last.topics.by_id(*id)) {
            self.remove_topic(topic, image, now);
        }
        self.remove_expired(last, image);
        for topic in &delta.changed {
            self.remove_moved(topic, last, image, now);
            self.queue_opens(topic);
        }
        delta.changed
    }

    /// Removes a batch of partitions. When none is left, opens up to `max_opens` logs and returns them. In this order,
    /// because a topic that was created again needs the directory name of the old one.
    fn do_disk_work(&mut self, max_opens: usize, now: Now) -> Vec<LogToOpen> {
        self.remove_batch(now);
        if !self.disk_work.removals.is_empty() {
            return vec![];
        }
        let next = || self.disk_work.opens.pop_first().map(|(_, log)| log);
        let mut batch: Vec<LogToOpen> = std::iter::from_fn(next).take(max_opens).collect();
        // Otherwise the periodic checkpoints drop the rows, which spares a deletion from rewriting those of all logs.
        if self.has_removals_to_confirm() || batch.iter().any(|log| self.has_stale_rows(log)) {
            self.remove_stale_rows();
        }
        self.withhold_missing(&mut batch);
        self.bring_back(&mut batch);
        self.create_directories(&mut batch);
        let table = self.parts.table.clone();
        let reopened: Vec<_> =
            batch.iter().map(LogToOpen::id).filter(|id| table.slot(*id).is_some()).collect();
        self.open_all(&batch, now);
        if reopened.iter().any(|id| table.get(*id).is_ok()) {
            self.phase = Phase::LoweringRecoveryPoints;
        }
        batch
    }

    /// Whether something failed that may succeed later with the same image.
    pub fn is_waiting(&self) -> bool {
        self.phase == Phase::LoweringRecoveryPoints
            || !self.disk_work.stale_rows.is_empty() && self.has_removals_to_confirm()
            || !self.without_role.is_empty()
            || !self.parts.table.retryable_topics().is_empty()
            || !self.elections.is_empty()
            || !self.parts.table.recopies.is_empty()
            || self.parts.table.has_failed()
            || self.parts.dirs.all().iter().any(|dir| dir.space().is_full())
    }

    /// Takes logs offline that failed in a working directory, to open them again: recovery finds what is on disk.
    fn close_failed(&self) {
        let replicas = self.parts.table.take_dirty(BackgroundTask::Reconciler);
        for replica in replicas.iter().filter(|replica| replica.is_to_be_reopened()) {
            replica.step_down();
            self.publish(RoleChange::of(replica, Role::Gone));
            let dir = replica.dir().id();
            let checkpointed = replica.marked();
            let offline =
                OfflinePartition { dir, name: replica.partition_name(), checkpointed, is_retryable: true };
            self.parts.table.put([(replica.id(), PartitionSlot::Offline(offline))]);
        }
    }

    /// Adds topics with logs to open again, or with replicas without a role, as if they had changed. Retries wait while
    /// disk work is left, so that they do not delay logs that are opened for the first time.
    fn add_unfinished(&mut self, image: &MetadataImage, changed: &mut Vec<Arc<TopicImage>>) {
        let mut unfinished =
            if self.has_more() { HashSet::new() } else { self.parts.table.retryable_topics() };
        unfinished.extend(std::mem::take(&mut self.without_role));
        changed.iter().for_each(|topic| _ = unfinished.remove(&topic.id));
        changed.extend(unfinished.iter().filter_map(|id| image.topics.by_id(*id)).cloned());
    }

    /// Rewrites all checkpoints before anything is appended. A log that recovery truncated may end below its
    /// checkpointed offsets, which would apply to the next records there. Rows without a log are dropped: they would
    /// apply to a later log of the same name. A directory where the rewrite fails goes offline. False if it has to be
    /// retried.
    fn lower_recovery_points(&self) -> bool {
        let mut done = true;
        for dir in self.parts.dirs.all().iter().filter(|dir| dir.is_online()) {
            let written =
                self.with_free_descriptors(|| checkpoint::write(&self.parts.table, dir, checkpoint::ALL));
            if written.is_ok() && self.parts.table.is_recovered(dir) {
                dir.mark_recovered();
            }
            done &= is_settled(written, dir);
        }
        done
    }

    /// Closes cached files if `call` runs out of descriptors.
    fn with_free_descriptors<T>(&self, call: impl Fn() -> io::Result<T>) -> io::Result<T> {
        self.parts.env.files.with_free_descriptors(call)
    }

    /// Removes the checkpoint rows of removed logs before new logs take their names: after a crash, the old rows would
    /// truncate the new logs. A directory where that fails goes offline.
    fn remove_stale_rows(&mut self) {
        for (dir, names) in std::mem::take(&mut self.disk_work.stale_rows) {
            let Some(dir) = self.parts.dirs.by_id(dir).filter(|dir| dir.is_online()) else { continue };
            let removed =
                self.with_free_descriptors(|| checkpoint::remove_rows(&self.parts.table, dir, &names));
            if !is_settled(removed, dir) {
                self.disk_work.stale_rows.insert(dir.id(), names);
            }
        }
    }

    /// Whether the checkpoints may still have rows of a removed log with this name.
    fn has_stale_rows(&self, wanted: &LogToOpen) -> bool {
        let names = self.disk_work.stale_rows.get(&wanted.dir.id());
        names.is_some_and(|names| names.contains(&wanted.name()))
    }

    /// The checkpointed offsets of a log to open.
    fn checkpointed(&self, wanted: &LogToOpen) -> CheckpointedOffsets {
        match self.parts.table.slot(wanted.id()) {
            Some(PartitionSlot::Offline(OfflinePartition { checkpointed, .. })) => {
                CheckpointedOffsets { marked: checkpointed, clean: false, written_end: None }
            }
            _ => self.inventory.checkpointed(&wanted.dir, &wanted.name()),
        }
    }

    /// Queues the logs of a topic that are to be opened here.
    fn queue_opens(&mut self, topic: &Arc<TopicImage>) {
        for partition in topic.partitions() {
            let id = TopicPartition { topic: topic.id, partition: partition.index };
            self.disk_work.opens.remove(&id);
            let Some(replica) = partition.replica_on(self.parts.me) else { continue };
            if self.parts.table.slot(id).is_some_and(|slot| !slot.is_retryable()) {
                continue;
            }
            match self.parts.dirs.by_id(replica.directory).filter(|dir| dir.is_online()) {
                Some(dir) => {
                    let topic = topic.clone();
                    let partition = partition.clone();
                    let dir = dir.clone();
                    let log = LogToOpen { topic, partition, dir, has_durable_name: false };
                    self.disk_work.opens.insert(id, log);
                }
                None => {
                    let name = PartitionName { topic: topic.name.clone(), partition: partition.index };
                    let dir = replica.directory;
                    let checkpointed = CheckpointValues::default();
                    let offline = OfflinePartition { dir, name, checkpointed, is_retryable: false };
                    self.parts.table.put([(id, PartitionSlot::Offline(offline))]);
                }
            }
        }
    }

    /// Opens logs, on several threads if there are many.
    fn open_all(&self, wanted: &[LogToOpen], now: Now) {
        let threads = self.parts.config.log_maintenance.recovery_threads * self.parts.dirs.all().len();
        let caching = wanted.iter().filter(|log| self.configs.settings(&log.topic.name).caches_writes);
        self.parts.table.synced_logs().add_caching(caching.map(|log| log.topic.id));
        let slots = parallel::map(wanted, threads, |wanted| (wanted.id(), self.open(wanted, now)));
        let mut unsynced = vec![];
        for (log, (_, slot)) in wanted.iter().zip(&slots) {
            self.note_if_crashed(log, slot);
            if let PartitionSlot::Open(replica) = slot
                && replica.needs_sync_before_serving()
            {
                unsynced.push(replica);
            }
        }
        // A replica handles its own failure.
        parallel::map(&unsynced, SYNCING_THREADS, |replica| _ = replica.sync());
        self.parts.table.put(slots);
    }

    fn open(&self, wanted: &LogToOpen, now: Now) -> PartitionSlot {
        let name = wanted.name();
        let dir = wanted.dir.id();
        let CheckpointedOffsets { marked: checkpointed, .. } = self.checkpointed(wanted);
        let is_retryable = wanted.dir.is_online();
        if !is_retryable || self.has_stale_rows(wanted) {
            return PartitionSlot::Offline(OfflinePartition { dir, name, checkpointed, is_retryable });
        }
        match self.try_open(wanted, now) {
            Ok(replica) => PartitionSlot::Open(replica),
            Err(error) => {
                let is_retryable = is_temporary(judged(&wanted.dir, &error));
                tracing::error!(partition = %name, dir = %wanted.dir.path().display(), %error, is_retryable,
                    "log could not be opened; partition is offline");
                PartitionSlot::Offline(OfflinePartition { dir, name, checkpointed, is_retryable })
            }
        }
    }

    fn try_open(&self, wanted: &LogToOpen, now: Now) -> Result<Arc<Replica>, LogError> {
        let path = wanted.path();
        let has_topic_id = self.check_topic_id(wanted, &path)?;
        let settings = self.configs.settings(&wanted.topic.name);
        let CheckpointedOffsets { marked, clean, written_end } = self.checkpointed(wanted);
        let start = LogCheckpoint {
            recovery_point: marked.recovery_point,
            log_start_offset: marked.log_start,
            clean,
            written_end,
        };
        let TopicPartition { topic, partition } = wanted.id();
        let replica = Some(ReplicaCheckpoint { topic, partition, high_watermark: marked.high_watermark });
        let (env, config) = (self.parts.env.clone(), settings.log.clone());
        let mut log = LogWriter::open_replica(env, path.clone(), config, start, replica, now)?;
        self.parts.table.truncated().may_have_changed();
        log.set_compacted_end(marked.compacted_end);
        if !has_topic_id {
            let disk = &*self.parts.env.disk;
            if !wanted.has_durable_name {
                disk.sync_dir(wanted.dir.path())?;
            }
            self.with_free_descriptors(|| write_topic_id(disk, &path, wanted.topic.id))?;
        }
        if log.log_end_offset() == 0 {
            found_logs::mark_placeholder(&*self.parts.env.disk, &path, &wanted.partition, self.parts.me)?;
        }
        let restored = wanted.topic.restored_in_store(wanted.partition.index);
        let committed = restored.map_or(Ok(0), |offsets| skip_restored(&mut log, offsets, now))?;
        let topic = self.parts.table.traffic().of(&wanted.topic.name);
        let committer = self.parts.table.committer(&wanted.dir);
        let marker = DirtyMarker::new(wanted.id(), self.parts.table.dirty().clone());
        let high_watermark = marked.high_watermark.max(committed);
        let replica = Replica::new(marker, topic, self.parts.me, committer, log, settings, high_watermark);
        self.parts.table.start_reasons().recall(&replica, restored.map(|offsets| offsets.start));
        Ok(replica)
    }

    /// Whether the directory has the id of the topic. A directory with the id of another topic is an error.
    fn check_topic_id(&self, wanted: &LogToOpen, path: &Path) -> Result<bool, LogError> {
        match read_topic_id(&*self.parts.env.disk, path) {
            Ok(Some(id)) if id != wanted.topic.id => {
                let other = format!(
                    "{} belongs to another topic, with id {}",
                    path.display(),
                    kafka_uuid::encode(id)
                );
                Err(io::Error::other(other).into())
            }
            Ok(id) => Ok(id.is_some()),
            Err(CheckpointError::Io(error)) => Err(error.into()),
            Err(malformed) => Err(io::Error::other(malformed.to_string()).into()),
        }
    }

    /// Gives open replicas their roles in `image`. A lower `min.insync.replicas` takes effect only after that.
    fn assign_roles(
        &mut self,
        changed: &[Arc<TopicImage>],
        last: &MetadataImage,
        image: &MetadataImage,
        now: Now,
    ) {
        // The state of the brokers decides which replicas may join an ISR.
        if image.brokers == last.brokers {
            changed.iter().for_each(|topic| {
                self.assign_topic_roles(topic, last.topics.by_id(topic.id), &image.brokers, now);
            })
        } else {
            image.topics.iter().for_each(|topic| self.assign_topic_roles(topic, None, &image.brokers, now));
        }
        self.configs.relax(&self.parts.table);
        self.parts.table.set_roles_assigned(image.applied.index);
    }

    /// Skips replicas whose partition is the same as in `last`, unless they were opened since.
    fn assign_topic_roles(
        &mut self,
        topic: &TopicImage,
        last: Option<&Arc<TopicImage>>,
        brokers: &Brokers,
        now: Now,
    ) {
        for partition in topic.partitions() {
            let id = TopicPartition { topic: topic.id, partition: partition.index };
            let old = last.and_then(|last| last.partition(partition.index));
            let is_unchanged = old.is_some_and(|old| Arc::ptr_eq(old, partition));
            let is_behind =
                |replica: Arc<Replica>| replica.published_offsets().leader_epoch < partition.leader_epoch;
            if !is_unchanged || self.parts.table.get(id).is_ok_and(is_behind) {
                self.assign_role(topic, partition, brokers, now);
            }
        }
    }

    /// Gives a replica, if it is open, its assignment in the image, and publishes a new role.
    fn assign_role(&mut self, topic: &TopicImage, partition: &PartitionImage, brokers: &Brokers, now: Now) {
        let id = TopicPartition { topic: topic.id, partition: partition.index };
        let Ok(replica) = self.parts.table.get(id) else { return };
        replica.set_balancer_copy(self.last_image.balancer.copies_to(id, self.parts.me));
        replica.set_unclean_election(topic.last_unclean_election().is_some());
        let assignment = assignment(topic, partition, brokers);
        if truncate_for_failback(&self.parts.table, &replica, &assignment, now).is_err() {
            self.without_role.insert(topic.id);
            return;
        }
        let role = match replica.apply_assignment(assignment, now) {
            RoleTransition::Leads => Role::Leads(replica.clone()),
            RoleTransition::Follows => Role::follower(&replica, partition),
            RoleTransition::Stays | RoleTransition::Stale => return,
        };
        self.publish(RoleChange { epoch: partition.leader_epoch, ..RoleChange::of(&replica, role) });
    }

    fn publish(&self, change: RoleChange) {
        // The receiver is gone only while the broker stops.
        let _ = self.parts.roles.send(change);
    }
}

impl LogToOpen {
    fn id(&self) -> TopicPartition {
        TopicPartition { topic: self.topic.id, partition: self.partition.index }
    }

    fn name(&self) -> PartitionName {
        PartitionName { topic: self.topic.name.clone(), partition: self.partition.index }
    }

    fn path(&self) -> PathBuf {
        self.dir.path().join(self.name().to_string())
    }
}

/// Whether the error ends once there are descriptors, memory or space again.
fn is_temporary(kind: DiskErrorKind) -> bool {
    matches!(kind, DiskErrorKind::Process | DiskErrorKind::Full)
}

/// Whether `result` is final: success, or an error that takes `dir` offline. A temporary error is not.
fn is_settled(result: io::Result<()>, dir: &DirHandle) -> bool {
    let Err(error) = result else { return true };
    if is_temporary(classify_error(&error)) {
        tracing::warn!(dir = %dir.path().display(), %error, "checkpoints could not be written; retrying");
        return false;
    }
    dir.fail(&error);
    true
}

/// Classifies an error of a log. An error of the disk takes the directory offline.
fn judged(dir: &DirHandle, error: &LogError) -> DiskErrorKind {
    if let LogError::Io(error) = error { dir.handle_error(error) } else { DiskErrorKind::Other }
}

/// The settings of a topic, shared by its partitions.
type SharedSettings = Arc<ReplicaSettings>;
