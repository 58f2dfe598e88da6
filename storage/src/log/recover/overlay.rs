//! Replays the journal of a stopped node into memory, for commands that must not change its files.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::JournalReplay;
use crate::dirs::{PartitionName, is_journal_current};
use crate::disk::{DirEntry, Disk, File, Open, read_until_full};
use crate::files::FileCache;
use crate::forward_calls;
use crate::journal::{JournalDamage, has_journal};
use crate::log::LogEnv;
use crate::sync::Mutex;
use crate::time::Wall;

const OPEN_FILES: usize = 16;

/// A log directory as its next start would find it after the replay.
#[derive(Debug)]
pub struct ReplayedDir {
    /// Its segments have the bytes that are only in the journal.
    pub disk: Arc<dyn Disk>,
    pub damage: Option<JournalDamage>,
    /// The partition directories that may lack acknowledged records.
    pub incomplete: BTreeSet<PathBuf>,
}

impl ReplayedDir {
    /// The directory without its journal.
    pub fn unchanged(disk: Arc<dyn Disk>) -> ReplayedDir {
        ReplayedDir { disk, damage: None, incomplete: BTreeSet::new() }
    }

    /// Takes as much memory as the journal has entries.
    pub fn read(disk: Arc<dyn Disk>, dir: &Path) -> io::Result<ReplayedDir> {
        if !has_journal(&*disk, dir)? {
            return Ok(ReplayedDir::unchanged(disk));
        }
        if !is_journal_current(&*disk, dir)? {
            return Err(io::Error::other(
                "boot.id is missing, or an earlier release has used the logs since",
            ));
        }
        let mut entries = disk.list(dir)?;
        entries.retain(|entry| entry.is_dir && PartitionName::parse(&entry.name).is_some());
        let partitions = Vec::from_iter(entries.iter().map(|entry| dir.join(&entry.name)));
        let disk: Arc<dyn Disk> = Arc::new(OverlayDisk { disk, written: Mutex::default() });
        let env = LogEnv { files: Arc::new(FileCache::new(disk.clone(), OPEN_FILES)), disk: disk.clone() };
        let replay = JournalReplay::apply(env, dir, &partitions)?;
        Ok(ReplayedDir { disk, damage: replay.damage, incomplete: replay.incomplete })
    }
}

/// Opens files only for reading, and keeps the writes to them in memory.
#[derive(Debug)]
struct OverlayDisk {
    disk: Arc<dyn Disk>,
    written: Mutex<BTreeMap<PathBuf, Arc<Mutex<Written>>>>,
}

#[derive(Debug, Default)]
struct Written {
    /// Bytes with their positions, in the order of the writes.
    runs: Vec<(u64, Vec<u8>)>,
    end: u64,
}

#[derive(Debug)]
struct OverlayFile {
    file: Arc<dyn File>,
    written: Arc<Mutex<Written>>,
}

#[deny(clippy::missing_trait_methods)]
impl Disk for OverlayDisk {
    forward_calls!(|disk| disk.disk => has_dir, create_dir, make_private, rename, link, remove, sync_dir,
        sync_all_after, modified, identity, lock, volume, preallocated, space);

    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        let file = self.disk.open(path, Open::Read)?;
        let mut written = self.written.lock();
        if how == Open::Read && !written.contains_key(path) {
            return Ok(file);
        }
        Ok(Arc::new(OverlayFile { file, written: written.entry(path.to_owned()).or_default().clone() }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = self.disk.list(dir)?;
        for entry in &mut entries {
            if let Some(written) = self.written.lock().get(&dir.join(&entry.name)) {
                entry.len = entry.len.max(written.lock().end);
            }
        }
        Ok(entries)
    }
}

impl Written {
    fn add(&mut self, at: u64, bytes: &[u8]) {
        match self.runs.last_mut() {
            Some((start, run)) if *start + run.len() as u64 == at => run.extend_from_slice(bytes),
            _ => self.runs.push((at, bytes.to_vec())),
        }
        self.end = self.end.max(at + bytes.len() as u64);
    }

    /// Copies the runs over `buf`, which has the bytes of the file from `at` on.
    fn apply(&self, buf: &mut [u8], at: u64) {
        for (start, run) in &self.runs {
            let (from, to) = (at.max(*start), (at + buf.len() as u64).min(start + run.len() as u64));
            if from < to {
                let len = (to - from) as usize;
                buf[(from - at) as usize..][..len].copy_from_slice(&run[(from - start) as usize..][..len]);
            }
        }
    }
}

#[deny(clippy::missing_trait_methods)]
impl File for OverlayFile {
    forward_calls!(|file| file.file => set_len, sync, write_back, write_back_early, set_unsendable, is_cached,
        holds_read_buffer);

    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        let part_below = |end: u64| end.saturating_sub(at).min(buf.len() as u64) as usize;
        let (stored, len) = (part_below(self.file.len()?), part_below(self.len()?));
        self.file.read_exact_at(&mut buf[..stored], at)?;
        // The replay leaves no holes, so the runs cover the rest.
        self.written.lock().apply(&mut buf[..len], at);
        Ok(len)
    }

    fn read_exact_at(&self, buf: &mut [u8], at: u64) -> io::Result<()> {
        read_until_full(self, buf, at)
    }

    fn write_at(&self, parts: &[IoSlice<'_>], mut at: u64) -> io::Result<()> {
        for part in parts {
            self.written.lock().add(at, part);
            at += part.len() as u64;
        }
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.len()?.max(self.written.lock().end))
    }

    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    fn set_modified(&self, _time: Wall) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn map(&self, len: usize) -> io::Result<Box<dyn AsRef<[u8]> + Send + Sync>> {
        let mut bytes = vec![0; len];
        self.read_exact_at(&mut bytes, 0)?;
        Ok(Box::new(bytes))
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    fn load(&self, _at: u64, _len: usize) -> Option<Bytes> {
        None
    }

    fn memory(&self) -> Option<&Bytes> {
        None
    }
}
