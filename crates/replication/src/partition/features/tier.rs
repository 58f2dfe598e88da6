//! The replica's side of tiered storage: the state that it shares with `partition::tiering`, and total retention.

use super::backup::ReplicaBackup;
use super::copy_lag::CopyLag;
use super::deletion::DeletionReason;
use super::{FetchedAt, Replica};
use crate::partition::changes::BackgroundTask;
use common::seam::DeletionHold;
use common::types::{ErrorCode, LeaderEpoch, Offset, Wall};
use std::ops::Range;
use std::sync::Arc;
use storage::log::{LogError, LogView, SegmentExtent, SegmentRewrite};
use storage::sync::Mutex;
use tiered::{CompactionPolicy, RemoteLog, RemoteSegment, RemoteStore};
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

#[derive(Debug)]
pub(in crate::partition) struct ReplicaTier {
    pub log: Arc<RemoteLog>,
    /// Local retention waits to remove the records below this offset. Their remote copy is verified only then, because
    /// it can be lost at any time before.
    pub due_end: Mutex<Offset>,
    /// Retention is to run ahead of its schedule.
    needs_retention: Mutex<bool>,
    /// The offset below which this replica has verified the remote copy. Valid only in its leader epoch: the next
    /// leader may detach segments.
    pub verified: Mutex<(LeaderEpoch, Offset)>,
    /// A follower's position, and the leader's local log start offset, which is above it.
    pub skip: Mutex<Option<(FetchedAt, Offset)>>,
    /// A backup waits for the upload of the records below this offset, even from the active segment.
    pub backup_end: Mutex<Offset>,
    pub(super) backup: Mutex<ReplicaBackup>,
    pub has_work: Notify,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TierUsage {
    pub remote_bytes: u64,
    /// The sealed segments that await their upload.
    pub lag_bytes: u64,
    pub lag_segments: u64,
}

impl Replica {
    pub fn is_tiered(&self) -> bool {
        self.settings.load().tier.is_some()
    }

    pub(in crate::partition) fn uploads(&self) -> bool {
        self.settings.load().tier.as_ref().is_some_and(|tier| tier.uploads)
    }

    pub(in crate::partition) fn copy_lag(&self) -> Option<CopyLag> {
        self.settings.load().tier.as_ref()?.copy_lag
    }

    pub(in crate::partition) fn remote_compaction(&self) -> Option<CompactionPolicy> {
        self.settings.load().tier.as_ref().filter(|tier| tier.uploads)?.compaction.clone()
    }

    pub(in crate::partition) fn stays_on_disk(&self) -> bool {
        self.settings.load().tier.as_ref().is_some_and(|tier| tier.stays_on_disk)
    }

    /// See [`storage::log::LogWriter::indivisible_end`].
    pub(in crate::partition) fn indivisible_end(&self) -> Offset {
        self.inner.lock().log.indivisible_end()
    }

    pub(in crate::partition) fn compaction_mark(&self) -> i64 {
        self.inner.lock().log.compaction_mark()
    }

    pub(in crate::partition) fn begin_download(&self, view: Arc<LogView>) -> SegmentRewrite {
        self.reader.rewrite_remote(view, self.settings.load().log.clone())
    }

    /// Returns `false` if the start of the log has changed meanwhile. Blocks.
    pub(in crate::partition) fn install_download(
        &self,
        download: &mut SegmentRewrite,
    ) -> Result<bool, LogError> {
        download.finish()?;
        let (end, mut is_installed) = (self.local_log_start(), false);
        self.inner.lock().state.purged_below(end);
        self.change_for_repair(&mut |log| log.prepend(download).map(|done| is_installed = done))?;
        self.sync_once().inspect_err(|error| self.sync_failed(error))?;
        Ok(is_installed)
    }

    /// Makes the leader bring the start and the end of the remote log up to `wanted`, or else to those of its own log.
    /// Returns that goal, and the offsets that the remote log has so far.
    pub fn request_upload(&self, wanted: Option<Range<Offset>>) -> Result<[Range<Offset>; 2], ErrorCode> {
        let offsets = self.published_offsets();
        offsets.check_leader(LeaderEpoch::NONE)?;
        let tier = self.tier.get().ok_or(ErrorCode::KafkaStorageError)?;
        // The high watermark of a new leader may not cover all acknowledged records yet.
        let own = offsets.log_start..offsets.log_end;
        let wanted =
            wanted.map_or(own.clone(), |wanted| wanted.start.min(own.start)..wanted.end.min(own.end));
        *tier.backup_end.lock() = wanted.end;
        let claimed = tier.log.view().ok().filter(|remote| remote.head.leader_epoch == offsets.leader_epoch);
        let remote = claimed.map_or(0..0, |remote| remote.head.log_start..remote.head.end());
        if remote != wanted {
            tier.has_work.notify_one();
        }
        Ok([wanted, remote])
    }

    pub(in crate::partition) fn attach_store(&self, store: &Arc<RemoteStore>) -> Arc<ReplicaTier> {
        let create = || {
            let log = RemoteLog::new(store.clone(), self.id, self.topic.clone());
            Arc::new(ReplicaTier {
                log,
                due_end: Mutex::default(),
                needs_retention: Mutex::default(),
                verified: Mutex::default(),
                skip: Mutex::default(),
                backup_end: Mutex::default(),
                backup: Mutex::default(),
                has_work: Notify::new(),
            })
        };
        self.tier.get_or_init(create).clone()
    }

    pub fn remote_log(&self) -> Option<&Arc<RemoteLog>> {
        self.tier.get().map(|tier| &tier.log)
    }

    pub fn local_log_start(&self) -> Offset {
        self.reader.view().local_log_start_offset()
    }

    /// The first offset that is not uploaded, if it is known.
    pub(super) fn uploaded_end(&self) -> Option<Offset> {
        Some(self.remote_log().filter(|_| self.is_tiered())?.view().ok()?.end)
    }

    /// The offset below which local segments may be removed.
    pub(in crate::partition) fn verified_end(&self) -> Offset {
        let (epoch, end) = self.tier.get().map(|tier| *tier.verified.lock()).unwrap_or_default();
        if epoch == self.published_offsets().leader_epoch { end } else { 0 }
    }

    pub(in crate::partition) fn request_local_retention(&self) {
        if let Some(tier) = self.tier.get() {
            *tier.needs_retention.lock() = true;
            self.marker.mark_dirty(BackgroundTask::LogMaintenance);
        }
    }

    pub(in crate::partition) fn take_retention_request(&self) -> bool {
        self.tier.get().is_some_and(|tier| std::mem::take(&mut *tier.needs_retention.lock()))
    }

    /// Whether the object store has the records below `end`, or has not been asked yet.
    pub(in crate::partition) fn may_be_uploaded(&self, end: Offset) -> bool {
        self.is_tiered() && self.uploaded_end().is_none_or(|uploaded| end <= uploaded)
    }

    /// The leader has the records at this follower's position only in the object store.
    pub(crate) fn skip_remote_records(&self, position: FetchedAt, leader_local_start: Offset) {
        if let Some(tier) = self.tier.get() {
            *tier.skip.lock() = Some((position, leader_local_start));
            tier.has_work.notify_one();
        }
    }

    pub fn tier_usage(&self) -> TierUsage {
        let view = self.reader.view();
        let end = self.uploaded_end().unwrap_or(0).max(view.local_log_start_offset());
        let mut waiting = view.sealed_segments();
        waiting.retain(|segment| segment.end > end && self.uploads());
        TierUsage {
            remote_bytes: self.remote_bytes(view.log_start_offset, Offset::MAX),
            lag_bytes: waiting.last().map_or(0, |last| view.size_from(end) - view.size_from(last.end)),
            lag_segments: waiting.len() as u64,
        }
    }

    /// The size of the remote segments with offsets in `from..below`.
    pub(super) fn remote_bytes(&self, from: Offset, below: Offset) -> u64 {
        let Some(Ok(remote)) = self.remote_log().map(RemoteLog::view) else { return 0 };
        remote.head.within(from..below).iter().map(|segment| segment.bytes).sum()
    }

    /// Applies total retention, if this replica leads a tiered partition. Needs no request to the store, so expired
    /// records free the disk during an outage too. Blocks.
    pub(in crate::partition) fn expire_tiered(&self, hold: DeletionHold) {
        let offsets = self.published_offsets();
        let Some(settings) = self.settings.load().tier.clone().filter(|_| offsets.leads) else { return };
        let remote = self.remote_log().and_then(|log| log.view().ok());
        let remote = remote.as_ref().filter(|remote| remote.end == remote.head.end());
        let remote = remote.map_or(&[][..], |remote| remote.head.within(offsets.log_start..remote.end));
        let segments = remote.iter().map(RemoteSegment::extent).chain(self.reader.view().extents());
        let segments = without_overlaps(offsets.log_start, segments);
        let now = hold.time_for(|| self.reader.view().earliest_timestamp().filter(|_| remote.is_empty()));
        let start_with =
            |limits: &TierSettings| retained_start(&segments, limits, now).min(offsets.high_watermark);
        let start = start_with(&settings);
        let is_by_size = start == start_with(&TierSettings { retention_ms: None, ..settings });
        let reason = if is_by_size {
            DeletionReason::TieredRetentionSize
        } else {
            DeletionReason::TieredRetentionTime
        };
        // The next leader applies retention itself, and the replica has reported any storage error.
        let _ = self.delete_before(reason, offsets.leader_epoch, start);
    }

    pub(in crate::partition) fn is_log_start_checkpointed(&self) -> bool {
        let inner = self.inner.lock();
        inner.checkpointed_log_start >= inner.log.log_start_offset()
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
