//! Sets of partitions that have changed.

use common::types::TopicPartition;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::sync::{AtomicU8, Mutex};

/// The partitions that have changed since their reader last took the set. `K` is the reader's key for a partition.
#[derive(Debug)]
pub struct DirtyPartitions<K>(Mutex<Dirty<K>>);

#[derive(Debug)]
struct Dirty<K> {
    /// A reader that keeps up often finds one partition, which takes no allocation.
    first: Option<K>,
    others: BTreeSet<K>,
    /// One of the changes is worth waking the reader.
    is_urgent: bool,
}

/// A background task that visits only dirty partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackgroundTask {
    /// Visits partitions whose log, high watermark, role or settings have changed.
    LogMaintenance,
    /// Visits partitions with a lagging follower that is in the ISR or delays the high watermark.
    IsrCheck,
    /// Visits partitions whose log has failed.
    Reconciler,
    /// Visits partitions that were opened or configured with the cleanup policy `compact`.
    Cleaner,
    /// Visits partitions that have had an open transaction or a fault. Several checks share the set, so none takes it.
    ProblemCheck,
}

const TASKS: usize = 5;

/// The dirty partitions of one broker, a set for each background task.
#[derive(Debug, Default)]
pub struct DirtyByTask {
    sets: [DirtyPartitions<TopicPartition>; TASKS],
}

/// Marks one partition dirty for background tasks.
#[derive(Debug)]
pub struct DirtyMarker {
    partition: TopicPartition,
    /// One bit per task whose set has the partition. It spares an append the lock that all partitions share.
    marked: AtomicU8,
    sets: Arc<DirtyByTask>,
}

impl<K> Default for DirtyPartitions<K> {
    fn default() -> DirtyPartitions<K> {
        DirtyPartitions(Mutex::new(Dirty::default()))
    }
}

impl<K> Default for Dirty<K> {
    fn default() -> Dirty<K> {
        Dirty { first: None, others: BTreeSet::new(), is_urgent: false }
    }
}

impl<K: Ord> Dirty<K> {
    fn insert(&mut self, partition: K) {
        match &self.first {
            None => self.first = Some(partition),
            Some(first) if *first == partition => {}
            Some(_) => _ = self.others.insert(partition),
        }
    }
}

impl<K: Ord> DirtyPartitions<K> {
    pub fn mark_dirty(&self, partition: K) {
        self.0.lock().insert(partition);
    }

    pub(in crate::partition) fn forget(&self, partition: &K) {
        let mut dirty = self.0.lock();
        if dirty.first.as_ref() == Some(partition) {
            dirty.first = dirty.others.pop_first();
        } else {
            dirty.others.remove(partition);
        }
    }

    /// Marks it dirty, and the set urgent until it is taken.
    pub(super) fn mark_urgent(&self, partition: K) {
        let mut dirty = self.0.lock();
        dirty.insert(partition);
        dirty.is_urgent = true;
    }

    pub(super) fn is_urgent(&self) -> bool {
        self.0.lock().is_urgent
    }

    /// Empties the set. The reader must take it before it reads the partitions.
    pub fn take_dirty(&self) -> BTreeSet<K> {
        let Dirty { first, mut others, .. } = std::mem::take(&mut *self.0.lock());
        others.extend(first);
        others
    }

    /// Like [`DirtyPartitions::take_dirty`], in no particular order.
    pub(super) fn drain(&self) -> impl Iterator<Item = K> + use<K> {
        let Dirty { first, others, .. } = std::mem::take(&mut *self.0.lock());
        first.into_iter().chain(others)
    }

    /// Copies the set without taking it.
    pub fn peek(&self) -> Vec<K>
    where
        K: Clone,
    {
        let dirty = self.0.lock();
        let mut all: Vec<K> = dirty.first.iter().chain(&dirty.others).cloned().collect();
        all.sort_unstable();
        all
    }
}

impl DirtyByTask {
    pub fn of(&self, task: BackgroundTask) -> &DirtyPartitions<TopicPartition> {
        &self.sets[task as usize]
    }
}

impl DirtyMarker {
    pub fn new(partition: TopicPartition, sets: Arc<DirtyByTask>) -> DirtyMarker {
        DirtyMarker { partition, marked: AtomicU8::new(0), sets }
    }

    pub fn partition(&self) -> TopicPartition {
        self.partition
    }

    /// Whether the task's set has the partition. Exact under the partition's lock, which the task acquires after
    /// [`DirtyMarker::taken`].
    pub fn is_dirty(&self, task: BackgroundTask) -> bool {
        self.marked.load(Ordering::Relaxed) & bit(task) != 0
    }

    pub fn mark_dirty(&self, task: BackgroundTask) {
        if !self.is_dirty(task) && self.marked.fetch_or(bit(task), Ordering::AcqRel) & bit(task) == 0 {
            self.sets.of(task).mark_dirty(self.partition);
        }
    }

    /// The task has taken its set. To be called before the task reads the partition: only then is the next change
    /// marked.
    pub fn taken(&self, task: BackgroundTask) {
        self.marked.fetch_and(!bit(task), Ordering::AcqRel);
    }
}

fn bit(task: BackgroundTask) -> u8 {
    1 << task as u8
}
