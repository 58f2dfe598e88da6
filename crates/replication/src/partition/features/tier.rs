//! The replica's side of tiered storage: the state that it shares with `partition::tiering`, and total retention.

use super::ReplicaView;
use super::backup::{BackupState, ReplicaBackup};
use super::copy_lag::CopyLag;
use crate::partition::changes::BackgroundTask;
use crate::partition::deletion::DeletionReason;
use crate::partition::replica::{BackupCopy, FetchedAt};
use common::seam::DeletionHold;
use common::types::{ErrorCode, LeaderEpoch, Offset, Wall};
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use storage::log::SegmentExtent;
use storage::sync::Mutex;
use tiered::{CompactionPolicy, RemoteLog, RemoteMiss, RemoteSegment, RemoteView};
use tokio::sync::Notify;

#[derive(Clone, Debug, PartialEq)]
pub struct TierSettings {
    pub uploads: bool,
    pub copy_lag: Option<CopyLag>,
    /// The object store only has a copy. Records that the disk lacks are downloaded.
    pub stays_on_disk: bool,
    /// The limits for both tiers together.
    pub retention_ms: Option<u64>,
    pub retention_bytes: Option<u64>,
    pub compaction: Option<CompactionPolicy>,
}

/// The state that a replica shares with its tiering task.
#[derive(Debug)]
pub(in crate::partition) struct ReplicaTier {
    pub log: Arc<RemoteLog>,
    /// Wakes the task.
    pub has_work: Notify,
    progress: Mutex<TierProgress>,
    backup: Mutex<BackupState>,
}

#[derive(Debug, Default)]
struct TierProgress {
    /// Local retention waits to remove the records below this offset. Their remote copy is verified only then, because
    /// it can be lost at any time before.
    due_end: Offset,
    /// Retention is to run ahead of its schedule.
    needs_retention: bool,
    /// The offset below which this replica has verified the remote copy. Valid only in its leader epoch: the next
    /// leader may detach segments.
    verified: (LeaderEpoch, Offset),
    /// A follower's position, and the leader's local log start offset, which is above it.
    skip: Option<(FetchedAt, Offset)>,
    /// A backup waits for the upload of the records below this offset, even from the active segment.
    backup_end: Offset,
    has_new_aborts: bool,
}

/// A replica's use of the object store. Without a store, the replica has no remote records and requests do nothing.
#[derive(Clone, Copy)]
pub struct ReplicaTiering<'a> {
    tier: &'a OnceLock<Arc<ReplicaTier>>,
    replica: ReplicaView<'a>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TierUsage {
    pub remote_bytes: u64,
    /// The sealed segments that await their upload.
    pub lag_bytes: u64,
    pub lag_segments: u64,
}

impl ReplicaTier {
    pub(crate) fn due_end(&self) -> Offset {
        self.progress.lock().due_end
    }

    pub(crate) fn backup_end(&self) -> Offset {
        self.progress.lock().backup_end
    }

    pub(crate) fn set_verified(&self, verified: (LeaderEpoch, Offset)) {
        self.progress.lock().verified = verified;
    }

    /// Whether [`ReplicaTiering::compare_aborts`] was called since the last call.
    pub(in crate::partition) fn take_new_aborts(&self) -> bool {
        std::mem::take(&mut self.progress.lock().has_new_aborts)
    }

    pub(crate) fn take_skip(&self) -> Option<(FetchedAt, Offset)> {
        self.progress.lock().skip.take()
    }
}

impl<'a> ReplicaTiering<'a> {
    pub(super) fn new(tier: &'a OnceLock<Arc<ReplicaTier>>, replica: ReplicaView<'a>) -> Self {
        ReplicaTiering { tier, replica }
    }

    /// Only the first call creates a remote log.
    pub(in crate::partition) fn attach(&self, log: impl FnOnce() -> Arc<RemoteLog>) -> Arc<ReplicaTier> {
        let create = || {
            let (has_work, progress, backup) = Default::default();
            Arc::new(ReplicaTier { log: log(), has_work, progress, backup })
        };
        self.tier.get_or_init(create).clone()
    }

    /// `None` without a store.
    pub(in crate::partition) fn backup(&self) -> Option<ReplicaBackup<'a>> {
        self.tier.get().map(|tier| ReplicaBackup::new(&tier.backup, tier, self.replica))
    }

    /// Makes the leader upload those segments again whose objects lack aborted transactions of the local log.
    pub fn compare_aborts(&self) {
        if let Some(tier) = self.tier.get() {
            tier.progress.lock().has_new_aborts = true;
            tier.has_work.notify_one();
        }
    }

    /// Local retention would remove the records below `end` if their remote copy were verified.
    pub(in crate::partition) fn set_due_end(&self, end: impl FnOnce() -> Offset) {
        if let Some(tier) = self.tier.get().filter(|_| self.is_tiered()) {
            let end = end();
            tier.progress.lock().due_end = end;
        }
    }

    pub(in crate::partition) fn with_remote<T>(
        &self,
        read: impl FnOnce(RemoteView<'_>) -> Result<T, RemoteMiss>,
    ) -> Result<T, ErrorCode> {
        let tier = self.tier.get().ok_or(ErrorCode::KafkaStorageError)?;
        let offsets = self.replica.published.current();
        if self.replica.settings.load().log.compact
            && tier.log.forget_if_stale(offsets.leads.then_some(offsets.leader_epoch))
        {
            tier.has_work.notify_one();
        }
        tier.log.view().and_then(read).map_err(|miss| match miss {
            RemoteMiss::Pending => ErrorCode::OffsetMovedToTieredStorage,
            RemoteMiss::Failed => {
                // A follower may not know yet that the object has been replaced.
                tier.has_work.notify_one();
                // Unlike OFFSET_OUT_OF_RANGE, this does not make consumers reset their position.
                ErrorCode::KafkaStorageError
            }
        })
    }

    pub fn is_tiered(&self) -> bool {
        self.replica.settings.load().tier.is_some()
    }

    pub fn backup_copy(&self) -> BackupCopy {
        self.replica.settings.load().backup_copy
    }

    pub(in crate::partition) fn uploads(&self) -> bool {
        let settings = self.replica.settings.load();
        settings.tier.as_ref().map_or(settings.backup_copy == BackupCopy::Maintained, |tier| tier.uploads)
    }

    /// The offset at which uploads stop: the high watermark of an untiered log, or else the last stable offset.
    pub fn upload_limit(&self) -> Offset {
        let offsets = self.replica.published.current();
        if self.is_tiered() { offsets.last_stable } else { offsets.high_watermark }
    }

    /// `max.compaction.lag.ms` is set, so replaced and deleted values must not stay for ever.
    pub(in crate::partition) fn limits_compaction_lag(&self) -> bool {
        self.replica.settings.load().compaction.max_lag_ms < i64::MAX
    }

    /// The offset from which the running backup keeps deleted records on disk.
    pub(in crate::partition) fn reserved_from(&self) -> Option<Offset> {
        self.backup()?.first_needed()
    }

    /// Compaction stays below this offset, so that the running backup can be cut at its instant.
    pub(in crate::partition) fn cleaner_limit(&self) -> Offset {
        self.backup().and_then(|backup| backup.cleaner_limit()).unwrap_or(Offset::MAX)
    }

    /// After an erasure, the log is to be compacted up to this offset, regardless of its dirty ratio.
    pub(in crate::partition) fn compaction_goal(&self) -> Offset {
        self.backup().map_or(0, |backup| backup.compaction_goal())
    }

    pub(in crate::partition) fn copy_lag(&self) -> Option<CopyLag> {
        self.replica.settings.load().tier.as_ref()?.copy_lag
    }

    pub(in crate::partition) fn remote_compaction(&self) -> Option<CompactionPolicy> {
        self.replica.settings.load().tier.as_ref().filter(|tier| tier.uploads)?.compaction.clone()
    }

    pub(in crate::partition) fn stays_on_disk(&self) -> bool {
        self.replica.settings.load().tier.as_ref().is_some_and(|tier| tier.stays_on_disk)
    }

    /// Makes the leader bring the start and the end of the remote log up to `wanted`, or else to those of its own log.
    /// Returns that goal, and the offsets that the remote log has so far.
    pub fn request_upload(&self, wanted: Option<Range<Offset>>) -> Result<[Range<Offset>; 2], ErrorCode> {
        let offsets = self.replica.published.current();
        offsets.check_leader(LeaderEpoch::NONE)?;
        let tier = self.tier.get().ok_or(ErrorCode::KafkaStorageError)?;
        // The high watermark of a new leader may not cover all acknowledged records yet.
        let own = offsets.log_start..offsets.log_end;
        let wanted =
            wanted.map_or(own.clone(), |wanted| wanted.start.min(own.start)..wanted.end.min(own.end));
        tier.progress.lock().backup_end = wanted.end;
        let claimed = tier.log.view().ok().filter(|remote| remote.head.leader_epoch == offsets.leader_epoch);
        let remote = claimed.map_or(0..0, |remote| remote.head.log_start..remote.head.end());
        if remote != wanted {
            tier.has_work.notify_one();
        }
        Ok([wanted, remote])
    }

    pub fn remote_log(&self) -> Option<&'a Arc<RemoteLog>> {
        self.tier.get().map(|tier| &tier.log)
    }

    /// The first offset that is not uploaded, if it is known.
    pub(in crate::partition) fn uploaded_end(&self) -> Option<Offset> {
        Some(self.remote_log().filter(|_| self.is_tiered())?.view().ok()?.end)
    }

    /// The offset below which local segments may be removed.
    pub(in crate::partition) fn verified_end(&self) -> Offset {
        let (epoch, end) = self.tier.get().map(|tier| tier.progress.lock().verified).unwrap_or_default();
        if epoch == self.replica.published.current().leader_epoch { end } else { 0 }
    }

    pub(in crate::partition) fn request_local_retention(&self) {
        if let Some(tier) = self.tier.get() {
            tier.progress.lock().needs_retention = true;
            self.replica.marker.mark_dirty(BackgroundTask::LogMaintenance);
        }
    }

    pub(in crate::partition) fn take_retention_request(&self) -> bool {
        self.tier.get().is_some_and(|tier| std::mem::take(&mut tier.progress.lock().needs_retention))
    }

    /// Whether the object store has the records below `end`, or has not been asked yet.
    pub(in crate::partition) fn may_be_uploaded(&self, end: Offset) -> bool {
        self.is_tiered() && self.uploaded_end().is_none_or(|uploaded| end <= uploaded)
    }

    /// The leader has the records at this follower's position only in the object store.
    pub(crate) fn skip_remote_records(&self, position: FetchedAt, leader_local_start: Offset) {
        if let Some(tier) = self.tier.get() {
            tier.progress.lock().skip = Some((position, leader_local_start));
            tier.has_work.notify_one();
        }
    }

    pub fn usage(&self) -> TierUsage {
        let view = self.replica.reader.view();
        let end = self.uploaded_end().unwrap_or(0).max(view.local_log_start_offset());
        let mut waiting = view.sealed_segments();
        waiting.retain(|segment| segment.end > end && self.is_tiered() && self.uploads());
        TierUsage {
            remote_bytes: self.remote_bytes(view.log_start_offset, Offset::MAX),
            lag_bytes: waiting.last().map_or(0, |last| view.size_from(end) - view.size_from(last.end)),
            lag_segments: waiting.len() as u64,
        }
    }

    /// The size of the remote segments with offsets in `from..below`.
    pub(in crate::partition) fn remote_bytes(&self, from: Offset, below: Offset) -> u64 {
        let Some(Ok(remote)) = self.remote_log().map(RemoteLog::view) else { return 0 };
        remote.head.within(from..below).iter().map(|segment| segment.bytes).sum()
    }

    /// The deletion that total retention requires, if this replica leads a tiered partition. Needs no request to the
    /// store, so expired records free the disk during an outage too. Blocks.
    pub(in crate::partition) fn expired(
        &self,
        hold: DeletionHold,
    ) -> Option<(DeletionReason, LeaderEpoch, Offset)> {
        let offsets = self.replica.published.current();
        let settings = self.replica.settings.load().tier.clone().filter(|_| offsets.leads)?;
        let remote = self.remote_log().and_then(|log| log.view().ok());
        let remote = remote.as_ref().filter(|remote| remote.end == remote.head.end());
        let remote = remote.map_or(&[][..], |remote| remote.head.within(offsets.log_start..remote.end));
        let segments = remote.iter().map(RemoteSegment::extent).chain(self.replica.reader.view().extents());
        let segments = without_overlaps(offsets.log_start, segments);
        let now =
            hold.time_for(|| self.replica.reader.view().earliest_timestamp().filter(|_| remote.is_empty()));
        let start_with =
            |limits: &TierSettings| retained_start(&segments, limits, now).min(offsets.high_watermark);
        let start = start_with(&settings);
        let is_by_size = start == start_with(&TierSettings { retention_ms: None, ..settings });
        let reason = if is_by_size {
            DeletionReason::TieredRetentionSize
        } else {
            DeletionReason::TieredRetentionTime
        };
        Some((reason, offsets.leader_epoch, start))
    }
}

/// Covers the log once. Doubts favour the records: no byte counts twice, and unknown ranges never expire.
fn without_overlaps(log_start: Offset, segments: impl Iterator<Item = SegmentExtent>) -> Vec<SegmentExtent> {
    let (mut end, mut all) = (log_start, vec![]);
    for mut segment in segments {
        if segment.offsets.start > end {
            all.push(SegmentExtent { offsets: end..segment.offsets.start, bytes: 0, newest: None });
        } else if segment.offsets.start < end && !all.is_empty() {
            segment.bytes = 0;
        }
        if segment.offsets.end > end {
            end = segment.offsets.end;
            all.push(segment);
        }
    }
    all
}

fn retained_start(segments: &[SegmentExtent], limits: &TierSettings, now: Wall) -> Offset {
    let mut remaining: u64 = segments.iter().map(|segment| segment.bytes).sum();
    let is_due = |segment: &&SegmentExtent| {
        remaining -= segment.bytes;
        let age = segment.newest.map(|newest| now.unix_ms().saturating_sub(newest));
        limits.retention_bytes.is_some_and(|limit| remaining >= limit)
            || limits.retention_ms.is_some_and(|limit| age > Some(limit as i64))
    };
    segments.iter().take_while(is_due).last().map_or(0, |last| last.offsets.end)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each record has one byte, and its offset as its timestamp. The time is 100.
    fn start(segments: &[Range<Offset>], retention_bytes: Option<u64>, retention_ms: Option<u64>) -> Offset {
        let extent = |offsets: &Range<Offset>| SegmentExtent {
            offsets: offsets.clone(),
            bytes: (offsets.end - offsets.start) as u64,
            newest: Some(offsets.end - 1),
        };
        let limits = TierSettings {
            uploads: true,
            copy_lag: None,
            stays_on_disk: false,
            retention_bytes,
            retention_ms,
            compaction: None,
        };
        retained_start(&without_overlaps(0, segments.iter().map(extent)), &limits, Wall::from_unix_ms(100))
    }

    #[test]
    fn records_in_both_tiers_count_once() {
        let aligned = [0..10, 10..20, 10..20, 20..30];
        assert_eq!([21, 20, 10].map(|bytes| start(&aligned, Some(bytes), None)), [0, 10, 20]);
        assert_eq!(start(&[0..10, 10..20, 5..25, 25..30], Some(21), None), 0);
        assert_eq!(start(&aligned, None, Some(80)), 20);
    }

    #[test]
    fn unknown_remote_records_are_deleted_only_if_the_local_ones_exceed_the_size() {
        let local = [10..20, 20..30];
        assert_eq!([start(&local, Some(21), Some(1)), start(&local, Some(10), None)], [0, 20]);
    }
}
