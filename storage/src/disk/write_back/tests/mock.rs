//! A file without content.

use crate::disk::write_back::PacedFile;
use crate::disk::{File, Space, WriteBack, WriteBackStep};
use crate::time::Wall;
use std::fmt;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::sync::Arc;

/// A step of write-back, or `None` for an fsync.
pub type Call = Option<(Range<u64>, WriteBackStep)>;

pub fn paced_file(
    disk: &Arc<WriteBack>,
    device: impl Fn(Call) -> io::Result<()> + Send + Sync + 'static,
) -> Arc<PacedFile> {
    PacedFile::new(Arc::new(MockFile(device)), Arc::new(Space::on(disk.clone())))
}

struct MockFile<F>(F);

impl<F> fmt::Debug for MockFile<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MockFile")
    }
}

impl<F: Fn(Call) -> io::Result<()> + Send + Sync> File for MockFile<F> {
    fn write_back(&self, bytes: Range<u64>, step: WriteBackStep) -> io::Result<()> {
        self.0(Some((bytes, step)))
    }

    fn sync(&self) -> io::Result<()> {
        self.0(None)
    }

    fn read_at(&self, _: &mut [u8], _: u64) -> io::Result<usize> {
        unreachable!()
    }

    fn write_at(&self, _: &[IoSlice<'_>], _: u64) -> io::Result<()> {
        unreachable!()
    }

    fn len(&self) -> io::Result<u64> {
        unreachable!()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        unreachable!()
    }

    fn set_modified(&self, _: Wall) -> io::Result<()> {
        unreachable!()
    }

    fn map(&self, _: usize) -> io::Result<Box<dyn AsRef<[u8]> + Send + Sync>> {
        unreachable!()
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        unreachable!()
    }
}
