//! Reads the decided batches of one partition of the source, for comparisons.

use super::{MirrorError, MirrorResult, source_error};
use client::{BatchTransaction, ClusterClient, NamedPartition, OffsetAt};
use common::types::{ErrorCode, Offset};
use std::ops::Range;
use storage::batch::BatchCursor;

/// Compaction leaves most gaps among the oldest records.
const MAX_READS_FOR_GAP: usize = 4;

pub(super) struct SourceLog<'a> {
    pub source: &'a mut ClusterClient,
    pub leader: i32,
    pub place: NamedPartition,
}

impl SourceLog<'_> {
    /// From the log start offset to the last stable offset.
    pub(crate) async fn stable_offsets(&mut self) -> MirrorResult<Range<Offset>> {
        Ok(self.offset(OffsetAt::Start).await?..self.offset(OffsetAt::StableEnd).await?)
    }

    async fn offset(&mut self, at: OffsetAt) -> MirrorResult<Offset> {
        let mut found = self.source.each_offset(&[(self.place.clone(), self.leader)], at).await?;
        let found = found.remove(&self.place).unwrap_or(Err(ErrorCode::UnknownTopicOrPartition));
        found.map_err(|code| source_error(code, "Describe"))
    }

    /// Whether its first records show that the source has compacted the log, whatever its settings say now.
    pub async fn has_gap(&mut self) -> MirrorResult<bool> {
        let mut offsets = self.stable_offsets().await?;
        for _ in 0..MAX_READS_FOR_GAP {
            if offsets.is_empty() {
                break;
            }
            for entry in self.read(offsets.start).await?.0 {
                let header = *entry?.header();
                if header.base_offset > offsets.start || header.count <= header.last_offset_delta {
                    return Ok(true);
                }
                offsets.start = header.next_offset();
            }
        }
        Ok(false)
    }

    /// Returns at least one batch, and the bytes of all. `from` must be below the last stable offset.
    pub async fn read(&mut self, from: Offset) -> MirrorResult<(BatchCursor, usize)> {
        let (mut batches, mut aborted, mut bytes) = (vec![], vec![], 0);
        for (batch, outcome) in self.source.fetch_marked(self.leader, &self.place, from).await? {
            aborted.extend((outcome == Some(BatchTransaction::Aborted)).then_some(batch.header.base_offset));
            bytes += batch.bytes.len();
            batches.push(batch);
        }
        if batches.is_empty() {
            return Err(MirrorError::NoRecords(from));
        }
        Ok((BatchCursor::over(batches, from).with_aborted(aborted), bytes))
    }
}
