//! The partitions of a stream, and the records and offsets that the follower has not been sent yet.

use crate::partition::changes::{ChangeNotifier, PartitionOffsets, Subscription};
use crate::partition::replica::{LeaderOffsets, Replica};
use crate::partition::session_changes::FollowerProcess;
use crate::partition::state::LastFetch;
use common::metrics::TopicCount;
use common::quota::Throttles;
use common::types::{
    BrokerId, ErrorCode, FetchOrder, LeaderEpoch, Mono, Offset, PartitionEpoch, PartitionTurn,
};
use std::sync::Arc;
use std::time::Duration;
use storage::disk::FileSlice;
use transport::wire::replica_stream::{FrameEncoder, StreamPart, StreamStartPartition};

/// Room in a full frame for partitions without a backlog, so that their records need not wait for a turn.
const RESERVED_BYTES: usize = 64 << 10;
/// Each frame visits all changed partitions. It may have this much for each, so that the visits are worth their cost.
const MIN_BYTES_PER_PARTITION: usize = 4 << 10;
/// A fraction of the time after which a silent follower leaves the ISR.
const LONG_DELAY: Duration = Duration::from_millis(200);

pub(super) struct StreamedPartitions {
    follower: FollowerProcess,
    last_fetch: Arc<LastFetch>,
    /// Limit for the records of a frame.
    max_bytes: usize,
    notifier: Arc<ChangeNotifier>,
    throttles: Arc<Throttles>,
    /// By their numbers.
    all: Vec<StreamedPartition>,
    /// Numbers of the partitions that may have something to send.
    changed: Vec<usize>,
    order: FetchOrder,
    /// One of them cannot wait until a frame is due.
    has_backlog: bool,
    /// When all partitions were last told that the follower is receiving records.
    reported_at: Option<Mono>,
}

pub(super) struct StreamedPartition {
    pub replica: Arc<Replica>,
    pub epoch: LeaderEpoch,
    /// The follower's log end once it has appended everything that was sent.
    pub sent_end: Offset,
    /// The leader's offsets, as the follower knows them then.
    sent_offsets: LeaderOffsets,
    /// The follower is in the ISR in this partition epoch.
    partition_epoch: PartitionEpoch,
    max_bytes: usize,
    is_changed: bool,
    turn: PartitionTurn,
    _subscription: Subscription,
}

/// The records of a partition for one frame.
struct NextRecords {
    records: FileSlice,
    end: Offset,
}

impl StreamedPartitions {
    pub fn new(
        follower: FollowerProcess,
        last_fetch: Arc<LastFetch>,
        max_bytes: usize,
        notifier: Arc<ChangeNotifier>,
        throttles: Arc<Throttles>,
    ) -> StreamedPartitions {
        StreamedPartitions {
            follower,
            last_fetch,
            max_bytes,
            notifier,
            throttles,
            all: vec![],
            changed: vec![],
            order: FetchOrder::default(),
            has_backlog: true,
            reported_at: None,
        }
    }

    pub fn follower(&self) -> BrokerId {
        self.follower.id
    }

    pub fn len(&self) -> usize {
        self.all.len()
    }

    pub fn get(&self, number: usize) -> Option<&StreamedPartition> {
        self.all.get(number)
    }

    pub fn replicas(&self) -> impl Iterator<Item = &Arc<Replica>> {
        self.all.iter().map(|partition| &partition.replica)
    }

    pub fn push(&mut self, partition: StreamedPartition) {
        self.all.push(partition);
        self.mark_changed(self.all.len() - 1);
    }

    /// Whether there may be changes that cannot wait until a frame is due.
    pub fn is_urgent(&self) -> bool {
        self.has_backlog || self.notifier.is_notified()
    }

    /// Records have reached the follower after `delay`. It is not silent for the partitions queued behind them.
    pub(crate) fn records_arrived(&mut self, delay: Duration, now: Mono) {
        if delay >= LONG_DELAY && self.reported_at.is_none_or(|at| now.since(at) >= LONG_DELAY) {
            self.reported_at = Some(now);
            self.replicas().for_each(|replica| replica.follower_receives(self.follower, now));
        }
    }

    /// Adds the changes of all partitions to an empty frame, up to about `bytes`. Fails if the follower has to fetch.
    pub fn fill(&mut self, frame: &mut FrameEncoder, bytes: usize) -> Result<(), ErrorCode> {
        self.notifier.drain_dirty().for_each(|number| self.mark_changed(number));
        self.changed.sort_by_key(|number| self.all[*number].turn);
        let bytes = bytes.max(self.changed.len() * MIN_BYTES_PER_PARTITION);
        let mut reserve = RESERVED_BYTES;
        for &number in &self.changed {
            let partition = &mut self.all[number];
            let offsets = partition.offsets(self.follower.id)?;
            let used = frame.record_bytes();
            let limit =
                if partition.turn == PartitionTurn::CaughtUp { bytes.max(used + reserve) } else { bytes };
            let next = partition.next_records(&offsets, frame, limit.min(self.max_bytes))?;
            let has_records = next.is_some();
            partition.add_part(frame, number, &offsets, next);
            // A follower in the ISR never waits for the throttle, but its records count (KIP-73).
            if has_records && partition.replica.is_throttled_leader() {
                self.throttles.leader.take(frame.record_bytes() - used, self.last_fetch.at());
            }
            if used > 0 && frame.record_bytes() > bytes {
                reserve = reserve.saturating_sub(frame.record_bytes() - used);
            }
            partition.is_changed = partition.sent_end < offsets.log_end;
            self.order.update(&mut partition.turn, has_records, partition.is_changed);
            if partition.is_changed && !has_records {
                partition.replica.follower_receives(self.follower, self.last_fetch.at());
            }
        }
        self.changed.retain(|number| self.all[*number].is_changed);
        self.has_backlog = !self.changed.is_empty();
        Ok(())
    }

    fn mark_changed(&mut self, number: usize) {
        if !std::mem::replace(&mut self.all[number].is_changed, true) {
            self.changed.push(number);
        }
    }
}

impl StreamedPartition {
    /// `seen` are the offsets with which the follower's position was accepted.
    pub fn new(
        replica: Arc<Replica>,
        wanted: &StreamStartPartition,
        seen: &PartitionOffsets,
        subscription: Subscription,
    ) -> StreamedPartition {
        let target = wanted.target;
        StreamedPartition {
            replica,
            epoch: LeaderEpoch(target.leader_epoch.max(0)),
            sent_end: target.offset,
            sent_offsets: LeaderOffsets {
                high_watermark: wanted.high_watermark,
                log_start: target.log_start,
            },
            partition_epoch: seen.partition_epoch,
            max_bytes: target.max_bytes.max(0) as usize,
            is_changed: false,
            turn: PartitionTurn::default(),
            _subscription: subscription,
        }
    }

    /// The present offsets. Fails if the follower has to fetch, also to return to the ISR.
    fn offsets(&mut self, follower: BrokerId) -> Result<PartitionOffsets, ErrorCode> {
        let offsets = self.replica.published_offsets();
        offsets.check_leader(self.epoch)?;
        if offsets.partition_epoch != self.partition_epoch {
            self.partition_epoch = offsets.partition_epoch;
            if !self.replica.isr_contains(follower) {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
        }
        Ok(offsets)
    }

    /// `None` if there are no records, or none that fit. The first batch of a frame always fits.
    fn next_records(
        &self,
        offsets: &PartitionOffsets,
        frame: &FrameEncoder,
        max_frame_bytes: usize,
    ) -> Result<Option<NextRecords>, ErrorCode> {
        let is_first = frame.record_bytes() == 0;
        let free = max_frame_bytes.saturating_sub(frame.record_bytes());
        if self.sent_end >= offsets.log_end || free == 0 && !is_first {
            return Ok(None);
        }
        let read = self.replica.read_ahead(self.epoch, self.sent_end, free.min(self.max_bytes), is_first)?;
        Ok(read.slice.map(|slice| NextRecords { records: slice, end: read.end_offset }))
    }

    /// Adds the records and offsets to the frame, unless the follower has them.
    fn add_part(
        &mut self,
        frame: &mut FrameEncoder,
        number: usize,
        offsets: &PartitionOffsets,
        next: Option<NextRecords>,
    ) {
        let PartitionOffsets { high_watermark, log_start, .. } = *offsets;
        let sent_offsets =
            std::mem::replace(&mut self.sent_offsets, LeaderOffsets { high_watermark, log_start });
        let part = |records| StreamPart {
            number: number as u32,
            log_end: self.sent_end,
            high_watermark,
            log_start,
            records,
        };
        match next {
            Some(NextRecords { records, end }) => {
                let before = frame.record_bytes();
                frame.add(part(Some(records)));
                self.sent_end = end;
                let counters = self.replica.counters();
                counters.add(TopicCount::FetchRequests, 1);
                counters.add(TopicCount::ReplicationBytesOut, (frame.record_bytes() - before) as u64);
            }
            None if sent_offsets != self.sent_offsets => frame.add(part(None)),
            None => {}
        }
    }
}
