//! Moves a replica to another log directory without losing an acknowledged record.
//!
//! ```text
//!   copying ──► shadowed: acknowledges records in both directories ──► metadata names the new directory ──► switched
//! ```
//! Both directories have all acknowledged records, whichever one the metadata names after a crash. During this time,
//! truncation and retention wait for the controller's decision.

use super::maintenance::CheckpointValues;
use super::{Inner, Replica};
use crate::partition::changes::BackgroundTask;
use crate::partition::committer::Committer;
use common::types::{ErrorCode, Now, Offset};
use std::sync::Arc;
use storage::log::{CopyError, LogCopy, LogError, LogReader};
use storage::sync::Mutex;

/// The copy in progress, if any. Locked before the partition.
pub type SharedCopy = Arc<Mutex<Option<LogCopy>>>;

/// The progress of a copy in another directory.
#[derive(Clone, Debug)]
pub(super) struct Shadow {
    copy: SharedCopy,
    /// All records below are durable in the copy.
    copied: Offset,
    /// All records below were acknowledged before the shadow began.
    acknowledged_before: Offset,
}

impl Shadow {
    pub fn acknowledged_end(&self) -> Offset {
        self.copied.max(self.acknowledged_before)
    }

    /// Whether the copy has all acknowledged records.
    fn is_complete(&self) -> bool {
        self.copied >= self.acknowledged_before
    }
}

impl Inner {
    /// Rejects the truncation of a shadowed log: a crash could leave only one of the two logs truncated.
    pub(super) fn check_no_shadow(&self) -> Result<(), ErrorCode> {
        if self.shadow.is_none() { Ok(()) } else { Err(ErrorCode::ReassignmentInProgress) }
    }
}

impl Replica {
    /// Reads the log for a copy or a repair.
    pub(in crate::partition) fn reader(&self) -> &LogReader {
        &self.reader
    }

    /// From now on, only records that `copy` has too are acknowledged.
    pub(in crate::partition) fn begin_shadow(&self, copy: &SharedCopy) {
        let mut inner = self.inner.lock();
        let acknowledged_before = inner.acknowledged_end.max(inner.state.extent().promised_end);
        inner.shadow = Some(Shadow { copy: copy.clone(), copied: 0, acknowledged_before });
    }

    /// Copies the rest of the log, which acknowledges it. Returns whether the copy has all acknowledged records.
    /// Blocks.
    pub(in crate::partition) fn complete_copy(&self) -> Result<bool, CopyError> {
        let Some(shadow) = self.inner.lock().shadow.clone() else { return Ok(true) };
        if self.reader.has_failed() || !self.dir.load().is_online() {
            // A failed log acknowledges no more records, and its contents may be wrong.
            return Ok(shadow.is_complete());
        }
        let mut copy = shadow.copy.lock();
        let Some(copy) = copy.as_mut() else { return Ok(true) };
        copy.step(&self.reader, u64::MAX)?;
        let mut inner = self.inner.lock();
        let Some(shadow) = &mut inner.shadow else { return Ok(true) };
        shadow.copied = copy.end();
        let is_complete = shadow.is_complete();
        self.log_changed(&mut inner);
        Ok(is_complete)
    }

    /// Ends the shadow. The log stays in its directory.
    pub(in crate::partition) fn end_shadow(&self) {
        let mut inner = self.inner.lock();
        if inner.shadow.take().is_some() {
            self.log_changed(&mut inner);
        }
    }

    /// The checkpoint values of the copy. `None` until it has all acknowledged records.
    pub(in crate::partition) fn copy_checkpoint_values(&self) -> Option<CheckpointValues> {
        let inner = self.inner.lock();
        let shadow = inner.shadow.as_ref().filter(|shadow| shadow.is_complete())?;
        Some(CheckpointValues {
            recovery_point: shadow.copied,
            high_watermark: inner.state.high_watermark(),
            log_start: inner.log.log_start_offset(),
            compacted_end: inner.log.compacted_end(),
        })
    }

    /// Continues the log in the directory of `committer`, which has `copy`. Readers and waiters notice nothing.
    /// After an error the log stays in its directory. Blocks.
    pub(in crate::partition) fn switch_dir(
        &self,
        committer: Arc<Committer>,
        copy: LogCopy,
        now: Now,
    ) -> Result<(), LogError> {
        let mut inner = self.inner.lock();
        inner.log.switch_dir(copy, now)?;
        self.dir.store(committer.dir().clone());
        inner.committer = committer;
        inner.shadow = None;
        // The copy is durable.
        let bytes = inner.durability.begin_sync();
        inner.durability.synced(bytes);
        self.log_changed(&mut inner);
        // The maintenance of the new directory has not visited the partition yet.
        self.marker.taken(BackgroundTask::LogMaintenance);
        self.marker.mark_dirty(BackgroundTask::LogMaintenance);
        Ok(())
    }
}
