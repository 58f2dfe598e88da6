//! Reads records and looks up offsets for clients, without the lock and up to the published high watermark.
//!
//! Reads below the local log start offset never wait. Until the records are downloaded, they fail with
//! OFFSET_MOVED_TO_TIERED_STORAGE, and the caller repeats them after [`Downloads::progress`]. Clients never see that
//! code.

use super::{Downloads, Replica};
use crate::partition::changes::PartitionOffsets;
use common::types::{BrokerId, ErrorCode, LeaderEpoch, Offset};
use std::ops::Range;
use storage::batch::{BatchHeader, HEADER_LEN};
use storage::disk::FileSlice;
use storage::log::{BatchRead, ReadEnd, ReadError, TimestampedOffset};
use tiered::RemoteBatches;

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

impl ReadRecords {
    pub(super) fn empty(
        offsets: &PartitionOffsets,
        diverging_epoch: Option<(LeaderEpoch, Offset)>,
    ) -> ReadRecords {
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

/// The committed batches that a share group wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchSelection {
    /// The epoch in which this broker leads. In any other one, the read fails.
    pub epoch: LeaderEpoch,
    pub first: Offset,
    /// The read ends with the batch that contains this offset.
    pub last: Offset,
    /// A first batch of any size is returned.
    pub max_bytes: usize,
    pub isolation: Isolation,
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

    /// Compares the reader's position with this log. Returns the largest common leader epoch and its end if the logs
    /// diverge. Fails with OFFSET_OUT_OF_RANGE if this log has no record of such an old epoch: the reader must start
    /// over.
    pub(super) fn divergence(
        &self,
        wanted: ReadPosition,
    ) -> Result<Option<(LeaderEpoch, Offset)>, ErrorCode> {
        if wanted.last_epoch.known().is_none() {
            return Ok(None);
        }
        let (epoch, end) = self.epoch_end(wanted.last_epoch).ok_or(ErrorCode::OffsetOutOfRange)?;
        Ok((epoch < wanted.last_epoch || end < wanted.offset).then_some((epoch, end)))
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
                match self.tiering().with_remote(|remote| remote.read(from..end, max_bytes as usize))? {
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
            return self.tiering().with_remote(|remote| remote.timestamp_near(from));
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

    /// Reads whole batches up to the high watermark, or to the last stable offset.
    pub fn read_batches(&self, wanted: &BatchSelection) -> Result<BatchRead, ErrorCode> {
        self.check_dir()?;
        let offsets = self.published_offsets();
        offsets.check_leader(wanted.epoch)?;
        let below = offsets.readable_end(wanted.isolation);
        let read = self.reader.read_batches(wanted.first, wanted.last, below, wanted.max_bytes as u64);
        let read = match read {
            Err(ReadError::NotLocal { .. }) if wanted.first >= below => Ok(BatchRead::default()),
            Err(ReadError::NotLocal { local_start }) => {
                let end = below.min(local_start);
                match self.tiering().with_remote(|remote| remote.read(wanted.first..end, wanted.max_bytes))? {
                    Some(found) => BatchRead::of(FileSlice::loaded(found.bytes), wanted.last, &found.aborted),
                    None => return self.read_batches(&BatchSelection { first: end, ..*wanted }),
                }
            }
            read => read,
        };
        read.map_err(|error| self.read_error(&error))
    }

    /// The first offset that a consumer can read.
    pub fn earliest(&self) -> TimestampedOffset {
        self.with_epoch(self.published_offsets().log_start)
    }

    pub fn earliest_local(&self) -> TimestampedOffset {
        self.with_epoch(self.local_log_start())
    }

    /// The last offset in the object store, or -1 (KIP-1005).
    pub fn latest_tiered(&self) -> TimestampedOffset {
        let end = self.tiering().uploaded_end().filter(|end| *end > self.published_offsets().log_start);
        self.with_epoch(end.unwrap_or(0) - 1)
    }

    /// The first offset that is not in the object store, or -1 if that is unknown (KIP-1023).
    pub fn earliest_pending_upload(&self) -> TimestampedOffset {
        self.with_epoch(
            self.tiering().uploaded_end().map_or(-1, |end| end.max(self.published_offsets().log_start)),
        )
    }

    fn with_epoch(&self, offset: Offset) -> TimestampedOffset {
        let leader_epoch = self.reader.view().epochs.epoch_at(offset).unwrap_or(LeaderEpoch::NONE);
        TimestampedOffset { offset, timestamp: -1, leader_epoch }
    }

    /// The offset after the last one that a consumer can read. Fails with OFFSET_NOT_AVAILABLE until a new leader's
    /// high watermark has reached the start of its epoch: before, it may be lower than the previous leader's.
    pub fn latest(&self, isolation: Isolation) -> Result<TimestampedOffset, ErrorCode> {
        let offsets = self.published_offsets();
        self.check_watermark_known(offsets.high_watermark)?;
        let offset = offsets.readable_end(isolation);
        Ok(TimestampedOffset { offset, timestamp: -1, leader_epoch: offsets.leader_epoch })
    }

    /// The first record at or after `timestamp` that a consumer can read.
    pub fn at_time(
        &self,
        timestamp: i64,
        isolation: Isolation,
    ) -> Result<Option<TimestampedOffset>, ErrorCode> {
        let below = self.latest(isolation)?.offset;
        let found =
            self.reader.offset_for_timestamp(timestamp, below).map_err(|error| self.read_error(&error))?;
        // Second, so that a segment that leaves the disk meanwhile is not missed.
        let view = self.reader.view();
        let offsets = view.log_start_offset..view.local_log_start_offset().min(below);
        if offsets.is_empty() {
            return Ok(found);
        }
        Ok(self.tiering().with_remote(|remote| remote.at_time(offsets, timestamp))?.or(found))
    }

    /// The first record with the largest timestamp that a consumer can read. As in Kafka, only local ones count.
    pub fn at_max_timestamp(&self, isolation: Isolation) -> Result<Option<TimestampedOffset>, ErrorCode> {
        let below = self.latest(isolation)?.offset;
        self.reader.offset_of_max_timestamp(below).map_err(|error| self.read_error(&error))
    }

    /// The largest leader epoch up to `epoch`, and its end offset.
    pub fn epoch_end(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.reader.view().end_offset_for_epoch(epoch)
    }

    fn check_watermark_known(&self, high_watermark: Offset) -> Result<(), ErrorCode> {
        let epoch_start = self.reader.view().epochs.latest().map_or(0, |latest| latest.start_offset);
        if high_watermark < epoch_start { Err(ErrorCode::OffsetNotAvailable) } else { Ok(()) }
    }

    /// Must be called before the read whose download is awaited. `None` if the partition uses no object store.
    pub fn downloads(&self) -> Option<Downloads> {
        self.tiering().remote_log().map(|log| log.store.downloads())
    }

    /// Completes `found` with the first remote records of a consumer's read.
    fn read_remote(
        &self,
        mut read: ConsumerRead,
        offsets: Range<Offset>,
        mut found: ReadRecords,
    ) -> Result<ReadRecords, ErrorCode> {
        found.aborted = (read.isolation == Isolation::ReadCommitted).then(Vec::new);
        if offsets.is_empty() || (read.max_bytes == 0 && !read.at_least_one) {
            return Ok(found);
        }
        let downloads = self.downloads();
        match self.tiering().with_remote(|remote| remote.read(offsets.clone(), read.max_bytes)) {
            Err(ErrorCode::OffsetMovedToTieredStorage) => found.awaited = downloads,
            Err(code) => return Err(code),
            Ok(None) => {
                // The epoch has been checked, and may end within the gap.
                (read.wanted.offset, read.wanted.last_epoch) = (offsets.end, LeaderEpoch::NONE);
                return self.read(read);
            }
            Ok(Some(batches)) if batches.bytes.len() > read.max_bytes && !read.at_least_one => {
                found.stop = ReadEnd::Bytes
            }
            Ok(Some(RemoteBatches { bytes, end_offset, aborted })) => {
                if let Some(listed) = &mut found.aborted {
                    listed.extend(aborted.iter().map(|txn| (txn.producer_id, txn.first_offset)));
                }
                found.slices.push(FileSlice::loaded(bytes));
                (found.consumed, found.stop) = ((end_offset - offsets.start) as u64, ReadEnd::Segment);
            }
        }
        Ok(found)
    }
}
