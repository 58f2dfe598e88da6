//! Answers the running backup. The same task sweeps, so no object vanishes between a manifest and its pin.
//!
//! An untiered log is uploaded only for backups, and its own cleaner keeps running. Its copy is appended to, so it
//! mixes versions of the log. That yields the right value of each key if the copy has every tombstone that was purged
//! since, and reaches past every record that has made the cleaner remove another. A new leader therefore begins it
//! again if it is cut or unfinished.
//!
//! The copy reaches the high watermark, so no backup waits for an application. A restore aborts its open transactions.

use super::{TieringTask, UploadBasis};
use crate::partition::deletion::DeletionReason;
use crate::partition::replica::{BackupCopy, PinRequest};
use common::types::{LeaderEpoch, Offset};
use storage::log::LogView;
use tiered::{HeadWriter, PartitionHead, PinnedLog, RemoteSegment, TierError};

/// The copy of a compacted log is replaced above this multiple of the log's size. A replacement then uploads fewer
/// bytes than the cleaner has removed since the last one.
const MAX_GROWTH: u64 = 2;

impl TieringTask {
    /// The request of the running backup, and the offset that its manifest must reach.
    fn unanswered_pin(&self, epoch: LeaderEpoch) -> Option<(PinRequest, Offset)> {
        let tiering = self.replica.tiering();
        tiering.backup().filter(|_| tiering.backup_copy() == BackupCopy::Maintained)?.unanswered_pin(epoch)
    }

    /// For a tiered log, whose sealed segments are uploaded.
    pub(super) async fn serve_backup(
        &mut self,
        mut writer: HeadWriter,
        local: &LogView,
    ) -> Result<HeadWriter, TierError> {
        let epoch = writer.head().leader_epoch;
        let unanswered = self.unanswered_pin(epoch);
        writer = self.erase_deleted(writer, unanswered.is_some()).await?;
        if self.replica.tiering().backup_copy() != BackupCopy::Maintained {
            // Later backups do not contain this partition.
            return writer.close_pin(&*self.led_log(epoch)?).await;
        }
        if unanswered.is_some_and(|(request, _)| request.repairs) {
            writer = self.replace_lost(writer).await?;
        }
        let added = self.upload_unsealed(writer.head(), local).await?;
        let end = added.map_or(writer.head().end(), |added| added.end);
        let is_ready = |goal| end >= goal && !self.awaits_compaction(writer.head());
        match unanswered.filter(|(_, goal)| is_ready(*goal) || !self.replica.tiering().uploads()) {
            Some((request, _)) => self.answer_pin(writer, added, request).await,
            None if added.is_some() => writer.update(added, &*self.led_log(epoch)?).await,
            None => Ok(writer),
        }
    }

    /// Uploads the stable part of the segment that is still active, or contains an open transaction.
    async fn upload_unsealed(
        &mut self,
        head: &PartitionHead,
        local: &LogView,
    ) -> Result<Option<RemoteSegment>, TierError> {
        let (uploaded, wanted) = (head.end(), self.tier.backup_end());
        let sealed = local.sealed_segments().into_iter().find(|segment| segment.end > uploaded);
        let mut stable = sealed.unwrap_or(local.active_base_offset()..local.log_end_offset);
        stable.end = stable.end.min(self.replica.published_offsets().last_stable);
        if uploaded >= wanted.min(stable.end) || !self.can_extend(head) {
            return Ok(None);
        }
        let start = self.upload_start(head, &stable, false);
        self.compaction.take_if(|round| start < round.end());
        self.upload_object(head, start..stable.end, self.replica.compaction_mark()).await.map(Some)
    }

    async fn answer_pin(
        &self,
        writer: HeadWriter,
        added: Option<RemoteSegment>,
        request: PinRequest,
    ) -> Result<HeadWriter, TierError> {
        use DeletionReason::{RetentionSize, RetentionTime, TieredRetentionSize, TieredRetentionTime};
        let (writer, manifest) =
            writer.update_and_pin(added, request.number, &*self.led_log(request.epoch)?).await?;
        let starts_by_retention = matches!(
            self.replica.start_reason(self.replica.published_offsets().log_start),
            Some(RetentionTime | RetentionSize | TieredRetentionTime | TieredRetentionSize)
        );
        let (backup_only_bytes, replacing_end) =
            (self.unused.pinned_bytes(), Some(writer.head().replacing_end()));
        let pinned = PinnedLog { manifest, backup_only_bytes, starts_by_retention, replacing_end };
        self.replica.tiering().backup().inspect(|backup| backup.answer_pin(request, pinned));
        Ok(writer)
    }

    /// Uploads the lost objects whose records are on disk. The backup reports the others.
    async fn replace_lost(&mut self, mut writer: HeadWriter) -> Result<HeadWriter, TierError> {
        let local = self.led_log(writer.head().leader_epoch)?;
        writer = writer.rewrite(&local).await?;
        let lost = self.tier.log.lost_segments(writer.head()).await?;
        for segment in lost {
            if let Some(offsets) = self.replaceable(writer.head(), &segment) {
                writer = self.upload_again(writer, offsets).await?;
                tracing::warn!(partition = %self.replica.name(), object = %segment.name(), "uploaded a lost segment again");
            }
        }
        Ok(writer)
    }

    /// Changes nothing about the local log, whatever the store has.
    pub(super) async fn lead_untiered(
        &mut self,
        writer: Option<HeadWriter>,
        epoch: LeaderEpoch,
    ) -> Result<(), TierError> {
        let (unanswered, log) = (self.unanswered_pin(epoch), self.tier.log.clone());
        let writer = match writer {
            Some(writer) => writer,
            None if unanswered.is_none() && self.headless_in == Some(epoch) => return Ok(()),
            None => {
                log.store.check_writable()?;
                let stored = log.load_or_discard_head().await?;
                self.headless_in = (stored.is_none() && unanswered.is_none()).then_some(epoch);
                if self.headless_in.is_some() {
                    return Ok(());
                }
                HeadWriter::claim(&log, stored, epoch, &*self.led_log(epoch)?).await?
            }
        };
        let is_wanted = self.replica.tiering().backup_copy() != BackupCopy::Discarded;
        let mut writer = writer.follow_disk(&*self.led_log(epoch)?, is_wanted).await?;
        writer = self.erase_deleted(writer, unanswered.is_some()).await?;
        if let Some((request, goal)) = unanswered {
            let mark = self.replica.compaction_mark();
            writer = match self.copy_and_pin(writer, request, goal).await {
                Err(TierError::Local(_)) if self.replica.compaction_mark() != mark => {
                    // The backup asks again.
                    self.replica.tiering().backup().inspect(|backup| backup.hold_cleaner());
                    return Ok(());
                }
                outcome => outcome?,
            };
        }
        self.sweep(writer).await
    }

    async fn copy_and_pin(
        &mut self,
        mut writer: HeadWriter,
        request: PinRequest,
        goal: Offset,
    ) -> Result<HeadWriter, TierError> {
        if self.awaits_compaction(writer.head()) {
            return Ok(writer);
        }
        if request.repairs {
            writer = self.replace_lost(writer).await?;
        }
        if self.needs_new_copy(writer.head(), request.number) {
            if !self.can_replace(writer.head()) {
                return Ok(writer);
            }
            let start = writer.head().log_start.max(self.led_log(request.epoch)?.log_start_offset);
            writer = self.replace_from(writer, start).await?;
        }
        let UploadBasis { mark, limit, version } = self.basis(writer.head());
        let (local, mut added) = (self.led_log(request.epoch)?, None);
        let active = local.active_base_offset()..local.log_end_offset;
        // Each upload can replace earlier parts of its segment, but none that the cleaner has changed.
        let uncompacted = version.cleaner.map_or(0, |cleaner| cleaner.compacted_end);
        for (segment, is_sealed) in
            local.sealed_segments().into_iter().map(|it| (it, true)).chain([(active, false)])
        {
            let (end, is_whole) = (segment.end.min(limit), is_sealed && segment.end <= limit);
            let uploaded = added.map_or(writer.head().end(), |added: RemoteSegment| added.end);
            if uploaded.max(local.log_start_offset) >= end || !(is_whole || limit >= goal) {
                continue;
            }
            if added.is_some() {
                writer = writer.update(added.take(), &*self.led_log(request.epoch)?).await?;
                self.tier.log.failure.record(&Ok(()));
            }
            if !self.can_extend(writer.head()) {
                return Ok(writer);
            }
            if writer.head().end() < end {
                let start =
                    self.upload_start(writer.head(), &(segment.start.max(uncompacted)..end), is_whole);
                added = Some(
                    self.upload_object(writer.head(), start.max(local.log_start_offset)..end, mark).await?,
                );
                writer.describe_uploads(added.as_slice(), version, &local);
            }
        }
        match added {
            _ if limit >= goal => self.answer_pin(writer, added, request).await,
            Some(_) => writer.update(added, &*self.led_log(request.epoch)?).await,
            None => Ok(writer),
        }
    }

    /// Whether a manifest would bring erased values back into the backups.
    fn awaits_compaction(&self, head: &PartitionHead) -> bool {
        let compacted_end = match self.replica.compacted_end() {
            None => return false,
            Some(_) if self.replica.tiering().stays_on_disk() => return false,
            Some(_) if self.replica.tiering().is_tiered() => head.compacted_end,
            Some(local) => local,
        };
        self.table.cleaner_config().borrow().enabled
            && self
                .replica
                .tiering()
                .backup()
                .is_some_and(|backup| backup.awaits_compaction(head, compacted_end))
    }

    /// Whether the copy of a compacted log may lack keys or a purged tombstone, has grown too large, or has replaced
    /// values that must leave the store: after an erasure, or for `max.compaction.lag.ms`.
    fn needs_new_copy(&self, head: &PartitionHead, number: u64) -> bool {
        let Some(compacted_end) = self.replica.compacted_end() else { return false };
        let stored: u64 = head.segments.iter().map(|segment| segment.bytes).sum();
        let erased = self.tier.log.last_erased_backup().filter(|through| *through < number);
        // The copy is replaced only once no backup precedes it, which is once per backup retention.
        let is_overdue = self.replica.tiering().limits_compaction_lag()
            && head.cleaner_progress().is_some_and(|copied| copied.compacted_end < compacted_end)
            && head.has_upload_until(self.tier.log.earliest_backup().unwrap_or(number) as i64);
        self.may_lack_keys(head)
            || is_overdue
            || head.end() < self.replica.indivisible_end()
            || stored > MAX_GROWTH * self.replica.reader().view().size()
            || erased.is_some_and(|through| head.has_upload_until(through as i64))
    }
}
