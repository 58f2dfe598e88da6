//! Moves of replicas between the log directories of this broker (KIP-113, KIP-858).
//!
//! ```text
//!   request ──► Moves (here) ──► mover: copies the log, asks the controller ──► image ──► reconciler: switches to the copy
//!                                  └─ progress: decides the next step
//! ```

mod mover;
mod progress;
mod steps;

pub use mover::{MoverContext, run};

use super::replica::{Replica, SharedCopy};
use common::quota::Throttle;
use common::types::{Offset, TopicPartition, Uuid};
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::dirs::{DirHandle, PartitionName};
use storage::log::LogCopy;
use storage::sync::{AtomicBool, AtomicU64, Mutex};
use tokio::sync::Notify;

/// Most directories remembered for partitions without a replica here.
const MAX_PREFERRED_DIRS: usize = 10_000;

type Running = BTreeMap<TopicPartition, Arc<Move>>;

/// All moves of one broker.
#[derive(Debug, Default)]
pub struct Moves {
    running: Mutex<Running>,
    /// Requested directories of partitions without a replica here, for when they are opened.
    preferred_dirs: Mutex<HashMap<PartitionName, Arc<DirHandle>>>,
    /// Notified when a move is requested.
    requested: Notify,
    /// `replica.alter.log.dirs.io.max.bytes.per.second`
    pub throttle: Throttle,
}

/// The move of one replica to one directory.
#[derive(Debug)]
pub(super) struct Move {
    pub replica: Arc<Replica>,
    pub to: Arc<DirHandle>,
    pub copy: SharedCopy,
    /// Another directory, requested after the move began.
    new_target: Mutex<Option<Arc<DirHandle>>>,
    has_begun: AtomicBool,
    /// The copy has the directory name of the log.
    is_published: AtomicBool,
    /// Bytes copied.
    size: AtomicU64,
    /// Records that the copy lacks.
    lag: AtomicU64,
}

/// A replica being copied, as DescribeLogDirs shows it.
#[derive(Clone, Debug)]
pub struct FutureReplica {
    pub replica: Arc<Replica>,
    pub dir: Uuid,
    /// Bytes copied.
    pub size: u64,
    /// Approximate number of records that the copy lacks.
    pub lag: Offset,
}

impl Move {
    fn new(replica: Arc<Replica>, to: Arc<DirHandle>) -> Move {
        Move {
            copy: SharedCopy::default(),
            new_target: Mutex::new(None),
            has_begun: AtomicBool::new(false),
            is_published: AtomicBool::new(false),
            size: AtomicU64::new(0),
            lag: AtomicU64::new(
                replica.published_offsets().log_end.saturating_sub(replica.published_offsets().log_start)
                    as u64,
            ),
            replica,
            to,
        }
    }

    pub fn name(&self) -> PartitionName {
        self.replica.partition_name()
    }

    /// Whether no other directory was requested since.
    fn is_wanted(&self) -> bool {
        self.new_target.lock().is_none()
    }

    fn set_published(&self) {
        self.is_published.store(true, Ordering::Release);
    }

    /// Takes the copy if it is published: then it has every acknowledged record.
    pub(crate) fn take_published(&self) -> Option<LogCopy> {
        let mut copy = self.copy.lock();
        copy.take_if(|_| self.is_published.load(Ordering::Acquire))
    }

    fn note(&self, size: u64, lag: Offset) {
        self.size.store(size, Ordering::Relaxed);
        self.lag.store(lag as u64, Ordering::Relaxed);
    }

    fn future(&self) -> Option<FutureReplica> {
        let replica = self.replica.clone();
        let new_target = self.new_target.lock().clone();
        let current = replica.dir().id();
        let (dir, size, lag) = match new_target {
            None => {
                (self.to.id(), self.size.load(Ordering::Relaxed), self.lag.load(Ordering::Relaxed) as Offset)
            }
            Some(dir) => {
                (dir.id(), 0, replica.published_offsets().log_end - replica.published_offsets().log_start)
            }
        };
        (dir != current).then_some(FutureReplica { replica, dir, size, lag })
    }
}

impl Moves {
    /// Requests a move of `replica` to `dir`. Replaces an earlier request. After a restart, the next process continues
    /// it. Blocks.
    pub fn ask(&self, replica: &Arc<Replica>, dir: &Arc<DirHandle>) -> io::Result<()> {
        let is_known = self.of(replica).is_some_and(|replica_move| replica_move.to.id() == dir.id());
        if replica.dir().id() != dir.id() && !is_known {
            steps::create_marker(replica, dir)?;
        }
        self.request(&mut self.running.lock(), replica, dir);
        Ok(())
    }

    fn request(&self, running: &mut Running, replica: &Arc<Replica>, dir: &Arc<DirHandle>) {
        match running.get(&replica.id()).filter(|replica_move| Arc::ptr_eq(&replica_move.replica, replica)) {
            Some(replica_move) => {
                *replica_move.new_target.lock() = (replica_move.to.id() != dir.id()).then(|| dir.clone());
            }
            None if replica.dir().id() == dir.id() => {}
            None => {
                running.insert(replica.id(), Arc::new(Move::new(replica.clone(), dir.clone())));
                self.requested.notify_one();
            }
        }
    }

    /// Remembers `dir` for a partition without a replica on this broker.
    pub fn wish(&self, name: PartitionName, dir: &Arc<DirHandle>) {
        let mut preferred = self.preferred_dirs.lock();
        if preferred.len() < MAX_PREFERRED_DIRS || preferred.contains_key(&name) {
            preferred.insert(name, dir.clone());
        }
    }

    /// Requests a move to the remembered directory of a replica that was opened.
    pub(super) fn opened(&self, replica: &Arc<Replica>) {
        let mut preferred = self.preferred_dirs.lock();
        if preferred.is_empty() {
            return;
        }
        let dir = preferred.remove(&replica.partition_name());
        drop(preferred);
        dir.into_iter().for_each(|dir| self.request(&mut self.running.lock(), replica, &dir));
    }

    /// All moves, for DescribeLogDirs.
    pub fn futures(&self) -> Vec<FutureReplica> {
        self.running.lock().values().filter_map(|replica_move| replica_move.future()).collect()
    }

    /// The replicas that move to this directory.
    pub(super) fn arriving(&self, dir: Uuid) -> Vec<Arc<Replica>> {
        let running = self.running.lock();
        let arriving = running.values().filter(|replica_move| replica_move.to.id() == dir);
        arriving.map(|replica_move| replica_move.replica.clone()).collect()
    }

    /// The directories in which the next process may open the log of a replica: that of the log and that of its copy.
    pub fn dirs_of(&self, replica: &Replica) -> Vec<Arc<DirHandle>> {
        let to = self.running.lock().get(&replica.id()).map(|replica_move| replica_move.to.clone());
        [replica.dir()].into_iter().chain(to).collect()
    }

    /// The move of a replica. None for a move of an earlier replica of the same partition.
    pub(super) fn of(&self, replica: &Arc<Replica>) -> Option<Arc<Move>> {
        self.running
            .lock()
            .get(&replica.id())
            .filter(|replica_move| Arc::ptr_eq(&replica_move.replica, replica))
            .cloned()
    }

    /// Takes a move that has not begun.
    fn next(&self) -> Option<Arc<Move>> {
        let running = self.running.lock();
        running.values().find(|replica_move| !replica_move.has_begun.swap(true, Ordering::Relaxed)).cloned()
    }

    /// Removes a move that has ended. Starts the move to another directory if one was requested since. A cancelled move
    /// (`was_unwanted`) starts again if its directory is requested again.
    fn ended(&self, ended: &Arc<Move>, was_unwanted: bool) {
        let mut running = self.running.lock();
        let id = ended.replica.id();
        if running.get(&id).is_some_and(|replica_move| Arc::ptr_eq(replica_move, ended)) {
            running.remove(&id);
        }
        let new_target = ended.new_target.lock().take().or(was_unwanted.then(|| ended.to.clone()));
        new_target.into_iter().for_each(|dir| self.request(&mut running, &ended.replica, &dir));
    }
}
