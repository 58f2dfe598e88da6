//! Compaction of remote segments, by the leader, with the rules of local compaction.
//!
//! A round proceeds in steps of about one segment, so that uploads continue. It replaces segments from the start of the
//! log on: if it ends early, no tombstone or marker has been removed before the records that it applies to.

use crate::error::TierError;
use crate::head::{PartitionHead, RemoteSegment};
use crate::remote_log::RemoteLog;
use crate::store::random;
use crate::upload::{Guard, NewObject, ObjectEnd};
use common::seam;
use common::types::{Offset, Wall};
use config::CompactionConfig;
use futures_util::StreamExt;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use storage::batch::RawBatch;
use storage::index::AbortedTxn;
use storage::log::{BatchCompactor, CompactionError, CompactionRules, OffsetMap};
use storage::sync::Mutex;
use tokio::sync::OwnedSemaphorePermit;

#[derive(Clone, Debug, PartialEq)]
pub struct CompactionPolicy {
    pub limits: CompactionConfig,
    /// The size up to which segments are merged.
    pub segment_bytes: u64,
    /// With retention, only segments from the same period of this length are merged, so that old records still expire.
    pub period_ms: Option<u64>,
}

/// One round. The offsets that it covers must not be uploaded again meanwhile.
pub struct RemoteCompaction {
    log: Arc<RemoteLog>,
    compactor: Arc<Mutex<BatchCompactor>>,
    first_indexed: Offset,
    /// `None` once the index is complete.
    indexed_end: Option<Offset>,
    filtered_end: Offset,
    unlisted_aborts: Vec<AbortedTxn>,
    _permit: OwnedSemaphorePermit,
}

impl CompactionPolicy {
    /// The dirty offsets below `limit`, if a round is due. A forced one ignores the dirty ratio.
    pub fn due(
        &self,
        head: &PartitionHead,
        limit: Offset,
        is_forced: bool,
        now: Wall,
    ) -> Option<Range<Offset>> {
        let (limits, start) = (&self.limits, head.compacted_end.max(head.log_start));
        let age = |segment: &RemoteSegment| now.unix_ms().saturating_sub(segment.newest());
        let (clean, later) =
            head.segments.split_at(head.segments.partition_point(|segment| segment.end <= start));
        let is_ready =
            |segment: &&RemoteSegment| segment.end <= limit && age(segment).max(0) >= limits.min_lag_ms;
        let dirty = &later[..later.iter().take_while(is_ready).count()];
        let [clean_bytes, dirty_bytes] =
            [clean, dirty].map(|part| part.iter().map(|segment| segment.bytes as f64).sum::<f64>());
        // The head lacks the time of the first dirty record, which follows the last clean one.
        let is_overdue = is_forced || clean.last().map_or(i64::MAX, age) > limits.max_lag_ms;
        let is_due =
            is_overdue || dirty_bytes > limits.min_cleanable_dirty_ratio * (clean_bytes + dirty_bytes);
        let end = dirty.last().filter(|_| is_due).map(|last| last.end);
        // Release 0.6.0 left up to five empty batches of each producer, and kafka-go cannot read two in a row.
        let needs_round = !head.has_recent_round && head.compacted_end > head.log_start;
        Some(start..end.or(needs_round.then_some(start))?)
    }

    /// The first segments, which become one.
    fn group<'a>(&self, segments: &'a [RemoteSegment]) -> &'a [RemoteSegment] {
        let period =
            |segment: &RemoteSegment| self.period_ms.map(|ms| segment.newest().unsigned_abs() / ms.max(1));
        let mut bytes = 0;
        let fits = |(nth, segment): &(usize, &RemoteSegment)| {
            bytes += segment.bytes;
            *nth == 0 || (bytes <= self.segment_bytes && period(segment) == period(&segments[0]))
        };
        &segments[..segments.iter().enumerate().take_while(fits).count()]
    }
}

impl RemoteCompaction {
    /// `None` if no round is due. The permit is one of [`RemoteStore::compactions`](crate::RemoteStore::compactions).
    pub async fn begin(
        _permit: OwnedSemaphorePermit,
        log: &Arc<RemoteLog>,
        head: &PartitionHead,
        due_below: impl Fn(Offset) -> Option<Range<Offset>>,
        rules: CompactionRules,
        map_bytes: usize,
    ) -> Result<Option<RemoteCompaction>, TierError> {
        // A restore aborts the transactions whose markers are not uploaded, so their records must not replace others.
        let first_open = log.start_at(head, head.end()).await?.producers.first_open();
        let follows_own_round = *log.compacted_here.lock() == head.compacted_end;
        Ok(due_below(first_open.unwrap_or(Offset::MAX)).map(|dirty| {
            let compactor = BatchCompactor::new(rules, OffsetMap::new(map_bytes, random()), dirty.clone());
            let compactor = Arc::new(Mutex::new(compactor));
            let first_indexed = if follows_own_round { dirty.start } else { head.log_start };
            RemoteCompaction {
                log: log.clone(),
                compactor,
                first_indexed,
                indexed_end: Some(first_indexed),
                filtered_end: 0,
                unlisted_aborts: vec![],
                _permit,
            }
        }))
    }

    pub fn end(&self) -> Offset {
        self.compactor.lock().end()
    }

    pub fn is_done(&self) -> bool {
        self.filtered_end >= self.end()
    }

    /// Indexes or rewrites the next segments. A new segment must be in the head before the next step.
    pub async fn step(
        &mut self,
        head: &PartitionHead,
        policy: &CompactionPolicy,
        guard: Guard<'_>,
    ) -> Result<Option<RemoteSegment>, TierError> {
        if let Some(segment) = self.next_to_index(head) {
            self.indexed_end = Some(segment.end);
            return self.index(segment, guard).await.map(|()| None);
        }
        let group = policy.group(head.within(self.filtered_end..self.end()));
        self.filtered_end = group.last().map_or(Offset::MAX, |last| last.end);
        let Some(first) = group.first() else { return Ok(None) };
        let mut object = NewObject::begin(&self.log, first.id.start, head.leader_epoch).await;
        let end = self.rewrite(group, &mut object, guard).await;
        let segment = object.finish(end).await?;
        if self.is_done() {
            *self.log.compacted_here.lock() = self.end();
        }
        // Records without a timestamp expire by this time.
        let uploaded_at = group.iter().map(|old| old.uploaded_at).fold(0, i64::max);
        Ok(Some(RemoteSegment { uploaded_at, ..segment }))
    }

    /// A footer of release 0.7.0 can lack aborted transactions, so the index also reads on to their markers.
    fn next_to_index<'a>(&mut self, head: &'a PartitionHead) -> Option<&'a RemoteSegment> {
        let mut compactor = self.compactor.lock();
        let end = if compactor.awaits_markers() { Offset::MAX } else { compactor.end() };
        if let Some(next) = head.within(self.indexed_end.take()?..end).first() {
            return Some(next);
        }
        self.unlisted_aborts = compactor.finish_index();
        head.within(self.first_indexed..compactor.end()).first().filter(|_| !self.unlisted_aborts.is_empty())
    }

    /// The aborted transactions that the last step has found to be missing in the footers.
    pub fn take_unlisted_aborts(&mut self) -> Vec<AbortedTxn> {
        std::mem::take(&mut self.unlisted_aborts)
    }

    async fn index(&self, segment: &RemoteSegment, guard: Guard<'_>) -> Result<(), TierError> {
        let footer = self.log.load_footer(segment).await?;
        self.compactor.lock().set_aborted(footer.aborted);
        let mut blocks = self.log.scan(*segment, footer.blocks).await;
        while let Some(block) = blocks.next().await {
            guard()?;
            let block = block?;
            let is_beyond_round = block.last().is_some_and(|last| last.header.base_offset >= self.end());
            self.for_each(block, |compactor, batch| compactor.index(&batch)).await?;
            if is_beyond_round && !self.compactor.lock().awaits_markers() {
                break;
            }
        }
        Ok(())
    }

    async fn rewrite(
        &self,
        group: &[RemoteSegment],
        object: &mut NewObject<'_>,
        guard: Guard<'_>,
    ) -> Result<ObjectEnd, TierError> {
        let (offset, mut aborted, mut producers) = (self.filtered_end, vec![], None);
        for segment in group {
            let footer = self.log.load_footer(segment).await?;
            if segment.end == offset {
                producers = self.log.load_producers(segment, &footer).await?;
            }
            let listed = self.compactor.lock().all_aborted(footer.aborted);
            self.compactor.lock().set_aborted(listed.clone());
            let (mut blocks, mut transactional) =
                (self.log.scan(*segment, footer.blocks).await, BTreeSet::new());
            while let Some(block) = blocks.next().await {
                guard()?;
                let kept =
                    self.for_each(block?, move |compactor, batch| compactor.filter(batch, offset)).await?;
                for batch @ RawBatch { header, .. } in kept.iter().flatten() {
                    // Aborted records remain only beyond the end of the round.
                    if header.attributes.is_transactional()
                        && !header.attributes.is_control()
                        && header.base_offset >= self.end()
                    {
                        transactional.insert((header.producer_id, header.base_offset));
                    }
                    object.encoder.push(batch);
                }
                object.send_full_parts().await?;
            }
            // Once its marker is removed, a listed transaction would hide the producer's later records.
            let has_records = |txn: &AbortedTxn| {
                let next = transactional.range((txn.producer_id, txn.first_offset)..).next();
                next.is_some_and(|batch| *batch < (txn.producer_id, txn.last_offset))
            };
            aborted.extend(listed.into_iter().filter(has_records));
        }
        Ok(ObjectEnd { offset, aborted, producers })
    }

    /// Runs on a thread with a low priority.
    async fn for_each<T: Send + 'static>(
        &self,
        batches: Vec<RawBatch>,
        work: impl Fn(&mut BatchCompactor, RawBatch) -> Result<T, CompactionError> + Send + 'static,
    ) -> Result<Vec<T>, TierError> {
        let compactor = self.compactor.clone();
        let all = move || {
            batches.into_iter().map(|batch| work(&mut compactor.lock(), batch)).collect::<Result<_, _>>()
        };
        let done = seam::background(all).await.map_err(|panic| TierError::Compaction(panic.to_string()))?;
        done.map_err(|error| TierError::Compaction(error.to_string()))
    }
}
