//! The disk of a node of `drave dev`, which skips every sync. They take half the time of a start, and protect only
//! against a failure of the machine, which such a cluster does not survive. A killed process loses nothing.

use bytes::Bytes;
use common::types::Wall;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;
use storage::disk::{DirEntry, Disk, File, Open, Space, Volume, WriteBackStep};

#[derive(Debug)]
pub struct UnsyncedDisk(pub Arc<dyn Disk>);

#[derive(Debug)]
struct UnsyncedFile(Arc<dyn File>);

impl Disk for UnsyncedDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(UnsyncedFile(self.0.open(path, how)?)))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.0.list(dir)
    }

    fn has_dir(&self, dir: &Path) -> bool {
        self.0.has_dir(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.create_dir(dir)
    }

    fn make_private(&self, dir: &Path) -> io::Result<()> {
        self.0.make_private(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.link(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.remove(path)
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn sync_all_after(&self, _: &Path, change: &mut dyn FnMut() -> io::Result<()>) -> io::Result<()> {
        change()
    }

    fn modified(&self, path: &Path) -> io::Result<Wall> {
        self.0.modified(path)
    }

    fn identity(&self, path: &Path) -> io::Result<u128> {
        self.0.identity(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        self.0.lock(path)
    }

    fn volume(&self, dir: &Path) -> io::Result<Volume> {
        self.0.volume(dir)
    }

    fn space(&self, dir: &Path) -> Arc<Space> {
        self.0.space(dir)
    }
}

impl File for UnsyncedFile {
    fn write_at(&self, parts: &[IoSlice<'_>], at: u64) -> io::Result<()> {
        self.0.write_at(parts, at)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn set_unsendable(&self) {
        self.0.set_unsendable();
    }

    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.0.read_at(buf, at)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn set_modified(&self, time: Wall) -> io::Result<()> {
        self.0.set_modified(time)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn write_back(&self, bytes: Range<u64>, step: WriteBackStep) -> io::Result<()> {
        self.0.write_back(bytes, step)
    }

    fn map(&self, len: usize) -> io::Result<Box<dyn AsRef<[u8]> + Send + Sync>> {
        self.0.map(len)
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.0.fd()
    }

    fn is_cached(&self, at: u64, len: usize) -> bool {
        self.0.is_cached(at, len)
    }

    fn load(&self, at: u64, len: usize) -> Option<Bytes> {
        self.0.load(at, len)
    }
}
