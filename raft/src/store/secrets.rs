//! Keeps the secrets in commands from other users, and finds those that the files still contain.

use std::io;
use std::path::Path;
use std::sync::Arc;

use openraft::EntryPayload;
use storage::disk::{Disk, File, Open};

use super::record::{WalRecord, intact_frames};
use super::startup::DAMAGED_SUFFIX;
use super::{Store, recover, wal};
use crate::damage::{ReadFrom, finding, read_file};
use crate::machine::CommandFilter;
use crate::settings::DiskExecutor;

impl Store {
    /// Whether the files contain such a command up to the index `upto`, even a purged or truncated one.
    pub(crate) async fn has_in_files(
        &self,
        upto: u64,
        filter: CommandFilter,
        executor: &DiskExecutor,
    ) -> io::Result<bool> {
        let (disk, dir) = self.with_wal(|wal| Ok((wal.disk.clone(), wal.dir.clone()))).await?;
        let is_wanted = move |record: &WalRecord| match record {
            WalRecord::Entry(entry) if entry.log_id.index <= upto => {
                matches!(&entry.payload, EntryPayload::Normal(command) if filter(&command.0))
            }
            _ => false,
        };
        executor.run(move || has_record(&*disk, &dir, is_wanted)).await
    }

    /// Deletes the files that a repair has replaced, in which a secret cannot be found reliably.
    pub(crate) async fn remove_damaged_files(&self) -> io::Result<()> {
        self.with_wal(|wal| {
            Ok(remove_with_suffix(&*wal.disk, &wal.dir, DAMAGED_SUFFIX)
                .and_then(|()| wal.disk.sync_dir(&wal.dir)))
        })
        .await?
    }
}

fn has_record(disk: &dyn Disk, dir: &Path, is_wanted: impl Fn(&WalRecord) -> bool) -> io::Result<bool> {
    for number in recover::segment_numbers(disk, dir)? {
        let bytes = read_file(disk, &wal::path(dir, number), ReadFrom::PageCache);
        // A purge may have deleted the file.
        let bytes = bytes.or_else(|error| finding(error).map(|_| bytes::Bytes::new()))?;
        for frame in intact_frames(&bytes) {
            if frame.records()?.iter().any(&is_wanted) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

pub(super) fn remove_with_suffix(disk: &dyn Disk, dir: &Path, suffix: &str) -> io::Result<()> {
    let entries = disk.list(dir)?;
    let mut matching = entries.iter().filter(|entry| entry.name.ends_with(suffix));
    matching.try_for_each(|entry| disk.remove(&dir.join(&entry.name)))
}

/// Creates a file for commands or for the state. It stays private if it is copied out of its private directory.
pub(crate) fn create_private(disk: &dyn Disk, path: &Path) -> io::Result<Arc<dyn File>> {
    let file = disk.open(path, Open::Create)?;
    // Some file systems have no permissions. The node warns of that at startup.
    let _ = disk.make_private(path);
    Ok(file)
}
