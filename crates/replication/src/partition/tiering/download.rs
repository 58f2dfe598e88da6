//! Completes a log that has to stay on disk: after a restore, after damage, or if release 0.4.0 has removed segments.

use super::TieringTask;
use common::seam;
use common::types::Offset;
use futures_util::TryStreamExt;
use std::ops::Range;
use std::sync::Arc;
use storage::batch::RawBatch;
use storage::log::SegmentRewrite;
use storage::sync::Mutex;
use tiered::{RemoteSegment, TierError};

impl TieringTask {
    /// Only reads from the store, in any role.
    pub(super) async fn download_missing(&self) -> Result<(), TierError> {
        let local = self.replica.reader().view();
        let missing = local.log_start_offset..local.local_log_start_offset();
        if missing.is_empty() || !self.replica.tiering().stays_on_disk() {
            return Ok(());
        }
        let (head, _) = self.tier.log.load_head().await?.unwrap_or_default();
        if head.log_start > missing.start {
            // This replica has yet to learn of a deletion.
            return Ok(());
        }
        let matching_end = self.tier.log.matching_end(&head, &local);
        if matching_end < missing.end {
            return Err(TierError::Gap(matching_end..missing.end));
        }
        let segments = head.within(missing.clone());
        self.replica
            .check_space_for_copy(segments.iter().map(|segment| segment.bytes).sum())
            .map_err(disk_error)?;
        let (replica, files) =
            (self.replica.clone(), Arc::new(Mutex::new(self.replica.begin_download(local))));
        let written = self.write_batches(segments, &missing, &files).await;
        let install = move || {
            let mut files = files.lock();
            let installed = written.and_then(|()| replica.install_download(&mut files).map_err(disk_error));
            files.discard();
            installed
        };
        if !seam::run_blocking(install).await? {
            return Err(disk_error("its start has changed during a download"));
        }
        tracing::info!(partition = %self.replica.name(), end = missing.end, "downloaded the remote records to the disk");
        Ok(())
    }

    async fn write_batches(
        &self,
        segments: &[RemoteSegment],
        offsets: &Range<Offset>,
        files: &Arc<Mutex<SegmentRewrite>>,
    ) -> Result<(), TierError> {
        for segment in segments {
            let mut blocks = self.tier.log.download(*segment).await?;
            while let Some(mut batches) = blocks.try_next().await? {
                batches.retain(|RawBatch { header, .. }| {
                    header.next_offset() > offsets.start && header.base_offset < offsets.end
                });
                let files = files.clone();
                let write = move || batches.iter().try_for_each(|batch| files.lock().push(batch));
                seam::run_blocking(write).await.map_err(disk_error)?;
            }
        }
        Ok(())
    }
}

fn disk_error(cause: impl ToString) -> TierError {
    TierError::Local(cause.to_string())
}
