//! Raises the log start offset. The next retention pass removes the segments below it.

use super::{DeletionReason, LogDeletion};
use crate::partition::replica::{Inner, Replica};
use common::types::{ErrorCode, LeaderEpoch, Now, Offset};
use std::ops::Range;
use storage::log::{LogConfig, LogError, LogWriter};

/// DeleteRecords: up to the high watermark.
const HIGH_WATERMARK: Offset = -1;

impl Replica {
    /// Deletes the records before `offset`, as decided in `epoch`. Returns the new log start offset.
    pub fn delete_before(
        &self,
        reason: DeletionReason,
        epoch: LeaderEpoch,
        offset: Offset,
    ) -> Result<Offset, ErrorCode> {
        let mut inner = self.lock_for(LogDeletion::in_epoch(reason, epoch))?;
        self.raise_log_start(&mut inner, reason, offset)
    }

    /// Serves DeleteRecords, which names no leader epoch.
    pub fn delete_records(&self, before: Offset) -> Result<Offset, ErrorCode> {
        self.delete_before(DeletionReason::DeleteRecords, LeaderEpoch::NONE, before)
    }

    /// Adopts the log start offset of a mirror's source in any leader epoch.
    pub fn follow_log_start(&self, start: Offset) -> Result<(), ErrorCode> {
        self.delete_before(DeletionReason::MirrorSource, LeaderEpoch::NONE, start).map(drop)
    }

    /// Lets a log that never contained a record start at the source's log start offset. Blocks.
    pub fn start_mirror_at(&self, epoch: LeaderEpoch, start: Offset, now: Now) -> Result<(), ErrorCode> {
        let mut inner = self.lock_for(LogDeletion::in_epoch(DeletionReason::MirrorStart, epoch))?;
        let restarted = inner.log.truncate_fully_and_start_at(start, now);
        restarted.map_err(|error| self.storage_error(&mut inner, &error))?;
        self.record_deletion(DeletionReason::MirrorStart, 0, &inner.log);
        inner.log.begin_epoch(epoch);
        self.log_changed(&mut inner);
        Ok(())
    }

    pub(in crate::partition::replica) fn adopt_leader_start(
        &self,
        inner: &mut Inner,
        epoch: LeaderEpoch,
        start: Offset,
    ) -> Result<(), ErrorCode> {
        self.check_guards(inner, LogDeletion::in_epoch(DeletionReason::LeaderStart, epoch))?;
        self.raise_log_start(inner, DeletionReason::LeaderStart, start).map(drop)
    }

    /// Deletes damaged records that all other replicas have deleted. Blocks.
    pub(in crate::partition) fn adopt_peer_start(&self, start: Offset) -> Result<(), LogError> {
        self.change_for_repair(&mut |log| self.advance(log, DeletionReason::PeerStart, start))
    }

    /// The end of tiering deletes the records that are not local.
    pub(in crate::partition::replica) fn configure_log(&self, log: &mut LogWriter, config: LogConfig) {
        let (old_start, was_tiered) = (log.log_start_offset(), log.config().is_tiered);
        log.set_config(config);
        if was_tiered && log.log_start_offset() > old_start {
            self.record_deletion(DeletionReason::TieringDisabled, old_start, log);
        }
    }

    fn raise_log_start(
        &self,
        inner: &mut Inner,
        reason: DeletionReason,
        wanted: Offset,
    ) -> Result<Offset, ErrorCode> {
        let start = committed_start(reason, wanted, inner.state.high_watermark())?;
        if start > inner.log.log_start_offset() {
            self.advance(&mut inner.log, reason, start).map_err(|error| self.storage_error(inner, &error))?;
            self.log_changed(inner);
        }
        Ok(inner.log.log_start_offset())
    }

    fn advance(&self, log: &mut LogWriter, reason: DeletionReason, start: Offset) -> Result<(), LogError> {
        let old_start = log.log_start_offset();
        log.advance_log_start(start)?;
        if start > old_start {
            self.record_deletion(reason, old_start, log);
        }
        Ok(())
    }
}

/// The log start offset never passes the high watermark.
fn committed_start(
    reason: DeletionReason,
    wanted: Offset,
    high_watermark: Offset,
) -> Result<Offset, ErrorCode> {
    use DeletionReason::*;
    match reason {
        DeleteRecords if wanted == HIGH_WATERMARK => Ok(high_watermark),
        DeleteRecords | QueueConsumed | ScheduleDelivered | ShareStatePruned => {
            (0..=high_watermark).contains(&wanted).then_some(wanted).ok_or(ErrorCode::OffsetOutOfRange)
        }
        // The rest follows once it is committed here.
        TieredRetentionTime | TieredRetentionSize | RemoteStart | MirrorSource | LeaderStart => {
            Ok(wanted.min(high_watermark))
        }
        // The guards of the other reasons do not cover an offset that the caller chooses.
        _ => Err(ErrorCode::InvalidRequest),
    }
}

/// See [`LogWriter::skip_restored`]. Blocks.
pub(in crate::partition) fn skip_restored(
    log: &mut LogWriter,
    restored: &Range<Offset>,
    now: Now,
) -> Result<Offset, LogError> {
    let old_start = log.log_start_offset();
    // A crash may have preceded the first checkpoint of the log start offset. If it has interrupted the skip, the log
    // must count as empty again.
    if old_start < restored.start && restored.start <= log.local_log_start_offset() {
        log.advance_log_start(restored.start)?;
    }
    let committed = log.skip_restored(restored, now)?;
    if log.log_start_offset() > old_start {
        DeletionReason::BackupRestore.count();
    }
    Ok(committed)
}
