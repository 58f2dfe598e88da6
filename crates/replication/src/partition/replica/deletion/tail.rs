//! Deletes the end of a log, or all of it. `partition::truncation` writes the checkpoints between these steps.

use super::{DeletionReason, LogDeletion};
use crate::partition::changes::BackgroundTask;
use crate::partition::replica::{FetchedAt, Inner, Replica};
use common::types::{ErrorCode, LeaderEpoch, Now, Offset};
use storage::log::{CopyKind, RemoteStart};

/// The records that a truncation removes.
#[derive(Clone, Copy, Debug)]
pub(in crate::partition) enum Truncation<'a> {
    /// Records above `end`, where the leader's `epoch` ends, or above the end of that epoch in this log.
    ByEpoch { epoch: LeaderEpoch, end: Offset },
    /// All records: the leader's log starts at this offset, above the end of this one.
    RestartAt(Offset),
    /// All records: the leader has removed tombstones or transaction markers that this log lacks.
    Recopy,
    /// All local records: the log continues after those in the object store.
    SkipRemote(&'a RemoteStart),
    /// The damaged offsets from this one to the log end.
    LostTail(Offset),
    /// The records from this offset on, which the mirror's new source lacks.
    Failback(Offset),
}

impl Truncation<'_> {
    fn reason(self) -> DeletionReason {
        match self {
            Truncation::ByEpoch { .. } => DeletionReason::Divergence,
            Truncation::RestartAt(_) => DeletionReason::BehindLeader,
            Truncation::Recopy => DeletionReason::Recopy,
            Truncation::SkipRemote(_) => DeletionReason::SkipRemote,
            Truncation::LostTail(_) => DeletionReason::LostTail,
            Truncation::Failback(_) => DeletionReason::Failback,
        }
    }

    fn at(self, position: FetchedAt) -> LogDeletion {
        LogDeletion { reason: self.reason(), epoch: position.epoch, log_end: Some(position.offset) }
    }
}

impl Replica {
    /// Keeps a copy of the batches that `cut` removes, if some may be committed. Blocks, but not under the lock.
    pub(in crate::partition) fn keep_committed(
        &self,
        fetched_at: FetchedAt,
        cut: Truncation,
        now: Now,
    ) -> Result<(), ErrorCode> {
        let mut inner = self.lock_for(cut.at(fetched_at))?;
        let to = inner.truncation_offset(cut);
        // These records are deleted on all replicas, or are in the object store.
        let is_obsolete = matches!(cut, Truncation::RestartAt(_) | Truncation::SkipRemote(_));
        let is_committed = to < inner.state.high_watermark();
        if is_obsolete || !(is_committed || to < inner.recovered_end) {
            return Ok(());
        }
        let tail = inner.log.tail_from(to).map_err(|error| self.storage_error(&mut inner, &error))?;
        drop(inner);
        let kind = match cut.reason() {
            DeletionReason::Recopy => CopyKind::Recopy,
            // The user has confirmed a failback.
            reason if is_committed && reason != DeletionReason::Failback => CopyKind::Reported,
            _ => CopyKind::Precaution,
        };
        let kept = tail.keep(self.id.topic, self.id.partition, now.wall, kind);
        kept.map_err(|error| self.storage_error(&mut self.inner.lock(), &error.into()))
    }

    /// Whether this replica has fetched and verified what the partition has below `end`, where its kept log ended.
    pub(in crate::partition) fn has_recopied(&self, end: Offset) -> bool {
        // During a truncation, the offsets may still be those of the old log.
        self.truncating.try_lock().is_some()
            && self.is_in_sync()
            && self.published_offsets().high_watermark >= end
            && !self.needs_repair()
    }

    /// Lowers the recovery point below the records that `cut` removes. Returns false if it removes none.
    pub(in crate::partition) fn prepare_truncation(
        &self,
        fetched_at: FetchedAt,
        cut: Truncation,
    ) -> Result<bool, ErrorCode> {
        let mut inner = self.lock_for(cut.at(fetched_at))?;
        let to = inner.truncation_offset(cut);
        if to == inner.log.log_end_offset() {
            return Ok(false);
        }
        inner.max_recovery_point = match cut {
            Truncation::RestartAt(_) | Truncation::Recopy | Truncation::SkipRemote(_) => 0,
            _ => inner
                .log
                .recovery_point_for_truncation(to)
                .map_err(|error| self.storage_error(&mut inner, &error))?,
        };
        Ok(true)
    }

    /// Truncates the log. Returns its end. Blocks.
    pub(in crate::partition) fn truncate(
        &self,
        fetched_at: FetchedAt,
        cut: Truncation,
        now: Now,
    ) -> Result<Offset, ErrorCode> {
        let mut inner = self.inner.lock();
        // Restored after an error: the log may then end anywhere.
        let max_recovery_point = std::mem::replace(&mut inner.max_recovery_point, Offset::MAX);
        self.marker.mark_dirty(BackgroundTask::LogMaintenance);
        self.check_guards(&inner, cut.at(fetched_at))?;
        let old_start = inner.log.log_start_offset();
        let to = inner.truncation_offset(cut);
        let done = match cut {
            Truncation::ByEpoch { .. } | Truncation::LostTail(_) | Truncation::Failback(_) => {
                inner.log.truncate_to(to, now).map(drop)
            }
            Truncation::SkipRemote(start) => inner.log.restart_after_remote(start, now),
            Truncation::RestartAt(_) | Truncation::Recopy => inner.log.truncate_fully_and_start_at(to, now),
        };
        inner.checkpointed_log_start = inner.checkpointed_log_start.min(inner.log.log_start_offset());
        inner.recovered_end = inner.recovered_end.min(inner.log.log_end_offset());
        // The replay of the producers does not know which markers are committed.
        let high_watermark = inner.state.high_watermark();
        inner.log.on_high_watermark(high_watermark);
        self.log_changed(&mut inner);
        if let Err(error) = done {
            inner.max_recovery_point = max_recovery_point;
            return Err(self.storage_error(&mut inner, &error));
        }
        self.record_deletion(cut.reason(), old_start, &inner.log);
        Ok(inner.log.log_end_offset())
    }
}

impl Inner {
    /// The offset at which `cut` truncates the log. A batch that contains it is removed whole.
    ///
    /// ```text
    ///   leader    │ epoch 3 │ epoch 5 ─ ─          asked for epoch 4, returns epoch 3 and its end
    ///   follower  │ epoch 3      │ epoch 4 │       keeps epoch 3 up to the lower of both ends
    /// ```
    fn truncation_offset(&self, cut: Truncation) -> Offset {
        let log_end = self.log.log_end_offset();
        match cut {
            Truncation::ByEpoch { epoch, end } => {
                let own = self.log.view().end_offset_for_epoch(epoch).map_or(log_end, |(_, own)| own);
                own.min(end).min(log_end)
            }
            Truncation::Recopy => self.log.log_start_offset(),
            Truncation::SkipRemote(start) => start.producers.end(),
            Truncation::RestartAt(offset) | Truncation::LostTail(offset) | Truncation::Failback(offset) => {
                offset
            }
        }
    }
}
