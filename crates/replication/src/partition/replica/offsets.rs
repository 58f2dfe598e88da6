//! Looks up offsets: the first and the last one, by timestamp, and by leader epoch.

use super::Replica;
use super::read::Isolation;
use common::types::{ErrorCode, LeaderEpoch, Offset};
use storage::log::TimestampedOffset;

impl Replica {
    /// The first offset that a consumer can read.
    pub fn earliest(&self) -> TimestampedOffset {
        self.with_epoch(self.published_offsets().log_start)
    }

    pub fn earliest_local(&self) -> TimestampedOffset {
        self.with_epoch(self.local_log_start())
    }

    /// The last offset in the object store, or -1 (KIP-1005).
    pub fn latest_tiered(&self) -> TimestampedOffset {
        let end = self.uploaded_end().filter(|end| *end > self.published_offsets().log_start);
        self.with_epoch(end.unwrap_or(0) - 1)
    }

    /// The first offset that is not in the object store, or -1 if that is unknown (KIP-1023).
    pub fn earliest_pending_upload(&self) -> TimestampedOffset {
        self.with_epoch(self.uploaded_end().map_or(-1, |end| end.max(self.published_offsets().log_start)))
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
        Ok(self.with_remote(|remote| remote.at_time(offsets, timestamp))?.or(found))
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
}
