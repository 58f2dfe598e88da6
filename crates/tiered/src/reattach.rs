//! Closes the gap between the remote log and the disk of a new leader.
//!
//! A replica removes uploaded records from its disk, an unclean leader detaches them, and then that replica is elected.
//! Its epoch history tells which of the detached records are its own.

use crate::error::TierError;
use crate::head::{PartitionHead, RemoteSegment};
use crate::remote_log::RemoteLog;
use crate::upload::{NewObject, ObjectEnd};
use common::seam;
use common::types::Offset;
use futures_util::TryStreamExt;
use std::ops::Range;
use storage::batch::RawBatch;
use storage::log::{LogReader, LogView};

impl RemoteLog {
    /// Extends `head` towards the local log, until no object has the next record.
    pub(crate) async fn reattach(&self, head: &mut PartitionHead, local: &LogView) -> Result<(), TierError> {
        while head.end() < local.local_log_start_offset()
            && let Some(segment) = self.find_own(head, head.end(), local).await?
        {
            head.attach(segment);
        }
        Ok(())
    }

    /// Adds an empty segment for the offsets from the end of `head` up to the next record that still exists, and
    /// returns them. Raising the log start offset instead would delete the earlier records too.
    pub(crate) async fn skip_lost(
        &self,
        head: &mut PartitionHead,
        local: &LogView,
        reader: LogReader,
    ) -> Result<Range<Offset>, TierError> {
        let (start, mut end) = (head.end(), local.local_log_start_offset());
        for offset in head.detached.iter().map(|segment| segment.id.start).collect::<Vec<_>>() {
            if start < offset && offset < end && self.find_own(head, offset, local).await?.is_some() {
                end = offset;
            }
        }
        self.store.check_writable()?;
        let producers = seam::run_blocking(move || reader.producers_at(end)).await;
        let object = NewObject::begin(self, start, head.leader_epoch).await;
        let empty = object.finish(Ok(ObjectEnd { offset: end, aborted: vec![], producers })).await?;
        // It must not delay the expiry of later segments.
        head.attach(RemoteSegment { uploaded_at: 0, ..empty });
        Ok(start..end)
    }

    /// A segment that continues the leader's log at `offset`.
    async fn find_own(
        &self,
        head: &PartitionHead,
        offset: Offset,
        local: &LogView,
    ) -> Result<Option<RemoteSegment>, TierError> {
        let (all, mut lost_generation) = (head.attachable(&self.store.takeovers()), None);
        for &(generation, segment) in &all {
            if Some(generation) < lost_generation || !(segment.id.start..=segment.end).contains(&offset) {
                continue;
            }
            match self.own_end(segment, offset, local).await {
                Ok(end) if end > offset => {
                    let later = all.iter().take_while(|(other, _)| *other > generation);
                    let starts = later.map(|(_, other)| other.id.start).filter(|start| *start > offset);
                    return Ok(Some(RemoteSegment { end: starts.fold(end, Offset::min), ..segment }));
                }
                // The object may yet be restored, so this is no proof of a loss.
                Err(error) if error.is_lost_object() => lost_generation = Some(generation),
                other => _ = other?,
            }
        }
        lost_generation.map_or(Ok(None), |_| Err(TierError::Gap(head.end()..local.local_log_start_offset())))
    }

    /// The offset, between `from` and the local log, up to which the object has the leader's records. They are a prefix
    /// of it (KIP-279), so a binary search needs only a few blocks.
    async fn own_end(
        &self,
        segment: RemoteSegment,
        from: Offset,
        local: &LogView,
    ) -> Result<Offset, TierError> {
        let all = self.load_footer(&segment).await?.blocks;
        let whole = RemoteSegment { end: Offset::MAX, ..segment };
        let is_own = |RawBatch { header, .. }: &&RawBatch| {
            local.epochs.epoch_at(header.last_offset()) == Some(header.partition_leader_epoch)
        };
        let (mut blocks, mut end) = (&all[all.partition_point(|block| block.end <= from)..], from);
        while let (before, [middle, after @ ..]) = blocks.split_at(blocks.len() / 2) {
            let batches = self.scan(whole, vec![*middle]).await.try_concat().await?;
            (blocks, end) = match batches.iter().rfind(is_own) {
                Some(last) => (after, end.max(last.header.next_offset())),
                None => (before, end),
            };
        }
        // Compaction may have removed the last batches.
        if end > from && all.last().is_some_and(|last| last.end == end) {
            end = end.max(segment.end);
        }
        Ok(end.min(local.local_log_start_offset()))
    }
}
