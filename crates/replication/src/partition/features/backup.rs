//! The leader's part in the running backup.
//!
//! Applications delete records as soon as they have processed them, but the backup has saved an earlier progress.
//! So before it reads that progress, it *reserves* each log. The log start offset still rises for clients, while the
//! uploads and the head stay at the reserved start, and the disk keeps the records that are not uploaded.

use super::Replica;
use super::deletion::DeletionReason;
use common::types::{ErrorCode, LeaderEpoch, Offset};
use std::sync::Arc;
use std::time::Duration;
use storage::epochs::EpochCache;
use storage::log::LogView;
use tiered::{ManifestRef, PinnedLog};
use tokio::time::Instant;

/// Bounds the disk space that a slow backup costs.
const MAX_RESERVATION: Duration = Duration::from_secs(900);

#[derive(Debug, Default)]
pub(super) struct ReplicaBackup {
    reservation: Option<Reservation>,
    request: Option<PinRequest>,
    /// The offset that the manifest must reach.
    goal: Offset,
    /// The answer to `request`. It must not change: a second manifest for a backup releases the first.
    pinned: Option<PinnedLog>,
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

impl Replica {
    /// Returns the offset from which the records are reserved.
    pub fn reserve_for_backup(&self, number: u64) -> Result<Offset, ErrorCode> {
        let tier = self.tier.get().ok_or(ErrorCode::KafkaStorageError)?;
        if !tier.log.store.is_backup_running(number) {
            return Err(ErrorCode::OperationNotAttempted);
        }
        self.check_dir()?;
        // No deletion may come between reading the start and reserving it.
        let inner = self.inner.lock();
        inner.state.check_leader(LeaderEpoch::NONE)?;
        let start = match self.reservation() {
            Some(existing) => existing.start,
            None => {
                let (view, epoch) = (self.reader.view(), inner.state.assignment().leader_epoch);
                let (start, epochs) = (view.log_start_offset, view.epochs.clone());
                tier.backup.lock().reservation =
                    Some(Reservation { number, epoch, start, epochs, since: Instant::now() });
                start
            }
        };
        // An earlier leader may have deleted more.
        Ok(tier.log.view().map_or(start, |remote| remote.head.log_start.max(start)))
    }

    fn reservation(&self) -> Option<Reservation> {
        let tier = self.tier.get()?;
        let reservation = tier.backup.lock().reservation.clone()?;
        let is_valid = self.is_tiered()
            && reservation.epoch == self.published_offsets().leader_epoch
            && reservation.since.elapsed() < MAX_RESERVATION
            && tier.log.store.is_backup_running(reservation.number);
        is_valid.then_some(reservation)
    }

    /// The offset from which the records must stay on disk.
    pub(super) fn first_needed_by_backup(&self) -> Offset {
        self.reservation()
            .map_or(Offset::MAX, |reserved| reserved.start.max(self.uploaded_end().unwrap_or(0)))
    }

    /// The log, including the reserved records that are deleted.
    pub(in crate::partition) fn view_for_upload(&self) -> Arc<LogView> {
        let view = self.reader.view();
        let Some(reserved) = self.reservation().filter(|reserved| reserved.start < view.log_start_offset)
        else {
            return view;
        };
        let (mut wider, mut epochs) = (LogView::clone(&view), reserved.epochs);
        if let Some(own) =
            view.epochs.latest().filter(|own| epochs.latest().is_none_or(|old| old.epoch < own.epoch))
        {
            Arc::make_mut(&mut epochs).assign(own.epoch, own.start_offset);
        }
        (wider.log_start_offset, wider.epochs) = (reserved.start, epochs);
        Arc::new(wider)
    }

    /// Has the remote log pinned once it reaches the goal of [`Replica::request_upload`]. `None` until then.
    pub fn request_pin(&self, request: PinRequest, goal: Offset) -> Result<Option<PinnedLog>, ErrorCode> {
        self.check_leader(request.epoch)?;
        let tier = self.tier.get().ok_or(ErrorCode::KafkaStorageError)?;
        let mut backup = tier.backup.lock();
        if Some(request) < backup.request || !tier.log.store.is_backup_running(request.number) {
            return Err(ErrorCode::OperationNotAttempted);
        }
        if backup.request.replace(request) != Some(request) {
            (backup.goal, backup.pinned) = (goal, None);
        }
        if backup.pinned.is_none() {
            tier.has_work.notify_one();
        }
        Ok(backup.pinned)
    }

    /// The request with its goal.
    pub(in crate::partition) fn unanswered_pin(&self, epoch: LeaderEpoch) -> Option<(PinRequest, Offset)> {
        let tier = self.tier.get()?;
        let backup = tier.backup.lock();
        let request = backup.request.filter(|request| request.epoch == epoch && backup.pinned.is_none())?;
        tier.log.store.is_backup_running(request.number).then_some((request, backup.goal))
    }

    pub(in crate::partition) fn answer_pin(
        &self,
        request: PinRequest,
        manifest: ManifestRef,
        backup_only_bytes: u64,
    ) {
        let Some(tier) = self.tier.get() else { return };
        let starts_by_retention = matches!(
            self.start_reason(self.published_offsets().log_start),
            Some(DeletionReason::TieredRetentionTime | DeletionReason::TieredRetentionSize)
        );
        let mut backup = tier.backup.lock();
        if backup.request == Some(request) {
            backup.pinned = Some(PinnedLog { manifest, backup_only_bytes, starts_by_retention });
        }
    }
}
