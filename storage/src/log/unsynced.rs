//! Unsynced changes of a log, and the sync that makes them durable without the writer's lock.

use std::io;
use std::sync::Arc;

use crate::disk::File;
use crate::epochs::EpochCache;
use crate::files::HeldDescriptor;

use super::Offset;
use super::durable::EndPosition;
use super::error::LogError;
use super::shared::{Shared, SyncState};

/// Files and names to sync before the recovery point may advance, besides the log file of the active segment.
#[derive(Debug, Default)]
pub(super) struct Pending {
    /// Number of syncs started. Changes made after a sync started have a higher number than it.
    round: u64,
    files: Vec<(u64, Arc<dyn File>, Option<HeldDescriptor>)>,
    names: Option<u64>,
    /// Syncs that started before this round do not apply to the log after a truncation.
    valid_from: u64,
}

impl Pending {
    pub fn file(&mut self, file: Arc<dyn File>) {
        self.files.push((self.round, file, None));
    }

    pub(crate) fn held_file(&mut self, file: Arc<dyn File>, held: HeldDescriptor) {
        self.files.push((self.round, file, Some(held)));
    }

    /// Records that a file was created, renamed or removed.
    pub(crate) fn names_changed(&mut self) {
        self.names = Some(self.round);
    }

    pub(crate) fn has_names(&self) -> bool {
        self.names.is_some()
    }

    /// The round of the next sync.
    pub fn round(&self) -> u64 {
        self.round
    }

    /// Invalidates running syncs after a truncation: the files that they sync may be gone.
    pub(crate) fn invalidate_running(&mut self) {
        self.round += 1;
        self.valid_from = self.round;
    }

    /// Clears everything, because all data is durable and running syncs concern old files. Returns the round that
    /// begins.
    pub fn reset(&mut self) -> u64 {
        (self.files, self.names) = (Vec::new(), None);
        self.invalidate_running();
        self.round
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = Arc<dyn File>> {
        self.files.iter().map(|(_, file, _)| file.clone())
    }

    /// Whether there are neither files nor names to sync.
    pub fn is_empty(&self) -> bool {
        self.files.is_empty() && !self.has_names()
    }

    /// Starts a sync of all changes. `active` is the file of the active segment, if it has unsynced bytes, and `up_to`
    /// is the log end.
    pub(crate) fn start_sync(
        &mut self,
        shared: &Arc<Shared>,
        active: Option<Arc<dyn File>>,
        epochs: &Arc<EpochCache>,
        up_to: EndPosition,
    ) -> Unsynced {
        let round = self.round;
        self.round += 1;
        Unsynced {
            shared: shared.clone(),
            files: self.files().chain(active).collect(),
            names: self.has_names(),
            epochs: epochs.clone(),
            up_to,
            round,
        }
    }

    /// Removes the changes that the sync of `round` covered. Returns whether the sync still applies to the log.
    pub fn complete(&mut self, round: u64) -> bool {
        self.files.retain(|(at, ..)| *at > round);
        self.names = self.names.filter(|at| *at > round);
        round >= self.valid_from
    }
}

/// Data that a power failure would destroy, and the recovery point after it is synced.
#[derive(Debug)]
#[must_use = "only `sync` makes anything durable"]
pub struct Unsynced {
    shared: Arc<Shared>,
    files: Vec<Arc<dyn File>>,
    names: bool,
    epochs: Arc<EpochCache>,
    up_to: EndPosition,
    round: u64,
}

/// Proof that an [`Unsynced`] is durable.
#[derive(Debug)]
#[must_use = "pass it to `LogWriter::synced`"]
pub struct Synced {
    pub(super) up_to: EndPosition,
    pub(super) round: u64,
}

impl Unsynced {
    /// The log end offset when it was created.
    pub fn up_to(&self) -> Offset {
        self.up_to.offset
    }

    /// Blocks until everything is durable. After an error the log has failed: nothing is retried, and the directory
    /// goes offline. Running out of descriptors is the exception. Then nothing is lost, and the data remains unsynced.
    pub fn sync(self) -> Result<Synced, LogError> {
        self.shared.sync_alone(|state| self.try_sync(state))?;
        Ok(Synced { up_to: self.up_to, round: self.round })
    }

    fn try_sync(&self, state: &mut SyncState) -> io::Result<()> {
        if self.round < state.moved_in {
            return Ok(());
        }
        for file in &self.files {
            file.sync()?;
        }
        if self.names {
            self.shared.dir.sync()?;
            self.shared.store_list_in_sync()?;
        }
        state.epochs.store(&self.shared.dir, self.round, self.epochs.entries_below(self.up_to.offset))
    }
}
