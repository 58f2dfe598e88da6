//! Maintains a partition's log: syncs, checkpoints, and its removal.

use super::{Inner, Replica, UnsyncedTail};
use crate::partition::changes::BackgroundTask;
use common::metrics::LOG_FLUSHES;
use common::types::{Mono, Now, Offset, Wall, millis};
use config::is_coordinator_topic;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::disk::{DiskErrorKind, DiskShare, WritePriority, classify_error};
use storage::log::{LogError, Unsynced};
use storage::producers::ProducerState;
use tokio::time::Instant;

/// Limits for the unsynced part of one log, which recovery reads after a crash: its size, and the age of its oldest
/// record.
const MAX_UNSYNCED_BYTES: u64 = 64 << 20;
const MAX_UNSYNCED_AGE: Duration = Duration::from_secs(60);

/// States of `flush_state`.
const IDLE: u8 = 0;
const RUNNING: u8 = 1;
/// Records were appended after the running sync had begun: it is repeated.
const RUNNING_AND_REQUESTED: u8 = 2;

/// The values of one log in the checkpoints of its directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CheckpointValues {
    pub recovery_point: Offset,
    pub high_watermark: Offset,
    pub log_start: Offset,
    /// Everything below is compacted.
    pub compacted_end: Offset,
}

impl Replica {
    /// Charges a writer for its use of this log's disk. The replication of coordinators' topics never waits.
    pub fn charge(&self, share: &DiskShare, priority: WritePriority, bytes: usize) {
        let dir = self.dir.load();
        let disk = dir.space().write_back();
        let is_exempt = || priority == WritePriority::InSyncReplica && is_coordinator_topic(self.topic());
        if disk.is_rationed(priority) && !is_exempt() {
            share.charge(disk, priority, bytes);
        }
    }

    /// Requests a flush. Returns true if the caller must run [`Replica::flush`] on a thread that may block. Otherwise a
    /// running flush includes the request.
    pub(in crate::partition) fn request_flush(&self) -> bool {
        let next = |state| Some(if state == IDLE { RUNNING } else { RUNNING_AND_REQUESTED });
        self.flush_state.fetch_update(Ordering::AcqRel, Ordering::Acquire, next) == Ok(IDLE)
    }

    /// Syncs until no request is left. One fsync covers all earlier appends. Blocks.
    pub fn flush(&self) {
        loop {
            if let Err(error) = self.sync_once() {
                self.sync_failed(&error);
            }
            if self.flush_state.compare_exchange(RUNNING, IDLE, Ordering::AcqRel, Ordering::Acquire).is_ok() {
                return;
            }
            self.flush_state.store(RUNNING, Ordering::Release);
        }
    }

    /// Handles a failed sync. The files of a retired log may be deleted already. After a lack of file descriptors, log
    /// maintenance repeats the sync.
    pub(super) fn sync_failed(&self, error: &LogError) {
        let mut inner = self.inner.lock();
        if inner.is_retired {
            tracing::debug!(partition = %self.name(), %error, "a retired log could not be flushed");
            return;
        }
        if !inner.log.has_failed() {
            tracing::warn!(partition = %self.name(), %error, "log flush failed; retrying");
            inner.unsynced = Some(UnsyncedTail { since: Now::default(), bytes: MAX_UNSYNCED_BYTES });
            self.marker.mark_dirty(BackgroundTask::LogMaintenance);
            return;
        }
        self.resign(&mut inner);
        drop(inner);
        tracing::error!(
            partition = %self.name(), %error,
            "log flush failed; taking the log directory offline"
        );
        if let LogError::Io(error) = error {
            self.dir.load().fail(error);
        }
    }

    pub(super) fn sync_once(&self) -> Result<(), LogError> {
        let (Some(unsynced), bytes) = self.take_unsynced()? else { return Ok(()) };
        let begun = Instant::now();
        let synced = unsynced.sync()?;
        LOG_FLUSHES.record(begun.elapsed());
        let mut inner = self.inner.lock();
        inner.log.synced(synced);
        inner.synced_bytes += bytes;
        self.log_changed(&mut inner);
        Ok(())
    }

    /// The part of the log to sync, and its size in bytes.
    fn take_unsynced(&self) -> Result<(Option<Unsynced>, u64), LogError> {
        let mut inner = self.inner.lock();
        let bytes = inner.unsynced.take().map_or(0, |unsynced| unsynced.bytes);
        Ok((inner.log.unsynced()?, bytes))
    }

    /// Bytes synced since the last call.
    pub(in crate::partition) fn take_synced_bytes(&self) -> u64 {
        std::mem::take(&mut self.inner.lock().synced_bytes)
    }

    /// Whether the unsynced part of the log exceeds a limit of size or age.
    pub(in crate::partition) fn is_flush_due(&self, now: Now) -> bool {
        // Otherwise all maintenance would wait until the disk has written a burst.
        let is_behind = self.dir.load().space().write_back().is_behind();
        let max_bytes = if is_behind { u64::MAX } else { MAX_UNSYNCED_BYTES };
        self.flush_due(&self.inner.lock(), max_bytes).is_some_and(|due| due <= now.mono)
    }

    fn flush_due(&self, inner: &Inner, max_bytes: u64) -> Option<Mono> {
        let unsynced = inner.unsynced.filter(|_| !inner.log.has_failed())?;
        let limit = millis(self.settings.load().flush_ms).min(MAX_UNSYNCED_AGE);
        Some(if unsynced.bytes >= max_bytes { Mono::default() } else { unsynced.since.mono.plus(limit) })
    }

    /// The time of the next maintenance if the partition does not change until then.
    pub(in crate::partition) fn next_maintenance(&self) -> Option<Mono> {
        let inner = self.inner.lock();
        self.flush_due(&inner, MAX_UNSYNCED_BYTES).into_iter().chain(inner.log.next_deletion()).min()
    }

    /// The timestamp of the newest record. `None` without records, or if they cannot be read.
    #[deprecated(note = "use `LogWriter::newest_timestamp`")]
    pub fn newest(&self) -> Option<Wall> {
        self.inner.lock().log.newest_timestamp().ok().flatten().map(Wall::from_unix_ms)
    }

    /// The values for the checkpoints of the log directory.
    pub fn marked(&self) -> CheckpointValues {
        let inner = self.inner.lock();
        CheckpointValues {
            recovery_point: inner.log.synced_end_offset().min(inner.max_recovery_point),
            high_watermark: inner.state.high_watermark().min(inner.max_recovery_point),
            log_start: inner.log.log_start_offset(),
            compacted_end: inner.log.compacted_end(),
        }
    }

    /// The idempotent producers and their state, by producer id.
    pub fn producers(&self) -> Vec<(i64, ProducerState)> {
        let inner = self.inner.lock();
        inner.log.producers().iter().map(|(id, state)| (id, state.clone())).collect()
    }

    /// Resigns, so that waiting requests fail and no more records are appended.
    pub fn step_down(&self) {
        self.resign(&mut self.inner.lock());
    }

    /// Syncs and closes the log for a clean shutdown. If the disk rejects that, the page cache may lack records too
    /// when the next process reads them, so the directory fails. A lack of space or descriptors loses none. Blocks.
    pub fn close(&self) -> Result<(), LogError> {
        self.step_down();
        let closed = self.inner.lock().log.close();
        if let Err(LogError::Io(error)) = &closed
            && !matches!(classify_error(error), DiskErrorKind::Process | DiskErrorKind::Full)
        {
            self.dir.load().fail(error);
        }
        closed
    }

    /// Retires the partition, and renames its directory to `to`. The rename is durable after a sync of the log
    /// directory. Readers can still read open files.
    pub fn retire(&self, to: &Path) -> Result<(), LogError> {
        self.step_down();
        let mut inner = self.inner.lock();
        if let Err(error) = inner.log.rename_dir(to) {
            self.storage_error(&mut inner, &error);
            return Err(error);
        }
        inner.is_retired = true;
        Ok(())
    }

    /// Whether the log can be opened again: it has failed in a working directory, for example for lack of file
    /// descriptors. The new replica would not know of a pending ISR change or a pending move, so both must be decided
    /// first.
    pub(in crate::partition) fn is_to_be_reopened(&self) -> bool {
        let is_decided = |inner: &Inner| inner.shadow.is_none() && !inner.state.has_pending_isr_change();
        self.reader.has_failed() && self.dir.load().is_online() && is_decided(&self.inner.lock())
    }

    /// The partition's directory.
    pub fn path(&self) -> PathBuf {
        self.inner.lock().log.dir()
    }
}
