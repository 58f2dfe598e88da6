//! The results of a fetch: one partition after another is read, until the response has `max_bytes`.

use super::reader::{Reader, ReplicaLookup, nearby_followers, read_as_follower};
use super::session::{PartitionKey, PartitionRequest, SentOffsets, TopicKey};
use crate::api::context::Context;
use crate::api::leaders::CurrentLeaders;
use common::metrics::TopicCount;
use common::types::{BrokerId, ErrorCode, Mono, Offset};
use futures_util::future::select;
use metadata::MetadataImage;
use replication::partition::changes::{ChangeNotifier, Interest, PartitionOffsets, Subscription};
use replication::partition::replica::{ConsumerRead, Downloads, FollowerRead, ReadRecords, Replica};
use replication::partition::session_changes::{FollowerProcess, SessionChanges};
use std::pin::pin;
use std::sync::Arc;
use storage::log::ReadEnd;
use transport::wire::fetch_response::{Endpoint, PartitionReply, TopicReply};
use transport::wire::response::ResponseChunk;

/// First version in which an error names the current leader (KIP-951).
const CURRENT_LEADER_VERSION: i16 = 16;
/// A response is full with this many partitions that were read past the page cache. Each holds a pooled buffer.
const MAX_LOADED_PARTITIONS: usize = 4;

pub(super) struct ReadResults {
    /// Limit for the records of the response. The first batch is returned whatever its size (KIP-74).
    max_bytes: usize,
    /// The consumer's rack, if consumers are redirected to replicas nearby.
    rack: Option<Arc<str>>,
    totals: Totals,
    leaders: CurrentLeaders,
    partitions: Vec<ReadResult>,
    /// The replicas whose read has failed. They count only with the response: after a miss in the page cache, these
    /// results are discarded and the read is repeated.
    failures: Vec<Arc<Replica>>,
    /// Set by the first partition whose records are being downloaded.
    downloads: Option<Downloads>,
}

/// Sums over all partitions.
#[derive(Default)]
struct Totals {
    bytes: usize,
    readable: usize,
    urgent: usize,
    loaded: usize,
}

/// The result for one partition.
struct ReadResult {
    key: PartitionKey,
    reply: PartitionReply,
    /// Bytes of records in the reply.
    bytes: usize,
    /// The number of offsets by which a consumer advances.
    consumed: u64,
    /// Bytes that count towards `min_bytes`: also those of a batch that the partition's limit cuts off.
    readable: usize,
    /// The response must not wait: the client needs this reply, or more records are in the next segment, which waiting
    /// does not add.
    is_urgent: bool,
    /// A consumer is at the end of the partition, and only a change of its offsets can alter the reply.
    is_idle: bool,
    /// The reader could read further records than those in the reply.
    has_backlog: bool,
    /// The records occupy a buffer for direct reads, or a downloaded block.
    is_loaded: bool,
    awaits_download: bool,
    /// The replica and the offsets under which it was read. `None` after an error.
    source: Option<(Arc<Replica>, PartitionOffsets)>,
}

impl Totals {
    fn add(&mut self, result: &ReadResult) {
        self.bytes += result.bytes;
        self.readable += result.readable;
        self.urgent += usize::from(result.is_urgent);
        self.loaded += usize::from(result.is_loaded);
    }

    fn remove(&mut self, result: &ReadResult) {
        self.bytes -= result.bytes;
        self.readable -= result.readable;
        self.urgent -= usize::from(result.is_urgent);
        self.loaded -= usize::from(result.is_loaded);
    }
}

impl ReadResults {
    pub fn new(partitions: usize, max_bytes: usize, rack: Option<Arc<str>>) -> ReadResults {
        let totals = Totals::default();
        let leaders = CurrentLeaders::default();
        ReadResults {
            max_bytes,
            rack,
            totals,
            leaders,
            partitions: Vec::with_capacity(partitions),
            failures: vec![],
            downloads: None,
        }
    }

    /// Whether to respond at once.
    pub fn is_complete(&self, min_bytes: usize) -> bool {
        self.totals.readable >= min_bytes || self.totals.urgent > 0 || self.is_full()
    }

    fn is_full(&self) -> bool {
        self.totals.loaded >= MAX_LOADED_PARTITIONS
    }

    /// Reads one more partition.
    pub fn read(
        &mut self,
        cx: &Context,
        lookup: &mut ReplicaLookup,
        key: &PartitionKey,
        request: PartitionRequest,
        reader: Reader,
    ) {
        let result = self.read_partition(cx, lookup, key, request, reader);
        self.totals.add(&result);
        self.partitions.push(result);
    }

    /// Replaces the result of the nth partition.
    pub fn read_again(
        &mut self,
        cx: &Context,
        lookup: &mut ReplicaLookup,
        nth: usize,
        request: PartitionRequest,
        reader: Reader,
    ) {
        self.totals.remove(&self.partitions[nth]);
        let key = self.partitions[nth].key.clone();
        let result = self.read_partition(cx, lookup, &key, request, reader);
        self.totals.add(&result);
        self.partitions[nth] = result;
    }

    /// Waits for the notifier, or for a download. Returns the partitions that the download may have made readable.
    pub async fn changed(&mut self, notifier: &ChangeNotifier) -> Vec<usize> {
        let Some(mut downloads) = self.downloads.take() else {
            notifier.changed().await;
            return vec![];
        };
        // Boxed, so that other waiting fetches stay small.
        Box::pin(async { _ = select(pin!(notifier.changed()), pin!(downloads.progress())).await }).await;
        (0..self.partitions.len()).filter(|nth| self.partitions[*nth].awaits_download).collect()
    }

    /// Makes the nth partition urgent if its high watermark meets the condition.
    pub(crate) fn respond_at_once_if(&mut self, nth: usize, condition: impl Fn(Offset) -> bool) {
        let result = &mut self.partitions[nth];
        if !result.is_urgent && condition(result.reply.high_watermark) {
            result.is_urgent = true;
            self.totals.urgent += 1;
        }
    }

    /// Whether the ISR of the nth partition has at most `min.insync.replicas` members.
    pub(crate) fn lacks_spare_replica(&self, nth: usize) -> bool {
        self.partitions[nth].source.as_ref().is_some_and(|(_, offsets)| offsets.lacks_spare_replica)
    }

    /// Counts the partitions that were read, the bytes of their records, and the failures.
    pub fn count(&self, reader: Reader) {
        let sent = if reader.is_consumer() { TopicCount::BytesOut } else { TopicCount::ReplicationBytesOut };
        for ReadResult { source, bytes, consumed, .. } in &self.partitions {
            let Some((replica, _)) = source else { continue };
            replica.counters().add(TopicCount::FetchRequests, 1);
            replica.counters().add(sent, *bytes as u64);
            if *consumed > 0 {
                replica.counters().add(TopicCount::RecordsOut, *consumed);
                replica.traffic().consumed(*bytes as u64);
            }
        }
        for replica in &self.failures {
            replica.counters().add(TopicCount::FailedFetchRequests, 1);
        }
    }

    /// Subscribes `notifier` to changes of the nth partition since it was read. `None` if the read has failed.
    pub fn subscribe(
        &self,
        nth: usize,
        interest: Interest,
        notifier: &Arc<ChangeNotifier>,
    ) -> Option<Subscription> {
        let (replica, seen) = self.partitions[nth].source.as_ref()?;
        Some(replica.published().subscribe(seen, interest, notifier, nth))
    }

    /// Records the read of the nth partition in a follower's session, where it has `number`.
    pub fn track(&self, nth: usize, changes: &mut SessionChanges, number: usize, interest: Interest) {
        let ReadResult { source, bytes, is_urgent, .. } = &self.partitions[nth];
        if let Some((replica, offsets)) = source {
            changes.record_follower_read(number, replica, offsets, interest, *bytes == 0 && !is_urgent);
        }
    }

    /// Subscribes a consumer's session to the nth partition, unless the next request reads it anyway.
    pub fn watch(&self, nth: usize, changes: &mut SessionChanges, number: usize, min_bytes: usize) {
        if let Some((replica, seen)) = &self.partitions[nth].source
            && (self.is_idle(nth) || !self.is_complete(min_bytes))
        {
            changes.watch_for_consumer(number, replica, seen);
        }
    }

    pub fn is_idle(&self, nth: usize) -> bool {
        self.partitions[nth].is_idle
    }

    /// Marks the nth partition dirty after a follower's read outside its session. This may be a delayed request with an
    /// old position, so the follower's session must read the partition again.
    pub fn mark_dirty(&self, nth: usize) {
        if let Some((replica, _)) = &self.partitions[nth].source {
            replica.published().mark_dirty();
        }
    }

    fn read_partition(
        &mut self,
        cx: &Context,
        lookup: &mut ReplicaLookup,
        key: &PartitionKey,
        request: PartitionRequest,
        reader: Reader,
    ) -> ReadResult {
        let free = if self.is_full() { 0 } else { self.max_bytes.saturating_sub(self.totals.bytes) };
        let max_bytes = (request.max_bytes.max(0) as usize).min(free);
        let (replica, image) = (lookup.replica(cx, key, reader), &lookup.image);
        let replica = match replica {
            Ok(replica) => replica,
            Err(code) => return self.failed(cx, image, key, code, None),
        };
        let nearby = self.rack.as_ref().and_then(|rack| nearby_followers(cx, image, &replica, rack));
        let preferred = nearby.as_ref().and_then(|nearby| {
            replica.preferred_read_replica(request.fetch_offset, |id| nearby.contains(&id))
        });
        let at_least_one = self.totals.bytes == 0;
        let found = match reader {
            _ if preferred.is_some() => replica.redirect(request.into()),
            Reader::Consumer { isolation, may_follow } => {
                let wanted = request.into();
                replica.read(ConsumerRead { wanted, max_bytes, at_least_one, isolation, may_follow })
            }
            Reader::Follower { id: from, broker_epoch, .. } => {
                let wanted = request.into();
                let is_throttled = replica.is_throttled_leader()
                    && cx.node.replicas.throttles().leader.is_exhausted(cx.now().mono);
                let read = FollowerRead {
                    from,
                    broker_epoch,
                    wanted,
                    log_start: request.log_start,
                    max_bytes,
                    at_least_one,
                    is_throttled,
                };
                read_as_follower(cx, &replica, read)
            }
        };
        match found {
            Ok(found) => {
                if self.downloads.is_none() {
                    self.downloads.clone_from(&found.awaited);
                }
                let end = reader.isolation().map(|isolation| found.seen.readable_end(isolation));
                let has_records = request.fetch_offset < end.unwrap_or(found.seen.log_end);
                let mut result = result_of(key, replica, found, max_bytes);
                result.has_backlog |= has_records && result.bytes == 0;
                // A follower can become the preferred replica while the offsets stay the same.
                result.is_idle = end == Some(request.fetch_offset) && !result.is_urgent && nearby.is_none();
                result.is_urgent |= preferred.is_some();
                result.reply.preferred_read_replica = preferred.unwrap_or(BrokerId::NONE).0;
                result
            }
            // A former leader goes on serving clients that send no leader epoch.
            Err(ErrorCode::KafkaStorageError)
                if replica.published_offsets().follows && replica.needs_repair() =>
            {
                self.failed(cx, image, key, ErrorCode::NotLeaderOrFollower, None)
            }
            Err(code) => {
                self.failures.push(replica.clone());
                let log_start = restart_offset(&replica, code).filter(|_| !reader.is_consumer());
                self.failed(cx, image, key, code, log_start)
            }
        }
    }

    fn failed(
        &mut self,
        cx: &Context,
        image: &MetadataImage,
        key: &PartitionKey,
        code: ErrorCode,
        log_start: Option<Offset>,
    ) -> ReadResult {
        let current_leader =
            if needs_leader(cx.version(), code) { self.leaders.hint(cx, image, &key.0, key.1) } else { None };
        let reply = PartitionReply {
            index: key.1,
            error: code.code(),
            log_start_offset: log_start.unwrap_or(-1),
            current_leader: current_leader.map(|(id, epoch)| (id.0, epoch.0)),
            ..PartitionReply::default()
        };
        ReadResult {
            key: key.clone(),
            reply,
            bytes: 0,
            consumed: 0,
            readable: 0,
            is_urgent: true,
            is_idle: false,
            has_backlog: false,
            is_loaded: false,
            awaits_download: false,
            source: None,
        }
    }

    /// A follower is not silent in the partitions for which its response has no room.
    pub(crate) fn excuse_skipped(&self, follower: FollowerProcess, now: Mono) {
        let skipped = self.partitions.iter().filter(|result| result.has_backlog && result.bytes == 0);
        for (replica, _) in skipped.filter_map(|result| result.source.as_ref()) {
            replica.follower_receives(follower, now);
        }
    }

    /// Bytes of records from throttled replicas.
    pub(crate) fn throttled_bytes(&self) -> usize {
        let is_throttled = |result: &&ReadResult| {
            let replica = result.source.as_ref().map(|(replica, _)| replica);
            result.bytes > 0 && replica.is_some_and(|replica| replica.is_throttled_leader())
        };
        self.partitions.iter().filter(is_throttled).map(|result| result.bytes).sum()
    }

    /// The addresses of the leaders that the replies name.
    pub(crate) fn take_endpoints(&mut self) -> Vec<Endpoint> {
        std::mem::take(&mut self.leaders.endpoints)
    }

    /// The topics of the response. `is_sent` selects their partitions, and may change a reply. It is told whether the
    /// partition has a backlog.
    pub(crate) fn into_topics(
        self,
        mut is_sent: impl FnMut(&PartitionKey, &mut PartitionReply, bool) -> bool,
    ) -> Vec<TopicReply> {
        let mut topics: Vec<TopicReply> = vec![];
        let mut last: Option<TopicKey> = None;
        for ReadResult { key, mut reply, has_backlog, .. } in self.partitions {
            if !is_sent(&key, &mut reply, has_backlog) {
                continue;
            }
            if last.as_ref() != Some(&key.0) {
                topics.push(topic_reply(&key.0));
                last = Some(key.0);
            }
            if let Some(topic) = topics.last_mut() {
                topic.partitions.push(reply);
            }
        }
        topics
    }
}

fn result_of(key: &PartitionKey, replica: Arc<Replica>, found: ReadRecords, max_bytes: usize) -> ReadResult {
    let is_urgent = found.diverging_epoch.is_some() || found.stop == ReadEnd::Segment;
    let is_loaded = found.slices.iter().any(|slice| slice.file.holds_read_buffer());
    let cut_off = if found.stop == ReadEnd::Bytes { max_bytes } else { 0 };
    let reply = PartitionReply {
        index: key.1,
        high_watermark: found.high_watermark,
        last_stable_offset: found.last_stable,
        log_start_offset: found.log_start,
        diverging_epoch: found.diverging_epoch.map(|(epoch, end)| (epoch.0, end)),
        aborted: found.aborted,
        records: found.slices.into_iter().map(ResponseChunk::from).collect(),
        ..PartitionReply::default()
    };
    let bytes = reply.records.iter().map(ResponseChunk::len).sum::<usize>();
    let source = Some((replica, found.seen));
    ReadResult {
        key: key.clone(),
        reply,
        bytes,
        consumed: found.consumed,
        readable: bytes.max(cut_off),
        is_urgent,
        is_idle: false,
        has_backlog: found.stop != ReadEnd::Range,
        is_loaded,
        awaits_download: found.awaited.is_some(),
        source,
    }
}

/// A follower below the log start, or below the local one, continues there.
fn restart_offset(replica: &Replica, code: ErrorCode) -> Option<Offset> {
    match code {
        ErrorCode::OffsetOutOfRange => Some(replica.published_offsets().log_start),
        ErrorCode::OffsetMovedToTieredStorage => Some(replica.local_log_start()),
        _ => None,
    }
}

fn needs_leader(version: i16, code: ErrorCode) -> bool {
    version >= CURRENT_LEADER_VERSION
        && matches!(code, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch)
}

fn topic_reply(key: &TopicKey) -> TopicReply {
    match key {
        TopicKey::Name(name) => TopicReply { name: name.0.clone(), ..TopicReply::default() },
        TopicKey::Id(id) => TopicReply { id: *id, ..TopicReply::default() },
    }
}

/// The offsets that a reply sends (`None` after an error), and whether it has records or a redirection.
pub(super) fn sent(reply: &PartitionReply) -> (Option<SentOffsets>, bool) {
    let offsets = SentOffsets {
        high_watermark: reply.high_watermark,
        last_stable: reply.last_stable_offset,
        log_start: reply.log_start_offset,
    };
    let is_ok = reply.error == 0 && reply.diverging_epoch.is_none();
    let has_records = !reply.records.is_empty() || reply.preferred_read_replica >= 0;
    (is_ok.then_some(offsets), has_records)
}
