//! The leader's part in the running backup.
//!
//! Applications delete records as soon as they have processed them, but the backup has saved an earlier progress.
//! So before it reads that progress, it *reserves* each log. The log start offset still rises for clients, while the
//! uploads and the head stay at the reserved start, and the disk keeps the records that are not uploaded.

use super::{ReplicaTier, ReplicaView};
use crate::partition::replica::BackupCopy;
use common::types::{ErrorCode, LeaderEpoch, Offset};
use std::sync::Arc;
use std::time::Duration;
use storage::epochs::EpochCache;
use storage::log::LogView;
use storage::sync::Mutex;
use tiered::{PartitionHead, PinnedLog};
use tokio::time::Instant;

/// Bounds the disk space that a slow backup costs.
const MAX_RESERVATION: Duration = Duration::from_secs(900);
/// Bounds the time for which a cleaner that fails can keep a log out of the backups.
const MAX_COMPACTION_WAIT: Duration = Duration::from_hours(1);

#[derive(Debug, Default)]
pub(super) struct BackupState {
    reservation: Option<Reservation>,
    request: Option<PinRequest>,
    /// The offset that the manifest must reach.
    goal: Offset,
    /// The answer to `request`. It must not change: a second manifest for a backup releases the first.
    pinned: Option<PinnedLog>,
    /// The cleaner has spoilt an upload for this backup.
    disturbed: Option<u64>,
    limit: Option<CleanerLimit>,
    /// As of the cleaner's last look at the log.
    last_stable: Offset,
    erasure: Option<CompactionGoal>,
}

/// The last stable offset when this replica has learnt of an erasure. The values that earlier records have replaced or
/// deleted must leave the disk, and must not enter a later backup.
#[derive(Clone, Copy, Debug)]
struct CompactionGoal {
    /// The last erased backup.
    through: u64,
    end: Offset,
    since: Instant,
}

/// The last stable offset at the instant of a backup, or an earlier one. Compaction stays below it.
#[derive(Clone, Copy, Debug)]
struct CleanerLimit {
    number: u64,
    stable_end: Offset,
    since: Instant,
}

#[derive(Clone, Debug)]
struct Reservation {
    number: u64,
    epoch: LeaderEpoch,
    start: Offset,
    /// The log drops the history of deleted records.
    epochs: Arc<EpochCache>,
    since: Instant,
}

/// A later request is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PinRequest {
    pub number: u64,
    /// The store lacks objects of the first manifest.
    pub repairs: bool,
    pub epoch: LeaderEpoch,
}

pub(in crate::partition) struct ReplicaBackup<'a> {
    state: &'a Mutex<BackupState>,
    tier: &'a ReplicaTier,
    replica: ReplicaView<'a>,
}

impl<'a> ReplicaBackup<'a> {
    pub(super) fn new(
        state: &'a Mutex<BackupState>,
        tier: &'a ReplicaTier,
        replica: ReplicaView<'a>,
    ) -> Self {
        ReplicaBackup { state, tier, replica }
    }

    pub fn is_running(&self, number: u64) -> bool {
        self.tier.log.store.is_backup_running(number)
    }

    /// Returns the offset from which the records are reserved. The caller holds the replica's lock, so that no deletion
    /// comes between reading the log start offset and reserving it.
    pub fn reserve(&self, number: u64, epoch: LeaderEpoch) -> Offset {
        let start = match self.reservation() {
            Some(existing) => existing.start,
            None => {
                let view = self.replica.reader.view();
                let (start, epochs) = (view.log_start_offset, view.epochs.clone());
                self.state.lock().reservation =
                    Some(Reservation { number, epoch, start, epochs, since: Instant::now() });
                start
            }
        };
        // An earlier leader may have deleted more.
        self.tier.log.view().map_or(start, |remote| remote.head.log_start.max(start))
    }

    fn reservation(&self) -> Option<Reservation> {
        let reservation = self.state.lock().reservation.clone()?;
        let is_valid = self.replica.settings.load().backup_copy == BackupCopy::Maintained
            && reservation.epoch == self.replica.published.current().leader_epoch
            && reservation.since.elapsed() < MAX_RESERVATION
            && self.is_running(reservation.number);
        is_valid.then_some(reservation)
    }

    /// The caller holds the replica's lock, so that no record is appended meanwhile.
    pub fn cut(&self, number: u64, stable_end: Offset) {
        self.state.lock().limit = Some(CleanerLimit { number, stable_end, since: Instant::now() });
    }

    /// The offset from which no record may replace an earlier one while a backup runs. A follower does not know the
    /// cut, but may have to finish the upload, so it keeps to an offset from before that backup.
    pub(crate) fn cleaner_limit(&self) -> Option<Offset> {
        // In this order, the offset precedes the cut of any backup that is not running yet.
        let last_stable = self.replica.published.current().last_stable;
        let (running, mut state) = (self.tier.log.store.running_backup(), self.state.lock());
        let stable_end = std::mem::replace(&mut state.last_stable, last_stable);
        let number = running.filter(|_| self.replica.settings.load().backup_copy != BackupCopy::Discarded)?;
        state.limit.take_if(|limit| limit.number != number);
        let limit =
            state.limit.get_or_insert_with(|| CleanerLimit { number, stable_end, since: Instant::now() });
        (limit.since.elapsed() < MAX_RESERVATION).then_some(limit.stable_end)
    }

    /// Makes a round of compaction due if the topic has a new erasure. Returns whether it has one.
    pub(crate) fn note_erasure(&self) -> bool {
        let Some(through) = self.tier.log.last_erased_backup() else { return false };
        let (end, mut state) = (self.replica.published.current().last_stable, self.state.lock());
        let is_new = state.erasure.is_none_or(|known| known.through < through);
        if is_new {
            state.erasure = Some(CompactionGoal { through, end, since: Instant::now() });
        }
        is_new
    }

    pub(super) fn compaction_goal(&self) -> Offset {
        self.state.lock().erasure.map_or(0, |goal| goal.end)
    }

    /// Whether the next manifest for this head has to wait until the log is compacted further.
    pub(crate) fn awaits_compaction(&self, head: &PartitionHead, compacted_end: Offset) -> bool {
        let Some(goal) = self.state.lock().erasure else { return false };
        let settings = self.replica.settings.load();
        settings.log.compact
            && settings.compaction.min_lag_ms == 0
            && compacted_end.max(self.replica.published.current().log_start) < goal.end
            && goal.since.elapsed() < MAX_COMPACTION_WAIT
            && !head.has_manifest_after(goal.through)
    }

    /// The offset from which the records must stay on disk.
    pub(crate) fn first_needed(&self) -> Option<Offset> {
        Some(self.reservation()?.start.max(self.tier.log.view().map_or(0, |remote| remote.end)))
    }

    /// Extends `view` by the reserved records that are deleted. `None` if there are none.
    pub(crate) fn with_reserved(&self, view: &LogView) -> Option<LogView> {
        let reserved = self.reservation().filter(|reserved| reserved.start < view.log_start_offset)?;
        let (mut wider, mut epochs) = (view.clone(), reserved.epochs);
        if let Some(own) =
            view.epochs.latest().filter(|own| epochs.latest().is_none_or(|old| old.epoch < own.epoch))
        {
            Arc::make_mut(&mut epochs).assign(own.epoch, own.start_offset);
        }
        (wider.log_start_offset, wider.epochs) = (reserved.start, epochs);
        Some(wider)
    }

    pub fn request_pin(&self, request: PinRequest, goal: Offset) -> Result<Option<PinnedLog>, ErrorCode> {
        let mut state = self.state.lock();
        if Some(request) < state.request || !self.is_running(request.number) {
            return Err(ErrorCode::OperationNotAttempted);
        }
        if state.request.replace(request) != Some(request) {
            (state.goal, state.pinned) = (goal, None);
        }
        if state.pinned.is_none() {
            self.tier.has_work.notify_one();
        }
        Ok(state.pinned)
    }

    /// The request with its goal.
    pub(crate) fn unanswered_pin(&self, epoch: LeaderEpoch) -> Option<(PinRequest, Offset)> {
        let state = self.state.lock();
        let request = state.request.filter(|request| request.epoch == epoch && state.pinned.is_none())?;
        self.is_running(request.number).then_some((request, state.goal))
    }

    /// The number of the last backup that has asked for a manifest.
    pub fn requested(&self) -> Option<u64> {
        self.state.lock().request.map(|request| request.number)
    }

    /// Lets no round of compaction begin until the running backup has its manifest, so that the uploads can finish.
    pub(crate) fn hold_cleaner(&self) {
        let mut state = self.state.lock();
        state.disturbed = state.request.map(|request| request.number);
    }

    pub(crate) fn holds_cleaner(&self) -> bool {
        let state = self.state.lock();
        state.pinned.is_none() && state.disturbed.is_some_and(|number| self.is_running(number))
    }

    pub(crate) fn answer_pin(&self, request: PinRequest, pinned: PinnedLog) {
        let mut state = self.state.lock();
        if state.request == Some(request) {
            state.pinned = Some(pinned);
        }
    }
}
