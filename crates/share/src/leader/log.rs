//! The log of a partition, as share groups use it.

use crate::partition::AcquiredRange;
use common::metrics::TopicCount;
use common::types::{ErrorCode, LeaderEpoch, Offset, TopicPartition, Wall};
use config::AutoOffsetReset;
use replication::partition::changes::PublishedOffsets;
use replication::partition::replica::{BatchSelection, Downloads, Isolation, Replica};
use std::sync::Arc;
use storage::log::BatchRead;

/// The log of a partition that this broker leads.
pub trait ShareLog: Send + Sync + 'static {
    fn partition(&self) -> TopicPartition;

    /// `topic-partition`, for log messages.
    fn name(&self) -> String;

    fn published(&self) -> &Arc<PublishedOffsets>;

    fn read(&self, wanted: &BatchSelection) -> Result<BatchRead, ErrorCode>;

    /// See [`Replica::downloads`].
    fn downloads(&self) -> Option<Downloads> {
        None
    }

    /// The first record for a group without progress. Fails with OFFSET_NOT_AVAILABLE until a new leader knows the
    /// committed records.
    fn first_offset(&self, reset: AutoOffsetReset, now: Wall) -> Result<Offset, ErrorCode>;

    /// Whether `drave.queue.groups` names the group.
    fn is_queue_of(&self, group: &str) -> bool;

    /// The name of the topic, if it is a queue.
    fn as_queue(&self) -> Option<Arc<str>> {
        None
    }

    /// The offset from which on the records are from later leader epochs. `None` if that is unknown.
    fn epoch_end(&self, epoch: LeaderEpoch) -> Option<Offset>;

    /// `drave.record.ttl.enable`: records can have a time to live of their own.
    fn has_record_ttl(&self) -> bool;

    fn is_compacted(&self) -> bool;

    /// Counts the bytes and records that a member receives.
    fn count_sent(&self, bytes: usize, acquired: &[AcquiredRange]);
}

impl ShareLog for Replica {
    fn partition(&self) -> TopicPartition {
        self.id()
    }

    fn name(&self) -> String {
        Replica::name(self)
    }

    fn published(&self) -> &Arc<PublishedOffsets> {
        Replica::published(self)
    }

    fn read(&self, wanted: &BatchSelection) -> Result<BatchRead, ErrorCode> {
        self.read_batches(wanted)
    }

    fn downloads(&self) -> Option<Downloads> {
        Replica::downloads(self)
    }

    fn first_offset(&self, reset: AutoOffsetReset, now: Wall) -> Result<Offset, ErrorCode> {
        let found = match reset {
            AutoOffsetReset::Earliest => Some(self.earliest()),
            AutoOffsetReset::Latest => None,
            AutoOffsetReset::ByDuration(age) => {
                self.at_time(now.minus(age).unix_ms(), Isolation::ReadUncommitted)?
            }
        };
        found.map_or_else(|| self.latest(Isolation::ReadUncommitted), Ok).map(|found| found.offset)
    }

    fn is_queue_of(&self, group: &str) -> bool {
        self.queue().groups().iter().any(|named| named == group)
    }

    fn as_queue(&self) -> Option<Arc<str>> {
        self.queue().is_enabled().then(|| self.topic().clone())
    }

    fn epoch_end(&self, epoch: LeaderEpoch) -> Option<Offset> {
        Replica::epoch_end(self, epoch).map(|(_, end)| end)
    }

    fn has_record_ttl(&self) -> bool {
        Replica::has_record_ttl(self)
    }

    fn is_compacted(&self) -> bool {
        Replica::is_compacted(self)
    }

    fn count_sent(&self, bytes: usize, acquired: &[AcquiredRange]) {
        self.counters()
            .add(TopicCount::RecordsOut, acquired.iter().map(|range| range.offsets.count() as u64).sum());
        self.counters().add(TopicCount::BytesOut, bytes as u64);
        self.traffic().consumed(bytes as u64);
    }
}
