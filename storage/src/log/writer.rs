//! The writer of a log, which has exactly one.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::epochs::{EpochCache, LeaderEpoch};
use crate::producers::Producers;
use crate::segment::Segment;
use crate::segment::directory::Directory;
use crate::segment::health::AbortedIndex;

use super::active::Active;
use super::durable::{DurableEnd, EndPosition};
use super::erase::DeletionTimes;
use super::error::LogError;
use super::expiry_file::ExpiryFile;
use super::reader::LogReader;
use super::recover::ReplayedProducers;
use super::removed::Removed;
use super::shared::Shared;
use super::unsynced::Pending;
use super::view::LogView;
use super::{LogConfig, Offset};

/// Appends, truncates and removes records. The result is visible in the published views.
#[derive(Debug)]
pub struct LogWriter {
    pub(super) shared: Arc<Shared>,
    pub(super) config: LogConfig,
    /// By base offset. The last one is `active.segment`.
    pub(super) segments: Arc<Vec<Arc<Segment>>>,
    pub(super) active: Active,
    pub(super) log_start_offset: Offset,
    pub(super) log_end_offset: Offset,
    /// The recovery point: everything below it is synced in place.
    pub(super) synced_end_offset: Offset,
    pub(super) durable: DurableEnd,
    pub(super) epochs: Arc<EpochCache>,
    pub(super) producers: Producers,
    pub(super) expiry_file: ExpiryFile,
    /// While set, no snapshot is written, and the aborted transactions of new segments are unreliable.
    pub(super) lacks_producer_state: bool,
    pub(super) pending: Pending,
    pub(super) removed: Vec<Removed>,
    pub(super) deletion_times: DeletionTimes,
    /// See [`Self::expire_copies_below`].
    pub(super) expired_copies_end: Offset,
    /// Everything below is compacted.
    pub(super) compacted_end: Offset,
    /// See `purged`. At most the stored offset, and `None` without one.
    pub(super) purged_end: Option<Offset>,
    /// See `purged`. `None` without the file.
    pub(super) cleaner_end: Option<Offset>,
    /// The offset at which recovery last truncated intact batches.
    pub(super) intact_cut: Option<Offset>,
    /// The last recovery has truncated the log.
    pub(super) was_cut: bool,
    /// The steps of compaction that have not raised `compacted_end`.
    pub(super) steps_within_clean: i64,
    /// A round has passed the clean part of the log since it was opened.
    pub(super) has_compacted: bool,
    /// Files of a compaction round may be about to replace segments.
    pub(super) has_staged_compaction: bool,
    pub(super) file_changes: u64,
    /// The offset of the newest producer snapshot.
    pub(super) snapshot_at: Option<Offset>,
}

impl LogWriter {
    /// Creates the writer of a log with the state of `view`, and publishes that view.
    pub(super) fn new(
        dir: Arc<Directory>,
        config: LogConfig,
        view: LogView,
        active: Active,
        ReplayedProducers { producers, is_complete }: ReplayedProducers,
        pending: Pending,
        snapshot_at: Option<Offset>,
    ) -> LogWriter {
        let end = EndPosition {
            offset: view.log_end_offset,
            segment: active.segment.base_offset(),
            len: active.len(),
        };
        LogWriter {
            durable: DurableEnd::after_recovery(view.synced_end_offset, end),
            config,
            segments: view.segments.clone(),
            active,
            log_start_offset: view.log_start_offset,
            log_end_offset: view.log_end_offset,
            synced_end_offset: view.synced_end_offset,
            epochs: view.epochs.clone(),
            producers,
            expiry_file: ExpiryFile::default(),
            lacks_producer_state: !is_complete,
            pending,
            removed: Vec::new(),
            deletion_times: DeletionTimes::default(),
            expired_copies_end: 0,
            compacted_end: 0,
            purged_end: None,
            cleaner_end: None,
            intact_cut: None,
            was_cut: false,
            steps_within_clean: 0,
            has_compacted: false,
            has_staged_compaction: false,
            file_changes: view.file_changes,
            snapshot_at,
            shared: Arc::new(Shared::new(dir, view)),
        }
    }

    /// A reader for any thread. It stays valid while it exists.
    pub fn reader(&self) -> LogReader {
        LogReader::new(self.shared.clone())
    }

    /// The published view.
    pub fn view(&self) -> Arc<LogView> {
        self.shared.view()
    }

    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Applies from the next append, roll or retention run on. The end of tiering deletes the records that are not
    /// local.
    pub fn set_config(&mut self, config: LogConfig) {
        if config.is_tiered != self.config.is_tiered {
            self.raise_log_start(self.segments[0].base_offset());
        }
        self.config = config;
        self.publish();
    }

    pub fn dir(&self) -> PathBuf {
        self.shared.dir.path()
    }

    /// Renames the directory within its parent, which must be synced afterwards. Open readers are not affected. Waits
    /// for a running sync, whose files must not be renamed.
    pub fn rename_dir(&mut self, to: &Path) -> Result<(), LogError> {
        let _between_syncs = self.shared.between_syncs();
        Ok(self.shared.dir.rename(to)?)
    }

    pub fn log_start_offset(&self) -> Offset {
        self.log_start_offset
    }

    pub fn log_end_offset(&self) -> Offset {
        self.log_end_offset
    }

    /// The recovery point: everything below it is synced in place.
    pub fn synced_end_offset(&self) -> Offset {
        self.synced_end_offset
    }

    /// Everything below survives a power failure.
    pub fn durable_end_offset(&self) -> Offset {
        self.durable.offset()
    }

    /// No transaction marker below this offset awaits its sync.
    pub fn end_of_durable_markers(&self) -> Offset {
        self.durable.first_awaited_marker().unwrap_or(self.log_end_offset)
    }

    pub(super) fn end_position(&self) -> EndPosition {
        let segment = self.active.segment.base_offset();
        EndPosition { offset: self.log_end_offset, segment, len: self.active.len() }
    }

    /// The state of each producer.
    pub fn producers(&self) -> &Producers {
        &self.producers
    }

    /// Whether the state in memory shows a transaction. That of an expired producer may go unnoticed.
    pub fn has_transactions(&self) -> bool {
        let has_aborts = |segment: &Arc<Segment>| {
            !matches!(segment.traits().aborted, AbortedIndex::Unknown | AbortedIndex::EMPTY)
        };
        self.producers.first_open().is_some()
            || self.segments.iter().any(has_aborts)
            || self.producers.iter().any(|(_, state)| state.coordinator_epoch.known().is_some())
    }

    /// The start offset of each leader epoch.
    pub fn epochs(&self) -> &EpochCache {
        &self.epochs
    }

    /// Records the start of `epoch` at the log end offset. Called before this broker appends in that epoch, as leader
    /// or follower.
    pub fn begin_epoch(&mut self, epoch: LeaderEpoch) {
        self.note_epoch(epoch, self.log_end_offset);
        self.publish();
    }

    /// See [`Producers::forget_foreign`].
    pub fn forget_foreign_producers(&mut self, end: Offset, last_marker_at: i64) {
        self.producers.forget_foreign(end, last_marker_at);
        self.publish();
    }

    /// Removes the latest epoch if nothing was written in it. Followers have no records of it, and the next records may
    /// be of an older epoch.
    pub fn forget_unwritten_epoch(&mut self) {
        let log_end = self.log_end_offset;
        if self.epochs.latest().is_some_and(|latest| latest.start_offset >= log_end) {
            Arc::make_mut(&mut self.epochs).truncate_from_end(log_end);
            self.publish();
        }
    }

    /// Updates the last stable offset, which no longer waits for transactions whose marker is below the high watermark.
    pub fn on_high_watermark(&mut self, high_watermark: Offset) {
        let before = self.producers.first_unstable();
        self.producers.on_high_watermark(high_watermark);
        if self.producers.first_unstable() != before {
            self.publish();
        }
    }

    /// Whether a write or sync has failed. The log is then read-only.
    pub fn has_failed(&self) -> bool {
        self.shared.has_failed()
    }

    pub(super) fn check_alive(&self) -> Result<(), LogError> {
        if self.has_failed() { Err(LogError::Failed) } else { Ok(()) }
    }

    pub(super) fn note_epoch(&mut self, epoch: LeaderEpoch, start_offset: Offset) {
        if self.epochs.latest().is_none_or(|latest| latest.epoch != epoch) {
            Arc::make_mut(&mut self.epochs).assign(epoch, start_offset);
        }
    }

    /// Runs `change`, which removes or truncates files of older views, and publishes the result. If it fails halfway,
    /// the state of the files is unknown and the log has failed.
    pub(super) fn change_files(
        &mut self,
        change: impl FnOnce(&mut LogWriter) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        self.leave_journal()?;
        self.change_files_beside_journal(change)
    }

    /// Like [`Self::change_files`], if no segment with entries in the journal gets other bytes.
    pub(super) fn change_files_beside_journal(
        &mut self,
        change: impl FnOnce(&mut LogWriter) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        self.check_alive()?;
        self.void_compaction()?;
        let shared = self.shared.clone();
        let _until_published = shared.changing_files.write();
        self.file_changes += 1;
        let result = change(self);
        if result.is_err() {
            shared.fail();
        }
        self.assert_segment_order(0);
        self.publish();
        result
    }

    /// Publishes the current state. Everything in it must have been written.
    pub(super) fn publish(&self) {
        self.assert_invariants();
        self.shared.publish(self.current_view());
    }

    fn current_view(&self) -> LogView {
        LogView {
            log_start_offset: self.log_start_offset,
            log_end_offset: self.log_end_offset,
            synced_end_offset: self.synced_end_offset,
            first_unstable_offset: self.producers.first_unstable(),
            epochs: self.epochs.clone(),
            segments: self.segments.clone(),
            active_len: self.active.len(),
            file_changes: self.file_changes,
            is_tiered: self.config.is_tiered,
            producer_count: self.producers.len(),
        }
    }
}
