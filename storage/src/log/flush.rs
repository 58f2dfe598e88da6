//! The writer's side of syncing. Unsynced files are collected under the writer's lock, synced without it, and then
//! confirmed.
//!
//! ```text
//! writer:      unsynced() ─┐                    ┌─ synced(..): advances the recovery point
//! I/O thread:              └─ Unsynced::sync() ─┘  on an error the log fails permanently
//! ```

use super::error::LogError;
use super::unsynced::{Synced, Unsynced};
use super::writer::LogWriter;

impl LogWriter {
    /// The data to sync so that everything appended so far is durable. `None` if it already is.
    pub fn unsynced(&mut self) -> Result<Option<Unsynced>, LogError> {
        self.check_alive()?;
        if self.synced_end_offset >= self.log_end_offset && self.pending.is_empty() {
            return Ok(None);
        }
        Ok(Some(self.take_unsynced()))
    }

    fn take_unsynced(&mut self) -> Unsynced {
        self.save_resume_point_if_due();
        let active = self.active.unsynced_file();
        self.pending.start_sync(&self.shared, active, &self.epochs, self.log_end_offset)
    }

    /// Syncs everything and writes indexes and snapshot, so that the next open need not scan the log. Blocks.
    pub fn close(&mut self) -> Result<(), LogError> {
        self.check_alive()?;
        let unchanged = self.synced_end_offset >= self.log_end_offset && self.pending.is_empty();
        if unchanged && !self.pending.has_epochs() && self.snapshot_at == Some(self.log_end_offset) {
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
