//! The interface between the deliveries of a partition and the broker.

use super::read_ahead::ReadAheadBudget;
use bytes::Bytes;
use common::timing::TargetRules;
use common::types::{ErrorCode, Now, Offset, TopicPartition, Wall};
use std::time::Duration;
use storage::batch::{Prepared, RawBatch};

/// The partition of a schedule topic on its leader, and the target. An error ends the deliveries.
pub trait ScheduleHost: Send + Sync {
    /// The number of records from which on old ones are copied to the end of the log.
    const LONG_LOG: Offset;

    /// The time by which records are due.
    fn now(&self) -> Now;

    /// How far another clock is ahead of `now` after a jump. The new records that it has stamped are due by that clock.
    fn ignored_jump(&self) -> Duration {
        Duration::ZERO
    }

    /// The time for new records. While the clock is in doubt it is later than `now`, so that they do not expire early.
    fn timestamp(&self) -> Wall {
        self.now().wall
    }

    /// `topic-partition`, for log messages.
    fn partition_name(&self) -> String {
        String::new()
    }

    fn mode(&self) -> ScheduleMode;

    fn read_ahead_budget(&self) -> &ReadAheadBudget;

    fn log_start(&self) -> Offset;

    /// The end of the committed records. Fails if this broker no longer leads.
    fn committed_end(&self) -> Result<Offset, ErrorCode>;

    /// Whole batches from the one with `from` on, up to `below`. At least one, if there is any.
    fn read(
        &self,
        from: Offset,
        below: Offset,
        max_bytes: u64,
    ) -> impl Future<Output = Result<Vec<RawBatch>, ErrorCode>> + Send;

    /// Appends a batch, and waits until it is committed.
    fn append(&self, batch: Prepared) -> impl Future<Output = Result<(), ErrorCode>> + Send;

    /// Deletes the records before this offset, if that is possible now.
    fn delete_before(&self, offset: Offset);

    /// Waits until there are committed records from `end` on, until the mode changes, or for this time.
    fn wait(&self, end: Offset, most: Duration) -> impl Future<Output = Result<(), ErrorCode>> + Send;

    fn new_producer(&self) -> impl Future<Output = Result<i64, ErrorCode>> + Send;

    /// An error is the reason why there is none.
    fn target(&self) -> Result<ScheduleTarget, String>;

    /// Appends a batch to the target with acks=all.
    fn send(&self, to: TopicPartition, batch: Bytes) -> impl Future<Output = Result<(), TargetError>> + Send;

    /// Reports why nothing is delivered, and waits for a moment. Fails if this broker no longer leads.
    fn back_off(&self, reason: &str) -> impl Future<Output = Result<(), ErrorCode>> + Send;

    /// Reports records that are delivered at once, because their headers have no valid time.
    fn note_malformed(&self, offsets: &[Offset]);

    fn report(&self, stats: ScheduleStats);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScheduleTarget {
    pub partition: TopicPartition,
    pub rules: TargetRules,
    /// `drave.schedule.max.batch.records`
    pub max_records: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScheduleMode {
    Delivering,
    /// `drave.schedule.paused`
    Paused,
    /// The target was changed or removed. The deliveries store their progress and end.
    Ending,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TargetError {
    /// Another attempt with the same batch can succeed. The target may have it already.
    Temporary(String),
    /// Another attempt can succeed, and this one has had no effect.
    Deferred(String),
    /// The target does not have the batch, and rejects its size or one of its records.
    Invalid(String),
    /// The target will never take this batch: it was deleted, or has lost earlier ones of the producer.
    Final(String),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScheduleStats {
    /// The records that wait.
    pub waiting: usize,
    /// The records of open transactions.
    pub uncommitted: usize,
    /// The records that the target has rejected.
    pub set_aside: usize,
    /// The offset up to which these numbers cover the log.
    pub applied: Offset,
    /// The due time of the next record, in milliseconds since the epoch.
    pub next_due: Option<i64>,
    /// Since this broker leads.
    pub delivered: u64,
}
