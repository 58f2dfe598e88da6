//! Keeps the remote log from combining two versions of a compacted log.
//!
//! ```text
//!   store    ├── k=1 ──┤                      from an earlier period of tiering, or from another replica
//!   leader   ├─────────────(k=null)──┼─────►  has removed both records
//!                             indivisible end
//! ```
//! Continuing the remote log would bring `k` back. The leader uploads its own version from the start instead, and
//! commits it with one write of the head. Until then readers, backups and the next leader see only the old version.

use super::{TieringTask, UploadBasis};
use common::types::{LeaderEpoch, Offset};
use std::ops::Range;
use std::time::Duration;
use tiered::{HeadWriter, PartitionHead, RemoteSegment, TierError, UploadedVersion, upload_remainder};

/// Each attempt to erase a corrupt object downloads it up to its damage.
const DAMAGE_BACKOFF: Duration = Duration::from_hours(1);

/// Uploads that are not in the head yet. A failed step continues after them.
pub(super) struct StagedTail {
    /// The leader epoch, start offset and compaction mark for which they are valid.
    basis: (LeaderEpoch, Offset, i64),
    /// From before the first of them.
    version: UploadedVersion,
    segments: Vec<RemoteSegment>,
}

impl TieringTask {
    pub(super) fn can_extend(&self, head: &PartitionHead) -> bool {
        self.replica.tiering().uploads() && head.end() >= self.replica.indivisible_end()
    }

    /// See [`PartitionHead::upload_start`].
    pub(super) fn upload_start(
        &self,
        head: &PartitionHead,
        local: &Range<Offset>,
        is_sealed: bool,
    ) -> Offset {
        // The part in which the log starts is not merged: a restore may have to join its backup to a whole batch.
        let log_start = self.view_for_upload().log_start_offset;
        let first = if log_start > 0 { log_start + 1 } else { 0 };
        head.upload_start(&(local.start.max(first).max(self.replica.indivisible_end())..local.end), is_sealed)
    }

    /// Replaces the first object by its remainder, if it has records that were deleted long ago. The first backup after
    /// an erasure must pin no deleted records at all.
    pub(super) async fn erase_deleted(
        &mut self,
        mut writer: HeadWriter,
        is_pinning: bool,
    ) -> Result<HeadWriter, TierError> {
        let (head, epoch) = (writer.head(), writer.head().leader_epoch);
        let local = self.led_log(epoch)?;
        let start = local.log_start_offset.max(head.log_start);
        let Some(&first) =
            head.within(start..Offset::MAX).first().filter(|first| first.offsets().start < start)
        else {
            return Ok(writer);
        };
        let follows_erasure =
            || self.tier.log.last_erased_backup().is_some_and(|it| !head.has_manifest_after(it));
        let is_due =
            first.offsets().start < self.replica.overdue_deletions_end() || (is_pinning && follows_erasure());
        if !is_due
            || self.unerasable.is_some_and(|(known, until)| known == first && self.clock.mono() < until)
        {
            return Ok(writer);
        }
        if head.log_start < start {
            writer = writer.update(None, &local).await?;
        }
        match upload_remainder(&self.tier.log, first, start, epoch, &|| self.may_write(epoch)).await {
            Err(error) if error.is_lost_object() => {
                tracing::warn!(partition = %self.replica.name(), %error, "deleted records stay in a damaged object");
                self.unerasable = Some((first, self.clock.mono().plus(DAMAGE_BACKOFF)));
                Ok(writer)
            }
            remainder => writer.replace_first(remainder?, &*self.led_log(epoch)?).await,
        }
    }

    /// The offsets of a segment, if they can be uploaded again. `None` if an earlier upload has replaced it.
    pub(super) fn replaceable(&self, head: &PartitionHead, segment: &RemoteSegment) -> Option<Range<Offset>> {
        let offsets = segment.offsets().start.max(head.log_start)..segment.end;
        let can_upload = self.replica.tiering().uploads()
            && head.within(offsets.clone()).first() == Some(segment)
            && offsets.start >= self.view_for_upload().local_log_start_offset().max(head.compacted_end)
            && offsets.end.max(self.replica.indivisible_end()) <= self.upload_limit(head);
        can_upload.then_some(offsets)
    }

    /// Replaces an object. In a compacted log, the later ones may lack the tombstones for this replica's values.
    pub(super) async fn upload_again(
        &mut self,
        writer: HeadWriter,
        offsets: Range<Offset>,
    ) -> Result<HeadWriter, TierError> {
        if self.replica.compacted_end().is_none() {
            return self.upload(writer, offsets).await;
        }
        if self.upload_limit(writer.head()) < writer.head().end() {
            return Err(TierError::Local("some uploaded records are not stable yet".into()));
        }
        let is_indivisible = offsets.start < self.replica.indivisible_end();
        let start = if is_indivisible { writer.head().log_start } else { offsets.start };
        self.replace_from(writer, start).await
    }

    /// Whether the head is the copy of a compacted log that may have been cut. Release 0.6.0 does not record that.
    pub(super) fn may_lack_keys(&self, head: &PartitionHead) -> bool {
        self.replica.compacted_end().is_some()
            && head.cleaner_progress().is_none()
            && !head.segments.is_empty()
    }

    /// Turns the copy of an untiered log into the remote tier, once its open transactions have ended. Each segment
    /// stays in the head until its replacement is uploaded.
    pub(super) async fn adopt_copy(&mut self, mut writer: HeadWriter) -> Result<HeadWriter, TierError> {
        let head = writer.head().clone();
        let local = self.led_log(head.leader_epoch)?;
        let is_on_disk = local.local_log_start_offset() <= local.log_start_offset.max(head.log_start);
        let (is_renewed, unstable) = (is_on_disk && self.may_lack_keys(&head), head.unstable_segments());
        if (is_renewed || !unstable.is_empty()) && !self.can_replace(&head) {
            return Ok(writer);
        }
        if is_renewed {
            writer = self.replace_from(writer, head.log_start).await?;
        }
        for segment in unstable {
            if let Some(offsets) = self.replaceable(writer.head(), &segment) {
                writer = self.upload_again(writer, offsets).await?;
                self.tier.log.failure.record(&Ok(()));
            }
        }
        if !writer.head().unstable_segments().is_empty() {
            return Ok(writer);
        }
        self.staged = None;
        writer.end_copy(&*self.led_log(head.leader_epoch)?).await
    }

    /// The offset that a new version of the remote log must reach.
    fn replacement_end(&self, head: &PartitionHead) -> Offset {
        head.end().max(self.replica.indivisible_end())
    }

    pub(super) fn can_replace(&self, head: &PartitionHead) -> bool {
        self.replacement_end(head) <= self.upload_limit(head)
    }

    /// Replaces all remote segments from `start` on. Does nothing until the upload limit allows that.
    pub(super) async fn replace_from(
        &mut self,
        mut writer: HeadWriter,
        start: Offset,
    ) -> Result<HeadWriter, TierError> {
        let head = writer.head().clone();
        let UploadBasis { mark, limit, version } = self.basis(&head);
        let end = self.replacement_end(&head);
        if limit < end {
            return Ok(writer);
        }
        let (basis, sealed) =
            ((head.leader_epoch, start, mark), self.led_log(head.leader_epoch)?.sealed_segments());
        let resumed = self.staged.take().filter(|staged| staged.basis == basis);
        let (version, mut segments) =
            resumed.map_or((version, vec![]), |staged| (staged.version, staged.segments));
        self.compaction = None;
        let mut next = segments.last().map_or(start, |last| last.end);
        while next < end {
            let until =
                sealed.iter().find(|local| local.end > next).map_or(limit, |local| local.end.min(limit));
            let uploaded = self.upload_object(&head.ending_with(&segments), next..until, mark).await;
            match uploaded {
                Ok(segment) => segments.push(segment),
                Err(error) => {
                    self.staged = Some(StagedTail { basis, version, segments });
                    return Err(error);
                }
            }
            self.tier.log.failure.record(&Ok(()));
            next = until;
        }
        let local = self.led_log(head.leader_epoch)?;
        writer.describe_uploads(&segments, version, &local);
        writer.replace_tail(&segments, &local).await
    }
}
