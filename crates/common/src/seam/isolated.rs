//! Isolates log directories, so that a disk that hangs becomes one that fails.
//!
//! A thread cannot leave a system call that waits for a disk, and keeps all its locks. Calls that may wait for an
//! isolated directory therefore run on threads that hold none. If the disk hangs, the callers abandon the directory:
//! pending and later calls fail. This costs two thread switches and a copy for each write. Reads from the page cache
//! stay on the thread of the caller.

#[cfg(test)]
mod tests;
mod threads;

use crate::types::Wall;
use bytes::Bytes;
use std::io::{self, IoSlice};
use std::mem::ManuallyDrop;
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;
use storage::disk::{
    DirEntry, Disk, File, Open, Volume, WriteBackStep, may_wait, read_until_full, without_blocking,
};
use storage::forward_calls;
use storage::sync::LONG_WAIT;
use threads::{DiskThreads, TICK, leave_runtime};

/// The file systems of this machine. Files outside of the isolated directories are not wrapped.
#[derive(Debug)]
pub struct IsolatingDisk {
    disk: Arc<dyn Disk>,
    isolated: Vec<Arc<DiskThreads>>,
}

/// An open file or a lock in an isolated directory.
#[derive(Debug)]
struct Isolated<T: Send + 'static> {
    /// `None` only while this is dropped.
    open: Option<T>,
    threads: Arc<DiskThreads>,
}

impl IsolatingDisk {
    /// Isolates the log directories whose file system the node can do without.
    pub fn new(log_dirs: &[PathBuf], metadata_dir: &Path) -> io::Result<IsolatingDisk> {
        let dirs =
            if super::can_block() { dispensable(log_dirs, metadata_dir, &super::device) } else { vec![] };
        IsolatingDisk::start(super::disk(), dirs, TICK)
    }

    fn start(disk: Arc<dyn Disk>, dirs: Vec<PathBuf>, tick: Duration) -> io::Result<IsolatingDisk> {
        if !dirs.is_empty() {
            // Callers keep their locks until they give up. Another node in this process may have set it already.
            let _ = LONG_WAIT.set(leave_runtime);
        }
        let isolated = dirs.into_iter().map(|dir| DiskThreads::start(dir, tick));
        Ok(IsolatingDisk { disk, isolated: isolated.collect::<io::Result<_>>()? })
    }

    pub fn is_isolated(&self, dir: &Path) -> bool {
        self.threads(dir).is_some()
    }

    /// The error of all calls in `dir`, if it is abandoned.
    pub fn failure(&self, dir: &Path) -> Option<io::Error> {
        self.threads(dir)?.check().err()
    }

    fn threads(&self, path: &Path) -> Option<&Arc<DiskThreads>> {
        let above = self.isolated.iter().filter(|threads| path.starts_with(threads.dir()));
        above.max_by_key(|threads| threads.dir().as_os_str().len())
    }

    fn call<T: Send + 'static>(
        &self,
        path: &Path,
        call: impl FnOnce(&dyn Disk, &Path) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let Some(threads) = self.threads(path) else { return call(&*self.disk, path) };
        let (disk, path) = (self.disk.clone(), path.to_owned());
        threads.call(move || call(&*disk, &path))
    }
}

/// The log directories that share their device neither with the metadata log nor with all other log directories.
fn dispensable(
    log_dirs: &[PathBuf],
    metadata_dir: &Path,
    device: &dyn Fn(&Path) -> Option<u64>,
) -> Vec<PathBuf> {
    let is_dispensable = |dir: &&PathBuf| {
        let own = device(dir);
        let has_metadata = metadata_dir.starts_with(dir) || device(metadata_dir) == own;
        !has_metadata && log_dirs.iter().any(|other| device(other) != own)
    };
    log_dirs.iter().filter(is_dispensable).cloned().collect()
}

#[deny(clippy::missing_trait_methods)]
impl Disk for IsolatingDisk {
    forward_calls!(|disk| disk.disk => space);

    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        let file = self.call(path, move |disk, path| disk.open(path, how))?;
        let Some(threads) = self.threads(path).cloned() else { return Ok(file) };
        Ok(Arc::new(Isolated { open: Some(file), threads }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.call(dir, |disk, dir| disk.list(dir))
    }

    fn has_dir(&self, dir: &Path) -> bool {
        self.call(dir, |disk, dir| Ok(disk.has_dir(dir))).unwrap_or(false)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.call(dir, |disk, dir| disk.create_dir(dir))
    }

    fn make_private(&self, dir: &Path) -> io::Result<bool> {
        self.call(dir, |disk, dir| disk.make_private(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let to = to.to_owned();
        self.call(from, move |disk, from| disk.rename(from, &to))
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        let to = to.to_owned();
        self.call(from, move |disk, from| disk.link(from, &to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let Some(threads) = self.threads(path) else { return self.disk.remove(path) };
        let (disk, path) = (self.disk.clone(), path.to_owned());
        threads.wait_long(&threads.begin(move || disk.remove(&path))?)?
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.call(dir, |disk, dir| disk.sync_dir(dir))
    }

    /// `change` runs on this thread, while the other one waits in the middle of its call.
    fn sync_all_after(&self, dir: &Path, change: &mut dyn FnMut() -> io::Result<()>) -> io::Result<()> {
        let Some(threads) = self.threads(dir) else { return self.disk.sync_all_after(dir, change) };
        let (disk, dir) = (self.disk.clone(), dir.to_owned());
        let (ask, asked) = channel::<()>();
        let (report, changed) = channel::<io::Result<()>>();
        let synced = threads.begin(move || {
            disk.sync_all_after(&dir, &mut || {
                ask.send(()).map_err(io::Error::other)?;
                changed.recv().map_err(io::Error::other)?
            })
        })?;
        // The second wait reports any error.
        if threads.wait_for_signal(&asked).is_ok() {
            let _ = report.send(change());
        }
        threads.wait(&synced)?
    }

    fn modified(&self, path: &Path) -> io::Result<Wall> {
        self.call(path, |disk, path| disk.modified(path))
    }

    fn identity(&self, path: &Path) -> io::Result<u128> {
        self.call(path, |disk, path| disk.identity(path))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        let lock = self.call(path, |disk, path| disk.lock(path))?;
        let Some(threads) = self.threads(path).cloned() else { return Ok(lock) };
        Ok(Box::new(Isolated { open: Some(lock), threads }))
    }

    fn volume(&self, dir: &Path) -> io::Result<Volume> {
        self.call(dir, |disk, dir| disk.volume(dir))
    }

    fn preallocated(&self, path: &Path) -> io::Result<Option<u64>> {
        self.call(path, |disk, path| disk.preallocated(path))
    }
}

impl<T: Send + 'static> Drop for Isolated<T> {
    /// Closing can wait for the disk too. Nothing is closed in an abandoned directory: it has to stay locked for as
    /// long as a pending write can still arrive.
    fn drop(&mut self) {
        let open = ManuallyDrop::new(self.open.take());
        if let Ok(closed) = self.threads.begin(move || drop(ManuallyDrop::into_inner(open))) {
            let _ = self.threads.wait(&closed);
        }
    }
}

impl Isolated<Arc<dyn File>> {
    fn file(&self) -> &Arc<dyn File> {
        self.open.as_ref().expect("the file is open until it is dropped")
    }
}

#[deny(clippy::missing_trait_methods)]
impl File for Isolated<Arc<dyn File>> {
    forward_calls!(|file| file.file() => write_back_early, set_unsendable, memory, holds_read_buffer);

    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    fn read_exact_at(&self, buf: &mut [u8], at: u64) -> io::Result<()> {
        read_until_full(self, buf, at)
    }

    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.threads.check()?;
        if !may_wait() {
            return self.file().read_at(buf, at);
        }
        let len = buf.len();
        if without_blocking(|| self.file().read_at(buf, at)).transpose()? == Some(len) {
            return Ok(len);
        }
        let file = self.file().clone();
        let (read, bytes) = self.threads.call(move || {
            let mut bytes = vec![0; len];
            Ok((file.read_at(&mut bytes, at)?, bytes))
        })?;
        buf[..read].copy_from_slice(&bytes[..read]);
        Ok(read)
    }

    fn write_at(&self, parts: &[IoSlice<'_>], at: u64) -> io::Result<()> {
        let mut bytes: Vec<u8> = Vec::with_capacity(parts.iter().map(|part| part.len()).sum());
        parts.iter().for_each(|part| bytes.extend_from_slice(part));
        let file = self.file().clone();
        self.threads.write(move || file.write_at(&[IoSlice::new(&bytes)], at))
    }

    fn len(&self) -> io::Result<u64> {
        self.threads.check()?;
        self.file().len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let file = self.file().clone();
        self.threads.write(move || file.set_len(len))
    }

    fn set_modified(&self, time: Wall) -> io::Result<()> {
        let file = self.file().clone();
        self.threads.write(move || file.set_modified(time))
    }

    fn sync(&self) -> io::Result<()> {
        let file = self.file().clone();
        self.threads.write(move || file.sync())
    }

    fn write_back(&self, bytes: Range<u64>, step: WriteBackStep) -> io::Result<()> {
        let file = self.file().clone();
        self.threads.write(move || file.write_back(bytes, step))
    }

    fn map(&self, len: usize) -> io::Result<Box<dyn AsRef<[u8]> + Send + Sync>> {
        let file = self.file().clone();
        self.threads.call(move || file.map(len))
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.file().fd().filter(|_| !self.threads.is_abandoned())
    }

    fn is_cached(&self, at: u64, len: usize) -> bool {
        !self.threads.is_abandoned() && self.file().is_cached(at, len)
    }

    fn load(&self, at: u64, len: usize) -> Option<Bytes> {
        let file = self.file().clone();
        self.threads.call(move || Ok(file.load(at, len))).ok()?
    }
}
