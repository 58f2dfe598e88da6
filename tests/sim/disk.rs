//! A machine's disk, as one process sees it, and its latency.

use common::seam::simulation;
use futures_util::future::{BoxFuture, FutureExt};
use parking_lot::Mutex;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::disk::fault::{FaultDisk, Rng};
use storage::disk::{Disk, File, Open};
use storage::forward_calls;
use tokio::sync::watch;
use tokio::time::sleep;

/// Whether a process is alive. After its end no leftover task of it can reach the disk.
#[derive(Clone, Debug, Default)]
pub struct Liveness(Arc<AtomicBool>);

impl Liveness {
    pub fn end(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    fn guard<T>(&self, target: T) -> io::Result<T> {
        if self.0.load(Ordering::Relaxed) {
            Err(io::Error::other("the process has ended"))
        } else {
            Ok(target)
        }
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
fn set_time(disk: &FaultDisk) -> &FaultDisk {
    simulation::host().iter().for_each(|host| disk.set_time(host.wall()));
    disk
}

#[deny(clippy::missing_trait_methods)]
impl Disk for ProcessDisk {
    forward_calls!(|disk| disk.liveness.guard(&disk.disk)? => list, create_dir, make_private, rename, link, remove,
        sync_dir, sync_all_after, modified, identity, lock);
    forward_calls!(|disk| disk.disk => volume, preallocated, space);

    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        let file = self.liveness.guard(&self.disk).map(set_time)?.open(path, how)?;
        Ok(Arc::new(ProcessFile { file, disk: self.disk.clone(), liveness: self.liveness.clone() }))
    }

    fn has_dir(&self, dir: &Path) -> bool {
        self.liveness.guard(&self.disk).is_ok_and(|disk| disk.has_dir(dir))
    }
}

impl ProcessFile {
    fn for_write(&self) -> io::Result<&dyn File> {
        self.liveness.guard(&self.disk).map(set_time)?;
        Ok(&*self.file)
    }
}

#[deny(clippy::missing_trait_methods)]
impl File for ProcessFile {
    forward_calls!(|file| file.liveness.guard(&file.file)? => read_at, read_exact_at, len, is_empty, set_modified, sync,
        write_back, map);
    forward_calls!(|file| file.for_write()? => write_at, set_len);
    forward_calls!(|file| file.liveness.guard(&file.file).ok()? => load);
    forward_calls!(|file| file.file => write_back_early, fd, set_unsendable, is_cached, memory, holds_read_buffer);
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
