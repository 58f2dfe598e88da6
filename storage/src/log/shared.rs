//! The state that a log's writer, its readers and its running syncs share.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::disk::{DiskErrorKind, classify_error, out_of_descriptors};
use crate::segment::directory::Directory;
use crate::sync::{AtomicBool, AtomicI64, AtomicU64, Mutex, MutexGuard, RwLock};

use super::epoch_file::EpochFile;
use super::error::LogError;
use super::view::LogView;

/// The state that the writer shares with readers and with running syncs.
#[derive(Debug)]
pub(super) struct Shared {
    pub dir: Arc<Directory>,
    /// Behind a lock, because each append replaces it: an `ArcSwap` would visit all threads for that.
    view: Mutex<Arc<LogView>>,
    /// Set if a write or sync left files in an unknown state.
    failed: AtomicBool,
    /// Held by the writer while files are truncated, removed or renamed, until the matching view is published.
    pub changing_files: RwLock<()>,
    /// Held during each sync.
    syncing: Mutex<SyncState>,
    /// The CRC of the stored segment list. `u64::MAX` if it is unknown.
    pub list_crc: AtomicU64,
    /// Records from this offset on were appended so recently that they are probably in the page cache.
    pub fresh_from: AtomicI64,
}

/// The state that one sync at a time may use.
#[derive(Debug, Default)]
pub(super) struct SyncState {
    pub epochs: EpochFile,
    /// The flush round in which the log moved to its directory, where all earlier changes are durable.
    pub moved_in: u64,
}

impl Shared {
    /// The state of a log in `dir` that looks like `view`.
    pub fn new(dir: Arc<Directory>, view: LogView) -> Shared {
        Shared {
            dir,
            list_crc: AtomicU64::new(0),
            fresh_from: AtomicI64::new(view.log_end_offset),
            view: Mutex::new(Arc::new(view)),
            failed: AtomicBool::new(false),
            changing_files: RwLock::new(()),
            syncing: Mutex::default(),
        }
    }

    pub fn is_fresh(&self, offset: super::Offset) -> bool {
        offset >= self.fresh_from.load(Ordering::Relaxed)
    }

    /// The published view.
    pub fn view(&self) -> Arc<LogView> {
        self.view.lock().clone()
    }

    pub fn publish(&self, view: LogView) {
        // Replaced in place unless a reader has it. Dropped after the lock: it may have the last reference to a file.
        let _previous = std::mem::replace(Arc::make_mut(&mut self.view.lock()), view);
    }

    pub fn fail(&self) {
        self.failed.store(true, Ordering::SeqCst);
    }

    pub fn has_failed(&self) -> bool {
        self.failed.load(Ordering::SeqCst)
    }

    /// Marks the log as failed after a sync error: the data may be lost, and a retry would not report it. Running out
    /// of descriptors, or of space for the epoch checkpoint, loses nothing.
    pub fn sync_failed(&self, error: &io::Error) {
        if !out_of_descriptors(error) && classify_error(error) != DiskErrorKind::Full {
            self.fail();
        }
    }

    /// Like [`Self::sync_failed`], for a file that is replaced outside of a sync. That syncs the directory too, unless
    /// it has been deleted.
    pub(crate) fn replacement_failed(&self, error: &io::Error) {
        if error.kind() != io::ErrorKind::NotFound {
            self.sync_failed(error);
        }
    }

    /// Waits for a running sync and blocks the next one.
    pub(crate) fn between_syncs(&self) -> MutexGuard<'_, SyncState> {
        self.syncing.lock()
    }

    /// Runs `sync` unless an earlier one failed, one at a time. The kernel reports lost bytes once and then marks their
    /// pages clean.
    pub(crate) fn sync_alone(
        &self,
        sync: impl FnOnce(&mut SyncState) -> io::Result<()>,
    ) -> Result<(), LogError> {
        let mut state = self.syncing.lock();
        if self.has_failed() {
            return Err(LogError::Failed);
        }
        Ok(sync(&mut state).inspect_err(|error| self.sync_failed(error))?)
    }
}
