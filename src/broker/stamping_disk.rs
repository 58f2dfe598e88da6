//! Gives segment files the time of the node's guarded clock.
//!
//! Records without a timestamp expire by their file's modification time, which the kernel takes from the system clock.
//! If that is behind, they would be deleted as soon as it is corrected. Appends, truncations, repairs and moves all
//! change that time, so it is corrected below all of them.

use bytes::Bytes;
use common::seam::Clock;
use common::types::Wall;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;
use storage::disk::{DirEntry, Disk, File, Open, Space, Volume, WriteBackStep};

#[derive(Debug)]
pub struct StampingDisk {
    pub disk: Arc<dyn Disk>,
    pub clock: Clock,
}

#[derive(Debug)]
struct StampingFile {
    file: Arc<dyn File>,
    clock: Clock,
}

impl StampingFile {
    /// Even a failed change may have set the time. Makes no system call unless the system clock is behind.
    fn stamp_after(&self, changed: io::Result<()>) -> io::Result<()> {
        match self.clock.corrected_wall() {
            Some(now) => changed.and(self.file.set_modified(now)),
            None => changed,
        }
    }
}

impl Disk for StampingDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        let file = self.disk.open(path, how)?;
        // Compaction and repair write a segment under a name with a further suffix.
        let is_segment = path.file_name().is_some_and(|name| name.to_string_lossy().contains(".log"));
        Ok(if is_segment && how != Open::Read {
            Arc::new(StampingFile { file, clock: self.clock })
        } else {
            file
        })
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.list(dir)
    }

    fn has_dir(&self, dir: &Path) -> bool {
        self.disk.has_dir(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.create_dir(dir)
    }

    fn make_private(&self, dir: &Path) -> io::Result<()> {
        self.disk.make_private(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.link(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }

    fn sync_all_after(&self, dir: &Path, change: &mut dyn FnMut() -> io::Result<()>) -> io::Result<()> {
        self.disk.sync_all_after(dir, change)
    }

    fn modified(&self, path: &Path) -> io::Result<Wall> {
        self.disk.modified(path)
    }

    fn identity(&self, path: &Path) -> io::Result<u128> {
        self.disk.identity(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        self.disk.lock(path)
    }

    fn volume(&self, dir: &Path) -> io::Result<Volume> {
        self.disk.volume(dir)
    }

    fn space(&self, dir: &Path) -> Arc<Space> {
        self.disk.space(dir)
    }
}

impl File for StampingFile {
    fn write_at(&self, parts: &[IoSlice<'_>], at: u64) -> io::Result<()> {
        self.stamp_after(self.file.write_at(parts, at))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.stamp_after(self.file.set_len(len))
    }

    fn set_unsendable(&self) {
        self.file.set_unsendable();
    }

    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.file.read_at(buf, at)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn set_modified(&self, time: Wall) -> io::Result<()> {
        self.file.set_modified(time)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }

    fn write_back(&self, bytes: Range<u64>, step: WriteBackStep) -> io::Result<()> {
        self.file.write_back(bytes, step)
    }

    fn map(&self, len: usize) -> io::Result<Box<dyn AsRef<[u8]> + Send + Sync>> {
        self.file.map(len)
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.file.fd()
    }

    fn is_cached(&self, at: u64, len: usize) -> bool {
        self.file.is_cached(at, len)
    }

    fn load(&self, at: u64, len: usize) -> Option<Bytes> {
        self.file.load(at, len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::seam::ClockGuard;
    use std::time::Duration;
    use storage::checkpoint::ClockCheckpoint;
    use storage::disk::fault::FaultDisk;

    #[tokio::test(start_paused = true)]
    async fn segments_get_the_trusted_time_only_while_the_system_clock_is_behind() {
        for days_behind in [0, 30] {
            let mut guard = ClockGuard::new(Clock::start());
            let now = guard.clock().system_now();
            let trusted = now.wall.plus(Duration::from_secs(days_behind * 24 * 3600));
            guard.resume(ClockCheckpoint { trusted, doubted: Duration::ZERO }, now);
            let disk = StampingDisk { disk: Arc::new(FaultDisk::new(1)), clock: guard.clock() };
            let expected = if days_behind > 0 { trusted } else { Wall::default() };
            for path in ["/0.log", "/0.log.cleaned"].map(Path::new) {
                let file = disk.open(path, Open::Create).unwrap();
                file.write_at(&[IoSlice::new(b"records")], 0).unwrap();
                assert_eq!(disk.modified(path).unwrap(), expected);
                file.set_len(3).unwrap();
                assert_eq!(disk.modified(path).unwrap(), expected);
            }
        }
    }
}
