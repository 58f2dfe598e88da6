//! The offsets that a partition publishes.

use crate::partition::replica::Isolation;
use crate::partition::state;
use common::types::{ErrorCode, LeaderEpoch, Offset, PartitionEpoch};

/// Role and offsets of one partition at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionOffsets {
    /// This broker leads in `leader_epoch`. Without it, waits fail, and so do reads, except those of consumers that may
    /// read from followers.
    pub leads: bool,
    pub follows: bool,
    pub leader_epoch: LeaderEpoch,
    /// A change of the ISR has a new one.
    pub partition_epoch: PartitionEpoch,
    pub log_start: Offset,
    pub log_end: Offset,
    /// The records below count as replicated to this replica: the durable end, or with write caching the log end.
    pub promised_end: Offset,
    /// A leader acknowledges the records below under `acks=1`: the log end, or the durable end with `flush.messages=1`.
    pub acknowledged_end: Offset,
    pub high_watermark: Offset,
    /// No open transaction begins below.
    pub last_stable: Offset,
    /// All live replicas have deleted the records below.
    pub low_watermark: Offset,
    /// The ISR has at least `min.insync.replicas` members, as acks=all requires.
    pub is_in_sync: bool,
    /// The ISR has no more members than that. A successor of this leader could not raise the high watermark, so the
    /// followers are sent each one at once.
    pub lacks_spare_replica: bool,
    /// This leader has asked for a successor, because its disk hangs. The same disk may keep it from learning of one.
    pub has_handed_over: bool,
}

/// An offset that a request can wait for. The first two never decrease within a leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AwaitedOffset {
    /// For acks=all.
    HighWatermark,
    /// For acks=1.
    AcknowledgedEnd,
    /// For DeleteRecords.
    LowWatermark,
}

impl AwaitedOffset {
    pub(super) const ALL: [AwaitedOffset; 3] =
        [AwaitedOffset::HighWatermark, AwaitedOffset::AcknowledgedEnd, AwaitedOffset::LowWatermark];
}

impl PartitionOffsets {
    /// Checks that this broker leads, for a client that knows `epoch` (-1: unknown).
    pub fn check_leader(&self, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        state::check_leader(self.leads, self.leader_epoch, epoch)
    }

    /// Checks that this broker leads or follows, for a consumer that may read from followers.
    pub(crate) fn check_reader(&self, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        state::check_leader(self.leads || self.follows, self.leader_epoch, epoch)
    }

    /// The offset after the last one that a consumer can read.
    pub fn readable_end(&self, isolation: Isolation) -> Offset {
        match isolation {
            Isolation::ReadUncommitted => self.high_watermark,
            Isolation::ReadCommitted => self.last_stable,
        }
    }

    pub fn get(&self, awaited: AwaitedOffset) -> Offset {
        match awaited {
            AwaitedOffset::HighWatermark => self.high_watermark,
            AwaitedOffset::AcknowledgedEnd => self.acknowledged_end,
            AwaitedOffset::LowWatermark => self.low_watermark,
        }
    }

    /// The result of a wait that began in `epoch`, or `None` if it goes on.
    pub fn outcome(
        &self,
        awaited: AwaitedOffset,
        target: Offset,
        epoch: LeaderEpoch,
    ) -> Option<Result<(), ErrorCode>> {
        if !self.leads || self.leader_epoch != epoch {
            return Some(Err(ErrorCode::NotLeaderOrFollower));
        }
        (self.get(awaited) >= target).then_some(Ok(()))
    }
}
