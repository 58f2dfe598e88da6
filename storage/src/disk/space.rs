//! The space of a directory: how much is free, which writes may use it, and whether the disk responds to them.

use super::WriteBack;
use crate::sync::{AtomicBool, AtomicI64, AtomicU64, Mutex};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The most bytes that clients leave free by default, and the share of the file system if that is less.
const MIN_FREE_BYTES: u64 = 1 << 30;
const MIN_FREE_SHARE: u64 = 20;

/// The size of a file system in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Volume {
    pub total: u64,
    /// The space left for this process.
    pub free: u64,
}

/// A file system at the last measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MeasuredSpace {
    pub volume: Volume,
    /// Records of clients are refused below this number of free bytes.
    pub min_free: u64,
}

/// Whether a directory has space for records.
#[derive(Debug)]
pub struct Space {
    pub(super) is_full: AtomicBool,
    /// Less than half of the reserve is left.
    pub(super) is_reserve_low: AtomicBool,
    /// The bytes that clients may still write: those at the last measurement, less all written since. Negative if they
    /// have to wait.
    left: AtomicI64,
    measured: Mutex<Option<MeasuredSpace>>,
    /// Writes and syncs that have begun, and those that have ended.
    begun: AtomicU64,
    ended: AtomicU64,
    unresponsive_ms: AtomicU64,
    write_back: Arc<WriteBack>,
}

impl Volume {
    /// The default of `drave.log.dirs.min.free.bytes`.
    pub(crate) fn default_min_free(&self) -> u64 {
        MIN_FREE_BYTES.min(self.total / MIN_FREE_SHARE)
    }
}

impl MeasuredSpace {
    pub fn is_low(&self) -> bool {
        self.volume.free < self.min_free
    }
}

impl Default for Space {
    /// Unlimited, until it is measured.
    fn default() -> Space {
        Space {
            is_full: AtomicBool::new(false),
            is_reserve_low: AtomicBool::new(false),
            left: AtomicI64::new(i64::MAX),
            measured: Mutex::new(None),
            begun: AtomicU64::new(0),
            ended: AtomicU64::new(0),
            unresponsive_ms: AtomicU64::new(0),
            write_back: Arc::default(),
        }
    }
}

impl Space {
    pub(super) fn on(write_back: Arc<WriteBack>) -> Space {
        Space { write_back, ..Space::default() }
    }

    /// Directories on one file system share it.
    pub fn write_back(&self) -> &Arc<WriteBack> {
        &self.write_back
    }

    /// There is no space for records of clients, nor for their replicas.
    pub fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// The rest of the reserve is for metadata, checkpoints and deletions.
    pub fn is_reserve_low(&self) -> bool {
        self.is_reserve_low.load(Ordering::Relaxed)
    }

    /// The rest of the space is for replication, coordinators and metadata, not for records of clients.
    pub fn is_low(&self) -> bool {
        self.is_full() || self.left.load(Ordering::Relaxed) < 0
    }

    /// Clients could use up their space before maintenance frees any. Tables then no longer hold back retention.
    pub fn is_tight(&self) -> bool {
        let margin = |total: u64| (total / MIN_FREE_SHARE).max(MIN_FREE_BYTES.min(total / 4));
        self.is_low() || self.measured().is_some_and(|it| self.left() < margin(it.volume.total))
    }

    /// The bytes that clients may still write.
    pub fn left(&self) -> u64 {
        self.left.load(Ordering::Relaxed).max(0) as u64
    }

    /// `None` before the first measurement.
    pub fn measured(&self) -> Option<MeasuredSpace> {
        *self.measured.lock()
    }

    /// Returns the previous measurement.
    pub(super) fn measure(&self, now: MeasuredSpace) -> Option<MeasuredSpace> {
        let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
        self.left.store(signed(now.volume.free) - signed(now.min_free), Ordering::Relaxed);
        self.measured.lock().replace(now)
    }

    /// Counts a write or a sync, so that others notice if it does not end.
    pub(super) fn during<T>(&self, call: impl FnOnce() -> T) -> T {
        self.begun.fetch_add(1, Ordering::Relaxed);
        let result = call();
        self.ended.fetch_add(1, Ordering::Relaxed);
        result
    }

    /// The number of writes and syncs that have ended. `None` if no other one is under way.
    pub fn ended_before_others(&self) -> Option<u64> {
        let ended = self.ended.load(Ordering::Relaxed);
        (self.begun.load(Ordering::Relaxed) > ended).then_some(ended)
    }

    /// For how long no write or sync has ended, although some are under way.
    pub fn unresponsive(&self) -> Duration {
        Duration::from_millis(self.unresponsive_ms.load(Ordering::Relaxed))
    }

    /// Returns the previous value.
    pub fn set_unresponsive(&self, time: Duration) -> Duration {
        Duration::from_millis(self.unresponsive_ms.swap(time.as_millis() as u64, Ordering::Relaxed))
    }

    /// Counts written bytes, so that a fast producer does not use the space of others until the next measurement.
    pub(super) fn written(&self, bytes: u64) {
        self.left.fetch_sub(bytes as i64, Ordering::Relaxed);
    }
}
