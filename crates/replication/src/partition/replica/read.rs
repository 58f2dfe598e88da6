//! Reads for consumers without the lock, up to the published high watermark, and for followers up to the log end.
//! Followers fetch records before the leader has synced them.

use super::{Downloads, Inner, Replica};
use crate::partition::changes::PartitionOffsets;
use crate::partition::state::{FollowerFetch, IsrChange};
use common::types::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Mono, Offset};
use std::ops::Range;
use storage::batch::{BatchHeader, HEADER_LEN};
use storage::disk::FileSlice;
use storage::log::{LogRead, ReadEnd, ReadError};

/// Whether a consumer reads the records of open transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    ReadUncommitted,
    ReadCommitted,
}

/// The position of a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadPosition {
    pub offset: Offset,
    /// The leader epoch that the reader knows, or -1.
    pub current_epoch: LeaderEpoch,
    /// The leader epoch of the reader's last record, or -1.
    pub last_epoch: LeaderEpoch,
}

/// A consumer's read.
#[derive(Clone, Copy, Debug)]
pub struct ConsumerRead {
    pub wanted: ReadPosition,
    pub max_bytes: usize,
    /// Return the first batch even if it exceeds `max_bytes`.
    pub at_least_one: bool,
    pub isolation: Isolation,
    /// The client supports reads from followers (KIP-392).
    pub may_follow: bool,
}

/// A follower's read.
#[derive(Clone, Copy, Debug)]
pub struct FollowerRead {
    pub from: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub wanted: ReadPosition,
    pub log_start: Offset,
    pub max_bytes: usize,
    pub at_least_one: bool,
    /// The leader's throttle is exhausted. Followers that the high watermark waits for are read for anyway (KIP-73).
    pub is_throttled: bool,
}

/// The result of a follower's read.
#[derive(Debug)]
pub struct FollowerReadResult {
    pub found: Result<ReadRecords, ErrorCode>,
    /// To be proposed to the controller, even if the read fails: the change is returned only once.
    pub isr_change: Option<IsrChange>,
}

/// The records that were read, and the offsets at that time.
#[derive(Debug)]
pub struct ReadRecords {
    pub high_watermark: Offset,
    pub last_stable: Offset,
    pub log_start: Offset,
    /// The logs diverge: the largest common leader epoch, and its end. There are no records then.
    pub diverging_epoch: Option<(LeaderEpoch, Offset)>,
    /// Producer id and first offset of each aborted transaction. `None` unless read committed.
    pub aborted: Option<Vec<(i64, Offset)>>,
    pub slices: Vec<FileSlice>,
    /// The number of offsets by which a consumer advances.
    pub consumed: u64,
    /// The reason why the read ended.
    pub stop: ReadEnd,
    /// The offsets under which the records were read.
    pub seen: PartitionOffsets,
    /// Set while the records are downloaded from the object store.
    pub awaited: Option<Downloads>,
}

/// The result of checking a follower's position, before the read.
pub(super) enum PositionOutcome {
    Accepted(PartitionOffsets, Option<IsrChange>),
    /// The position is accepted, but the follower gets no records now.
    Throttled(PartitionOffsets, Option<IsrChange>),
    Diverges(PartitionOffsets, (LeaderEpoch, Offset)),
}

impl ReadRecords {
    fn empty(offsets: &PartitionOffsets, diverging_epoch: Option<(LeaderEpoch, Offset)>) -> ReadRecords {
        ReadRecords {
            high_watermark: offsets.high_watermark,
            last_stable: offsets.last_stable,
            log_start: offsets.log_start,
            diverging_epoch,
            aborted: None,
            slices: vec![],
            consumed: 0,
            stop: ReadEnd::Range,
            seen: *offsets,
            awaited: None,
        }
    }
}

impl Isolation {
    pub fn from_wire(level: i8) -> Isolation {
        if level == 1 { Isolation::ReadCommitted } else { Isolation::ReadUncommitted }
    }
}

impl Replica {
    /// Reads whole batches up to the high watermark, or to the last stable offset. A follower serves readers that
    /// support it: the records below its own high watermark are committed.
    ///
    /// An offset between the high watermark and the log end returns no records instead of an error: after a failover, a
    /// consumer may be ahead of the new leader's high watermark.
    pub fn read(&self, read: ConsumerRead) -> Result<ReadRecords, ErrorCode> {
        self.check_dir()?;
        let offsets = self.published_offsets();
        if read.may_follow {
            offsets.check_reader(read.wanted.current_epoch)?
        } else {
            offsets.check_leader(read.wanted.current_epoch)?
        }
        let mut found = ReadRecords::empty(&offsets, self.divergence(read.wanted)?);
        if found.diverging_epoch.is_some() {
            return Ok(found);
        }
        let from = read.wanted.offset;
        let below = offsets.readable_end(read.isolation).max(offsets.log_start);
        let max_bytes = read.max_bytes as u64;
        let batches = match read.isolation {
            Isolation::ReadUncommitted => self.reader.read(from, below, max_bytes, read.at_least_one),
            Isolation::ReadCommitted => {
                let read = self.reader.read_with_aborted(from, below, max_bytes, read.at_least_one);
                read.map(|(batches, aborted)| {
                    found.aborted =
                        Some(aborted.iter().map(|txn| (txn.producer_id, txn.first_offset)).collect());
                    batches
                })
            }
        };
        if let Err(ReadError::NotLocal { local_start }) = batches {
            return self.read_remote(read, from..below.min(local_start), found);
        }
        let batches = batches.map_err(|error| self.read_error(&error))?;
        found.stop = batches.stop;
        found.consumed = (batches.end_offset - from).max(0) as u64;
        found.slices.extend(batches.slice);
        Ok(found)
    }

    /// The preferred read replica for a consumer at `offset`: of the followers that `is_near` selects and that have the
    /// offset, the one with the highest log end. `None` if this broker does not lead.
    pub fn preferred_read_replica(
        &self,
        offset: Offset,
        is_near: impl Fn(BrokerId) -> bool,
    ) -> Option<BrokerId> {
        let inner = self.inner.lock();
        let holders = inner.state.leads().then(|| inner.state.holders(offset)).into_iter().flatten();
        holders.filter(|holder| is_near(holder.broker)).max().map(|holder| holder.broker)
    }

    /// The result for a consumer that is redirected to another replica: offsets without records.
    pub fn redirect(&self, wanted: ReadPosition) -> Result<ReadRecords, ErrorCode> {
        self.check_leader(wanted.current_epoch)?;
        Ok(ReadRecords::empty(&self.published_offsets(), None))
    }

    /// Reads whole batches for a follower. The fetch offset acknowledges all records below it and may raise the high
    /// watermark, unless the logs diverge.
    pub fn read_as_follower(&self, read: FollowerRead, now: Mono) -> FollowerReadResult {
        match self.record_position(&read, now) {
            Ok(PositionOutcome::Accepted(offsets, isr_change)) => {
                FollowerReadResult { found: self.read_for_follower(&read, &offsets), isr_change }
            }
            Ok(PositionOutcome::Throttled(offsets, isr_change)) => {
                FollowerReadResult { found: Ok(ReadRecords::empty(&offsets, None)), isr_change }
            }
            Ok(PositionOutcome::Diverges(offsets, at)) => {
                FollowerReadResult { found: Ok(ReadRecords::empty(&offsets, Some(at))), isr_change: None }
            }
            Err(code) => FollowerReadResult { found: Err(code), isr_change: None },
        }
    }

    /// Reads at a position that was accepted.
    fn read_for_follower(
        &self,
        read: &FollowerRead,
        offsets: &PartitionOffsets,
    ) -> Result<ReadRecords, ErrorCode> {
        let mut found = ReadRecords::empty(offsets, None);
        let ReadPosition { offset, current_epoch, .. } = read.wanted;
        let batches =
            self.read_as_leader(current_epoch, offset..offsets.log_end, read.max_bytes, read.at_least_one)?;
        if offset < self.published_offsets().high_watermark {
            // A compaction round may have ended since the position was accepted.
            self.check_not_purged(&self.inner.lock(), read)?;
        }
        found.stop = batches.stop;
        found.slices.extend(batches.slice);
        Ok(found)
    }

    /// Reads records of a follower's leader in `epoch`.
    pub(super) fn read_as_leader(
        &self,
        epoch: LeaderEpoch,
        range: Range<Offset>,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<LogRead, ErrorCode> {
        let batches = self.reader.read_for_follower(range.start, range.end, max_bytes as u64, at_least_one);
        let batches = batches.map_err(|error| self.read_error(&error))?;
        // This replica may have become a follower since, and have truncated its log. Another leader's records must not
        // be sent. A new role is published before any truncation, so this check finds it.
        self.published_offsets().check_leader(epoch)?;
        Ok(batches)
    }

    pub(super) fn record_position(
        &self,
        read: &FollowerRead,
        now: Mono,
    ) -> Result<PositionOutcome, ErrorCode> {
        self.check_dir()?;
        let mut inner = self.inner.lock();
        // An acknowledgement is valid only in its leader epoch.
        inner.state.check_leader(read.wanted.current_epoch.max(LeaderEpoch(0)))?;
        inner.state.check_fetching(read.from, read.broker_epoch)?;
        inner.state.set_follower_active(read.from);
        let outcome = self.check_and_record(&mut inner, read, now);
        if !matches!(outcome, Ok(PositionOutcome::Accepted(..) | PositionOutcome::Throttled(..))) {
            // The follower is not idle any more. If this request was delayed, the follower's session does not know that
            // yet, and must read the partition again.
            self.published.mark_dirty();
        }
        outcome
    }

    fn check_and_record(
        &self,
        inner: &mut Inner,
        read: &FollowerRead,
        now: Mono,
    ) -> Result<PositionOutcome, ErrorCode> {
        if let Some(at @ (_, epoch_end)) = self.divergence(read.wanted)? {
            if read.wanted.offset <= epoch_end {
                // A copy of a compacted log lacks the epochs without a remaining batch. That is no data loss.
                self.check_not_purged(inner, read)?;
            }
            return Ok(PositionOutcome::Diverges(inner.offsets(), at));
        }
        let offset = read.wanted.offset;
        if self.is_incomparable(read.wanted)
            || !(inner.log.log_start_offset()..=inner.log.log_end_offset()).contains(&offset)
        {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        if offset < inner.log.local_log_start_offset() {
            // The follower drops its local records before it continues.
            inner.state.follower_starts_empty(read.from, read.broker_epoch);
            return Err(ErrorCode::OffsetMovedToTieredStorage);
        }
        let FollowerRead { from, broker_epoch, log_start, .. } = *read;
        let is_empty =
            read.wanted.last_epoch.known().is_none() && offset <= log_start.max(inner.log.log_start_offset());
        if !is_empty {
            self.check_not_purged(inner, read)?;
        }
        let fetch = FollowerFetch { broker_epoch, offset, log_start };
        let moved = inner.state.follower_fetched(from, fetch, now)?;
        if is_empty {
            inner.state.follower_starts_empty(from, broker_epoch);
        }
        self.publish(inner, moved.high_watermark);
        let offsets = inner.offsets();
        if read.is_throttled && !inner.state.is_waited_for(from) {
            Ok(PositionOutcome::Throttled(offsets, moved.isr_change))
        } else {
            Ok(PositionOutcome::Accepted(offsets, moved.isr_change))
        }
    }

    /// Compares the reader's position with this log. Returns the largest common leader epoch and its end if the logs
    /// diverge. Fails with OFFSET_OUT_OF_RANGE if this log has no record of such an old epoch: the reader must start
    /// over.
    fn divergence(&self, wanted: ReadPosition) -> Result<Option<(LeaderEpoch, Offset)>, ErrorCode> {
        if wanted.last_epoch.known().is_none() {
            return Ok(None);
        }
        let (epoch, end) = self.epoch_end(wanted.last_epoch).ok_or(ErrorCode::OffsetOutOfRange)?;
        Ok((epoch < wanted.last_epoch || end < wanted.offset).then_some((epoch, end)))
    }

    /// Whether the reader is at the log start, and its last record is of an older epoch than the first record here. The
    /// records before the log start are deleted, so the logs cannot be compared.
    fn is_incomparable(&self, wanted: ReadPosition) -> bool {
        let view = self.reader.view();
        let start = view.log_start_offset;
        let older = wanted.last_epoch;
        let is_first = |epoch, from| from == start && (LeaderEpoch(0)..epoch).contains(&older);
        start > 0
            && wanted.offset == start
            && view.epochs.earliest().is_some_and(|first| is_first(first.epoch, first.start_offset))
    }

    pub(super) fn read_error(&self, error: &ReadError) -> ErrorCode {
        match error {
            ReadError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            ReadError::NotLocal { .. } => ErrorCode::OffsetMovedToTieredStorage,
            ReadError::Damaged(_) => self.block_client(),
            ReadError::Records(_) => {
                tracing::error!(partition = %self.name(), %error, "a record batch on disk cannot be read");
                ErrorCode::CorruptMessage
            }
            ReadError::WouldWait => ErrorCode::KafkaStorageError,
            ReadError::Io(error) => {
                self.dir.load().handle_error(error);
                ErrorCode::KafkaStorageError
            }
        }
    }

    /// Reads and verifies batches for a coordinator on this broker: up to `below`, even above the high watermark.
    pub fn read_as_coordinator(
        &self,
        from: Offset,
        below: Offset,
        max_bytes: u64,
    ) -> Result<Option<FileSlice>, ErrorCode> {
        self.check_dir()?;
        match self.reader.read_verified(from, below, max_bytes) {
            Err(ReadError::NotLocal { local_start }) => {
                let end = below.min(local_start);
                match self.with_remote(|remote| remote.read(from..end, max_bytes as usize))? {
                    None if end < below => self.read_as_coordinator(end, below, max_bytes),
                    found => Ok(found.map(|found| FileSlice::loaded(found.bytes))),
                }
            }
            read => read.map(|batches| batches.slice).map_err(|error| self.read_error(&error)),
        }
    }

    /// The latest timestamp in the batch with the record at `offset`, in milliseconds since the epoch. `None` if there
    /// is no committed record from there on. For a remote record, it is the latest one of its block.
    pub fn timestamp_at(&self, offset: Offset) -> Result<Option<i64>, ErrorCode> {
        let offsets = self.published_offsets();
        let from = offset.max(offsets.log_start);
        if from >= offsets.high_watermark {
            return Ok(None);
        }
        if from < self.local_log_start() {
            return self.with_remote(|remote| remote.timestamp_near(from));
        }
        Ok(self.first_header(from, offsets.high_watermark)?.map(|header| header.max_timestamp))
    }

    pub(super) fn first_header(&self, from: Offset, below: Offset) -> Result<Option<BatchHeader>, ErrorCode> {
        let Some(batch) = self.read_as_coordinator(from, below, 1)? else { return Ok(None) };
        let mut header = [0; HEADER_LEN];
        let read = batch.file.read_exact_at(&mut header, batch.at);
        read.map_err(|error| self.read_error(&ReadError::Io(error)))?;
        Ok(BatchHeader::parse(&header).ok())
    }

    /// `topic-partition`, for log messages.
    pub fn name(&self) -> String {
        format!("{}-{}", self.topic(), self.id.partition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::tests::trio::DecidedPartition;
    use crate::partition::tests::{BrokerProcess, NOW, TOPIC, append, first_read};
    use common::types::PartitionEpoch;
    use std::sync::Arc;
    use storage::disk::fault::FaultDisk;

    /// Between the check of the position and the read, the broker may become a follower and truncate its log.
    #[test]
    fn a_leader_that_becomes_a_follower_rejects_a_read_in_progress() {
        let mut life = BrokerProcess::of(1, &Arc::new(FaultDisk::new(1)), &["/data"], || {});
        life.reconciler.reconcile(led_by(BrokerId(1), LeaderEpoch(0)).image(0), NOW);
        let replica = life.replica(TOPIC);
        append(&replica, "a").unwrap();
        let read = first_read();
        let Ok(PositionOutcome::Accepted(offsets, _)) = replica.record_position(&read, NOW.mono) else {
            panic!("it leads")
        };
        assert_eq!(replica.read_for_follower(&read, &offsets).map(|found| found.slices.len()), Ok(1));
        life.reconciler.reconcile(led_by(BrokerId(2), LeaderEpoch(1)).image(1), NOW);
        let found = replica.read_for_follower(&read, &offsets).map(drop);
        assert_eq!(found, Err(ErrorCode::FencedLeaderEpoch));
    }

    fn led_by(leader: BrokerId, epoch: LeaderEpoch) -> DecidedPartition {
        DecidedPartition {
            leader: Some(leader),
            leader_epoch: epoch,
            partition_epoch: PartitionEpoch(epoch.0),
            isr: vec![BrokerId(1), BrokerId(2)],
            elr: vec![],
            brokers: DecidedPartition::unfenced([1, 2, 3]),
            flush: false,
        }
    }
}
