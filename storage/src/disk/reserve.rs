//! Reserved space for the files with which a node makes room on a full disk: the metadata log, checkpoints, and the
//! files of new segments.
//!
//! ```text
//!   a small write finds no space ──► the reserve shrinks ──► the write is repeated
//!                                          │
//!                                          ▼
//!        records are refused until the reserve is whole again and as much space is free
//! ```
//! The reserve is a file of random bytes. It works on every file system that returns the space of a shorter file, also
//! with compression.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::preallocation::{PREALLOCATION_UNIT, Preallocation};
use super::write_back::{PacedFile, WriteBack};
use super::{Disk, DiskErrorKind, File, MeasuredSpace, Open, Space, Volume, classify_error};
use crate::forward_calls;
use crate::sync::Mutex;

pub(crate) const RESERVE_FILE: &str = "reserved-space";
/// The size of the reserve.
const SIZE: u64 = 1 << 20;
/// The reserve shrinks by this size.
const STEP: u64 = 64 << 10;
/// Larger writes do not use the reserve.
pub const MAX_RESERVED_WRITE: usize = STEP as usize;

/// A disk with a reserve in each of some directories. Their writes are also counted for [`WriteBack`].
#[derive(Debug)]
pub struct ReservingDisk {
    disk: Arc<dyn Disk>,
    reserves: Vec<Arc<Reserve>>,
}

/// The space of one directory, and its reserve.
#[derive(Debug)]
pub struct Reserve {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    space: Arc<Space>,
    preallocation: Preallocation,
    /// Held while the file changes.
    changing: Mutex<()>,
}

/// A file that may use a reserve.
#[derive(Debug)]
struct ReservingFile {
    file: Arc<dyn File>,
    reserve: Arc<Reserve>,
    paced: Arc<PacedFile>,
    /// `None` if the file system preallocates nothing.
    watched: Option<PathBuf>,
}

impl ReservingDisk {
    /// `dirs` are directories of one process. Nothing is written until [`ReservingDisk::refill`].
    pub fn new(disk: Arc<dyn Disk>, dirs: impl IntoIterator<Item = PathBuf>) -> ReservingDisk {
        ReservingDisk::with_write_back(disk, dirs.into_iter().map(|dir| (dir, Arc::default())))
    }

    /// Like [`ReservingDisk::new`], with the write-back of each directory's disk.
    pub fn with_write_back(
        disk: Arc<dyn Disk>,
        dirs: impl IntoIterator<Item = (PathBuf, Arc<WriteBack>)>,
    ) -> ReservingDisk {
        let reserve = |(dir, write_back)| {
            let space = Arc::new(Space::on(write_back));
            let preallocation = Preallocation::default();
            Arc::new(Reserve { disk: disk.clone(), dir, space, preallocation, changing: Mutex::new(()) })
        };
        let reserves = dirs.into_iter().map(reserve).collect();
        ReservingDisk { disk, reserves }
    }

    /// Creates missing reserves, and restores used ones. Blocks.
    pub fn refill(&self) {
        self.reserves.iter().for_each(|reserve| reserve.refill());
    }

    /// Measures the space of all directories, as [`Reserve::update`] does.
    pub fn measure(&self, min_free: Option<u64>) {
        self.reserves.iter().for_each(|reserve| reserve.measure(min_free));
    }

    pub fn reserves(&self) -> &[Arc<Reserve>] {
        &self.reserves
    }

    fn reserve(&self, path: &Path) -> Option<&Arc<Reserve>> {
        let holds_path = |reserve: &&Arc<Reserve>| path.starts_with(&reserve.dir);
        self.reserves.iter().filter(holds_path).max_by_key(|reserve| reserve.dir.as_os_str().len())
    }

    /// Runs a call that may need a little space at `path`.
    fn with_space<T>(&self, path: &Path, call: impl Fn() -> io::Result<T>) -> io::Result<T> {
        match self.reserve(path) {
            Some(reserve) => reserve.with_space(0, call),
            None => call(),
        }
    }
}

impl Reserve {
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn space(&self) -> &Space {
        &self.space
    }

    /// Measures the free space of the directory, of which clients leave `min_free` bytes, by default
    /// [`Volume::default_min_free`]. Restores the reserve if the directory was full. To be called regularly.
    /// Blocks.
    pub fn update(&self, min_free: Option<u64>) {
        self.measure(min_free);
        if self.space.is_full() {
            self.refill();
        }
    }

    /// Flushes the device's write cache, with an fsync of a file that has no dirty pages. Blocks.
    pub fn flush_device(&self) {
        let Ok(file) = self.disk.open(&self.dir.join(RESERVE_FILE), Open::Write) else { return };
        if let Some(error) = file.sync().err().filter(|error| !is_full(error)) {
            tracing::error!("{}: cannot flush the disk's write cache: {error}", self.dir.display());
            self.space.write_back().note_failed_flush();
        }
    }

    /// Repeats `call`, which writes this number of bytes, as long as the reserve gives way to it.
    fn with_space<T>(&self, bytes: u64, call: impl Fn() -> io::Result<T>) -> io::Result<T> {
        loop {
            let result = call();
            if !result.as_ref().is_err_and(is_full) {
                return result;
            }
            if !self.make_way(bytes) {
                return result;
            }
        }
    }

    fn volume(&self) -> io::Result<Volume> {
        let Volume { total, free } = self.disk.volume(&self.dir)?;
        Ok(Volume { total, free: free.saturating_add(self.preallocation.bytes()).min(total) })
    }

    fn measure(&self, min_free: Option<u64>) {
        self.preallocation.measure(&*self.disk, &self.dir);
        let volume = match self.volume() {
            Ok(volume) => volume,
            // A write to a failed disk takes the directory offline.
            Err(error) => return tracing::debug!(%error, "cannot determine free disk space"),
        };
        if volume.free < SIZE {
            self.set_full();
        }
        let min_free = min_free.unwrap_or(volume.default_min_free());
        let now = MeasuredSpace { volume, min_free };
        let was_low = self.space.measure(now).is_some_and(|previous| previous.is_low());
        if now.is_low() && !was_low {
            tracing::error!(
                "{}: the disk is nearly full. Produce requests are rejected until {} MiB are free; `drave \
                 disk` shows what to delete",
                self.dir.display(),
                min_free.div_ceil(1 << 20)
            );
        } else if was_low && !now.is_low() {
            tracing::info!("{}: accepting Produce requests again", self.dir.display());
        }
    }

    fn set_full(&self) {
        if !self.space.is_full.swap(true, Ordering::Relaxed) {
            tracing::error!(
                "{}: no space left. Records are rejected until {} MiB are free; delete topics or shorten \
                 their retention",
                self.dir.display(),
                (2 * SIZE) >> 20
            );
        }
    }

    /// Shrinks the reserve after a write of this size has found no space. Returns `false` if nothing is left for it.
    fn make_way(&self, bytes: u64) -> bool {
        let _changing = self.changing.lock();
        // Not before the lock: a refill that ends at the same time would clear it, and no other one would follow.
        self.set_full();
        if bytes > STEP {
            return false;
        }
        let shrunk = self.disk.open(&self.dir.join(RESERVE_FILE), Open::Write).and_then(|file| {
            let len = file.len()?;
            let rest = len.saturating_sub(STEP);
            self.space.is_reserve_low.store(rest < SIZE / 2, Ordering::Relaxed);
            file.set_len(rest).map(|()| len > 0)
        });
        shrunk.unwrap_or(false)
    }

    fn refill(&self) {
        if let Err(error) = self.try_refill() {
            tracing::debug!(
                dir = %self.dir.display(), %error,
                "not enough free space to allocate the reserve yet"
            );
        }
    }

    /// After the disk was full, takes twice the size and returns one half. Otherwise the next records would fill the
    /// disk again at once.
    fn try_refill(&self) -> io::Result<()> {
        let _changing = self.changing.lock();
        let file = self.disk.open(&self.dir.join(RESERVE_FILE), Open::Create)?;
        let len = file.len()?;
        if len == SIZE && !self.space.is_full() {
            return Ok(());
        }
        let wanted = if self.space.is_full() { 2 * SIZE } else { SIZE };
        let mut bytes = RandomBytes(len);
        for at in (len / STEP * STEP..wanted).step_by(STEP as usize) {
            if let Err(error) = file.write_at(&[IoSlice::new(&bytes.next())], at) {
                if is_full(&error) {
                    self.set_full();
                    self.space.is_reserve_low.store(at < SIZE / 2, Ordering::Relaxed);
                }
                file.set_len(at.min(SIZE))?;
                return Err(error);
            }
        }
        file.set_len(SIZE)?;
        self.space.is_reserve_low.store(false, Ordering::Relaxed);
        // The superuser can write on while no space is left for others.
        let has_space = self.space.measured().is_none_or(|measured| measured.volume.free >= SIZE);
        if has_space && self.space.is_full.swap(false, Ordering::Relaxed) {
            tracing::info!("{}: disk space is available again; accepting records", self.dir.display());
        }
        Ok(())
    }
}

fn is_full(error: &io::Error) -> bool {
    classify_error(error) == DiskErrorKind::Full
}

/// A linear congruential generator (Knuth, MMIX). Its high half is random enough for every compression.
struct RandomBytes(u64);

impl RandomBytes {
    /// The contents of the next part of the reserve.
    fn next(&mut self) -> Vec<u8> {
        let mut part = Vec::with_capacity(STEP as usize);
        while part.len() < STEP as usize {
            self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            part.extend_from_slice(&self.0.to_be_bytes()[..4]);
        }
        part
    }
}

#[deny(clippy::missing_trait_methods)]
impl Disk for ReservingDisk {
    forward_calls!(|disk| disk.disk => list, has_dir, make_private, link, sync_all_after, modified, identity,
        preallocated);

    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        let file = self.with_space(path, || self.disk.open(path, how))?;
        let Some(reserve) = self.reserve(path) else { return Ok(file) };
        // The space outlasts the process that has written the file.
        let watched = reserve.preallocation.applies().then_some(path);
        watched.inspect(|path| reserve.preallocation.watch(path));
        if how == Open::Read {
            return Ok(file);
        }
        let paced = PacedFile::new(file.clone(), reserve.space.clone());
        let watched = watched.map(Path::to_owned);
        Ok(Arc::new(ReservingFile { file, reserve: reserve.clone(), paced, watched }))
    }

    fn volume(&self, dir: &Path) -> io::Result<Volume> {
        self.reserve(dir).map_or_else(|| self.disk.volume(dir), |reserve| reserve.volume())
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.with_space(dir, || self.disk.create_dir(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.with_space(to, || self.disk.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.with_space(path, || self.disk.remove(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        match self.reserve(dir) {
            Some(reserve) => reserve.space.write_back().during_sync(|| self.disk.sync_dir(dir)),
            None => self.disk.sync_dir(dir),
        }
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        self.with_space(path, || self.disk.lock(path))
    }

    fn space(&self, dir: &Path) -> Arc<Space> {
        self.reserve(dir).map(|reserve| reserve.space.clone()).unwrap_or_default()
    }
}

#[deny(clippy::missing_trait_methods)]
impl File for ReservingFile {
    forward_calls!(|file| file.file => read_at, read_exact_at, len, is_empty, set_modified, write_back, map, fd,
        set_unsendable, is_cached, load, memory, holds_read_buffer);

    fn write_at(&self, parts: &[IoSlice<'_>], at: u64) -> io::Result<()> {
        let bytes = parts.iter().map(|part| part.len() as u64).sum();
        self.reserve.space.written(bytes);
        self.reserve.with_space(bytes, || self.reserve.space.during(|| self.file.write_at(parts, at)))?;
        self.paced.written(at, bytes);
        if let Some(path) = &self.watched
            && at / PREALLOCATION_UNIT < (at + bytes) / PREALLOCATION_UNIT
        {
            self.reserve.preallocation.watch(path);
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.reserve.with_space(0, || self.file.set_len(len))?;
        self.paced.truncated(len);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.paced.sync()
    }

    fn write_back_early(&self, at: u64, len: u64) {
        self.paced.write_back_early(at, len);
    }
}
