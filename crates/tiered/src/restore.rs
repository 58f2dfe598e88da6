//! Copies the remote log of a partition to a new topic, or reads it for one. The source is only read.

use crate::cut::LogCut;
use crate::error::TierError;
use crate::head::{HeadExtension, PartitionHead, RemoteSegment};
use crate::object::{BLOCK_BYTES, Block, ObjectId};
use crate::remote_log::RemoteLog;
use crate::store::restore_window;
use crate::upload::{NewObject, ObjectEnd};
use aws_lc_rs::digest::{SHA256, digest};
use common::seam;
use common::seam::bucket::PutCondition;
use common::types::{LeaderEpoch, Offset};
use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use storage::batch::{EndTxn, Outcome, RawBatch};
use storage::index::AbortedTxn;
use storage::producers::Producers;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

const PARALLEL_COPIES: usize = 4;
/// A log that is backed up often has many segments of one block each.
const PARALLEL_FOOTERS: usize = 8;

/// The next part of a restored log.
pub enum RestoredPart {
    /// The batches of a block, and their share of the restore's memory.
    Batches(Vec<RawBatch>, Option<OwnedSemaphorePermit>),
    /// The records up to this offset are lost.
    Lost(Offset),
}

pub struct PartitionRestore {
    source: Arc<RemoteLog>,
    pub head: Arc<PartitionHead>,
    /// The transactions without a marker in the source. The copy ends with an abort marker for each.
    pub aborted: Vec<AbortedTxn>,
    markers: Vec<RawBatch>,
    /// The segments that are empty in the copy.
    pub(crate) lost: BTreeSet<ObjectId>,
    /// The latest activity of a producer that has ended a transaction, in milliseconds since the epoch.
    pub last_transaction: Option<i64>,
}

impl PartitionRestore {
    /// The copy lacks the `lost` segments: it is shorter, or has a gap in its offsets.
    pub async fn plan(
        source: Arc<RemoteLog>,
        head: &PartitionHead,
        lost: &[RemoteSegment],
    ) -> Result<PartitionRestore, TierError> {
        let (mut head, lost) = (head.clone(), BTreeSet::from_iter(lost.iter().map(|segment| segment.id)));
        let mut intact = head.segments.clone();
        intact.retain(|segment| !lost.contains(&segment.id));
        head.raise_start(intact.first().map_or(Offset::MAX, |first| first.id.start));
        if let Some(last) = intact.last() {
            head.detach_from(last.end, head.log_start);
        }
        let mut readable = head.clone();
        readable.segments = intact;
        let producers = source.start_at(&readable, head.end()).await?.producers;
        let ended = producers.iter().filter(|(_, state)| state.coordinator_epoch.known().is_some());
        let last_transaction = ended.map(|(_, state)| state.last_timestamp).max();
        let cut = LogCut::at(head.end(), &producers);
        Ok(PartitionRestore { lost, last_transaction, ..PartitionRestore::of_cut(source, head, &cut)? })
    }

    /// For intact segments that have no transactional batch after the cut. Sends no request.
    pub fn of_cut(
        source: Arc<RemoteLog>,
        head: PartitionHead,
        cut: &LogCut,
    ) -> Result<PartitionRestore, TierError> {
        let (mut aborted, mut markers) = (vec![], vec![]);
        // A log without records has nothing to abort.
        let open = if head.segments.is_empty() { &[][..] } else { &cut.open };
        for ((nth, txn), offset) in open.iter().enumerate().zip(head.end()..) {
            let abort = EndTxn { outcome: Outcome::Abort, coordinator_epoch: LeaderEpoch(0) };
            let marker = abort.batch(txn.producer_id, txn.epoch, txn.last_timestamp);
            let mut marker = marker.map_err(|error| TierError::Local(error.to_string()))?;
            marker.assign(offset, head.epochs().epoch_at(offset).unwrap_or(head.leader_epoch));
            markers.push(RawBatch { header: marker.header, bytes: marker.to_bytes() });
            aborted.push(AbortedTxn {
                producer_id: txn.producer_id,
                first_offset: txn.first_offset,
                last_offset: offset,
                last_stable_offset: open[nth + 1..]
                    .iter()
                    .map(|it| it.first_offset)
                    .fold(offset + 1, Offset::min),
            });
        }
        let (head, lost) = (Arc::new(head), BTreeSet::new());
        Ok(PartitionRestore { source, head, aborted, markers, lost, last_transaction: None })
    }

    /// The offsets of the copy.
    pub fn offsets(&self) -> Range<Offset> {
        self.head.log_start..self.head.end() + self.markers.len() as Offset
    }

    pub fn bytes(&self) -> u64 {
        self.head.segments.iter().map(|segment| segment.bytes).sum()
    }

    /// The times from which the first and the last segment expire, in milliseconds since the epoch.
    pub fn times(&self) -> Option<(i64, i64)> {
        Some((self.head.segments.first()?.newest(), self.head.segments.last()?.newest()))
    }

    /// The log from the block with this offset on, without the markers. Each block is verified. The partitions of a
    /// restore share its window of requests, which also bounds the memory.
    pub fn download_from(&self, offset: Offset) -> BoxStream<'_, Result<RestoredPart, TierError>> {
        let segments = stream::iter(self.head.within(offset..Offset::MAX).to_vec());
        let blocks = segments.map(move |segment| self.blocks_of(segment, offset)).buffered(PARALLEL_FOOTERS);
        let blocks = blocks.map_ok(|blocks| stream::iter(blocks).map(Ok)).try_flatten();
        let store = &self.source.store;
        let window = restore_window(&store.settings);
        // Blocks get their memory in the order of the log, so a later one never starves an earlier one.
        let admitted = blocks.and_then(move |(segment, block)| async move {
            let permits = block.map_or(0, |it| it.section.len as usize).div_ceil(BLOCK_BYTES).min(window);
            let memory = store.restored_blocks.clone().acquire_many_owned(permits as u32).await.ok();
            let source = self.source.clone();
            Ok(in_own_task(async move {
                let Some(block) = block else { return Ok(RestoredPart::Lost(segment.end)) };
                Ok(RestoredPart::Batches(source.load_block(segment, block).await?, memory))
            }))
        });
        admitted.try_buffered(window).boxed()
    }

    /// A lost segment has the single block `None`.
    async fn blocks_of(
        &self,
        segment: RemoteSegment,
        from: Offset,
    ) -> Result<Vec<(RemoteSegment, Option<Block>)>, TierError> {
        if self.lost.contains(&segment.id) {
            return Ok(vec![(segment, None)]);
        }
        let source = self.source.clone();
        let blocks = in_own_task(async move { source.load_footer(&segment).await }).await?.blocks;
        Ok(blocks.into_iter().filter(|block| block.end > from).map(|block| (segment, Some(block))).collect())
    }

    /// The abort markers that follow the last segment.
    pub fn markers(&self) -> &[RawBatch] {
        &self.markers
    }

    /// Whether a tiered log can serve copies of its objects. Otherwise only a restore to the disks finds all aborted
    /// transactions.
    pub fn can_be_copied(&self) -> bool {
        self.head.unstable_segments().is_empty()
    }

    /// Copies the segments that `target` lacks, and returns its future head. `on_copied` receives the size of each
    /// segment, even if an earlier run has copied it.
    pub async fn copy_to(
        &self,
        target: &RemoteLog,
        on_copied: &(dyn Fn(u64) + Sync),
    ) -> Result<PartitionHead, TierError> {
        let present = &BTreeSet::from_iter(target.store.list(&target.prefix).await?);
        let mut head = PartitionHead::clone(&self.head);
        let copy = |segment: RemoteSegment| async move {
            self.copy_segment(segment, target, present).await.inspect(|_| on_copied(segment.bytes))
        };
        head.segments = stream::iter(head.segments).map(copy).buffered(PARALLEL_COPIES).try_collect().await?;
        head.detached.clear();
        Ok(head)
    }

    async fn copy_segment(
        &self,
        segment: RemoteSegment,
        target: &RemoteLog,
        present: &BTreeSet<String>,
    ) -> Result<RemoteSegment, TierError> {
        target.store.check_writable()?;
        if self.lost.contains(&segment.id) {
            let object = NewObject::begin(target, segment.id.start, self.head.leader_epoch).await;
            let empty = object
                .finish(Ok(ObjectEnd { offset: segment.end, aborted: vec![], producers: None }))
                .await?;
            return Ok(RemoteSegment { uploaded_at: segment.newest(), ..empty });
        }
        if self.aborted.iter().any(|txn| txn.first_offset < segment.end) {
            let mut object = NewObject::begin(target, segment.id.start, self.head.leader_epoch).await;
            let end = self.add_aborts(segment, &mut object).await;
            return object.finish(end).await;
        }
        let (store, from) = (&target.store, self.source.store.path(&self.source.object_name(segment.id))?);
        // Each run must choose the same id. It cannot be that of the source, which may be a topic of this cluster:
        // downloads are cached by the id alone.
        let hash = digest(&SHA256, format!("{from} {}", target.prefix).as_bytes());
        let random = hash.as_ref()[..8].iter().fold(0_u64, |number, &byte| (number << 8) | u64::from(byte));
        let copy = RemoteSegment { id: ObjectId { random, ..segment.id }, ..segment };
        let name = target.object_name(copy.id);
        if present.contains(&name) && target.load_footer(&copy).await.is_ok() {
            return Ok(copy);
        }
        store.copy(&from, &name, segment.bytes).await?;
        target.load_footer(&copy).await.map(|_| copy)
    }

    /// Each footer lists all aborted transactions that overlap its segment, so the object is written again.
    async fn add_aborts(
        &self,
        segment: RemoteSegment,
        object: &mut NewObject<'_>,
    ) -> Result<ObjectEnd, TierError> {
        let footer = self.source.load_footer(&segment).await?;
        let mut blocks = self.source.scan(segment, footer.blocks).await;
        while let Some(block) = blocks.next().await {
            block?.iter().for_each(|batch| object.encoder.push(batch));
            object.send_full_parts().await?;
        }
        let mut aborted = footer.aborted;
        aborted.retain(|txn| txn.last_offset < self.head.end());
        aborted.extend(&self.aborted);
        if segment.end < self.head.end() {
            return Ok(ObjectEnd { offset: segment.end, aborted, producers: None });
        }
        self.markers.iter().for_each(|marker| object.encoder.push(marker));
        let offset = self.offsets().end;
        Ok(ObjectEnd { offset, aborted, producers: Some(Producers::starting_at(offset)) })
    }
}

/// A stream is not polled while its reader writes or waits for memory. A request that paused with it would keep its
/// turn in the store's queue, and hold up all others.
fn in_own_task<T: Send + 'static>(
    request: impl Future<Output = Result<T, TierError>> + Send + 'static,
) -> impl Future<Output = Result<T, TierError>> {
    let (sender, response) = oneshot::channel();
    seam::spawn(async move { _ = sender.send(request.await) });
    async move { response.await.unwrap_or_else(|_| Err(TierError::Local("the download was cancelled".into()))) }
}

impl RemoteLog {
    /// The copy must be [sealed](crate::TopicCopy::seal), so that an existing head stems from the same plan.
    pub async fn add_restored_head(&self, mut head: PartitionHead) -> Result<(), TierError> {
        head.copy = None;
        head.extension = HeadExtension { owner: self.store.owner(), ..HeadExtension::default() };
        if self.load_head().await?.is_none() {
            self.write_head(head, PutCondition::IfAbsent).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::RemoteStore;
    use common::metrics::TopicTraffic;
    use common::testing::{BucketRequest, MemoryBucket};
    use common::types::{TopicPartition, Uuid};
    use config::BrokerConfig;
    use storage::batch::BatchBuilder;
    use storage::compress::Compression;
    use tokio::time::Instant;

    /// Each record fills a block.
    async fn plan(bucket: &MemoryBucket, segments: Offset, blocks: Offset) -> PartitionRestore {
        let store = RemoteStore::new(Arc::new(bucket.clone()), BrokerConfig::default().remote_storage);
        store.set_id(Uuid::max());
        store.allow_writes(std::time::Duration::MAX);
        let at = TopicPartition { topic: Uuid::max(), partition: 0 };
        let (log, mut head) =
            (RemoteLog::new(store, at, TopicTraffic::default().of("t")), PartitionHead::default());
        let mut builder = BatchBuilder::new(Compression::NONE);
        builder.push(0, None, Some(&vec![0; 600_000]), &[]);
        let mut batch = builder.finish().unwrap();
        for start in (0..segments).map(|nth| nth * blocks) {
            let (mut object, end) = (NewObject::begin(&log, start, LeaderEpoch(0)).await, start + blocks);
            for offset in start..end {
                batch.assign(offset, LeaderEpoch(0));
                object.encoder.push(&RawBatch { header: batch.header, bytes: batch.to_bytes() });
            }
            let end =
                ObjectEnd { offset: end, aborted: vec![], producers: Some(Producers::starting_at(end)) };
            head.segments.push(object.finish(Ok(end)).await.unwrap());
        }
        PartitionRestore::plan(log, &head, &[]).await.unwrap()
    }

    fn offset_of(part: RestoredPart) -> Offset {
        match part {
            RestoredPart::Batches(batches, _) => batches[0].header.base_offset,
            RestoredPart::Lost(end) => panic!("lost up to {end}"),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_restore_requests_each_missing_block_once_and_many_at_a_time() {
        let bucket = MemoryBucket::default();
        let plan = plan(&bucket, 4, 16).await;
        let (before, begun) = (bucket.requests_of(BucketRequest::Get), Instant::now());
        let offsets: Vec<_> = plan.download_from(4).map_ok(offset_of).try_collect().await.unwrap();
        assert_eq!(offsets, Vec::from_iter(4..64));
        assert_eq!(bucket.requests_of(BucketRequest::Get) - before, 4 + 60);
        assert_eq!(begun.elapsed(), 3 * MemoryBucket::LATENCY, "the footers, and two windows");
    }

    #[tokio::test(start_paused = true)]
    async fn more_footers_and_blocks_than_the_store_admits_do_not_wait_for_each_other() {
        let bucket = MemoryBucket::default();
        let (plan, begun) = (plan(&bucket, 30, 1).await, Instant::now());
        let partitions = (0..16).map(|_| plan.download_from(0).map_ok(offset_of).try_collect::<Vec<_>>());
        let all = futures_util::future::try_join_all(partitions).await.unwrap();
        assert_eq!(all, vec![Vec::from_iter(0..30); 16]);
        assert!(begun.elapsed() < 200 * MemoryBucket::LATENCY, "no request has timed out");
    }

    #[tokio::test(start_paused = true)]
    async fn partitions_that_cannot_write_hold_only_the_window_together() {
        let bucket = MemoryBucket::default();
        let plan = plan(&bucket, 2, 20).await;
        let both = stream::select(plan.download_from(0), plan.download_from(0));
        let held: Vec<_> = both.take_until(tokio::time::sleep(100 * MemoryBucket::LATENCY)).collect().await;
        assert_eq!(held.len(), 32);
    }
}
