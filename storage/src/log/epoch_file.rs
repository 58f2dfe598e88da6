//! The owner of a log's `leader-epoch-checkpoint`.
//!
//! The file gets only the epochs that have records, and is written if they differ from its content. A new epoch
//! follows with the next sync, so that a leader change needs no fsync: recovery finds it in the batches. Nothing
//! reveals an entry that should be gone, so recovery, truncations and corrections write the file at once.

use std::io;

use super::Finding;
use crate::checkpoint::{CheckpointError, EPOCH_CHECKPOINT, read_epochs, write_epochs};
use crate::disk::is_damaged;
use crate::epochs::EpochEntry;
use crate::segment::directory::Directory;

#[derive(Clone, Debug, Default)]
pub(super) struct EpochFile {
    /// `None` if the content is unknown or malformed.
    entries: Option<Vec<EpochEntry>>,
    /// The flush round of the entries.
    round: u64,
}

impl EpochFile {
    pub fn read(dir: &Directory) -> io::Result<EpochFile> {
        let entries = read(dir)?.inspect_err(
            |why| tracing::warn!(%why, "leader epoch checkpoint is unreadable: scanning all batches instead"),
        );
        Ok(EpochFile { entries: entries.ok(), round: 0 })
    }

    pub fn entries(&self) -> Option<&[EpochEntry]> {
        self.entries.as_deref()
    }

    /// Records the content of a file that was written elsewhere. A missing file has no entries.
    pub fn replaced_by(&mut self, entries: &[EpochEntry]) {
        self.entries = Some(entries.to_vec());
    }

    /// Makes the entries durable, unless those of a later flush round are.
    pub fn store(&mut self, dir: &Directory, round: u64, entries: &[EpochEntry]) -> io::Result<()> {
        if round >= self.round && self.entries() != Some(entries) {
            self.entries = None;
            dir.files().with_free_descriptors(|| write_epochs(dir.disk(), &dir.path(), entries))?;
            self.replaced_by(entries);
        }
        self.round = self.round.max(round);
        Ok(())
    }

    /// Writes the file again if it has changed on the disk.
    pub fn check(&mut self, dir: &Directory) -> io::Result<Option<Finding>> {
        let Some(expected) = self.entries.clone() else { return Ok(None) };
        let cause = match read(dir)? {
            Ok(found) if found == expected => return Ok(None),
            Ok(found) => match expected.iter().find(|entry| !found.contains(entry)) {
                Some(entry) => format!("epoch {} is missing", entry.epoch),
                None => "the file differs from the one that was written".to_owned(),
            },
            Err(error) => error.to_string(),
        };
        self.entries = None;
        self.store(dir, self.round, &expected)?;
        Ok(Some(Finding::of_file(EPOCH_CHECKPOINT, cause)))
    }
}

/// The inner error is damage.
fn read(dir: &Directory) -> io::Result<Result<Vec<EpochEntry>, CheckpointError>> {
    match read_epochs(dir.disk(), &dir.path()) {
        Err(CheckpointError::Io(error)) if !is_damaged(&error) => Err(error),
        read => Ok(read),
    }
}
