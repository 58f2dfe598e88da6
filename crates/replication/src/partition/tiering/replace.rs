//! Keeps the remote log from combining two versions of a compacted log.
//!
//! ```text
//!   store    ├── k=1 ──┤                      from an earlier period of tiering, or from another replica
//!   leader   ├─────────────(k=null)──┼─────►  has removed both records
//!                             indivisible end
//! ```
//! Continuing the remote log would bring `k` back. The leader uploads its own version from the start instead, and
//! commits it with one write of the head. Until then readers, backups and the next leader see only the old version.

use super::TieringTask;
use common::types::{LeaderEpoch, Offset};
use std::ops::Range;
use tiered::{HeadWriter, PartitionHead, RemoteSegment, TierError};

/// Uploads that are not in the head yet. A failed step continues after them.
pub(super) struct StagedTail {
    /// The leader epoch, start offset and compaction mark for which they are valid.
    basis: (LeaderEpoch, Offset, i64),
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
        head.upload_start(&(local.start.max(self.replica.indivisible_end())..local.end), is_sealed)
    }

    /// The offsets of a segment, if they can be uploaded again.
    pub(super) fn replaceable(&self, head: &PartitionHead, segment: &RemoteSegment) -> Option<Range<Offset>> {
        let offsets = segment.offsets().start.max(head.log_start)..segment.end;
        let can_upload = self.replica.tiering().uploads()
            && offsets.start >= self.view_for_upload().local_log_start_offset().max(head.compacted_end)
            && offsets.end.max(self.replica.indivisible_end())
                <= self.replica.published_offsets().last_stable;
        can_upload.then_some(offsets)
    }

    /// Replaces a lost object. In a compacted log, the later ones may lack the tombstones for this replica's values.
    pub(super) async fn upload_again(
        &mut self,
        writer: HeadWriter,
        offsets: Range<Offset>,
    ) -> Result<HeadWriter, TierError> {
        if self.replica.compacted_end().is_none() {
            return self.upload(writer, offsets).await;
        }
        if self.replica.published_offsets().last_stable < writer.head().end() {
            return Err(TierError::Local("its last stable offset is behind the uploads".into()));
        }
        let is_indivisible = offsets.start < self.replica.indivisible_end();
        let start = if is_indivisible { writer.head().log_start } else { offsets.start };
        self.replace_from(writer, start).await
    }

    /// Replaces all remote segments from `start` on. Does nothing until the records that this takes are stable.
    pub(super) async fn replace_from(
        &mut self,
        writer: HeadWriter,
        start: Offset,
    ) -> Result<HeadWriter, TierError> {
        let (head, mark) = (writer.head().clone(), self.replica.compaction_mark());
        let end = head.end().max(self.replica.indivisible_end());
        let stable = self.replica.published_offsets().last_stable;
        if stable < end {
            return Ok(writer);
        }
        let (basis, sealed) =
            ((head.leader_epoch, start, mark), self.led_log(head.leader_epoch)?.sealed_segments());
        let resumed = self.staged.take().filter(|staged| staged.basis == basis);
        let mut segments = resumed.map(|staged| staged.segments).unwrap_or_default();
        self.compaction = None;
        let mut next = segments.last().map_or(start, |last| last.end);
        while next < end {
            let until =
                sealed.iter().find(|local| local.end > next).map_or(stable, |local| local.end.min(stable));
            let uploaded = self.upload_object(&head.ending_with(&segments), next..until, mark).await;
            match uploaded {
                Ok(segment) => segments.push(segment),
                Err(error) => {
                    self.staged = Some(StagedTail { basis, segments });
                    return Err(error);
                }
            }
            self.tier.log.failure.record(&Ok(()));
            next = until;
        }
        writer.replace_tail(&segments, &*self.led_log(head.leader_epoch)?).await
    }
}
