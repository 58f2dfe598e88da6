//! The conditions under which a replica may delete records.

use super::DeletionReason;
use crate::partition::replica::lock::Locked;
use crate::partition::replica::{FetchedAt, Inner, Replica};
use common::types::{ErrorCode, LeaderEpoch, Offset};

/// A reason, and the state in which the caller has decided to delete.
#[derive(Clone, Copy, Debug)]
pub(in crate::partition::replica) struct LogDeletion {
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

    pub fn in_any_epoch(reason: DeletionReason) -> LogDeletion {
        LogDeletion::in_epoch(reason, LeaderEpoch::NONE)
    }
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

impl Replica {
    /// Locks the replica if the deletion may proceed.
    pub(in crate::partition::replica) fn lock_for(
        &self,
        deletion: LogDeletion,
    ) -> Result<Locked<'_>, ErrorCode> {
        if guards(deletion.reason).contains(&Guard::DirOnline) {
            // A thread that hangs on the failed disk may hold the lock.
            self.check_dir()?;
        }
        let inner = self.inner.lock();
        self.check_guards(&inner, deletion)?;
        Ok(inner)
    }

    pub(super) fn check_guards(&self, inner: &Inner, deletion: LogDeletion) -> Result<(), ErrorCode> {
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
            Guard::NotElectable => require(inner.state.may_be_emptied(), ErrorCode::PositionOutOfRange),
            Guard::NoShadow => inner.check_no_shadow(),
            Guard::NoCompaction => {
                require(!self.retention_awaits_compaction(), ErrorCode::OperationNotAttempted)
            }
            Guard::Serving => {
                require(!inner.state.has_resigned() && !inner.log.has_failed(), ErrorCode::KafkaStorageError)
            }
        }
    }
}
