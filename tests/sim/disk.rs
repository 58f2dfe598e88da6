//! A machine's disk, as one process sees it, and its latency.

use common::seam::simulation;
use futures_util::future::{BoxFuture, FutureExt};
use parking_lot::Mutex;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::disk::fault::{FaultDisk, Rng};
use storage::disk::{DirEntry, Disk, File, Open, Volume};
use storage::time::Wall;
use tokio::sync::watch;
use tokio::time::sleep;

/// Whether a process is alive. After its end no leftover task of it can reach the disk.
#[derive(Clone, Debug, Default)]
pub struct Liveness(Arc<AtomicBool>);

impl Liveness {
    pub fn end(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    fn check(&self) -> io::Result<()> {
        if self.0.load(Ordering::Relaxed) { Err(io::Error::other("the process has ended")) } else { Ok(()) }
    }
}

/// A disk as one process sees it.
#[derive(Debug)]
pub struct ProcessDisk {
    pub disk: FaultDisk,
    pub liveness: Liveness,
}

#[derive(Debug)]
struct ProcessFile {
    file: Arc<dyn File>,
    disk: FaultDisk,
    liveness: Liveness,
}

/// Files get the time of the machine's clock.
fn set_time(disk: &FaultDisk) {
    simulation::host().iter().for_each(|host| disk.set_time(host.wall()));
}

impl Disk for ProcessDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        self.liveness.check()?;
        set_time(&self.disk);
        let file = self.disk.open(path, how)?;
        Ok(Arc::new(ProcessFile { file, disk: self.disk.clone(), liveness: self.liveness.clone() }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.liveness.check()?;
        self.disk.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.liveness.check()?;
        self.disk.create_dir(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.liveness.check()?;
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.liveness.check()?;
        self.disk.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.liveness.check()?;
        self.disk.sync_dir(dir)
    }

    fn sync_all_after(&self, dir: &Path, change: &mut dyn FnMut() -> io::Result<()>) -> io::Result<()> {
        self.liveness.check()?;
        self.disk.sync_all_after(dir, change)
    }

    fn modified(&self, path: &Path) -> io::Result<Wall> {
        self.liveness.check()?;
        self.disk.modified(path)
    }

    fn identity(&self, path: &Path) -> io::Result<u128> {
        self.liveness.check()?;
        self.disk.identity(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        self.liveness.check()?;
        self.disk.lock(path)
    }

    fn volume(&self, dir: &Path) -> io::Result<Volume> {
        self.disk.volume(dir)
    }
}

impl File for ProcessFile {
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.liveness.check()?;
        self.file.read_at(buf, at)
    }

    fn write_at(&self, parts: &[IoSlice<'_>], at: u64) -> io::Result<()> {
        self.liveness.check()?;
        set_time(&self.disk);
        self.file.write_at(parts, at)
    }

    fn len(&self) -> io::Result<u64> {
        self.liveness.check()?;
        self.file.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.liveness.check()?;
        set_time(&self.disk);
        self.file.set_len(len)
    }

    fn set_modified(&self, time: Wall) -> io::Result<()> {
        self.liveness.check()?;
        self.file.set_modified(time)
    }

    fn sync(&self) -> io::Result<()> {
        self.liveness.check()?;
        self.file.sync()
    }

    fn map(&self, len: usize) -> io::Result<Box<dyn AsRef<[u8]> + Send + Sync>> {
        self.liveness.check()?;
        self.file.map(len)
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    fn is_cached(&self, at: u64, len: usize) -> bool {
        self.file.is_cached(at, len)
    }
}

/// Latency of blocking disk calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Speed {
    /// Up to `FAST` ms.
    Fast,
    /// Up to this many milliseconds.
    Slow(u64),
    /// Never completes.
    Stalled,
}

/// Maximum latency of a fast disk, ms.
const FAST: u64 = 2;

/// Speed of a disk for the files in one place; a clone shares the same state.
#[derive(Clone)]
pub struct DiskSpeed {
    speed: watch::Sender<Speed>,
    rng: Arc<Mutex<Rng>>,
}

impl DiskSpeed {
    pub fn new(seed: u64) -> DiskSpeed {
        DiskSpeed { speed: watch::Sender::new(Speed::Fast), rng: Arc::new(Mutex::new(Rng::new(seed))) }
    }

    pub fn set(&self, speed: Speed) {
        self.speed.send_replace(speed);
    }

    pub fn turn(&self) -> BoxFuture<'static, ()> {
        let mut speed = self.speed.subscribe();
        let rng = self.rng.clone();
        async move {
            // The sender lives as long as the machine.
            let longest = match speed.wait_for(|speed| *speed != Speed::Stalled).await.as_deref() {
                Ok(Speed::Slow(longest)) => *longest,
                _ => FAST,
            };
            let taken = rng.lock().below(longest as usize + 1) as u64;
            sleep(Duration::from_millis(taken)).await;
        }
        .boxed()
    }
}
