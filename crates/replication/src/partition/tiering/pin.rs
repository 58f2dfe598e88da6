//! Answers the running backup. The same task sweeps, so no object vanishes between a manifest and its pin.

use super::TieringTask;
use tiered::{HeadWriter, TierError};

impl TieringTask {
    pub(super) async fn pin_for_backup(&mut self, mut writer: HeadWriter) -> Result<HeadWriter, TierError> {
        let epoch = writer.head().leader_epoch;
        if !self.replica.is_tiered() {
            // Later backups do not contain this partition.
            return writer.close_pin(&*self.led_log(epoch)?).await;
        }
        let Some((request, goal)) = self.replica.unanswered_pin(epoch) else { return Ok(writer) };
        if self.replica.uploads() && writer.head().end() < goal {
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
        self.replica.answer_pin(request, manifest, self.unused.pinned_bytes());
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
