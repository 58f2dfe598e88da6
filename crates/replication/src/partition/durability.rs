//! The parts of one log that a crash would lose, and those that its checkpoints may promise.

use common::types::{Mono, Now, Offset};
use std::time::Duration;
use storage::log::LogView;

/// Limits for the unsynced part of one log, which recovery reads after a crash: its size, and the age of its oldest
/// record.
pub(super) const MAX_UNSYNCED_BYTES: u64 = 64 << 20;
pub(super) const MAX_UNSYNCED_AGE: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct LogDurability {
    /// `None` after a sync of the whole log.
    unsynced: Option<UnsyncedTail>,
    pub commit: CommitStage,
    progress: UncheckpointedProgress,
    checkpointed_log_start: Offset,
    max_recovery_point: Offset,
    recovered_end: Offset,
    /// The log end at which a blank replica first had all committed records.
    copied_end: Option<Offset>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CommitStage {
    None,
    /// The committer has the log.
    Queued,
    /// The sync lacked descriptors or space, and log maintenance repeats it.
    Failed,
}

/// The reasons to write checkpoints ahead of schedule, since log maintenance last took them.
#[derive(Debug, Default)]
pub(super) struct UncheckpointedProgress {
    pub synced_bytes: u64,
    pub has_compacted: bool,
}

/// The records that are not synced in place.
#[derive(Clone, Copy, Debug)]
struct UnsyncedTail {
    /// The time of the oldest append.
    since: Mono,
    bytes: u64,
}

impl LogDurability {
    /// Records that recovery has found above the recovery point count as appended when the process started.
    pub(crate) fn after_recovery(log: &LogView) -> LogDurability {
        let is_synced = log.synced_end_offset >= log.log_end_offset;
        LogDurability {
            unsynced: (!is_synced).then(|| UnsyncedTail { since: Mono::default(), bytes: 0 }),
            commit: CommitStage::None,
            progress: UncheckpointedProgress::default(),
            checkpointed_log_start: log.log_start_offset,
            max_recovery_point: Offset::MAX,
            recovered_end: log.log_end_offset,
            copied_end: None,
        }
    }

    pub fn appended(&mut self, bytes: u64, now: Now) {
        self.unsynced.get_or_insert(UnsyncedTail { since: now.mono, bytes: 0 }).bytes += bytes;
    }

    pub(crate) fn unsynced_bytes(&self) -> u64 {
        self.unsynced.map_or(0, |tail| tail.bytes)
    }

    /// Returns the bytes that the sync covers.
    pub(crate) fn begin_sync(&mut self) -> u64 {
        self.unsynced.take().map_or(0, |tail| tail.bytes)
    }

    pub fn synced(&mut self, bytes: u64) {
        self.progress.synced_bytes += bytes;
        if self.commit == CommitStage::Failed {
            self.commit = CommitStage::None;
        }
    }

    pub fn compacted(&mut self) {
        self.progress.has_compacted = true;
    }

    /// Makes the next sync due at once.
    pub(crate) fn retry_sync(&mut self) {
        self.unsynced = Some(UnsyncedTail { since: Mono::default(), bytes: MAX_UNSYNCED_BYTES });
    }

    pub(crate) fn take_progress(&mut self) -> UncheckpointedProgress {
        std::mem::take(&mut self.progress)
    }

    /// The time at which the unsynced records exceed [`MAX_UNSYNCED_AGE`] or `max_bytes`.
    pub(crate) fn sync_due(&self, max_bytes: u64) -> Option<Mono> {
        let UnsyncedTail { since, bytes } = self.unsynced?;
        Some(if bytes >= max_bytes { Mono::default() } else { since.plus(MAX_UNSYNCED_AGE) })
    }

    pub(crate) fn checkpointed_log_start(&self) -> Offset {
        self.checkpointed_log_start
    }

    pub(crate) fn log_start_checkpointed(&mut self, log_start: Offset) {
        self.checkpointed_log_start = self.checkpointed_log_start.max(log_start);
    }

    /// Limits the checkpoints during a truncation: the records above are about to be removed.
    pub(crate) fn max_recovery_point(&self) -> Offset {
        self.max_recovery_point
    }

    /// Returns the previous limit.
    pub(crate) fn limit_recovery_point(&mut self, limit: Offset) -> Offset {
        std::mem::replace(&mut self.max_recovery_point, limit)
    }

    /// The end of the records that the log had when it was opened. The checkpointed high watermark may be older than
    /// their commit.
    pub(crate) fn recovered_end(&self) -> Offset {
        self.recovered_end
    }

    /// A response of the leader was applied. `is_complete`: the log reaches the leader's high watermark.
    pub(crate) fn note_copy(&mut self, is_blank: bool, is_complete: bool, log_end: Offset) {
        self.copied_end = self.copied_end.or(is_complete.then_some(log_end)).filter(|_| is_blank);
    }

    /// A blank replica syncs up to this offset before it can join the ISR, which may release the original. The records
    /// that recovery has found may be a complete copy already.
    pub fn copied_end(&self) -> Offset {
        self.copied_end.unwrap_or(self.recovered_end)
    }

    pub fn truncated(&mut self, log_start: Offset, log_end: Offset) {
        self.checkpointed_log_start = self.checkpointed_log_start.min(log_start);
        self.recovered_end = self.recovered_end.min(log_end);
        self.copied_end = self.copied_end.filter(|end| *end <= log_end);
    }
}
