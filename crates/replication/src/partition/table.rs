//! The partitions of this broker. The reconciler is the only writer. All others read snapshots.

use super::changes::{BackgroundTask, DirtyByTask, LeaderCertainty};
use super::checkpoint::CachedCheckpoints;
use super::committer::Committer;
use super::data_loss::DataLosses;
use super::deletion::StartReasons;
use super::moves::Moves;
use super::recopies::RecopyRequests;
use super::repair::ReplicaRepairs;
use super::replica::{CheckpointValues, ProduceGuards, RefusedBatches, Replica};
use super::strays::StrayDirectories;
use super::synced_logs::SyncedLogs;
use super::topic_replicas::TopicReplicas;
use super::truncated::TruncatedRecords;
use common::metrics::TopicTraffic;
use common::quota::Throttles;
use common::types::{ErrorCode, TopicPartition, Uuid};
use config::{BrokerConfig, CleanerSettings};
use rpds::HashTrieMapSync;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use storage::dirs::{DirHandle, PartitionName};
use storage::sync::{ArcSwap, Mutex};
use tokio::sync::watch;

/// A partition with a replica on this broker.
#[derive(Clone, Debug)]
pub(crate) enum PartitionSlot {
    Open(Arc<Replica>),
    /// The log could not be opened, or its log directory is missing.
    Offline(OfflinePartition),
}

/// A partition without an open log.
#[derive(Clone, Debug)]
pub struct OfflinePartition {
    /// The id of the log directory that it is assigned to.
    pub dir: Uuid,
    pub name: PartitionName,
    /// Its offsets in the checkpoints.
    pub checkpointed: CheckpointValues,
    /// The process lacked a resource, such as descriptors, so the log may open later. Other failures last until a
    /// restart.
    pub is_retryable: bool,
}

impl PartitionSlot {
    pub(super) fn is_retryable(&self) -> bool {
        matches!(self, PartitionSlot::Offline(offline) if offline.is_retryable)
    }

    /// The id of the log directory that it is assigned to.
    pub(super) fn dir(&self) -> Uuid {
        match self {
            PartitionSlot::Open(replica) => replica.dir().id(),
            PartitionSlot::Offline(offline) => offline.dir,
        }
    }
}

/// One snapshot of the table.
#[derive(Clone, Debug)]
struct Slots {
    open: HashTrieMapSync<Uuid, Arc<TopicReplicas>>,
    offline: HashTrieMapSync<TopicPartition, OfflinePartition>,
}

impl Slots {
    fn replica(&self, at: &TopicPartition) -> Option<&Arc<Replica>> {
        self.open.get(&at.topic)?.get(at.partition)
    }

    fn set_replica(&mut self, at: TopicPartition, replica: Option<Arc<Replica>>) {
        let mut topic = self.open.get(&at.topic).cloned().unwrap_or_default();
        // Without the map's reference, only the first change since the last snapshot copies the topic.
        self.open.remove_mut(&at.topic);
        Arc::make_mut(&mut topic).set(at.partition, replica);
        if !topic.is_empty() {
            self.open.insert_mut(at.topic, topic);
        }
    }
}

/// All partitions of this broker.
#[derive(Debug)]
pub struct PartitionTable {
    data_losses: DataLosses,
    start_reasons: StartReasons,
    truncated: TruncatedRecords,
    strays: StrayDirectories,
    pub(super) recopies: RecopyRequests,
    slots: ArcSwap<Slots>,
    /// Index of the newest image that was applied completely.
    applied: watch::Sender<u64>,
    /// Index of the newest image whose roles and settings all open partitions have.
    roles_assigned: watch::Sender<u64>,
    /// Checkpoint contents, by directory id.
    checkpoints: Mutex<HashMap<Uuid, Arc<Mutex<CachedCheckpoints>>>>,
    /// The directories whose checkpoints log maintenance must write even if no open log changes.
    pub(super) dirs_with_removals: Mutex<HashSet<Uuid>>,
    /// By directory id.
    committers: Mutex<BTreeMap<Uuid, Arc<Committer>>>,
    synced_logs: SyncedLogs,
    /// Logs that may lack committed records since a crash, which the registration of the broker does not show.
    crashed: Mutex<BTreeSet<TopicPartition>>,
    throttles: Arc<Throttles>,
    traffic: TopicTraffic,
    dirty: Arc<DirtyByTask>,
    moves: Moves,
    repairs: Arc<ReplicaRepairs>,
    guards: Arc<ProduceGuards>,
    /// The settings of the cleaner, as of the newest image.
    cleaner_config: watch::Sender<CleanerSettings>,
}

impl Default for PartitionTable {
    fn default() -> PartitionTable {
        PartitionTable {
            slots: ArcSwap::from_pointee(Slots {
                open: HashTrieMapSync::new_sync(),
                offline: HashTrieMapSync::new_sync(),
            }),
            applied: watch::Sender::new(0),
            roles_assigned: watch::Sender::new(0),
            checkpoints: Mutex::default(),
            dirs_with_removals: Mutex::default(),
            committers: Mutex::default(),
            synced_logs: SyncedLogs::default(),
            crashed: Mutex::default(),
            data_losses: DataLosses::default(),
            start_reasons: StartReasons::default(),
            truncated: TruncatedRecords::default(),
            strays: StrayDirectories::default(),
            recopies: RecopyRequests::default(),
            throttles: Arc::default(),
            traffic: TopicTraffic::default(),
            dirty: Arc::default(),
            moves: Moves::default(),
            repairs: Arc::default(),
            guards: Arc::default(),
            cleaner_config: watch::Sender::new(BrokerConfig::default().cleaner),
        }
    }
}

impl PartitionTable {
    pub fn get(&self, at: TopicPartition) -> Result<Arc<Replica>, ErrorCode> {
        let slots = self.slots.load();
        match slots.replica(&at) {
            Some(replica) => Ok(replica.clone()),
            None if slots.offline.contains_key(&at) => Err(ErrorCode::KafkaStorageError),
            None => Err(ErrorCode::NotLeaderOrFollower),
        }
    }

    pub(super) fn add_committer(&self, committer: Committer) {
        self.committers.lock().insert(committer.dir().id(), Arc::new(committer));
    }

    /// Every log directory has one, from the creation of the reconciler on.
    pub(super) fn committer(&self, dir: &DirHandle) -> Arc<Committer> {
        self.committers.lock()[&dir.id()].clone()
    }

    pub fn committers(&self) -> Vec<Arc<Committer>> {
        self.committers.lock().values().cloned().collect()
    }

    pub fn synced_logs(&self) -> &SyncedLogs {
        &self.synced_logs
    }

    pub(super) fn note_crashed(&self, at: TopicPartition) {
        self.crashed.lock().insert(at);
    }

    /// The controller must know these before the broker is unfenced.
    pub fn crashed(&self) -> BTreeSet<TopicPartition> {
        self.crashed.lock().clone()
    }

    pub fn note_crashes_reported(&self) {
        self.crashed.lock().clear();
    }

    /// Whether the next start need not repeat what this one has found out about `dir`. Offline logs have not been
    /// recovered yet.
    pub fn is_recovered(&self, dir: &DirHandle) -> bool {
        self.crashed.lock().is_empty() && self.offline().iter().all(|(_, log)| log.dir != dir.id())
    }

    /// A snapshot. `None` if no partition of the topic is open.
    pub fn of_topic(&self, topic: Uuid) -> Option<Arc<TopicReplicas>> {
        self.slots.load().open.get(&topic).cloned()
    }

    /// The replication throttles of this broker, as leader and as follower.
    pub fn throttles(&self) -> &Throttles {
        &self.throttles
    }

    pub(crate) fn shared_throttles(&self) -> Arc<Throttles> {
        self.throttles.clone()
    }

    /// The traffic of each topic on this broker.
    pub fn traffic(&self) -> &TopicTraffic {
        &self.traffic
    }

    /// Replicas that move to another log directory.
    pub fn moves(&self) -> &Moves {
        &self.moves
    }

    pub(super) fn cleaner_config(&self) -> &watch::Sender<CleanerSettings> {
        &self.cleaner_config
    }

    pub fn repairs(&self) -> &ReplicaRepairs {
        &self.repairs
    }

    pub fn refused_batches(&self) -> &RefusedBatches {
        &self.guards.refused
    }

    pub fn certainty(&self) -> &LeaderCertainty {
        &self.guards.certainty
    }

    pub fn data_losses(&self) -> &DataLosses {
        &self.data_losses
    }

    pub fn start_reasons(&self) -> &StartReasons {
        &self.start_reasons
    }

    pub fn strays(&self) -> &StrayDirectories {
        &self.strays
    }

    pub fn truncated(&self) -> &TruncatedRecords {
        &self.truncated
    }

    /// All open partitions, in no order.
    pub fn all(&self) -> Vec<Arc<Replica>> {
        self.slots.load().open.values().flat_map(|topic| topic.iter()).cloned().collect()
    }

    /// The open partitions that have had an open transaction or a fault since they were opened.
    pub fn with_possible_problems(&self) -> Vec<Arc<Replica>> {
        let marked = self.dirty.of(BackgroundTask::ProblemCheck).peek();
        let slots = self.slots.load();
        marked.iter().filter_map(|at| slots.replica(at)).cloned().collect()
    }

    /// One open partition of each topic, for the settings that they share.
    pub fn one_per_topic(&self) -> Vec<Arc<Replica>> {
        self.slots.load().open.values().filter_map(|topic| topic.iter().next()).cloned().collect()
    }

    /// Takes the open partitions that are dirty for `task`, which reads them next.
    pub fn take_dirty(&self, task: BackgroundTask) -> Vec<Arc<Replica>> {
        let dirty = self.dirty.of(task).take_dirty();
        let slots = self.slots.load();
        let open = dirty.iter().filter_map(|at| slots.replica(at));
        open.inspect(|replica| replica.dirty_taken(task)).cloned().collect()
    }

    /// Whether a failed log can be opened again.
    pub(super) fn has_failed(&self) -> bool {
        let dirty = self.dirty.of(BackgroundTask::Reconciler).peek();
        let slots = self.slots.load();
        dirty.iter().any(|at| slots.replica(at).is_some_and(|replica| replica.is_to_be_reopened()))
    }

    /// The dirty partitions of each background task.
    pub(super) fn dirty(&self) -> &Arc<DirtyByTask> {
        &self.dirty
    }

    /// All offline partitions.
    pub fn offline(&self) -> Vec<(TopicPartition, OfflinePartition)> {
        self.slots.load().offline.iter().map(|(at, offline)| (*at, offline.clone())).collect()
    }

    /// The topics of offline partitions that may open later.
    pub(super) fn retryable_topics(&self) -> HashSet<Uuid> {
        let slots = self.slots.load();
        slots.offline.iter().filter(|(_, offline)| offline.is_retryable).map(|(at, _)| at.topic).collect()
    }

    /// The checkpoints of a directory. Hold the lock while offsets are collected and written, so that older offsets
    /// never replace newer ones. Each directory has its own lock: one that hangs does not block the others.
    pub(crate) fn checkpoints(&self, dir: Uuid) -> Arc<Mutex<CachedCheckpoints>> {
        self.checkpoints.lock().entry(dir).or_default().clone()
    }

    /// The index of the newest image that is applied completely.
    pub fn applied(&self) -> u64 {
        *self.applied.borrow()
    }

    /// Waits until the image of `index` or a newer one is applied completely.
    pub async fn caught_up(&self, index: u64) {
        // Cannot fail: the sender lives as long as this table.
        let _ = self.applied.subscribe().wait_for(|applied| *applied >= index).await;
    }

    /// Waits until open partitions have the roles and settings of that image. Other logs may still be opening.
    pub async fn roles_assigned(&self, index: u64) {
        let _ = self.roles_assigned.subscribe().wait_for(|assigned| *assigned >= index).await;
    }

    pub(super) fn slot(&self, at: TopicPartition) -> Option<PartitionSlot> {
        let slots = self.slots.load();
        let open = slots.replica(&at).cloned().map(PartitionSlot::Open);
        open.or_else(|| slots.offline.get(&at).cloned().map(PartitionSlot::Offline))
    }

    /// Inserts partitions, or replaces them. Load and store are not atomic: the reconciler is the only writer.
    pub(super) fn put(&self, slots: impl IntoIterator<Item = (TopicPartition, PartitionSlot)>) {
        let mut next = Slots::clone(&self.slots.load());
        let mut opened = vec![];
        for (at, slot) in slots {
            match slot {
                PartitionSlot::Open(replica) => {
                    next.offline.remove_mut(&at);
                    next.set_replica(at, Some(replica.clone()));
                    opened.push(replica);
                }
                PartitionSlot::Offline(offline) => {
                    next.set_replica(at, None);
                    next.offline.insert_mut(at, offline);
                }
            }
        }
        opened.iter().for_each(|replica| replica.share_guards(&self.guards));
        self.slots.store(Arc::new(next));
        // After the store: a background task skips a dirty partition that is not in the table.
        opened.iter().for_each(|replica| replica.mark_dirty_for_all());
        opened.iter().for_each(|replica| self.moves.opened(replica));
        opened.iter().for_each(|replica| self.repairs.watch(replica));
    }

    pub(super) fn remove(&self, at: TopicPartition) {
        self.dirty.of(BackgroundTask::ProblemCheck).forget(&at);
        let mut next = Slots::clone(&self.slots.load());
        next.set_replica(at, None);
        next.offline.remove_mut(&at);
        self.slots.store(Arc::new(next));
    }

    pub(super) fn set_roles_assigned(&self, index: u64) {
        self.roles_assigned.send_replace(index);
    }

    pub(super) fn set_applied(&self, index: u64) {
        self.applied.send_replace(index);
    }
}
