//! Every deletion from a log. `clippy.toml` bans the deleting methods of `storage` everywhere else.
//!
//! ```text
//!   reason ─► lock the replica ─► check the reason's guards ─► delete ─► count, and note why the log starts there
//! ```
//! This module is a part of `replica`, because no other code may take the replica's lock. After the log start offset
//! has risen, the next retention pass removes the segments below it. `partition::truncation` writes the checkpoints
//! between the steps of a truncation.

#![expect(clippy::disallowed_methods, reason = "deletes from logs for all other code")]

pub(in crate::partition) mod directories;
mod start_reasons;

pub(super) use start_reasons::StartReason;
pub use start_reasons::StartReasons;

use super::lock::Locked;
use super::{FetchedAt, Inner, Replica};
use crate::partition::changes::BackgroundTask;
use common::seam::DeletionHold;
use common::types::{ErrorCode, LeaderEpoch, Now, Offset, Wall};
use std::io;
use std::ops::Range;
use storage::log::{
    Compacted, CopyKind, LogConfig, LogError, LogWriter, RemoteStart, Retained, SegmentErasure,
    SegmentRewrite,
};

common::counted_reasons! {
    /// The reason to delete records. The names appear in metrics, in `drave topic show` and on disk.
    DeletionReason {
        DeleteRecords = "delete_records",
        QueueConsumed = "queue_consumed",
        ScheduleDelivered = "schedule_delivered",
        ShareStatePruned = "share_state_pruned",
        RetentionTime = "retention_time",
        RetentionSize = "retention_size",
        /// Retention across both tiers.
        TieredRetentionTime = "retention_time",
        TieredRetentionSize = "retention_size",
        /// The local copies of uploaded segments.
        LocalRetention = "local_retention",
        /// The records that were only in the object store.
        TieringDisabled = "tiering_disabled",
        /// The source of a mirror has raised its log start offset.
        MirrorSource = "mirror_source",
        /// A new mirror starts at the source's log start offset.
        MirrorStart = "mirror_source",
        /// The leader has raised its log start offset.
        LeaderStart = "adopted_from_leader",
        /// The leader's log starts after the end of this one.
        BehindLeader = "adopted_from_leader",
        /// An earlier leader has raised the log start offset in the object store.
        RemoteStart = "adopted_from_store",
        /// A follower continues after the records in the object store.
        SkipRemote = "adopted_from_store",
        /// All other replicas have deleted the records that are damaged here.
        PeerStart = "adopted_from_replicas",
        BackupRestore = "backup_restore",
        Divergence = "divergence",
        Recopy = "recopy",
        LostTail = "lost_tail",
        Failback = "failback",
        Compaction = "compaction",
        AcceptedLoss = "accepted_loss",
        TopicDeleted = "topic_deleted",
        ReplicaMoved = "replica_moved",
        /// The copy of a move to another log directory.
        MoveAbandoned = "move_abandoned",
        /// The copy that a truncation has kept.
        TruncatedCopy = "truncated_copy",
    }
}

/// A reason, and the state in which the caller has decided to delete.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogDeletion {
    pub reason: DeletionReason,
    /// Unknown if the decision holds in any leader epoch.
    pub epoch: LeaderEpoch,
    /// Only truncations depend on it.
    pub log_end: Option<Offset>,
}

impl LogDeletion {
    pub fn in_epoch(reason: DeletionReason, epoch: LeaderEpoch) -> LogDeletion {
        LogDeletion { reason, epoch, log_end: None }
    }

    pub(crate) fn in_any_epoch(reason: DeletionReason) -> LogDeletion {
        LogDeletion::in_epoch(reason, LeaderEpoch::NONE)
    }
}

/// The occasion for retention.
#[derive(Clone, Copy, Debug)]
pub(in crate::partition) enum RetentionRun {
    /// `log.retention.check.interval.ms` has passed. Only this run expires producers.
    Periodic,
    /// The disk is nearly full.
    LowSpace,
    /// A queue has changed, or segments were uploaded.
    Requested,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Guard {
    DirOnline,
    /// `cleanup.policy` includes `delete`, and the topic is not a read-only mirror.
    PolicyAllows,
    Leader,
    /// With too few replicas in sync, another replica may be elected that still has the records.
    InSync,
    /// Leads a mirror that follows its source, with enough replicas in sync.
    MirrorLeader,
    NeverWritten,
    Follower,
    /// Follows in the same epoch, and the log still ends at the same offset.
    SamePosition,
    /// A failback and an election have no leader to follow.
    SamePositionOrLeaderless,
    /// The controller no longer considers the replica for elections.
    NotElectable,
    /// No move to another log directory is about to switch to its copy, which must have the same segments.
    NoShadow,
    NoCompaction,
    /// The replica has not resigned, and its log has not failed.
    Serving,
}

/// The first guard that fails determines the error.
fn guards(reason: DeletionReason) -> &'static [Guard] {
    use DeletionReason::*;
    use Guard::*;
    match reason {
        DeleteRecords | QueueConsumed | ScheduleDelivered | ShareStatePruned => {
            &[DirOnline, PolicyAllows, Leader, InSync]
        }
        // One pass applies all three, on every replica.
        RetentionTime | RetentionSize | LocalRetention => &[NoShadow, NoCompaction],
        TieredRetentionTime | TieredRetentionSize | RemoteStart => &[Leader],
        MirrorSource => &[MirrorLeader],
        MirrorStart => &[MirrorLeader, NeverWritten, NoShadow],
        LeaderStart => &[Follower],
        Divergence | BehindLeader | SkipRemote => &[DirOnline, SamePosition, NoShadow],
        Recopy => &[DirOnline, SamePosition, NoShadow, NotElectable],
        LostTail | Failback => &[DirOnline, SamePositionOrLeaderless, NoShadow],
        // Checked when a round begins. The log rejects the result if its segments have changed since.
        Compaction => &[NoShadow, Serving],
        // Checked for every change that a repair makes.
        PeerStart | AcceptedLoss => &[Serving, NoShadow],
        // The controller has accepted the change of the topic, which every replica must apply.
        TieringDisabled => &[],
        // The log is empty, and has no replica yet.
        BackupRestore => &[],
        // These have no open log. See `directories` for their proofs.
        TopicDeleted | ReplicaMoved | MoveAbandoned | TruncatedCopy => &[],
    }
}

/// DeleteRecords: up to the high watermark.
const HIGH_WATERMARK: Offset = -1;

/// The records that a truncation removes.
#[derive(Clone, Copy, Debug)]
pub(in crate::partition) enum Truncation<'a> {
    /// Records above `end`, where the leader's `epoch` ends, or above the end of that epoch in this log.
    ByEpoch { epoch: LeaderEpoch, end: Offset },
    /// All records: the leader's log starts at this offset, above the end of this one.
    RestartAt(Offset),
    /// All records: the leader has removed tombstones or transaction markers that this log lacks.
    Recopy,
    /// All records: the log diverges at this offset, and later records have replaced earlier ones.
    DivergedCompacted(Offset),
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
            Truncation::Recopy | Truncation::DivergedCompacted(_) => DeletionReason::Recopy,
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
    /// Locks the replica if the deletion may proceed.
    pub(super) fn lock_for(&self, deletion: LogDeletion) -> Result<Locked<'_>, ErrorCode> {
        if guards(deletion.reason).contains(&Guard::DirOnline) {
            // A thread that hangs on the failed disk may hold the lock.
            self.check_dir()?;
        }
        let inner = self.inner.lock();
        self.check_guards(&inner, deletion)?;
        Ok(inner)
    }

    fn check_guards(&self, inner: &Inner, deletion: LogDeletion) -> Result<(), ErrorCode> {
        guards(deletion.reason).iter().try_for_each(|guard| self.check_guard(inner, *guard, deletion))
    }

    fn check_guard(&self, inner: &Inner, guard: Guard, deletion: LogDeletion) -> Result<(), ErrorCode> {
        let require = |holds: bool, error| holds.then_some(()).ok_or(error);
        let (epoch, assignment) = (deletion.epoch, inner.state.assignment());
        match guard {
            Guard::DirOnline => self.check_dir(),
            Guard::PolicyAllows => {
                require(self.settings.load().may_delete && !inner.is_read_only(), ErrorCode::PolicyViolation)
            }
            Guard::Leader => inner.state.check_leader(epoch),
            Guard::InSync => inner.state.check_in_sync(),
            Guard::MirrorLeader => inner.mirror_position().and_then(|_| inner.state.check_leader(epoch)),
            Guard::NeverWritten => inner.check_mirror_position(FetchedAt { epoch, offset: 0 }),
            Guard::Follower => inner.state.check_follower(epoch),
            Guard::SamePositionOrLeaderless
                if assignment.leader_epoch == epoch
                    && (assignment.leader.is_none() || deletion.reason == DeletionReason::Failback) =>
            {
                Ok(())
            }
            Guard::SamePosition | Guard::SamePositionOrLeaderless => {
                let offset = deletion.log_end.ok_or(ErrorCode::OffsetOutOfRange)?;
                inner.check_position(FetchedAt { epoch, offset })
            }
            Guard::NotElectable => require(inner.state.is_blank(), ErrorCode::PositionOutOfRange),
            Guard::NoShadow => inner.check_no_shadow(),
            Guard::NoCompaction => {
                require(!self.retention_awaits_compaction(), ErrorCode::OperationNotAttempted)
            }
            Guard::Serving => {
                require(!inner.state.has_resigned() && !inner.log.has_failed(), ErrorCode::KafkaStorageError)
            }
        }
    }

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

    pub(super) fn adopt_leader_start(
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
    pub(super) fn configure_log(&self, log: &mut LogWriter, config: LogConfig) {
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

    /// Applies retention: removes old segments from the log. [`Replica::delete_old_files`] deletes their files later.
    /// Blocks.
    pub fn retain(&self, now: Now) -> Result<Retained, LogError> {
        self.retain_for(RetentionRun::Periodic, now)
    }

    pub(in crate::partition) fn retain_for(&self, run: RetentionRun, now: Now) -> Result<Retained, LogError> {
        self.reader.view().verify_expired(&self.settings.load().log, now.wall);
        let mut inner = self.inner.lock();
        let (old_start, old_local_start) = (inner.log.log_start_offset(), inner.log.local_log_start_offset());
        if self.check_guards(&inner, LogDeletion::in_any_epoch(DeletionReason::RetentionTime)).is_err() {
            return Ok(Retained { log_start_offset: old_start, ..Retained::default() });
        }
        // Only the store is compacted, so the disk keeps the values that an erasure is to remove.
        if self.tiering().remote_compaction().is_some()
            && !self.tiering().stays_on_disk()
            && let Err(error) = inner.log.expire_copies_below(self.tiering().compaction_goal(), now)
        {
            self.storage_error(&mut inner, &error);
        }
        let may_wait = || self.tiering().is_tiered() || !self.dir().space().is_low();
        let reserved = self.tiering().reserved_from().filter(|_| may_wait());
        let mut removable_end = inner.state.high_watermark().min(reserved.unwrap_or(Offset::MAX));
        // The table of a tiered topic can read the records that local retention removes.
        if !self.tiering().is_tiered() {
            let due_end = || inner.log.removal_due_end(now).unwrap_or(0).min(removable_end);
            removable_end = removable_end.min(self.table().retention_limit(self.dir().space(), due_end));
        }
        let uploaded_end = self.tiering().verified_end().min(inner.offsets().last_stable);
        let retained = match run {
            RetentionRun::Periodic => inner.log.retain_uploaded(now, removable_end, uploaded_end),
            RetentionRun::Requested if self.can_keep_active_segment(&inner.log) => {
                let sealed_end = inner.log.view().active_base_offset();
                inner.log.remove_due(now, removable_end.min(sealed_end), uploaded_end)
            }
            RetentionRun::Requested | RetentionRun::LowSpace => {
                inner.log.remove_due(now, removable_end, uploaded_end)
            }
        };
        self.tiering().set_due_end(|| inner.log.removal_due_end(now).unwrap_or(0));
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

    /// Whether the active segment is left to the periodic run. A quiet queue would otherwise write the state of all its
    /// producers after each job.
    fn can_keep_active_segment(&self, log: &LogWriter) -> bool {
        let view = log.view();
        log.is_roll_wasteful() && self.queue().can_spare(view.size_from(view.active_base_offset()))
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
    pub(crate) fn delete_old_files(&self, now: Now) -> io::Result<()> {
        let old = self.inner.lock().log.take_old_files(now);
        old.unlink().inspect_err(|error| {
            self.dir.load().handle_error(error);
            self.inner.lock().log.return_old_files(old);
        })
    }

    /// Replaces the segments by their compacted form. Returns `false` if the log has changed since. Blocks, but not
    /// under the partition's lock.
    pub(in crate::partition) fn install_compacted(&self, compacted: Compacted) -> Result<bool, LogError> {
        if self.tiering().is_tiered() {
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
        self.inner.lock().durability.compacted();
        self.marker.mark_dirty(BackgroundTask::LogMaintenance);
        match &installed {
            Ok(true) => DeletionReason::Compaction.count(),
            Ok(false) => {}
            Err(error) => _ = self.storage_error(&mut self.inner.lock(), error),
        }
        installed
    }

    /// See [`LogWriter::note_log_start`]. Blocks.
    pub(in crate::partition) fn note_log_start(&self, now: Wall) -> bool {
        let mut inner = self.inner.lock();
        !inner.state.has_resigned() && inner.log.note_log_start(now)
    }

    /// The records below this offset have been deleted for so long that they must leave the disk and the store.
    pub(in crate::partition) fn overdue_deletions_end(&self) -> Offset {
        self.inner.lock().log.erasure_due().erase_below
    }

    /// Seals the first segment if that is due. Returns whether its erasure is due too. Blocks.
    pub(in crate::partition) fn prepare_erasure(&self, now: Now) -> Result<bool, LogError> {
        let due = self.inner.lock().log.erasure_due();
        if !self.reader.stores_records_below(due.seal_below)? {
            return Ok(false);
        }
        self.change_for_repair(&mut |log| log.seal_below(due.seal_below, now))?;
        self.reader.stores_records_below(due.erase_below)
    }

    /// Also erases the later deletions, except the records that a crash could bring back or a backup has reserved.
    /// Blocks.
    pub(in crate::partition) fn begin_erasure(&self) -> Result<Option<SegmentErasure>, LogError> {
        let inner = self.inner.lock();
        let reserved = self.tiering().reserved_from().unwrap_or(Offset::MAX);
        let start = inner.durability.checkpointed_log_start().min(reserved);
        let is_due = start >= inner.log.erasure_due().erase_below;
        drop(inner);
        if !is_due {
            return Ok(None);
        }
        let view = self.reader.view();
        let first_end = view.sealed_segments().first().map_or(0, |first| first.end);
        self.check_space_for_copy(view.size() - view.size_from(first_end))?;
        self.reader.erase(start, self.settings.load().log.clone())
    }

    /// Does nothing if the log has replaced the segment meanwhile. Blocks.
    pub(in crate::partition) fn install_erasure(&self, erasure: &SegmentErasure) -> Result<(), LogError> {
        self.change_for_repair(&mut |log| log.install_erasure(erasure).map(drop))?;
        self.sync_once().inspect_err(|error| self.sync_failed(error))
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

    /// The truncation for a leader whose `epoch` ends at `end`. Fails with POLICY_VIOLATION if this replica has to keep
    /// its records, which it reports as a conflict.
    pub(in crate::partition) fn plan_divergence(
        &self,
        fetched_at: FetchedAt,
        epoch: LeaderEpoch,
        end: Offset,
    ) -> Result<Truncation<'static>, ErrorCode> {
        let cut = Truncation::ByEpoch { epoch, end };
        let inner = self.lock_for(cut.at(fetched_at))?;
        let to = inner.truncation_offset(cut);
        if to == fetched_at.offset {
            return Ok(cut);
        }
        let is_refused = !inner.state.may_diverge_at(to);
        self.health.set_conflict(is_refused.then_some(to));
        if is_refused {
            self.marker.mark_dirty(BackgroundTask::ProblemCheck);
            return Err(ErrorCode::PolicyViolation);
        }
        let starts_again = inner.lacks_replaced_records(to) && !inner.state.is_eligible();
        Ok(if starts_again { Truncation::DivergedCompacted(to) } else { cut })
    }

    /// Keeps a copy of the batches that `cut` removes, if some may be committed. Blocks, but not under the lock.
    pub(in crate::partition) fn keep_committed(
        &self,
        fetched_at: FetchedAt,
        cut: Truncation,
        now: Now,
    ) -> Result<(), ErrorCode> {
        let mut inner = self.lock_for(cut.at(fetched_at))?;
        let to = inner.truncation_offset(cut);
        let is_obsolete = match cut {
            // These records are deleted on all replicas, or are in the object store.
            Truncation::RestartAt(_) | Truncation::SkipRemote(_) => true,
            // The leader has all of them, or their replacements. A copy can start again many times.
            Truncation::Recopy => inner.log.is_unfinished_copy(),
            _ => false,
        };
        let is_committed = to < inner.state.high_watermark();
        if is_obsolete || !(is_committed || to < inner.durability.recovered_end()) {
            return Ok(());
        }
        let tail = inner.log.tail_from(to).map_err(|error| self.storage_error(&mut inner, &error))?;
        drop(inner);
        let kind = match cut {
            Truncation::Recopy => CopyKind::Recopy,
            // The user has confirmed a failback.
            Truncation::Failback(_) => CopyKind::Precaution,
            _ if is_committed => CopyKind::Reported,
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
        let limit = match cut {
            Truncation::ByEpoch { .. } | Truncation::LostTail(_) | Truncation::Failback(_) => inner
                .log
                .recovery_point_for_truncation(to)
                .map_err(|error| self.storage_error(&mut inner, &error))?,
            _ => 0,
        };
        inner.durability.limit_recovery_point(limit);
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
        let max_recovery_point = inner.durability.limit_recovery_point(Offset::MAX);
        self.marker.mark_dirty(BackgroundTask::LogMaintenance);
        self.check_guards(&inner, cut.at(fetched_at))?;
        let old_start = inner.log.log_start_offset();
        let to = inner.truncation_offset(cut);
        let done = match cut {
            Truncation::ByEpoch { .. } | Truncation::LostTail(_) | Truncation::Failback(_) => {
                inner.log.truncate_to(to, now).map(drop)
            }
            Truncation::SkipRemote(start) => inner.log.restart_after_remote(start, now),
            Truncation::RestartAt(_) | Truncation::Recopy | Truncation::DivergedCompacted(_) => {
                inner.log.truncate_fully_and_start_at(to, now)
            }
        };
        inner.state.note_truncation();
        let Inner { durability, log, .. } = &mut *inner;
        durability.truncated(log.log_start_offset(), log.log_end_offset());
        // The replay of the producers does not know which markers are committed.
        let high_watermark = inner.state.high_watermark();
        inner.log.on_high_watermark(high_watermark);
        self.log_changed(&mut inner);
        if let Err(error) = done {
            inner.durability.limit_recovery_point(max_recovery_point);
            return Err(self.storage_error(&mut inner, &error));
        }
        self.record_deletion(cut.reason(), old_start, &inner.log);
        Ok(inner.log.log_end_offset())
    }

    /// Applies retention across both tiers, if this replica leads a tiered partition. Blocks.
    pub(in crate::partition) fn expire_tiered(&self, hold: DeletionHold) {
        if let Some((reason, epoch, start)) = self.tiering().expired(hold) {
            let start = start.min(self.table().retention_limit(self.dir().space(), || start));
            // The next leader applies retention itself, and the replica has reported any storage error.
            let _ = self.delete_before(reason, epoch, start);
        }
    }

    /// The reason why the log starts at `start`, if it is known.
    pub fn start_reason(&self, start: Offset) -> Option<DeletionReason> {
        self.start_reason.at(start)
    }

    /// Counts a deletion, and notes its reason if it has raised the log start offset.
    fn record_deletion(&self, reason: DeletionReason, old_start: Offset, log: &LogWriter) {
        reason.count();
        self.start_reason.start_moved(reason, old_start, log.log_start_offset());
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
            Truncation::Recopy | Truncation::DivergedCompacted(_) => self.log.log_start_offset(),
            Truncation::SkipRemote(start) => start.producers.end(),
            Truncation::RestartAt(offset) | Truncation::LostTail(offset) | Truncation::Failback(offset) => {
                offset
            }
        }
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
