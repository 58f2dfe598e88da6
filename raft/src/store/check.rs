//! Compares the files of a running log with what was written to them, and rewrites them from memory.

use std::io;
use std::path::Path;
use std::sync::Arc;

use storage::disk::Disk;
use storage::log::Finding;

use super::mark::{self, MarkFile, Slot};
use super::wal::{Wal, WalFile, path};
use super::{Store, WalRecord};
use crate::damage::{ReadFrom, damaged, finding, read_file};
use crate::settings::DiskExecutor;

impl Store {
    /// The damaged files. Writes continue meanwhile.
    pub async fn check(&self, executor: &DiskExecutor) -> io::Result<Vec<Finding>> {
        let written =
            self.with_wal(|wal| Ok((wal.disk.clone(), wal.dir.clone(), wal.layout.segments.clone())));
        let (disk, dir, files) = written.await?;
        let mut findings = Vec::new();
        for (i, &file) in files.iter().enumerate() {
            let (disk, dir) = (Arc::clone(&disk), dir.clone());
            let is_last = i + 1 == files.len();
            let Err(error) = executor.run(move || check_file(&*disk, &dir, file, is_last)).await else {
                continue;
            };
            // A purge may have deleted it.
            let is_needed =
                move |wal: &mut Wal| Ok(wal.layout.segments.iter().any(|kept| kept.number == file.number));
            if self.with_wal(is_needed).await? {
                findings.push(finding(error)?);
            }
        }
        findings.extend(self.with_wal(|wal| Ok(check_mark(wal))).await??);
        Ok(findings)
    }

    /// Replaces all files. If there is no space for the new one, the log continues in the old ones.
    pub async fn rewrite(&self) -> io::Result<()> {
        let rewritten = {
            // Submitted under the lock, so that no later entry is written to the old files.
            let state = self.shared.state.lock();
            let entries = state.entries.values().cloned().map(WalRecord::Entry);
            let records: Vec<_> = state.purged.map(WalRecord::Purge).into_iter().chain(entries).collect();
            self.with_wal(move |wal| match wal.write_replacement(records) {
                Ok(replacement) => wal.replace_files(replacement).map(Ok),
                Err(error) => Ok(Err(error)),
            })
        };
        rewritten.await??;
        self.with_wal(|wal| Ok(rewrite_mark(wal))).await?
    }
}

fn check_file(disk: &dyn Disk, dir: &Path, file: WalFile, is_last: bool) -> io::Result<()> {
    let path = path(dir, file.number);
    let bytes = read_file(disk, &path, ReadFrom::Device)?;
    let len = file.len as usize;
    if bytes.len() < len || bytes.len() > len && !is_last {
        Err(damaged(&path, format!("the file has {} bytes instead of {len}", bytes.len())))
    } else if crc32c::crc32c(&bytes[..len]) != file.crc {
        Err(damaged(&path, "flushed data is corrupt"))
    } else {
        Ok(())
    }
}

fn check_mark(wal: &Wal) -> io::Result<Option<Finding>> {
    let is_damaged = Slot::read(&*wal.disk, &wal.dir, ReadFrom::Device)? != Some(wal.mark.newest);
    let cause = "the file is missing, stale or corrupt";
    Ok(is_damaged.then(|| Finding { file: mark::FILE.into(), offsets: None, cause: cause.into() }))
}

fn rewrite_mark(wal: &mut Wal) -> io::Result<()> {
    if check_mark(wal)?.is_some() {
        wal.mark = MarkFile::create(&*wal.disk, &wal.dir, wal.mark.newest.mark)?;
    }
    Ok(())
}
