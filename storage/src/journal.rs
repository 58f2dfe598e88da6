//! The journal of a log directory. One write and one sync make small appends to many logs durable. It is read only
//! after a crash.
//!
//! An entry is a copy of some bytes of a segment file, and the replay writes them back to the same position. Two files
//! take turns:
//!
//! ```text
//!   absent ─► current ── full or old ──► left ── its logs are synced in place ──► spare, or absent if it was old
//!                ▲                                                                  │
//!                └────────────────────── overwritten under a new seed ──────────────┘
//! ```
//! One write is under way at a time, so only the last record can be torn. `format` describes the bytes.

mod format;
mod reader;

pub use format::{JournalKey, JournalRecord, StoredEntry};
pub use reader::{JournalDamage, read_journal};

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::disk::{
    Disk, DiskErrorKind, File, FileSlice, Open, Space, classify_error, out_of_descriptors, replace_file,
};
use crate::log::Offset;
use crate::segment::directory::if_exists;
use format::{BLOCK, FileHeader};

/// The size of each file on a large disk.
pub const JOURNAL_FILE_BYTES: u64 = 128 << 20;
const FILES: [&str; 2] = ["drave-journal.0", "drave-journal.1"];
/// The suffix of files that were not replayed, or not completely.
const KEPT: &str = ".kept";
/// A file takes at most this part of its disk. Each switch syncs all logs in it, so a small one costs more writes.
const DISK_DIVISOR: u64 = 50;
/// A record takes at most this part of a file, so that a large commit does not delay the next one for long.
const RECORD_DIVISOR: u64 = 32;
/// A file grows by this part of its size, with zeros. A write into them changes no metadata, so its sync is cheap.
const GROWTH_DIVISOR: u64 = 128;
/// The part of the current file that may fill before the release of the left one has made any progress.
const RELEASE_HEAD_START: f64 = 1.0 / 16.0;
/// Longer writes would make the kernel cache the file in larger units, which each small record then has to dirty.
static ZEROS: [u8; 4 * BLOCK as usize] = [0; 4 * BLOCK as usize];

/// Bytes of a segment file that are not durable yet.
#[derive(Clone, Debug)]
pub struct JournalEntry {
    pub key: JournalKey,
    /// The base offset of the segment.
    pub segment: Offset,
    pub bytes: FileSlice,
}

/// The writer of a journal. The directory must not have the files of an earlier one.
#[derive(Debug)]
pub struct Journal {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    space: Arc<Space>,
    file_bytes: u64,
    files: [Option<JournalFile>; 2],
    /// The creation or removal of a file that is not in `files` has failed halfway.
    has_leftover: bool,
    next_sequence: u64,
}

#[derive(Debug)]
struct JournalFile {
    file: Arc<dyn File>,
    header: FileHeader,
    /// The position of the next record.
    end: u64,
    len: u64,
    stage: FileStage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FileStage {
    Current,
    Left { is_reused: bool },
    Spare,
}

impl Journal {
    /// Touches no file. Each will have up to `max_file_bytes`.
    pub fn new(disk: Arc<dyn Disk>, dir: PathBuf, max_file_bytes: u64) -> Journal {
        let space = disk.space(&dir);
        let share = space.measured().map_or(u64::MAX, |measured| measured.volume.total / DISK_DIVISOR);
        let file_bytes = max_file_bytes.min(share).min(JOURNAL_FILE_BYTES) / BLOCK * BLOCK;
        Journal { disk, dir, space, file_bytes, files: [None, None], has_leftover: false, next_sequence: 0 }
    }

    /// The limit for [`JournalRecord::size`]. 0 if a file could not hold a record.
    pub fn max_record_bytes(&self) -> usize {
        let most = (self.file_bytes / RECORD_DIVISOR).max(BLOCK);
        if BLOCK + most <= self.file_bytes { most as usize } else { 0 }
    }

    pub fn has_files(&self) -> bool {
        self.has_leftover || self.files.iter().any(Option::is_some)
    }

    /// Whether a file awaits [`Journal::release`].
    pub fn has_left_file(&self) -> bool {
        self.left().is_some()
    }

    /// Leaves the current file if `record` does not fit into it, and the other one is free. Returns whether it has.
    pub fn switch_for(&mut self, record: &JournalRecord) -> bool {
        let (file_bytes, can_leave) = (self.file_bytes, !self.has_left_file());
        let Some(current) = self.current() else { return false };
        let leaves = can_leave && current.end + record.padded_size() > file_bytes;
        if leaves {
            current.stage = FileStage::Left { is_reused: true };
        }
        leaves
    }

    /// Gives up both files, which may hold deleted records. No file may have been left before.
    pub fn expire(&mut self) -> io::Result<()> {
        debug_assert!(!self.has_left_file());
        self.remove_leftover()?;
        while let Some(spare) = self.oldest(|stage| stage == FileStage::Spare) {
            self.remove_file(spare)?;
        }
        if let Some(current) = self.current() {
            current.stage = FileStage::Left { is_reused: false };
        }
        Ok(())
    }

    /// Whether the release of the left file, of which this part is done, will end long before the current file is full.
    pub fn has_time_to_release(&mut self, done: f64) -> bool {
        let allowed = self.file_bytes as f64 * (RELEASE_HEAD_START + done / 2.0);
        self.current().is_some_and(|current| current.end as f64 <= allowed)
    }

    /// All entries of the file that was left must be synced in place.
    pub fn release(&mut self) -> io::Result<()> {
        let Some(left) = self.left() else { return Ok(()) };
        match &mut self.files[left] {
            Some(file) if file.stage == (FileStage::Left { is_reused: true }) => {
                file.stage = FileStage::Spare;
                Ok(())
            }
            _ => self.remove_file(left),
        }
    }

    /// Deletes the journal for good. All its entries must be synced in place.
    pub fn close(&mut self) -> io::Result<()> {
        self.has_leftover = self.has_files();
        (self.files, self.file_bytes) = ([None, None], 0);
        self.remove_leftover()
    }

    /// Makes `record` durable. Returns false if there is no room, or no descriptor. After an error the state of the
    /// files is unknown, and nothing may be written again.
    pub fn write(&mut self, record: &mut JournalRecord) -> io::Result<bool> {
        if record.size() > self.max_record_bytes() {
            return Ok(false);
        }
        match self.try_write(record) {
            Err(error) if classify_error(&error) == DiskErrorKind::Full || out_of_descriptors(&error) => {
                Ok(false)
            }
            written => written,
        }
    }

    fn try_write(&mut self, record: &mut JournalRecord) -> io::Result<bool> {
        if self.current().is_none() {
            self.begin_file()?;
        }
        let (file_bytes, growth, sequence) = (self.file_bytes, self.growth(), self.next_sequence);
        let space = self.space.clone();
        let Some(current) = self.current() else { return Ok(false) };
        let end = current.end + record.padded_size();
        if end > file_bytes {
            return Ok(false);
        }
        if end > current.len {
            let len = end.next_multiple_of(growth).min(file_bytes);
            if !has_space(&space, len - current.len) || !current.fill_with_zeros(end, len, &space)? {
                return Ok(false);
            }
        }
        current.file.write_at(&[IoSlice::new(record.seal(current.header.seed, sequence))], current.end)?;
        current.file.sync()?;
        (current.end, current.len) = (end, current.len.max(end));
        self.next_sequence += 1;
        Ok(true)
    }

    /// The new header is durable before the first record. Otherwise a torn record would look like damage among those of
    /// the old seed.
    fn begin_file(&mut self) -> io::Result<()> {
        self.remove_leftover()?;
        let header = FileHeader::new(self.next_sequence);
        let spare = self.oldest(|stage| stage == FileStage::Spare);
        if let Some(file) = spare.and_then(|nth| self.files[nth].as_mut()) {
            file.file.write_at(&[IoSlice::new(&header.encode())], 0)?;
            file.file.sync()?;
            (file.header, file.end, file.stage) = (header, BLOCK, FileStage::Current);
        } else if let Some(nth) = self.files.iter().position(Option::is_none)
            && has_space(&self.space, BLOCK + self.growth())
        {
            self.has_leftover = true;
            let path = self.dir.join(FILES[nth]);
            replace_file(&*self.disk, &path, &header.encode())?;
            let file = self.disk.open(&path, Open::Write)?;
            self.has_leftover = false;
            self.files[nth] =
                Some(JournalFile { file, header, end: BLOCK, len: BLOCK, stage: FileStage::Current });
        }
        Ok(())
    }

    fn growth(&self) -> u64 {
        (self.file_bytes / GROWTH_DIVISOR).max(1).next_multiple_of(BLOCK)
    }

    fn current(&mut self) -> Option<&mut JournalFile> {
        self.files.iter_mut().flatten().find(|file| file.stage == FileStage::Current)
    }

    fn left(&self) -> Option<usize> {
        self.oldest(|stage| matches!(stage, FileStage::Left { .. }))
    }

    fn oldest(&self, is_wanted: impl Fn(FileStage) -> bool) -> Option<usize> {
        let files = self.files.iter().enumerate().filter_map(|(nth, file)| Some((nth, file.as_ref()?)));
        let wanted = files.filter(|(_, file)| is_wanted(file.stage));
        wanted.min_by_key(|(_, file)| file.header.first_sequence).map(|(nth, _)| nth)
    }

    /// The file is given up first. If a later step fails, it may have no name, and must take no record.
    fn remove_file(&mut self, nth: usize) -> io::Result<()> {
        (self.files[nth], self.has_leftover) = (None, true);
        self.remove_leftover()
    }

    /// Durably: the file must not return beside a much later one, which would look as if records were missing.
    fn remove_leftover(&mut self) -> io::Result<()> {
        if !self.has_leftover {
            return Ok(());
        }
        for (name, _) in FILES.iter().zip(&self.files).filter(|(_, file)| file.is_none()) {
            if_exists(self.disk.remove(&self.dir.join(name)))?;
        }
        self.disk.sync_dir(&self.dir)?;
        self.has_leftover = false;
        Ok(())
    }
}

impl JournalFile {
    /// Returns false if the disk is full. Further writes would succeed, at the cost of its reserve.
    fn fill_with_zeros(&mut self, from: u64, to: u64, space: &Space) -> io::Result<bool> {
        for at in (from..to).step_by(ZEROS.len()) {
            let zeros = &ZEROS[..ZEROS.len().min((to - at) as usize)];
            self.file.write_at(&[IoSlice::new(zeros)], at)?;
            if space.is_full() {
                return Ok(false);
            }
        }
        self.len = to;
        Ok(true)
    }
}

fn has_space(space: &Space, bytes: u64) -> bool {
    !space.is_full() && space.left() >= bytes
}

pub fn has_journal(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    Ok(!existing(disk, dir, "")?.is_empty())
}

/// Deletes the journal of `dir` durably. All its entries must be synced in place, so either file may go first.
pub(crate) fn remove_journal(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    existing(disk, dir, "")?.iter().try_for_each(|path| disk.remove(path))?;
    disk.sync_dir(dir)
}

/// Renames the journal of `dir` durably, so that nothing reads it again.
pub fn set_journal_aside(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    for name in FILES {
        if_exists(disk.rename(&dir.join(name), &dir.join(format!("{name}{KEPT}"))))?;
    }
    disk.sync_dir(dir)
}

/// The files that were set aside.
pub fn kept_journal_files(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<PathBuf>> {
    existing(disk, dir, KEPT)
}

pub fn is_kept_journal(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()?.strip_suffix(KEPT));
    name.is_some_and(|name| FILES.contains(&name))
}

fn existing(disk: &dyn Disk, dir: &Path, suffix: &str) -> io::Result<Vec<PathBuf>> {
    let mut paths = vec![];
    for name in FILES {
        let path = dir.join(format!("{name}{suffix}"));
        if if_exists(disk.identity(&path))?.is_some() {
            paths.push(path);
        }
    }
    Ok(paths)
}
