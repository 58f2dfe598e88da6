//! The writer's side of syncing. Unsynced files are collected under the writer's lock, synced without it, and then
//! confirmed.
//!
//! ```text
//! writer:      unsynced() ─┐                    ┌─ synced(..): advances the recovery point
//! I/O thread:              └─ Unsynced::sync() ─┘  on an error the log fails permanently
//! ```

use super::Offset;
use super::error::LogError;
use super::unsynced::{Synced, Unsynced};
use super::writer::LogWriter;
use crate::disk::File;
use std::sync::Arc;

impl LogWriter {
    /// The data to sync so that everything appended so far is durable. `None` if it already is.
    pub fn unsynced(&mut self) -> Result<Option<Unsynced>, LogError> {
        self.check_alive()?;
        if self.synced_end_offset >= self.log_end_offset && self.pending.is_empty() {
            return Ok(None);
        }
        Ok(Some(self.take_unsynced()))
    }

    /// Leaves a file to the next sync. Without a descriptor to keep it open, syncs it now.
    pub(super) fn sync_later(&mut self, file: Arc<dyn File>) -> Result<(), LogError> {
        let Some(held) = self.shared.dir.files().hold() else { return self.sync_now(&*file) };
        self.pending.held_file(file, held);
        Ok(())
    }

    /// The same for the file of the active segment, after a write.
    pub(super) fn sync_active_later(&mut self) -> Result<(), LogError> {
        self.active.held = self.active.held.take().or_else(|| self.shared.dir.files().hold());
        if self.active.held.is_none()
            && let Some(file) = self.active.unsynced_file()
        {
            self.sync_now(&*file)?;
            self.active.release_file();
        }
        Ok(())
    }

    fn sync_now(&self, file: &dyn File) -> Result<(), LogError> {
        self.shared.sync_alone(|_| file.sync()).inspect_err(|_| self.shared.fail())
    }

    /// The last step of recovery and of every truncation. The files beside the log must not wait for the next sync,
    /// which in a quiet partition may never come.
    ///
    /// The log `needs_snapshot` if its producer state depends on a sealed segment, from which compaction can remove the
    /// marker of a transaction.
    pub(super) fn store_side_files(&mut self, needs_snapshot: bool) -> Result<(), LogError> {
        if needs_snapshot && let Some(file) = self.write_snapshot_file()? {
            self.sync_now(&*file)?;
        }
        self.store_epochs(self.log_end_offset)
    }

    /// Makes the epochs that start below `end` durable.
    pub(super) fn store_epochs(&self, end: Offset) -> Result<(), LogError> {
        let (round, entries) = (self.pending.round(), self.epochs.entries_below(end));
        self.shared.sync_alone(|state| state.epochs.store(&self.shared.dir, round, entries))
    }

    fn take_unsynced(&mut self) -> Unsynced {
        self.save_resume_point_if_due();
        let active = self.active.unsynced_file();
        self.pending.start_sync(&self.shared, active, &self.epochs, self.log_end_offset)
    }

    /// Syncs everything and writes indexes and snapshot, so that the next open need not scan the log. Blocks.
    pub fn close(&mut self) -> Result<(), LogError> {
        self.check_alive()?;
        self.forget_unwritten_epoch();
        let unchanged = self.synced_end_offset >= self.log_end_offset && self.pending.is_empty();
        if unchanged && self.snapshot_at == Some(self.log_end_offset) {
            self.store_epochs(self.log_end_offset)?;
            return Ok(self.shared.store_final_list()?);
        }
        self.close_active()?;
        let synced = self.take_unsynced().sync()?;
        self.synced(synced);
        Ok(self.shared.store_final_list()?)
    }

    /// Advances the recovery point and publishes it.
    pub fn synced(&mut self, synced: Synced) {
        if self.pending.complete(synced.round) && synced.up_to > self.synced_end_offset {
            self.synced_end_offset = synced.up_to;
            self.publish();
        }
        if self.synced_end_offset == self.log_end_offset {
            self.active.release_file();
        }
    }
}
