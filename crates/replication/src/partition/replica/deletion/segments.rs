//! Removes or replaces whole segments: retention, compaction and repair.

use super::{DeletionReason, LogDeletion};
use crate::partition::replica::Replica;
use common::types::{Now, Offset};
use std::io;
use std::ops::Range;
use storage::log::{Compacted, LogError, LogWriter, Retained, SegmentRewrite};

impl Replica {
    /// Applies retention: removes old segments from the log. [`Replica::delete_old_files`] deletes their files later.
    /// Blocks.
    pub fn retain(&self, now: Now) -> Result<Retained, LogError> {
        self.reader.view().verify_expired(&self.settings.load().log, now.wall);
        let mut inner = self.inner.lock();
        let (old_start, old_local_start) = (inner.log.log_start_offset(), inner.log.local_log_start_offset());
        if self.check_guards(&inner, LogDeletion::in_any_epoch(DeletionReason::RetentionTime)).is_err() {
            return Ok(Retained { log_start_offset: old_start, ..Retained::default() });
        }
        let removable_end = inner.state.high_watermark().min(self.first_needed_by_backup());
        let uploaded_end = self.verified_end().min(inner.offsets().last_stable);
        let retained = inner.log.retain_uploaded(now, removable_end, uploaded_end);
        if let Some(tier) = self.tier.get().filter(|_| self.is_tiered()) {
            *tier.due_end.lock() = inner.log.removal_due_end(now).unwrap_or(0);
        }
        match &retained {
            Ok(retained) if retained.segments == 0 => {}
            Ok(_) => {
                // Segments below the log start offset were counted when it rose.
                if inner.log.local_log_start_offset() > old_local_start {
                    self.record_deletion(Self::exceeded_limit(&inner.log), old_start, &inner.log);
                }
                self.log_changed(&mut inner);
            }
            Err(error) => {
                self.storage_error(&mut inner, error);
                self.log_changed(&mut inner);
            }
        }
        retained
    }

    /// The limit that has removed the last segment. Call this under the same lock as the removal.
    fn exceeded_limit(log: &LogWriter) -> DeletionReason {
        let config = log.config();
        // `retention.bytes` removes a segment exactly if the rest still reaches the limit.
        let is_by_size = config.retention_bytes.is_some_and(|limit| log.view().size() >= limit);
        if config.is_tiered {
            DeletionReason::LocalRetention
        } else if is_by_size || config.retention_ms.is_none() {
            DeletionReason::RetentionSize
        } else {
            DeletionReason::RetentionTime
        }
    }

    /// Deletes the files of segments that were removed at least `file.delete.delay.ms` ago. Blocks, but not under the
    /// partition's lock.
    pub fn delete_old_files(&self, now: Now) -> io::Result<()> {
        let old = self.inner.lock().log.take_old_files(now);
        old.unlink().inspect_err(|error| {
            self.dir.load().handle_error(error);
            self.inner.lock().log.return_old_files(old);
        })
    }

    /// Replaces the segments by their compacted form. Returns `false` if the log has changed since. Blocks, but not
    /// under the partition's lock.
    pub(in crate::partition) fn install_compacted(&self, compacted: Compacted) -> Result<bool, LogError> {
        if self.is_tiered() {
            compacted.discard();
            return Ok(false);
        }
        let purged_end = compacted.purged_end();
        let raised = self.inner.lock().log.raise_purged_end(purged_end);
        let installed = raised.inspect_err(|_| compacted.discard()).and_then(|()| {
            compacted.install(&|work| {
                let mut inner = self.inner.lock();
                inner.state.purged_below(purged_end);
                work(&mut inner.log);
            })
        });
        match &installed {
            Ok(true) => DeletionReason::Compaction.count(),
            Ok(false) => {}
            Err(error) => _ = self.storage_error(&mut self.inner.lock(), error),
        }
        installed
    }

    /// Turns damaged offsets into a gap. They must be deleted already, or an administrator must have accepted the loss.
    pub(in crate::partition) fn omit_lost(
        &self,
        rewrite: &mut SegmentRewrite,
        offsets: Range<Offset>,
    ) -> io::Result<()> {
        rewrite.skip_lost(offsets, &self.open_transactions())
    }

    /// Returns `false` if the log has replaced the segment meanwhile. Blocks.
    pub(in crate::partition) fn install_rewrite(
        &self,
        rewrite: &mut SegmentRewrite,
    ) -> Result<bool, LogError> {
        rewrite.finish()?;
        if self.compacted_end().is_some() {
            // The source of the repair may have removed tombstones that this log had.
            let mut inner = self.inner.lock();
            let end = inner.state.high_watermark();
            inner.log.raise_purged_end(end)?;
            inner.state.purged_below(end);
        }
        let mut is_installed = false;
        self.change_for_repair(&mut |log| log.install_rewrite(rewrite).map(|done| is_installed = done))?;
        self.sync_once().inspect_err(|error| self.sync_failed(error))?;
        Ok(is_installed)
    }
}
