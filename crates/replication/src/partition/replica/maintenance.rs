//! The steps of background work that need the replica's lock: syncs, checkpoints, compaction, tiering, backups, and the
//! removal of the log. Each replica compacts its own log: the last records are the same everywhere, the gaps are not.

use super::deletion::{DeletionReason, LogDeletion};
use super::{Inner, PinRequest, Replica};
use crate::partition::changes::{BackgroundTask, WakeUps};
use crate::partition::durability::{CommitStage, MAX_UNSYNCED_BYTES, UncheckpointedProgress};
use crate::partition::state::Lifecycle;
use common::metrics::LOG_FLUSHES;
use common::types::{ErrorCode, LeaderEpoch, Mono, Now, Offset, Wall};
use config::is_coordinator_topic;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use storage::disk::{DiskErrorKind, DiskShare, WritePriority, classify_error};
use storage::log::{
    Compactable, CompactionLimits, CompactionRules, LogCommit, LogError, LogView, ReadError, SegmentRewrite,
    Synced,
};
use storage::producers::ProducerState;
use tiered::{LeaderCut, LogCut, PinnedLog};
use tokio::time::Instant;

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

    /// The records that the journal can take. `None` if the log has to be synced in place.
    pub(in crate::partition) fn begin_commit(&self) -> Option<LogCommit> {
        self.inner.lock().log.begin_commit()
    }

    /// The journal has `commit`. Queues the log again if it has grown meanwhile.
    pub(in crate::partition) fn end_commit(&self, commit: &LogCommit) -> WakeUps {
        let mut inner = self.inner.lock();
        inner.log.end_commit(commit);
        inner.durability.commit = CommitStage::None;
        self.log_changed(&mut inner);
        inner.unlock()
    }

    /// Blocks.
    pub(in crate::partition) fn commit_in_place(&self, joins_journal: bool) -> WakeUps {
        let synced = self.sync_files(joins_journal);
        let mut inner = self.inner.lock();
        inner.durability.commit = if synced.is_ok() { CommitStage::None } else { CommitStage::Failed };
        match synced {
            Ok(synced) => self.note_synced(&mut inner, synced),
            Err(error) => {
                drop(inner);
                self.sync_failed(&error);
                return WakeUps::default();
            }
        }
        inner.unlock()
    }

    /// Syncs the log in place, which advances its recovery point. Blocks.
    pub fn sync(&self) -> Result<(), ErrorCode> {
        self.sync_once().map_err(|error| {
            self.sync_failed(&error);
            ErrorCode::KafkaStorageError
        })
    }

    /// Like [`Replica::sync`], unless the records below `end` are synced.
    pub(in crate::partition) fn sync_to(&self, end: Offset) -> Result<(), ErrorCode> {
        if self.reader.view().synced_end_offset >= end { Ok(()) } else { self.sync() }
    }

    /// Whether recovery has found records that may be committed, or in the journal, and are only in the page cache.
    pub(in crate::partition) fn needs_sync_before_serving(&self) -> bool {
        let log = &self.inner.lock().log;
        log.synced_end_offset() < log.log_end_offset()
            && (!self.settings.load().caches_writes || log.uses_journal())
    }

    /// See [`storage::log::LogWriter::was_found_faulty`].
    pub(in crate::partition) fn was_found_faulty(&self) -> bool {
        self.inner.lock().log.was_found_faulty()
    }

    pub(in crate::partition) fn is_retired(&self) -> bool {
        self.inner.lock().state.lifecycle() == Lifecycle::Retired
    }

    /// Handles a failed sync. The files of a retired log may be deleted already. After a lack of file descriptors, log
    /// maintenance repeats the sync.
    pub(super) fn sync_failed(&self, error: &LogError) {
        let mut inner = self.inner.lock();
        if inner.state.lifecycle() == Lifecycle::Retired {
            tracing::debug!(partition = %self.name(), %error, "a retired log could not be flushed");
            return;
        }
        if !inner.log.has_failed() {
            tracing::warn!(partition = %self.name(), %error, "log flush failed; retrying");
            inner.durability.retry_sync();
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
        let synced = self.sync_files(false)?;
        self.note_synced(&mut self.inner.lock(), synced);
        Ok(())
    }

    /// Returns the proof, unless there was nothing to sync, and the number of bytes. Blocks, but not under the lock.
    fn sync_files(&self, joins_journal: bool) -> Result<(Option<Synced>, u64), LogError> {
        let mut inner = self.inner.lock();
        if joins_journal && !inner.state.has_resigned() {
            inner.log.join_journal();
        }
        let bytes = inner.durability.begin_sync();
        let Some(unsynced) = inner.log.unsynced()? else { return Ok((None, bytes)) };
        drop(inner);
        let begun = Instant::now();
        let synced = unsynced.sync()?;
        LOG_FLUSHES.record(begun.elapsed());
        Ok((Some(synced), bytes))
    }

    fn note_synced(&self, inner: &mut Inner, (synced, bytes): (Option<Synced>, u64)) {
        if let Some(synced) = synced {
            inner.log.synced(synced);
        }
        inner.durability.synced(bytes);
        self.log_changed(inner);
    }

    pub(in crate::partition) fn take_progress(&self) -> UncheckpointedProgress {
        self.inner.lock().durability.take_progress()
    }

    /// Whether the unsynced part of the log exceeds a limit of size or age.
    pub(in crate::partition) fn is_flush_due(&self, now: Now) -> bool {
        self.next_flush().is_some_and(|due| due <= now.mono)
    }

    pub(in crate::partition) fn next_flush(&self) -> Option<Mono> {
        // Otherwise other syncs would wait until the disk has written a burst.
        let is_behind = self.dir.load().space().write_back().is_behind();
        let max_bytes = if is_behind { u64::MAX } else { MAX_UNSYNCED_BYTES };
        self.flush_due(&self.inner.lock(), max_bytes)
    }

    fn flush_due(&self, inner: &Inner, max_bytes: u64) -> Option<Mono> {
        inner.durability.sync_due(max_bytes).filter(|_| !inner.log.has_failed())
    }

    /// The time of the next maintenance if the partition does not change until then.
    pub(in crate::partition) fn next_maintenance(&self) -> Option<Mono> {
        let inner = self.inner.lock();
        self.flush_due(&inner, MAX_UNSYNCED_BYTES).into_iter().chain(inner.log.next_deletion()).min()
    }

    /// The values for the checkpoints of the log directory.
    pub fn marked(&self) -> CheckpointValues {
        let inner = self.inner.lock();
        CheckpointValues {
            recovery_point: inner.log.synced_end_offset().min(inner.durability.max_recovery_point()),
            high_watermark: inner.state.high_watermark().min(inner.durability.max_recovery_point()),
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
        inner.state.retire();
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

    /// Waits until the leader's present log is committed. Returns its end.
    pub async fn committed_end(&self, epoch: LeaderEpoch) -> Result<Offset, ErrorCode> {
        let offsets = self.published_offsets();
        offsets.check_leader(epoch)?;
        self.published.clone().wait_for_commit(offsets.log_end, offsets.leader_epoch).await?;
        self.inner.lock().state.check_in_sync()?;
        Ok(offsets.log_end)
    }

    /// The segments to compact, if enough of the log is dirty or a round is overdue. Blocks.
    pub(in crate::partition) fn compactable(&self, now: Now) -> Result<Option<Compactable>, ReadError> {
        let settings = self.settings.load();
        // The leader compacts a tiered log in the object store. Here, a tombstone could go before a remote record.
        if !settings.log.compact || settings.tier.is_some() {
            return Ok(None);
        }
        if self.tiering().backup().is_some_and(|backup| backup.holds_cleaner())
            && !self.dir().space().is_low()
        {
            return Ok(None);
        }
        let Ok(mut inner) = self.lock_for(LogDeletion::in_any_epoch(DeletionReason::Compaction)) else {
            return Ok(None);
        };
        let config = &settings.compaction;
        let goal = self.tiering().compaction_goal();
        let sealed = inner.log.seal_copied_batches(now).and_then(|()| inner.log.seal_below(goal, now));
        if let Err(error) = sealed.and_then(|()| inner.log.seal_older_than(config.max_lag_ms, now)) {
            self.storage_error(&mut inner, &error);
        }
        let overdue_from = inner.log.overdue_from();
        let first_dirty = overdue_from.unwrap_or(inner.log.compacted_end());
        drop(inner);
        // In this order, a cut that comes in between is above the limit.
        let mut last_stable = self.published_offsets().last_stable;
        // After an erasure, it is the backup that waits for the round.
        if !self.dir().space().is_low() && first_dirty.max(self.published_offsets().log_start) >= goal {
            last_stable = last_stable.min(self.tiering().cleaner_limit());
        }
        last_stable = last_stable.min(self.table().removal_limit(self.dir().space()));
        let newest = (config.min_lag_ms > 0)
            .then(|| Wall::from_unix_ms(now.wall.unix_ms().saturating_sub(config.min_lag_ms)));
        let found = self.reader.compactable(CompactionLimits { first_dirty, last_stable, newest })?;
        Ok(found.filter(|found| {
            let is_overdue =
                now.wall.unix_ms().saturating_sub(found.oldest_dirty.unix_ms()) > config.max_lag_ms;
            is_overdue
                || overdue_from.is_some()
                || first_dirty < goal
                || found.dirty_ratio() > config.min_cleanable_dirty_ratio
        }))
    }

    pub fn is_compacted(&self) -> bool {
        self.settings.load().log.compact
    }

    pub(super) fn mark_if_compacted(&self) {
        if self.is_compacted() {
            self.marker.mark_dirty(BackgroundTask::Cleaner);
        }
    }

    pub(in crate::partition) fn pause_retention(&self, is_paused: bool) {
        self.is_retention_paused.store(is_paused, Ordering::Relaxed);
    }

    /// Whether retention waits for a round of compaction. On a nearly full disk it does not.
    pub(super) fn retention_awaits_compaction(&self) -> bool {
        self.is_retention_paused.load(Ordering::Relaxed)
            && self.is_compacted()
            && !self.dir().space().is_low()
    }

    pub(in crate::partition) fn compaction_rules(&self, now: Now) -> CompactionRules {
        let inner = self.inner.lock();
        inner.log.compaction_rules(now.wall).purging_below(inner.state.purge_limit())
    }

    /// Whether this replica can drop its log without the risk of being elected.
    pub(in crate::partition) fn is_blank(&self) -> bool {
        self.inner.lock().state.is_blank()
    }

    /// See [`storage::log::LogWriter::indivisible_end`].
    pub(in crate::partition) fn indivisible_end(&self) -> Offset {
        self.inner.lock().log.indivisible_end()
    }

    /// No record from this offset on has made the cleaner remove another.
    pub fn unseen_by_cleaner(&self) -> Offset {
        let inner = self.inner.lock();
        inner.log.cleaner_end(inner.state.high_watermark()).min(inner.log.log_end_offset())
    }

    /// Compaction may have removed records below this offset, on the disk or in the object store.
    pub fn compacted_below(&self) -> Offset {
        let remote = self
            .tiering()
            .remote_log()
            .filter(|_| self.tiering().is_tiered())
            .and_then(|log| log.view().ok());
        remote.map_or(0, |remote| remote.head.compacted_end).max(self.compacted_end().unwrap_or(0))
    }

    /// Whether a log that is truncated to `end` would lack keys, and has to start again instead.
    pub(in crate::partition) fn lacks_replaced_records(&self, end: Offset) -> bool {
        self.inner.lock().lacks_replaced_records(end)
    }

    pub(in crate::partition) fn compaction_mark(&self) -> i64 {
        self.inner.lock().log.compaction_mark()
    }

    pub(in crate::partition) fn begin_download(&self, view: Arc<LogView>) -> SegmentRewrite {
        self.reader.rewrite_remote(view, self.settings.load().log.clone())
    }

    /// Returns `false` if the start of the log has changed meanwhile. Blocks.
    pub(in crate::partition) fn install_download(
        &self,
        download: &mut SegmentRewrite,
    ) -> Result<bool, LogError> {
        download.finish()?;
        let (end, mut is_installed) = (self.local_log_start(), false);
        self.inner.lock().state.purged_below(end);
        self.change_for_repair(&mut |log| log.prepend(download).map(|done| is_installed = done))?;
        self.sync_once().inspect_err(|error| self.sync_failed(error))?;
        Ok(is_installed)
    }

    pub(in crate::partition) fn is_log_start_checkpointed(&self) -> bool {
        let inner = self.inner.lock();
        inner.durability.checkpointed_log_start() >= inner.log.log_start_offset()
    }

    /// Keeps the present records for a backup. Returns the offset from which they are reserved.
    pub fn reserve_for_backup(&self, number: u64) -> Result<Offset, ErrorCode> {
        let backup = self.tiering().backup().ok_or(ErrorCode::KafkaStorageError)?;
        if !backup.is_running(number) {
            return Err(ErrorCode::OperationNotAttempted);
        }
        self.check_dir()?;
        let inner = self.inner.lock();
        inner.state.check_leader(LeaderEpoch::NONE)?;
        Ok(backup.reserve(number, inner.state.assignment().leader_epoch))
    }

    /// The end of the leader's log for the instant of a backup.
    pub fn cut_for_backup(&self, number: u64, epoch: LeaderEpoch) -> Result<LeaderCut, ErrorCode> {
        let backup = self.tiering().backup().ok_or(ErrorCode::KafkaStorageError)?;
        self.check_dir()?;
        let inner = self.inner.lock();
        inner.state.check_leader(epoch)?;
        if !backup.is_running(number) || inner.log.lacks_producer_state() {
            return Err(ErrorCode::OperationNotAttempted);
        }
        let cut = LogCut::at(inner.log.log_end_offset(), inner.log.producers());
        backup.cut(number, cut.stable_end());
        Ok(LeaderCut { last_epoch: inner.log.epochs().epoch_at(cut.end - 1), cut })
    }

    /// Has the remote log pinned once its uploads reach `goal`. `None` until then.
    pub fn request_pin(&self, request: PinRequest, goal: Offset) -> Result<Option<PinnedLog>, ErrorCode> {
        self.check_leader(request.epoch)?;
        self.tiering().backup().ok_or(ErrorCode::KafkaStorageError)?.request_pin(request, goal)
    }
}
