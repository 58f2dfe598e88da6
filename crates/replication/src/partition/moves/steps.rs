//! The disk operations of a move. All block.

use super::{Move, Moves};
use crate::partition::checkpoint;
use crate::partition::deletion::DeletionReason;
use crate::partition::deletion::directories::remove_marked;
use crate::partition::replica::Replica;
use crate::partition::table::PartitionTable;
use common::types::Uuid;
use std::io;
use std::path::PathBuf;
use storage::dirs::{DirHandle, DirKind};
use storage::disk::create_dir_durably;
use storage::log::{CopyError, LogCopy, LogEnv};

/// Progress of one step, in bytes.
pub(in crate::partition) struct CopyStep {
    pub copied: u64,
    pub left: u64,
}

/// Creates an empty `-future` directory in `dir`, which tells the next process to move the replica there.
pub(super) fn create_marker(replica: &Replica, dir: &DirHandle) -> io::Result<()> {
    let name = replica.partition_name().suffixed(DirKind::Future, Uuid::new_v4());
    dir.run(|disk| create_dir_durably(disk, &dir.path().join(name)))
}

impl Move {
    /// Copies about `max_bytes` at most.
    pub(crate) fn copy_some(&self, env: &LogEnv, max_bytes: u64) -> Result<CopyStep, CopyError> {
        let mut copy = self.copy.lock();
        let copy = match copy.as_mut() {
            Some(copy) => copy,
            None => {
                copy.insert(LogCopy::begin(env.clone(), self.to.path().join(self.dir_name(DirKind::Future)))?)
            }
        };
        check_space(&self.to, self.replica.size().saturating_sub(copy.size()))?;
        let step = copy.step(self.replica.reader(), max_bytes)?;
        self.note(copy.size(), copy.lag(self.replica.reader()));
        Ok(CopyStep { copied: step.bytes, left: step.left })
    }

    /// Gives the copy the directory name of the log, so that the next process opens it if the metadata places the
    /// replica there. An empty `-future` directory beside it marks it as a copy until the move ends.
    pub fn publish(&self, env: &LogEnv, table: &PartitionTable) -> io::Result<()> {
        let dir = self.to.path();
        let path = dir.join(self.name().to_string());
        if env.disk.has_dir(&path) {
            let message = format!("{} already exists", path.display());
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, message));
        }
        checkpoint::write(table, &self.to, checkpoint::ALL)?;
        env.disk.create_dir(&dir.join(self.dir_name(DirKind::Future)))?;
        env.disk.sync_dir(dir)?;
        if let Some(copy) = self.copy.lock().as_mut() {
            copy.rename(&path)?;
            env.disk.sync_dir(dir)?;
            self.set_published();
        }
        Ok(())
    }

    /// Deletes the copy. The log stays in its directory.
    pub(crate) fn drop_copy(&self, env: &LogEnv, table: &PartitionTable) -> io::Result<()> {
        let renamed = self.rename_copy_to_delete();
        self.replica.end_shadow();
        let Some(path) = renamed? else { return Ok(()) };
        // The checkpoint rows of the copy must not apply to a later log of the same name.
        checkpoint::write(table, &self.to, checkpoint::ALL)?;
        remove_marked(&*env.disk, &path)
    }

    /// Renames the directory of the copy, if there is one, to `-delete`. Returns the new path.
    pub(crate) fn rename_copy_to_delete(&self) -> io::Result<Option<PathBuf>> {
        let mut copy = self.copy.lock();
        let Some(copy) = copy.take() else { return Ok(None) };
        let path = self.to.path().join(self.dir_name(DirKind::Delete));
        copy.rename(&path)?;
        self.to.run(|disk| disk.sync_dir(self.to.path()))?;
        DeletionReason::MoveAbandoned.count();
        Ok(Some(path))
    }

    /// Removes the `-future` directories of this partition.
    pub(crate) fn remove_markers(&self) {
        let found = self.to.partitions().unwrap_or_default();
        let name = self.name();
        for marker in found.into_iter().filter(|dir| dir.kind == DirKind::Future && dir.partition == name) {
            if let Err(error) = self.to.run(|disk| remove_marked(disk, &marker.path)) {
                tracing::warn!(path = %marker.path.display(), %error, "directory left by a move could not be removed");
            }
        }
    }

    fn dir_name(&self, kind: DirKind) -> String {
        self.name().suffixed(kind, Uuid::new_v4())
    }
}

impl Moves {
    /// Call this when the log was closed during the move. If it is opened again, the new replica moves instead.
    pub(super) fn continue_with_new_replica(&self, replica_move: &Move, table: &PartitionTable) {
        if table.slot(replica_move.replica.id()).is_some() && replica_move.is_wanted() {
            self.wish(replica_move.name(), &replica_move.to);
            table.get(replica_move.replica.id()).into_iter().for_each(|replica| self.opened(&replica));
        }
    }
}

/// Checks that `dir` has space for `needed` bytes besides the part that clients leave free.
fn check_space(dir: &DirHandle, needed: u64) -> io::Result<()> {
    let left = dir.space().left();
    if left >= needed {
        return Ok(());
    }
    let message = format!(
        "not enough space in {}: {needed} bytes needed, {left} free above drave.log.dirs.min.free.bytes",
        dir.path().display()
    );
    Err(io::Error::new(io::ErrorKind::StorageFull, message))
}
