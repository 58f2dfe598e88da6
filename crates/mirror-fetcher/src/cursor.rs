//! The copy of one partition: the next offset to fetch, and whether a response continues the local log.
//!
//! Two checks keep different histories apart. The source compares the leader epoch of the last copied batch with its
//! log (KIP-595, from Kafka 2.7 on). And after every interruption, the last batch is fetched again and compared.

use super::error::{FetcherResult, SourceError};
use super::status::GRACE_TIME;
use super::{MirrorFetchers, SourceRoute, gaps};
use client::{ClusterClient, SourceBatches, SourceFetch};
use common::mirror::{MirrorEvent, PartitionMirror};
use common::types::{ErrorCode, LeaderEpoch, Now, Offset, PartitionTurn, Wall, millis};
use config::{TopicConfig, TopicPolicy};
use host::configs;
use metadata::controller::MirrorEdit;
use replication::partition::deletion::DeletionReason;
use replication::partition::replica::{FetchedAt, Replica};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use storage::batch::{BatchError, BatchHeader, Prepared, batches};
use tokio::time::Instant;

/// Followers would drop out of the ISR if the leader copied as fast as it can.
const MAX_UNCOMMITTED_BYTES: usize = 16 << 20;
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// After a failure that needs an operator. Each attempt can download a full response.
const LONG_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Matches no position of a replica, so that the cursor starts over.
const UNKNOWN: FetchedAt = FetchedAt { epoch: LeaderEpoch::NONE, offset: -1 };

pub(super) struct MirrorCursor {
    shared: Arc<MirrorFetchers>,
    pub route: SourceRoute,
    pub turn: PartitionTurn,
    position: FetchedAt,
    stored: PartitionMirror,
    next: NextFetch,
    /// The end offset and the bytes of each append.
    uncommitted: VecDeque<(Offset, usize)>,
    retry_at: Option<Instant>,
}

#[derive(Clone, Copy)]
enum NextFetch {
    Compare(BatchHeader),
    Continue,
    /// The source's log starts here, so it has nothing to compare.
    ResumeAt(Offset),
}

pub(super) struct ReceivedBatches {
    batches: Vec<Prepared>,
    log_start: Offset,
    high_watermark: Offset,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum CopyFailure {
    #[error("{}", SourceError::of_code(*.0, "Read"))]
    Source(ErrorCode),
    #[error("this cluster cannot append its records: {0}")]
    Local(ErrorCode),
    #[error(
        "its next records use message format v{0}; wait for their retention, or use MirrorMaker 2 for this topic"
    )]
    OldFormat(i8),
    #[error("the source sends unreadable records: {0}")]
    Malformed(BatchError),
    #[error(
        "the source may have removed the marker of the transaction at offset {0}; delete the topic at the target to copy it again"
    )]
    Undecided(Offset),
}

impl CopyFailure {
    pub(crate) fn grace(&self) -> Duration {
        match self {
            CopyFailure::Source(ErrorCode::TopicAuthorizationFailed)
            | CopyFailure::Local(ErrorCode::CorruptMessage)
            | CopyFailure::OldFormat(_)
            | CopyFailure::Malformed(_)
            | CopyFailure::Undecided(_) => Duration::ZERO,
            _ => GRACE_TIME,
        }
    }
}

impl MirrorCursor {
    pub fn new(shared: Arc<MirrorFetchers>, route: SourceRoute) -> MirrorCursor {
        let (stored, uncommitted, retry_at) = Default::default();
        MirrorCursor {
            shared,
            route,
            turn: PartitionTurn::default(),
            position: UNKNOWN,
            stored,
            next: NextFetch::Continue,
            uncommitted,
            retry_at,
        }
    }

    fn replica(&self) -> &Arc<Replica> {
        &self.route.partition.replica
    }

    fn now(&self) -> Now {
        self.shared.local.clock.now()
    }

    fn settings(&self) -> TopicConfig {
        configs::of_topic(
            &self.shared.local.config,
            &self.shared.local.metadata.image(),
            self.replica().topic(),
        )
    }

    pub fn fail(&mut self, reason: String, grace: Duration) {
        let pause = if grace.is_zero() { LONG_RETRY_INTERVAL } else { RETRY_INTERVAL };
        (self.position, self.retry_at) = (UNKNOWN, Some(Instant::now() + pause));
        self.uncommitted.clear();
        self.route.partition.status.lock().fail(reason, grace);
    }

    /// Returns whether the next fetch includes the partition.
    pub fn prepare(&mut self) -> bool {
        if self.retry_at.is_some_and(|time| Instant::now() < time) {
            return false;
        }
        self.retry_at = None;
        if let Err(code) = self.locate() {
            self.fail(CopyFailure::Local(code).to_string(), GRACE_TIME);
            return false;
        }
        let committed = self.replica().published_offsets().high_watermark;
        while self.uncommitted.pop_front_if(|(end, _)| *end <= committed).is_some() {}
        self.stored.diverged_at.is_none() && !self.awaits_followers()
    }

    pub fn awaits_followers(&self) -> bool {
        self.uncommitted.iter().map(|(_, bytes)| bytes).sum::<usize>() >= MAX_UNCOMMITTED_BYTES
    }

    fn locate(&mut self) -> Result<(), ErrorCode> {
        let (position, at) = (self.replica().mirror_position()?, self.replica().id());
        if position == self.position {
            return Ok(());
        }
        let link =
            self.shared.local.metadata.image().topics.by_id(at.topic).and_then(|topic| topic.mirror.clone());
        let link = link.ok_or(ErrorCode::UnknownTopicId)?;
        self.stored = link.partition(at.partition);
        let last = self.replica().header_before(position.offset)?;
        let written_at = Wall::from_unix_ms(last.map_or(0, |header| header.max_timestamp));
        let intact_at = intact_at(&self.stored, link.since, written_at, self.replica().last_written());
        let mut status = self.route.partition.status.lock();
        status.complete_until(written_at.min(self.now().wall));
        status.intact_until(intact_at);
        drop(status);
        (self.position, self.next) = (position, last.map_or(NextFetch::Continue, NextFetch::Compare));
        self.uncommitted.clear();
        Ok(())
    }

    pub fn request(&self) -> SourceFetch<'_> {
        let SourceRoute { partition, topic_id, leader_epoch } = &self.route;
        let (offset, last_epoch) = match self.next {
            NextFetch::Compare(_) => (self.position.offset - 1, self.stored.source_epoch),
            NextFetch::Continue => (self.position.offset, self.stored.source_epoch),
            NextFetch::ResumeAt(start) => (start, None),
        };
        SourceFetch {
            place: &partition.place,
            topic_id: *topic_id,
            leader_epoch: *leader_epoch,
            offset,
            last_epoch,
        }
    }

    /// Returns the new batches, and the events that must be stored before they are appended.
    pub fn receive(
        &mut self,
        found: SourceBatches,
    ) -> Result<(ReceivedBatches, Vec<MirrorEvent>), CopyFailure> {
        let (SourceBatches { log_start, high_watermark, records }, end) = (found, self.position.offset);
        let (mut batches, mut events) = (complete_batches(&records)?, vec![]);
        if let Some((NextFetch::Compare(own), first)) = batches.first().map(|first| (self.next, first.header))
        {
            // Otherwise compaction has removed the batch.
            if first.base_offset < end && !is_same_batch(&own, &batches.remove(0).header) {
                events.push(MirrorEvent::Diverged(end));
                batches.clear();
            }
            self.next = NextFetch::Continue;
        }
        let epoch = batches.last().and_then(|last| last.header.partition_leader_epoch.known());
        events.extend(epoch.filter(|_| epoch > self.stored.source_epoch).map(MirrorEvent::SourceEpoch));
        events.extend(self.may_miss_tombstones(&batches, log_start).then_some(MirrorEvent::MissedTombstones));
        Ok((ReceivedBatches { batches, log_start, high_watermark }, events))
    }

    /// Gaps prove compaction, also if the source has enabled it since its settings were last copied.
    fn may_miss_tombstones(&self, batches: &[Prepared], log_start: Offset) -> bool {
        let records: i64 = batches.iter().map(|batch| i64::from(batch.header.count)).sum();
        let has_gaps = batches.first().zip(batches.last()).is_some_and(|(first, last)| {
            let from = first.header.base_offset.min(log_start.max(self.position.offset));
            from + records < last.header.next_offset()
        });
        let (offsets, status) = (self.replica().published_offsets(), &self.route.partition.status);
        if offsets.log_start == offsets.log_end {
            // A tombstone begins to age only once the records that it deletes are gone.
            status.lock().intact_until(self.now().wall);
            return false;
        }
        if !has_gaps || self.stored.may_lack_tombstones {
            return false;
        }
        let (exposure, image) =
            (status.lock().exposed_for(self.now().wall), self.shared.local.metadata.image());
        let link = image.topics.by_id(self.replica().id().topic).and_then(|topic| topic.mirror.as_deref());
        let Some(link) = link else { return false };
        let retention_ms =
            TopicConfig::resolve(&self.shared.local.config, &link.settings).delete_retention_ms;
        // A failback or rejoin keeps records only within half of that time after the promotion. An older batch shows
        // that the mirror lagged before.
        let promoted_at = link.since.saturating_sub(retention_ms / 2).min(batches[0].header.max_timestamp);
        let since_promotion =
            self.stored.truncation.map(|_| self.now().wall.since(Wall::from_unix_ms(promoted_at)));
        since_promotion.map_or(exposure, |time| time.min(exposure)) > millis(retention_ms)
    }

    /// Keeps the received markers from deciding transactions whose own markers are gone. See [`gaps`].
    pub(crate) async fn settle_transactions(
        &self,
        source: &mut ClusterClient,
        broker: i32,
        received: &mut ReceivedBatches,
    ) -> FetcherResult<Result<(), CopyFailure>> {
        let end = self.position.offset;
        // `Replica::skip_lost` aborts the transactions before deleted records.
        let skips = matches!(self.next, NextFetch::ResumeAt(start) if start > end);
        if self.position == UNKNOWN || skips || !gaps::may_lack_markers(end, &received.batches) {
            return Ok(Ok(()));
        }
        let from = SourceFetch { offset: received.log_start, last_epoch: None, ..self.request() };
        let compacted =
            gaps::find_compacted(source, broker, from, self.replica().undecided_transactions()).await?;
        let settled = compacted.and_then(|compacted| gaps::with_aborts(end, compacted, &received.batches));
        Ok(settled.map(|batches| received.batches = batches))
    }

    /// The fetch offset is not in the source's log, which begins at `start`.
    pub fn relocate(&mut self, start: Offset) -> Result<Option<MirrorEvent>, CopyFailure> {
        let FetchedAt { epoch, offset: end } = self.position;
        if start < end {
            return Ok(Some(MirrorEvent::Diverged(end)));
        }
        if matches!(self.next, NextFetch::ResumeAt(tried) if tried == start) {
            return Err(CopyFailure::Source(ErrorCode::OffsetOutOfRange));
        }
        self.next = NextFetch::ResumeAt(start);
        if end == 0 && start > 0 {
            self.replica().start_mirror_at(epoch, start, self.now()).map_err(CopyFailure::Local)?;
            self.position.offset = start;
        }
        // A restart repeats the truncation of a failback if the log is empty, so the records may have been copied.
        let is_rewound = self.replica().published_offsets().log_start == end
            && self.stored.truncation.is_some_and(|(kept, _)| kept == end);
        let is_lost = start > self.position.offset && !is_rewound && !self.deletes_finished_records();
        Ok(is_lost.then(|| MirrorEvent::Lost(self.retained_gap().unwrap_or(end)..start)))
    }

    /// Such topics delete records within seconds, once nobody needs them.
    fn deletes_finished_records(&self) -> bool {
        TopicPolicy::of(&self.settings()).deletes_finished_records()
            || self.replica().topic().ends_with("-repartition")
    }

    /// The start of the lost range, while there are records before it. They stay until local retention ends.
    fn retained_gap(&self) -> Option<Offset> {
        let start = self.stored.lost.as_ref()?.start;
        (self.replica().published_offsets().log_start < start).then_some(start)
    }

    pub fn edit(&self, event: MirrorEvent) -> MirrorEdit {
        MirrorEdit::Record { at: self.replica().id(), leader_epoch: self.position.epoch, event }
    }

    pub fn recorded(&mut self, event: &MirrorEvent) {
        self.stored.apply(event, self.now().wall.unix_ms());
    }

    pub fn append(&mut self, received: ReceivedBatches) -> Result<(), CopyFailure> {
        if self.position == UNKNOWN || self.stored.diverged_at.is_some() {
            return Ok(());
        }
        let now = self.now();
        self.skip_deleted(&received, now)?;
        self.write(&received, now).map_err(CopyFailure::Local)?;
        let mut status = self.route.partition.status.lock();
        status.observe(received.high_watermark, self.position.offset, now.wall);
        status.recover();
        Ok(())
    }

    fn skip_deleted(&mut self, received: &ReceivedBatches, now: Now) -> Result<(), CopyFailure> {
        let NextFetch::ResumeAt(start) = self.next else { return Ok(()) };
        // The first batch can begin below the log start offset. A full response omits it.
        let known_end = self.route.partition.status.lock().source_end.map(|(end, _)| end);
        let resumed = received.batches.first().map(|first| first.header.base_offset.min(start));
        let resumed = resumed.or(known_end.filter(|end| *end == start));
        let Some(resumed) = resumed.filter(|offset| *offset > self.position.offset) else { return Ok(()) };
        // Each abort marker needs one of the skipped offsets.
        let unmarked = self
            .replica()
            .undecided_transactions()
            .into_iter()
            .nth((resumed - self.position.offset) as usize);
        if let Some(transaction) = unmarked.filter(|_| self.retained_gap().is_some()) {
            return Err(CopyFailure::Undecided(transaction.offsets.start));
        }
        self.replica().skip_lost(self.position, resumed, now).map_err(CopyFailure::Local)?;
        self.position.offset = resumed;
        Ok(())
    }

    fn write(
        &mut self,
        ReceivedBatches { batches, log_start, .. }: &ReceivedBatches,
        now: Now,
    ) -> Result<(), ErrorCode> {
        if let Some(last) = batches.last() {
            self.replica().append_mirrored(self.position, batches, now)?;
            (self.position.offset, self.next) = (last.header.next_offset(), NextFetch::Continue);
            self.uncommitted.push_back((self.position.offset, batches.iter().map(Prepared::size).sum()));
        }
        if *log_start > self.replica().published_offsets().log_start && self.retained_gap().is_none() {
            let replica = self.replica();
            let start = replica.table().retention_limit(replica.dir().space(), || *log_start).min(*log_start);
            replica.delete_before(DeletionReason::MirrorSource, self.position.epoch, start)?;
        }
        Ok(())
    }
}

/// The last time at which a log is known to have lacked no tombstone, for a leader that has not copied it itself.
/// Producers choose the `timestamp` of the last batch, so it counts only up to the time of its append.
fn intact_at(stored: &PartitionMirror, linked_at: i64, timestamp: Wall, appended_at: Option<Wall>) -> Wall {
    let has_older_records = stored.truncation.is_some_and(|(kept, _)| kept > 0);
    let copy_began = Wall::from_unix_ms(if has_older_records { 0 } else { linked_at });
    timestamp.min(appended_at.unwrap_or_default()).max(copy_began)
}

/// An unreadable batch fails only once it is the first one.
pub(super) fn complete_batches(records: &bytes::Bytes) -> Result<Vec<Prepared>, CopyFailure> {
    let mut found = vec![];
    for batch in batches(records) {
        match batch {
            Ok(batch) => found.push(Prepared::from_raw(&batch)),
            Err(BatchError::Short { .. }) => {}
            Err(_) if !found.is_empty() => {}
            Err(BatchError::Magic(magic @ (0 | 1))) => return Err(CopyFailure::OldFormat(magic)),
            Err(error) => return Err(CopyFailure::Malformed(error)),
        }
    }
    Ok(found)
}

/// Compaction on either side removes records, but keeps the offsets and the producer of a batch.
fn is_same_batch(a: &BatchHeader, b: &BatchHeader) -> bool {
    let identity = |it: &BatchHeader| {
        (it.base_offset, it.last_offset_delta, it.producer_id, it.producer_epoch, it.base_sequence)
    };
    let is_compacted = |it: &BatchHeader| it.count <= it.last_offset_delta || it.delete_horizon().is_some();
    identity(a) == identity(b) && (a.crc == b.crc || is_compacted(a) || is_compacted(b))
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::batch::BatchBuilder;
    use storage::compress::Compression;

    fn builder(values: &[&str]) -> BatchBuilder {
        let mut builder = BatchBuilder::new(Compression::NONE);
        values.iter().for_each(|value| builder.push(1, None, Some(value.as_bytes()), &[]));
        builder
    }

    #[test]
    fn a_compacted_batch_is_the_same_and_a_replaced_one_is_not() {
        let header = |values| builder(values).finish().unwrap().header;
        let own = header(&["a", "b"]);
        for remaining in [&["a", "b"][..], &["a"], &[]] {
            assert!(is_same_batch(&own, &builder(remaining).finish_as(&own).unwrap().header));
        }
        assert!(!is_same_batch(&own, &header(&["a", "c"])) && !is_same_batch(&own, &header(&["a"])));
    }

    #[test]
    fn neither_a_restart_nor_a_failback_hides_how_long_tombstones_have_aged() {
        for (case, kept, timestamp, appended_at, expected) in [
            ("a first copy of old records", None, 1, 60, 50),
            ("a mirror that kept up", None, 70, 71, 70),
            ("a timestamp in the future", None, 999, 71, 71),
            ("records from before a failback", Some(9), 10, 11, 10),
            ("a failback that copies everything", Some(0), 10, 60, 50),
        ] {
            let stored = PartitionMirror { truncation: kept.zip(Some(LeaderEpoch(2))), ..Default::default() };
            let found =
                intact_at(&stored, 50, Wall::from_unix_ms(timestamp), Some(Wall::from_unix_ms(appended_at)));
            assert_eq!(found.unix_ms(), expected, "{case}");
        }
    }

    #[test]
    fn an_old_message_format_stops_the_partition_after_the_batches_before_it() {
        let new = builder(&["a"]).finish().unwrap().to_bytes();
        let old = [&[0; 11][..], &[22, 0, 0, 0, 0, 1], &[0; 17]].concat();
        let count = |parts: &[&[u8]]| complete_batches(&parts.concat().into()).map(|found| found.len());
        assert_eq!((count(&[&new, &old]).unwrap(), count(&[&new, &new[..30]]).unwrap()), (1, 1));
        assert!(count(&[&old, &new]).unwrap_err().to_string().contains("message format v1"));
    }
}
