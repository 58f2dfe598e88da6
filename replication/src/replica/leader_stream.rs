//! The leader's side of a replication stream: a follower gets records as soon as they are appended.
//!
//! ```text
//!   follower   Start ─► Acknowledge, Acknowledge ─────────────────► append ─► Acknowledge ─► ...
//!                 │          │            │                            ▲           │
//!   leader        ▼          ▼            ▼                            │           ▼
//!              compare   next frame,   the frame after it ── append ── frame   high watermark
//!              the logs  once there
//!                        are records
//! ```
//! Fetch is for everything else: partitions outside the ISR, logs that diverge, throttled replicas, data that is not in
//! the page cache. The stream ends with the first such case, and the follower fetches all its partitions again.

use super::isr::IsrProposals;
use crate::partition::changes::{ChangeNotifier, Interest, PartitionOffsets, Subscription};
use crate::partition::follower_changes::FollowerProcess;
use crate::partition::replica::{FollowerEnd, FollowerRead, LeaderOffsets, ReadPosition, Replica};
use crate::partition::state::LastFetch;
use crate::partition::table::PartitionTable;
use common::metrics::TopicCount;
use common::seam::Clock;
use common::types::{BrokerId, ErrorCode, LeaderEpoch, Mono, Offset, PartitionEpoch, millis};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use storage::disk::without_blocking;
use storage::sync::Mutex;
use tokio::time::timeout_at;
use transport::wire::ResponseChunk;
use transport::wire::replica_stream::{StreamAcknowledgement, StreamPart, StreamStart, StreamStartPartition};

/// Appended records wake the stream. Other changes are sent with them, or when a frame is due.
const INTEREST: Interest = Interest { appended: true, committed: false, other: true };

/// Records and offsets of one partition in a frame.
pub type SentPart = StreamPart<Option<ResponseChunk>>;

/// The partitions that a fetcher of a follower receives as a stream.
#[derive(Debug)]
pub struct LeaderStream {
    follower: FollowerProcess,
    /// Counts as a fetch of each partition that the follower has completely.
    last_fetch: Arc<LastFetch>,
    notifier: Arc<ChangeNotifier>,
    /// A frame is sent at least this often, so that the follower answers.
    max_wait: Duration,
    max_bytes: usize,
    state: Mutex<StreamState>,
}

#[derive(Debug)]
struct StreamState {
    partitions: Vec<StreamedPartition>,
    /// Numbers of the partitions that may have something to send.
    changed: BTreeSet<usize>,
    /// The next frame begins with this partition, so that a full frame does not starve later ones.
    start: usize,
    has_ended: bool,
}

#[derive(Debug)]
struct StreamedPartition {
    replica: Arc<Replica>,
    epoch: LeaderEpoch,
    follower: BrokerId,
    /// The follower is in the ISR in this partition epoch.
    partition_epoch: PartitionEpoch,
    max_bytes: usize,
    /// The follower's log end once it has appended everything that was sent.
    sent_end: Offset,
    /// The leader's offsets, as the follower knows them then.
    sent_offsets: LeaderOffsets,
    _subscription: Subscription,
}

impl LeaderStream {
    /// `None` if one of the partitions has to be fetched.
    pub fn start(
        start: &StreamStart,
        table: &PartitionTable,
        isr: &IsrProposals,
        now: Mono,
    ) -> Option<LeaderStream> {
        let stream = LeaderStream {
            follower: FollowerProcess { id: start.replica, broker_epoch: start.broker_epoch },
            last_fetch: Arc::default(),
            notifier: Arc::default(),
            max_wait: millis(start.max_wait_ms),
            max_bytes: start.max_bytes.max(0) as usize,
            state: Mutex::new(StreamState {
                partitions: Vec::with_capacity(start.partitions.len()),
                changed: (0..start.partitions.len()).collect(),
                start: 0,
                has_ended: false,
            }),
        };
        stream.last_fetch.note(now);
        for wanted in &start.partitions {
            let replica = table.get(wanted.at).ok();
            let accepted = replica.as_ref().and_then(|replica| stream.add(wanted, replica, isr, now));
            if accepted.is_none() {
                // They are not idle any more. The follower's fetch session does not know that, and has to read them.
                let state = stream.state.lock();
                let added = state.partitions.iter().map(|partition| &partition.replica);
                added.chain(&replica).for_each(|replica| replica.published().mark_dirty());
                return None;
            }
        }
        Some(stream)
    }

    /// Adds a partition. `None` if the follower has to fetch it.
    fn add(
        &self,
        wanted: &StreamStartPartition,
        replica: &Arc<Replica>,
        isr: &IsrProposals,
        now: Mono,
    ) -> Option<()> {
        let target = wanted.target;
        let epoch = target.leader_epoch.max(0);
        let read = FollowerRead {
            from: self.follower.id,
            broker_epoch: self.follower.broker_epoch,
            wanted: ReadPosition {
                offset: target.offset,
                current_epoch: epoch,
                last_epoch: target.last_epoch,
            },
            log_start: target.log_start,
            max_bytes: 0,
            at_least_one: false,
            is_throttled: replica.is_throttled_leader(),
        };
        let step = replica.begin_stream(&read, now);
        step.isr_change.into_iter().for_each(|change| isr.propose(replica.clone(), change));
        let seen = step.accepted.filter(|_| !read.is_throttled)?;
        replica.set_follower_idle(self.follower.id, &self.last_fetch);
        let mut state = self.state.lock();
        let number = state.partitions.len();
        let subscription = replica.published().subscribe(&seen, INTEREST, &self.notifier, number);
        state.partitions.push(StreamedPartition {
            replica: replica.clone(),
            epoch,
            follower: self.follower.id,
            partition_epoch: seen.partition_epoch,
            max_bytes: target.max_bytes.max(0) as usize,
            sent_end: target.offset,
            sent_offsets: LeaderOffsets {
                high_watermark: wanted.high_watermark,
                log_start: target.log_start,
            },
            _subscription: subscription,
        });
        Some(())
    }

    /// Records the log ends of the follower. The stream ends if one of them is refused, or the follower left the ISR.
    pub fn acknowledge(&self, ends: &[StreamAcknowledgement], isr: &IsrProposals, now: Mono) {
        self.last_fetch.note(now);
        let mut state = self.state.lock();
        let accepted = ends.iter().try_for_each(|end| {
            let partition = state.partitions.get(end.number as usize)?;
            let StreamAcknowledgement { log_end, log_start, .. } = *end;
            if log_end > partition.sent_end {
                return None;
            }
            let end = FollowerEnd { follower: self.follower, epoch: partition.epoch, log_end, log_start };
            let step = partition.replica.acknowledge(end, &self.last_fetch, now).ok()?;
            step.isr_change.into_iter().for_each(|change| isr.propose(partition.replica.clone(), change));
            step.accepted
        });
        if accepted.is_none() {
            state.has_ended = true;
            drop(state);
            // A response that waits says so.
            self.notifier.notify(0);
        }
    }

    /// Waits for the next frame. `None` if the stream has ended.
    pub async fn next_frame(&self, clock: Clock) -> Option<Vec<SentPart>> {
        let deadline = clock.next_tick(self.max_wait);
        let mut is_due = false;
        loop {
            // `None` if a record is not in the page cache.
            let frame = || self.state.lock().take_frame(&self.notifier, self.max_bytes, is_due);
            match without_blocking(frame) {
                Some(Ok(None)) => {}
                Some(Ok(frame)) => return frame,
                ended => {
                    tracing::debug!(follower = self.follower.id, ?ended, "a replication stream has ended");
                    self.state.lock().has_ended = true;
                    return None;
                }
            }
            is_due = timeout_at(deadline, self.notifier.changed()).await.is_err();
        }
    }
}

impl StreamState {
    /// The next frame. `None` if there are no records, and changed offsets can wait until a frame `is_due`.
    fn take_frame(
        &mut self,
        notifier: &ChangeNotifier,
        max_bytes: usize,
        is_due: bool,
    ) -> Result<Option<Vec<SentPart>>, ErrorCode> {
        if self.has_ended {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let mut changed = notifier.take_dirty();
        changed.append(&mut self.changed);
        let start = self.start;
        let mut parts = vec![];
        let mut bytes = 0;
        let mut is_urgent = is_due;
        let mut with_new_offsets = vec![];
        for &number in changed.range(start..).chain(changed.range(..start)) {
            let partition = &mut self.partitions[number];
            let offsets = partition.offsets()?;
            let records = partition.take_records(number, &offsets, max_bytes - bytes, parts.is_empty())?;
            if let Some(part) = records {
                bytes = max_bytes.min(bytes + part.records.as_ref().map_or(0, ResponseChunk::len));
                self.start = number + 1;
                parts.push(part);
            } else if partition.sent_offsets != leader_offsets(&offsets) {
                // Below `min.insync.replicas` the follower may have to lead, and could not raise the high watermark.
                is_urgent |= !offsets.is_in_sync;
                with_new_offsets.push((number, offsets));
            }
            if partition.sent_end < offsets.log_end {
                self.changed.insert(number);
            }
        }
        if parts.is_empty() && !is_urgent {
            self.changed.extend(with_new_offsets.iter().map(|(number, _)| *number));
            return Ok(None);
        }
        for (number, offsets) in with_new_offsets {
            parts.push(self.partitions[number].take_part(number, &offsets, None));
        }
        Ok(Some(parts))
    }
}

impl StreamedPartition {
    /// The present offsets. Fails if the follower has to fetch, also to return to the ISR.
    fn offsets(&mut self) -> Result<PartitionOffsets, ErrorCode> {
        let offsets = self.replica.published_offsets();
        offsets.check_leader(self.epoch)?;
        if offsets.partition_epoch != self.partition_epoch {
            self.partition_epoch = offsets.partition_epoch;
            if !self.replica.isr_contains(self.follower) {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
        }
        if self.replica.is_throttled_leader() { Err(ErrorCode::ThrottlingQuotaExceeded) } else { Ok(offsets) }
    }

    /// The next records. `None` if there are none, or none that fit.
    fn take_records(
        &mut self,
        number: usize,
        offsets: &PartitionOffsets,
        free: usize,
        at_least_one: bool,
    ) -> Result<Option<SentPart>, ErrorCode> {
        if self.sent_end >= offsets.log_end || free == 0 && !at_least_one {
            return Ok(None);
        }
        let max_bytes = free.min(self.max_bytes);
        let read = self.replica.read_ahead(self.epoch, self.sent_end, max_bytes, at_least_one)?;
        let Some(slice) = read.slice else { return Ok(None) };
        self.replica.counters().add(TopicCount::FetchRequests, 1);
        self.replica.counters().add(TopicCount::ReplicationBytesOut, slice.len as u64);
        let part = self.take_part(number, offsets, Some(ResponseChunk::File(slice)));
        self.sent_end = read.end_offset;
        Ok(Some(part))
    }

    fn take_part(
        &mut self,
        number: usize,
        offsets: &PartitionOffsets,
        records: Option<ResponseChunk>,
    ) -> SentPart {
        self.sent_offsets = leader_offsets(offsets);
        let LeaderOffsets { high_watermark, log_start } = self.sent_offsets;
        StreamPart { number: number as u32, log_end: self.sent_end, high_watermark, log_start, records }
    }
}

fn leader_offsets(offsets: &PartitionOffsets) -> LeaderOffsets {
    LeaderOffsets { high_watermark: offsets.high_watermark, log_start: offsets.log_start }
}
