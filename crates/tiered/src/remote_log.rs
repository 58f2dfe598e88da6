//! The remote segments of one partition, as one replica knows them.

use crate::cluster::partition_prefix;
use crate::deletion::ObjectDeletion;
use crate::encoding::decode;
use crate::error::{RemoteMiss, TierError, TierFailure};
use crate::head::{PartitionHead, RemoteSegment};
use crate::object::{Block, Footer, ObjectId, SCANNED_BLOCKS};
use crate::read::RemoteView;
use crate::store::{RemoteStore, random};
use common::metrics::TopicCounters;
use common::seam;
use common::seam::bucket::{BucketError, ObjectVersion, PutCondition};
use common::types::{LeaderEpoch, Offset, TopicPartition};
use futures_util::stream::{self, BoxStream, StreamExt};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use storage::batch::{RawBatch, batches};
use storage::index::AbortedTxn;
use storage::log::{LogReader, LogView, RemoteStart, marker_of};
use storage::producers::Producers;
use storage::sync::Mutex;
use tokio::time::Instant;

/// A failed download is reported for this time, unless the object is read successfully before.
const READ_FAILURE_TIME: Duration = Duration::from_secs(300);
/// How long a replica serves a compacted log from the head of another one.
const MAX_HEAD_AGE: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub struct RemoteLog {
    pub store: Arc<RemoteStore>,
    pub(crate) id: TopicPartition,
    pub(crate) prefix: String,
    pub counters: Arc<TopicCounters>,
    /// The last known head, the offset up to which it matches the local log, and the time at which it was read.
    known: Mutex<Option<(Arc<PartitionHead>, Offset, Instant)>>,
    /// The failure of the task that maintains this state.
    pub failure: TierFailure,
    pub compaction_failure: TierFailure,
    /// An unreadable manifest keeps all unused segments.
    pub manifest_failure: TierFailure,
    /// The end of the last round of compaction that this process has completed.
    pub(crate) compacted_here: Mutex<Offset>,
    read_failure: Mutex<Option<FailedRead>>,
}

#[derive(Debug)]
struct FailedRead {
    /// The object, and a position in it.
    place: (ObjectId, u64),
    /// The end offset of the segment.
    end: Offset,
    error: TierError,
    time: Instant,
}

impl RemoteLog {
    pub fn new(store: Arc<RemoteStore>, id: TopicPartition, counters: Arc<TopicCounters>) -> Arc<RemoteLog> {
        let prefix = partition_prefix(id);
        let (known, failure, compaction_failure, compacted_here, read_failure) = Default::default();
        Arc::new(RemoteLog {
            store,
            id,
            prefix,
            counters,
            known,
            failure,
            compaction_failure,
            manifest_failure: TierFailure::default(),
            compacted_here,
            read_failure,
        })
    }

    pub(crate) fn head_name(&self) -> String {
        format!("{}/head", self.prefix)
    }

    pub(crate) fn object_name(&self, id: ObjectId) -> String {
        format!("{}/{id}", self.prefix)
    }

    /// The last backup from which records of this topic are erased.
    pub fn last_erased_backup(&self) -> Option<u64> {
        let catalog = self.store.catalog()?;
        catalog.erasures.keys().filter(|it| it.topic == self.id.topic).map(|it| it.through).max()
    }

    /// The number of the earliest backup that still keeps its objects.
    pub fn earliest_backup(&self) -> Option<u64> {
        self.store.catalog()?.backups.keys().next().copied()
    }

    pub async fn load_head(&self) -> Result<Option<(Arc<PartitionHead>, ObjectVersion)>, TierError> {
        let Some((bytes, version)) = self.store.get(&self.head_name()).await? else { return Ok(None) };
        let head = PartitionHead::decode(&bytes).ok_or_else(|| TierError::Corrupt(self.head_name()))?;
        Ok(Some((Arc::new(head), version)))
    }

    /// For an untiered log, whose disk has all records: an unreadable head counts as missing.
    pub async fn load_or_discard_head(
        &self,
    ) -> Result<Option<(Arc<PartitionHead>, ObjectVersion)>, TierError> {
        // Only the response may have been corrupt.
        for _ in 0..3 {
            match self.load_head().await {
                Err(error) if error.is_lost_object() => {}
                outcome => return outcome,
            }
        }
        self.store.delete(ObjectDeletion::UnreadableHead, &self.head_name()).await?;
        tracing::warn!(topic = %self.counters.topic, prefix = self.prefix, "discarded a corrupt or archived head");
        Ok(None)
    }

    pub(crate) async fn write_head(
        &self,
        mut next: PartitionHead,
        condition: PutCondition,
    ) -> Result<(Arc<PartitionHead>, ObjectVersion), TierError> {
        self.store.check_writable()?;
        self.check_owner(&next)?;
        next.nonce = random();
        let response = self.store.put(&self.head_name(), next.encode(), condition).await;
        match self.load_head().await?.filter(|(head, _)| head.nonce == next.nonce) {
            Some(written) => Ok(written),
            None => response.and(Err(BucketError::Conflict(self.head_name()).into())),
        }
    }

    /// Fails if the head stems from before a takeover.
    pub(crate) fn check_owner(&self, head: &PartitionHead) -> Result<(), TierError> {
        if head.owner() == self.store.owner() { Ok(()) } else { Err(TierError::Unchecked) }
    }

    /// Lets reads use the head. Returns the offset up to which it matches the local log.
    pub fn publish(&self, head: &Arc<PartitionHead>, local: &LogView) -> Offset {
        let end = self.matching_end(head, local);
        *self.known.lock() = Some((head.clone(), end, Instant::now()));
        self.read_failure.lock().take_if(|failed| head.objects().all(|id| id != failed.place.0));
        end
    }

    /// Must precede the replacement of the local epoch history.
    pub fn forget(&self) {
        *self.known.lock() = None;
    }

    /// Forgets an old head, unless this replica has written it as the current leader. Its objects may have values
    /// whose tombstones a later head lacks. Returns whether it did.
    pub fn forget_if_stale(&self, led_epoch: Option<LeaderEpoch>) -> bool {
        let mut known = self.known.lock();
        known
            .take_if(|(head, _, read_at)| {
                Some(head.leader_epoch) != led_epoch && read_at.elapsed() > MAX_HEAD_AGE
            })
            .is_some()
    }

    pub fn view(self: &Arc<Self>) -> Result<RemoteView<'_>, RemoteMiss> {
        let (head, end, _) = self.known.lock().clone().ok_or_else(|| self.unknown())?;
        Ok(RemoteView { log: self, head, end })
    }

    /// The result for offsets that the known head does not cover.
    pub(crate) fn unknown(&self) -> RemoteMiss {
        if self.failure.lasting().is_some() || self.store.outage().is_some() {
            RemoteMiss::Failed
        } else {
            RemoteMiss::Pending
        }
    }

    pub(crate) async fn load_footer(&self, segment: &RemoteSegment) -> Result<Footer, TierError> {
        let name = self.object_name(segment.id);
        decode(&self.store.get_sections(&name, &[segment.footer]).await?).ok_or(TierError::Corrupt(name))
    }

    /// Checks that the store has the object, and the same batch at `offset` as the local log. The epochs alone do not
    /// prove that in a cluster that was restored from backups, which uses them again.
    pub async fn verify(
        &self,
        segment: &RemoteSegment,
        local: LogReader,
        offset: Offset,
    ) -> Result<(), TierError> {
        let footer = self.load_footer(segment).await?;
        let Some(block) = footer.blocks.iter().find(|block| block.end > offset) else { return Ok(()) };
        let bytes = self.store.get_sections(&self.object_name(segment.id), &[block.section]).await?;
        let stored = seam::run_blocking(move || local.read_stored(offset..offset + 1)).await;
        let stored = stored.map_err(|error| TierError::Local(error.to_string()))?;
        // An earlier compaction may have changed batches differently on each replica.
        let is_comparable = |RawBatch { header, .. }: &RawBatch| {
            (header.base_offset..header.next_offset()).contains(&offset)
                && header.base_offset + Offset::from(header.count) == header.next_offset()
                && header.delete_horizon().is_none()
        };
        let own = stored.batches.into_iter().flatten().find(is_comparable);
        match own.zip(batches(&bytes).flatten().find(is_comparable)) {
            Some((own, remote)) if own != remote => Err(TierError::Diverged(offset)),
            _ => Ok(()),
        }
    }

    /// Whether the object lacks aborted transactions of the local log. Release 0.7.0 could omit some.
    pub async fn lacks_aborts(&self, segment: &RemoteSegment, local: LogReader) -> Result<bool, TierError> {
        let Range { start, end } = segment.offsets();
        // An index that awaits its repair proves nothing.
        let own = seam::run_blocking(move || local.stored_aborted(start, end)).await.unwrap_or_default();
        if own.is_empty() {
            return Ok(false);
        }
        let listed = self.load_footer(segment).await?.aborted;
        let first_offsets: BTreeMap<_, _> =
            listed.iter().map(|txn| (txn.last_offset, txn.first_offset)).collect();
        let is_listed = |txn: &AbortedTxn| {
            first_offsets.get(&txn.last_offset).is_some_and(|first| *first <= txn.first_offset.max(start))
        };
        Ok(!own.iter().all(is_listed))
    }

    /// The batches of each block, without the cache. Waits for a buffer, which the stream holds.
    pub(crate) async fn scan(
        &self,
        segment: RemoteSegment,
        blocks: Vec<Block>,
    ) -> BoxStream<'_, Result<Vec<RawBatch>, TierError>> {
        let load = move |block| self.load_block(segment, block);
        let buffer = self.store.scans.acquire().await;
        stream::iter(blocks).map(load).buffered(SCANNED_BLOCKS).inspect(move |_| _ = &buffer).boxed()
    }

    pub(crate) async fn load_block(
        &self,
        segment: RemoteSegment,
        block: Block,
    ) -> Result<Vec<RawBatch>, TierError> {
        let name = self.object_name(segment.id);
        let found: Result<Vec<_>, _> =
            batches(&self.store.get_sections(&name, &[block.section]).await?).collect();
        let mut found = found.map_err(|_| TierError::Corrupt(name))?;
        // If the segment was cut inside a batch, the next one has that batch too.
        found.retain(|batch| batch.header.last_offset() < segment.end);
        Ok(found)
    }

    /// The batches of a segment, block by block.
    pub async fn download(
        &self,
        segment: RemoteSegment,
    ) -> Result<BoxStream<'_, Result<Vec<RawBatch>, TierError>>, TierError> {
        let blocks = self.load_footer(&segment).await?.blocks;
        Ok(self.scan(segment, blocks).await)
    }

    /// The state at the first segment boundary from `offset` on.
    pub async fn start_at(&self, head: &PartitionHead, offset: Offset) -> Result<RemoteStart, TierError> {
        if head.end() < offset {
            return Err(TierError::Gap(head.end()..offset));
        }
        // The last footer has the state, unless the segment was cut short or its leader lacked a snapshot.
        let (mut producers, mut to_replay) = (Producers::starting_at(head.log_start), vec![]);
        for segment in head.within(0..offset).iter().rev() {
            let footer = self.load_footer(segment).await?;
            if let Some(stored) = self.load_producers(segment, &footer).await? {
                producers = stored;
                break;
            }
            to_replay.push((*segment, footer.blocks));
        }
        for (segment, blocks) in to_replay.into_iter().rev() {
            let mut blocks = self.scan(segment, blocks).await;
            while let Some(block) = blocks.next().await {
                block?.iter().for_each(|batch| _ = producers.apply(&batch.header, marker_of(batch)));
            }
            producers.advance_to(segment.end);
        }
        Ok(RemoteStart { log_start_offset: head.log_start, producers, epochs: head.epochs() })
    }

    /// The producer state at the end of the segment, if its object has it.
    pub(crate) async fn load_producers(
        &self,
        segment: &RemoteSegment,
        footer: &Footer,
    ) -> Result<Option<Producers>, TierError> {
        let Some((section, end)) = footer.producers.filter(|(_, end)| *end == segment.end) else {
            return Ok(None);
        };
        let name = self.object_name(segment.id);
        let bytes = self.store.get_sections(&name, &[footer.complete_producers.unwrap_or(section)]).await?;
        Producers::decode_snapshot(&bytes, end).map(Some).map_err(|_| TierError::Corrupt(name))
    }

    pub(crate) fn record_download(&self, segment: &RemoteSegment, at: u64, error: Option<TierError>) {
        let (place, mut failure) = ((segment.id, at), self.read_failure.lock());
        match error {
            Some(error) => {
                *failure = Some(FailedRead { place, end: segment.end, error, time: Instant::now() })
            }
            None => _ = failure.take_if(|failed| failed.place == place),
        }
    }

    pub(crate) fn has_failed_download(&self, place: (ObjectId, u64)) -> bool {
        self.read_failure.lock().as_ref().is_some_and(|failed| failed.place == place)
    }

    /// A recent failure of a download for a client, and the end offset of that segment.
    pub fn read_failure(&self) -> Option<(TierError, Offset)> {
        let failure = self.read_failure.lock();
        let recent = failure.as_ref().filter(|failed| failed.time.elapsed() < READ_FAILURE_TIME)?;
        Some((recent.error.clone(), recent.end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::upload::{NewObject, ObjectEnd};
    use common::metrics::TopicTraffic;
    use common::testing::MemoryBucket;
    use common::types::Uuid;
    use config::BrokerConfig;
    use futures_util::TryStreamExt;
    use storage::batch::BatchBuilder;
    use storage::compress::Compression;

    /// Uploads two batches of two records each.
    async fn upload(log: &RemoteLog, start: Offset, base_offsets: [Offset; 2]) -> RemoteSegment {
        let mut object = NewObject::begin(log, start, LeaderEpoch(0)).await;
        for base_offset in base_offsets {
            let mut builder = BatchBuilder::new(Compression::NONE);
            (0..2).for_each(|time| builder.push(time, None, None, &[]));
            let mut batch = builder.finish().unwrap();
            batch.assign(base_offset, LeaderEpoch(0));
            object.encoder.push(&RawBatch { header: batch.header, bytes: batch.to_bytes() });
        }
        let end = ObjectEnd { offset: base_offsets[1] + 2, aborted: vec![], producers: None };
        object.finish(Ok(end)).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_that_straddles_two_segments_is_scanned_once() {
        let store =
            RemoteStore::new(Arc::new(MemoryBucket::default()), BrokerConfig::default().remote_storage);
        store.set_id(Uuid::max());
        store.allow_writes(Duration::MAX);
        let at = TopicPartition { topic: Uuid::max(), partition: 0 };
        let log = RemoteLog::new(store, at, TopicTraffic::default().of("orders"));
        // After DeleteRecords up to offset 3, an upload begins there, and a restore joins it to the backup.
        let backed_up = RemoteSegment { end: 3, ..upload(&log, 0, [0, 2]).await };
        let later = upload(&log, 3, [2, 4]).await;

        let mut base_offsets = vec![];
        for segment in [backed_up, later] {
            let scanned = log.download(segment).await.unwrap().try_concat().await.unwrap();
            base_offsets.extend(scanned.iter().map(|batch| batch.header.base_offset));
        }
        assert_eq!(base_offsets, [0, 2, 4]);
    }
}
