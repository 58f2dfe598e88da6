//! The reason why each log starts where it does.
//!
//! A reason applies to one offset. If the log start offset changes without it, as after a crash or under an earlier
//! release, the reason is unknown. So no deletion has to wait until its reason is on disk.

use super::DeletionReason;
use crate::partition::replica::Replica;
use crate::partition::table::PartitionTable;
use common::types::{Offset, Uuid};
use std::collections::HashMap;
use std::sync::Arc;
use storage::checkpoint::{StartReasonRows, read_start_reasons, write_start_reasons};
use storage::dirs::DirHandle;
use storage::disk::Disk;
use storage::sync::Mutex;

/// The log start offset that the last deletion has set, and its reason. Readers must not wait for the replica's lock.
#[derive(Debug, Default)]
pub(in crate::partition::replica) struct StartReason(Mutex<Option<(Offset, DeletionReason)>>);

impl StartReason {
    pub fn at(&self, start: Offset) -> Option<DeletionReason> {
        self.0.lock().filter(|(offset, _)| *offset == start && start > 0).map(|(_, reason)| reason)
    }

    pub fn start_moved(&self, reason: DeletionReason, old_start: Offset, start: Offset) {
        if start != old_start {
            // A truncation that lowers the start has not deleted the records before it.
            *self.0.lock() = (start > old_start).then_some((start, reason));
        }
    }
}

/// The stored reasons, by the id of the log directory. Each has its own lock, so that one that hangs blocks no other.
#[derive(Debug, Default)]
pub struct StartReasons(Mutex<HashMap<Uuid, Arc<StoredReasons>>>);

#[derive(Debug, Default)]
struct StoredReasons {
    /// As last read or written. Never locked during I/O, so that opening a log waits for no write.
    rows: Mutex<StartReasonRows>,
    /// The shutdown can overlap a slow round of maintenance.
    writing: Mutex<()>,
}

impl StartReasons {
    /// Call this before the logs are opened. Blocks.
    pub fn load(&self, disk: &dyn Disk, dir: &DirHandle) {
        match read_start_reasons(disk, dir.path()) {
            Ok(rows) => *self.of(dir).rows.lock() = rows,
            Err(error) => {
                tracing::warn!(%error, "reasons for log start offsets could not be read; they are shown as unknown");
            }
        }
    }

    /// Gives a newly opened replica its reason. `restored` is its first offset in the backup, if it comes from one.
    pub(in crate::partition) fn recall(&self, replica: &Replica, restored: Option<Offset>) {
        let (id, start) = (replica.id(), replica.published_offsets().log_start);
        if start == 0 {
            return;
        }
        let row = self.of(&replica.dir()).rows.lock().get(&(id.topic, id.partition)).cloned();
        let name = row.filter(|(offset, _)| *offset == start).map(|(_, name)| name);
        let stored =
            DeletionReason::ALL.iter().copied().find(|reason| Some(reason.name()) == name.as_deref());
        let reason = stored.or((restored == Some(start)).then_some(DeletionReason::BackupRestore));
        *replica.start_reason.0.lock() = reason.map(|reason| (start, reason));
    }

    /// Writes the reasons of `replicas`, which are all those in `dir`, if any has changed. Blocks.
    pub(in crate::partition) fn store(
        &self,
        table: &PartitionTable,
        dir: &DirHandle,
        replicas: &[Arc<Replica>],
    ) {
        let row = |replica: &Arc<Replica>| {
            let (id, (start, reason)) = (replica.id(), (*replica.start_reason.0.lock())?);
            Some(((id.topic, id.partition), (start, reason.name().to_owned())))
        };
        let stored = self.of(dir);
        let _only = stored.writing.lock();
        let mut rows: StartReasonRows = replicas.iter().filter_map(row).collect();
        // An offline log needs its row when it is opened again.
        for (at, _) in table.offline() {
            let key = (at.topic, at.partition);
            if let Some(kept) = stored.rows.lock().get(&key) {
                rows.entry(key).or_insert_with(|| kept.clone());
            }
        }
        if rows == *stored.rows.lock() {
            return;
        }
        match dir.run(|disk| write_start_reasons(disk, dir.path(), &rows)) {
            Ok(()) => *stored.rows.lock() = rows,
            Err(error) => {
                tracing::warn!(%error, "reasons for log start offsets could not be written; a restart may forget them");
            }
        }
    }

    fn of(&self, dir: &DirHandle) -> Arc<StoredReasons> {
        self.0.lock().entry(dir.id()).or_default().clone()
    }
}
