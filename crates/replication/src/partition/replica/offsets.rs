//! Looks up offsets: the first and the last one, by timestamp, and by leader epoch.

use super::Replica;
use super::read::Isolation;
use common::types::{ErrorCode, LeaderEpoch, Offset};
use storage::log::TimestampedOffset;

/// DeleteRecords: up to the high watermark.
const HIGH_WATERMARK: Offset = -1;

impl Replica {
    /// The first offset that a consumer can read.
    pub fn earliest(&self) -> TimestampedOffset {
        let start = self.published_offsets().log_start;
        let leader_epoch = self.reader.view().epochs.epoch_at(start).unwrap_or(LeaderEpoch::NONE);
        TimestampedOffset { offset: start, timestamp: -1, leader_epoch }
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
        Ok(found.map(timestamped_offset))
    }

    /// The first record with the largest timestamp that a consumer can read.
    pub fn at_max_timestamp(&self, isolation: Isolation) -> Result<Option<TimestampedOffset>, ErrorCode> {
        let below = self.latest(isolation)?.offset;
        let found = self.reader.offset_of_max_timestamp(below).map_err(|error| self.read_error(&error))?;
        Ok(found.map(timestamped_offset))
    }

    /// The largest leader epoch up to `epoch`, and its end offset.
    pub fn epoch_end(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.reader.view().end_offset_for_epoch(epoch)
    }

    /// Raises the log start to `before`. Returns the new log start.
    pub fn delete_records(&self, before: Offset) -> Result<Offset, ErrorCode> {
        self.check_dir()?;
        if !self.settings.load().may_delete {
            return Err(ErrorCode::PolicyViolation);
        }
        let mut inner = self.inner.lock();
        inner.state.check_leader(LeaderEpoch::NONE)?;
        // With too few replicas in sync, another replica may be elected that still has the records.
        inner.state.check_in_sync()?;
        let high_watermark = inner.state.high_watermark();
        let before = if before == HIGH_WATERMARK { high_watermark } else { before };
        if before < 0 || before > high_watermark {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let advanced = inner.log.advance_log_start(before);
        advanced.map_err(|error| self.storage_error(&mut inner, &error))?;
        self.log_changed(&mut inner);
        Ok(inner.log.log_start_offset())
    }

    fn check_watermark_known(&self, high_watermark: Offset) -> Result<(), ErrorCode> {
        let epoch_start = self.reader.view().epochs.latest().map_or(0, |latest| latest.start_offset);
        if high_watermark < epoch_start { Err(ErrorCode::OffsetNotAvailable) } else { Ok(()) }
    }
}

fn timestamped_offset(found: storage::log::TimestampedOffset) -> TimestampedOffset {
    TimestampedOffset { offset: found.offset, timestamp: found.timestamp, leader_epoch: found.leader_epoch }
}
