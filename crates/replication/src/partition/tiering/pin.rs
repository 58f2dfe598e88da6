//! Answers the running backup. The same task sweeps, so no object vanishes between a manifest and its pin.

use super::TieringTask;
use crate::partition::deletion::DeletionReason;
use tiered::{HeadWriter, PinnedLog, TierError};

impl TieringTask {
    pub(super) async fn pin_for_backup(&mut self, mut writer: HeadWriter) -> Result<HeadWriter, TierError> {
        let epoch = writer.head().leader_epoch;
        if !self.replica.tiering().is_tiered() {
            // Later backups do not contain this partition.
            return writer.close_pin(&*self.led_log(epoch)?).await;
        }
        let unanswered = self.replica.tiering().backup().and_then(|backup| backup.unanswered_pin(epoch));
        let Some((request, goal)) = unanswered else { return Ok(writer) };
        if self.replica.tiering().uploads() && writer.head().end() < goal {
            return Ok(writer);
        }
        if request.repairs {
            writer = self.replace_lost(writer).await?;
        }
        let local = self.led_log(epoch)?;
        if local.log_start_offset > writer.head().log_start {
            // A restore must not bring back the records that were deleted before the backup.
            writer = writer.update(None, &local).await?;
        }
        let (writer, manifest) = writer.pin(request.number, &local).await?;
        let starts_by_retention = matches!(
            self.replica.start_reason(self.replica.published_offsets().log_start),
            Some(DeletionReason::TieredRetentionTime | DeletionReason::TieredRetentionSize)
        );
        let pinned =
            PinnedLog { manifest, backup_only_bytes: self.unused.pinned_bytes(), starts_by_retention };
        self.replica.tiering().backup().inspect(|backup| backup.answer_pin(request, pinned));
        Ok(writer)
    }

    /// Uploads the lost objects whose records are on disk. The backup reports the others.
    async fn replace_lost(&mut self, mut writer: HeadWriter) -> Result<HeadWriter, TierError> {
        let local = self.led_log(writer.head().leader_epoch)?;
        writer = writer.rewrite(&local).await?;
        let lost = self.tier.log.lost_segments(writer.head()).await?;
        for segment in lost {
            // The upload of an earlier one may have replaced it.
            let is_current = writer.head().segments.contains(&segment);
            let offsets = self.replaceable(writer.head(), &segment);
            if let Some(offsets) = offsets.filter(|_| is_current) {
                writer = self.upload_again(writer, offsets).await?;
                tracing::warn!(partition = %self.replica.name(), object = %segment.name(), "uploaded a lost segment again");
            }
        }
        Ok(writer)
    }
}
