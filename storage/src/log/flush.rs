//! The writer's side of syncing. Unsynced files are collected under the writer's lock, synced without it, and then
//! confirmed.
//!
//! ```text
//! writer:      unsynced() ─┐                    ┌─ synced(..): advances the recovery point
//! I/O thread:              └─ Unsynced::sync() ─┘  on an error the log fails permanently
//! ```

use super::Offset;
use super::durable::{LogCommit, is_own_key, key_file, new_key};
use super::error::LogError;
use super::unsynced::{Synced, Unsynced};
use super::writer::LogWriter;
use crate::disk::{File, FileSlice, Open};
use crate::journal::{JournalEntry, JournalKey};
use crate::segment::directory::if_exists;
use crate::segment::names::{SNAPSHOT, file_name};
use std::io::{self, IoSlice};
use std::sync::Arc;

/// A reason to store the files beside a log.
#[derive(Clone, Copy, Debug)]
pub(super) enum Occasion {
    Roll,
    /// The indexes stay in memory: a full disk may have no space for them, and recovery can build them.
    RollBeforeRemoval,
    /// The next start trusts the files. Those of an unchanged log are not written again.
    Close,
    /// Recovery or a truncation has rebuilt the state. The files must not wait for the next sync, which in a quiet
    /// partition may never come. The indexes can, because no start trusts them before a roll or a close.
    Rebuild {
        /// The producer state depends on a sealed segment, from which compaction can remove a transaction marker.
        needs_snapshot: bool,
    },
}

impl LogWriter {
    /// The data to sync so that everything appended so far is durable. `None` if it already is.
    pub fn unsynced(&mut self) -> Result<Option<Unsynced>, LogError> {
        self.check_alive()?;
        if self.is_synced() {
            return Ok(None);
        }
        self.save_resume_point_if_due();
        let active = self.active.unsynced_file();
        let end = self.end_position();
        Ok(Some(self.pending.start_sync(&self.shared, active, &self.epochs, end)))
    }

    /// The bytes that are not durable. `None` if only a sync in place can make them so, as after a roll: the replay
    /// creates no file.
    pub fn begin_commit(&self) -> Option<LogCommit> {
        if !self.pending.is_empty() || self.has_failed() {
            return None;
        }
        let end = self.end_position();
        let at = self.durable.len_in(end.segment).filter(|at| *at < end.len)?;
        let bytes = FileSlice { file: self.active.unsynced_file()?, at, len: (end.len - at) as usize };
        Some(LogCommit { entry: JournalEntry { key: self.durable.key?, segment: end.segment, bytes }, end })
    }

    /// The entry of `commit` is durable in the journal.
    pub fn end_commit(&mut self, commit: &LogCommit) {
        if self.durable.key == Some(commit.entry.key) {
            self.durable.advance(commit.end);
        }
    }

    /// Lets the log use the journal after its next sync in place. If that fails, it goes on without.
    pub fn join_journal(&mut self) {
        if self.durable.key.is_some() || self.has_failed() {
            return;
        }
        let dir = &self.shared.dir;
        // Not through the cache of open files, because it is never read.
        if let Ok(key) = new_key(dir)
            && dir.disk().open(&dir.join(&key_file(key)), Open::Create).is_ok()
        {
            self.durable.key = Some(key);
            self.pending.names_changed();
        }
    }

    /// Keeps the key that recovery has found, unless its entries could overwrite other bytes. The journal has entries
    /// if the log was open before in this process.
    pub(super) fn adopt_journal_key(&mut self, found: &[JournalKey]) -> Result<(), LogError> {
        for key in found {
            self.durable.key = Some(*key);
            if self.was_cut || found.len() > 1 || !is_own_key(&self.shared.dir, *key)? {
                self.leave_journal()?;
            }
        }
        Ok(())
    }

    /// Whether the journal may have entries of this log.
    pub fn uses_journal(&self) -> bool {
        self.durable.key.is_some()
    }

    /// Syncs the bytes that the journal has, and voids its entries, also one that is being written.
    pub(super) fn leave_journal(&mut self) -> Result<(), LogError> {
        self.check_alive()?;
        let Some(key) = self.durable.key else { return Ok(()) };
        for file in self.pending.files().chain(self.active.unsynced_file()) {
            self.sync_now(&*file)?;
        }
        self.durable.key = None;
        let dir = &self.shared.dir;
        let removed = if_exists(dir.remove_file(&key_file(key))).and_then(|_| if_exists(dir.sync()));
        removed.inspect_err(|_| self.shared.fail())?;
        Ok(())
    }

    fn is_synced(&self) -> bool {
        self.synced_end_offset >= self.log_end_offset && self.pending.is_empty()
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

    /// Stores the active segment's indexes, the producer snapshot and the epochs, as far as the occasion needs them.
    /// The presence of one file says nothing about another.
    pub(super) fn store_side_files(&mut self, occasion: Occasion) -> Result<(), LogError> {
        let (needs_indexes, needs_snapshot) = match occasion {
            Occasion::Roll => (true, true),
            Occasion::RollBeforeRemoval => (false, true),
            Occasion::Close if self.is_synced() && self.snapshot_at == Some(self.log_end_offset) => {
                (!self.active.has_stored_indexes, false)
            }
            Occasion::Close => (true, true),
            Occasion::Rebuild { needs_snapshot } => (false, needs_snapshot),
        };
        if needs_indexes {
            self.pending.names_changed();
            for file in self.active.segment.write_indexes(true)? {
                self.sync_later(file)?;
            }
            self.active.has_stored_indexes = true;
        }
        let snapshot = if needs_snapshot { self.write_snapshot()? } else { None };
        if let Occasion::Rebuild { .. } = occasion {
            snapshot.map_or(Ok(()), |file| self.sync_now(&*file))?;
            return self.store_epochs(self.log_end_offset);
        }
        // The next sync also stores the epochs.
        snapshot.map_or(Ok(()), |file| self.sync_later(file))
    }

    /// Returns the file, which is not synced. `None` if the producer state is incomplete.
    fn write_snapshot(&mut self) -> io::Result<Option<Arc<dyn File>>> {
        self.pending.names_changed();
        if self.lacks_producer_state {
            return Ok(None);
        }
        self.producers.advance_to(self.log_end_offset);
        let bytes = self.producers.encode_complete_snapshot();
        let file = self.shared.dir.open_file(&file_name(self.log_end_offset, SNAPSHOT), Open::Create)?;
        file.write_at(&[IoSlice::new(&bytes)], 0)?;
        file.set_len(bytes.len() as u64)?;
        self.snapshot_at = Some(self.log_end_offset);
        Ok(Some(file))
    }

    /// Makes the epochs that start below `end` durable.
    pub(super) fn store_epochs(&self, end: Offset) -> Result<(), LogError> {
        let (round, entries) = (self.pending.round(), self.epochs.entries_below(end));
        self.shared.sync_alone(|state| state.epochs.store(&self.shared.dir, round, entries))
    }

    /// Syncs everything and writes indexes and snapshot, so that the next open need not scan the log. Blocks.
    pub fn close(&mut self) -> Result<(), LogError> {
        self.check_alive()?;
        self.forget_unwritten_epoch();
        self.store_side_files(Occasion::Close)?;
        match self.unsynced()? {
            Some(unsynced) => self.synced(unsynced.sync()?),
            None => self.store_epochs(self.log_end_offset)?,
        }
        Ok(self.shared.store_final_list()?)
    }

    /// Advances the recovery point and publishes it.
    pub fn synced(&mut self, synced: Synced) {
        if self.pending.complete(synced.round) {
            self.durable.advance(synced.up_to);
            if synced.up_to.offset > self.synced_end_offset {
                self.synced_end_offset = synced.up_to.offset;
                self.publish();
            }
        }
        if self.synced_end_offset == self.log_end_offset {
            self.active.release_file();
        }
    }
}
