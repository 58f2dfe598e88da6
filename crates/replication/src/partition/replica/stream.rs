//! Sends records to followers before they have acknowledged the previous ones (`crate::replica::leader_stream`).

use super::read::PositionOutcome;
use super::{FollowerRead, Replica};
use crate::partition::changes::{PartitionOffsets, WakeUps};
use crate::partition::session_changes::FollowerProcess;
use crate::partition::state::{FollowerFetch, IsrChange, StreamContact};
use common::types::{BrokerId, ErrorCode, LeaderEpoch, Mono, Offset};
use std::sync::Arc;
use storage::log::LogRead;

/// The end of a follower's log, which it acknowledges in the leader epoch of its stream.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FollowerEnd {
    pub follower: FollowerProcess,
    pub epoch: LeaderEpoch,
    pub log_end: Offset,
    pub log_start: Offset,
}

/// The result of a follower's request or acknowledgement.
pub(crate) struct StreamStep<T> {
    /// `None` if the follower has to fetch.
    pub accepted: Option<T>,
    /// To be proposed to the controller in any case.
    pub isr_change: Option<IsrChange>,
}

/// The partition after an acknowledgement.
pub(crate) struct Acknowledged {
    /// The ISR has fewer members than `min.insync.replicas`.
    pub is_under_min_isr: bool,
}

impl Replica {
    /// Records a follower's position like a fetch. It is accepted in the ISR, if the logs do not diverge.
    pub(crate) fn begin_stream(&self, read: &FollowerRead, now: Mono) -> StreamStep<PartitionOffsets> {
        let (offsets, isr_change) = match self.record_position(read, now) {
            Ok(PositionOutcome::Accepted(offsets, isr_change)) => (Some(offsets), isr_change),
            Ok(PositionOutcome::Throttled(_, isr_change)) => (None, isr_change),
            Ok(PositionOutcome::Diverges(..)) | Err(_) => (None, None),
        };
        let accepted = offsets.filter(|_| self.isr_contains(read.from));
        StreamStep { accepted, isr_change }
    }

    pub(crate) fn set_follower_stream(&self, follower: BrokerId, stream: &Arc<StreamContact>) {
        self.inner.lock().state.set_follower_stream(follower, stream);
    }

    /// See [`State::candidate_streams`](crate::partition::state::State::candidate_streams).
    pub fn candidate_streams(&self) -> Option<Vec<Arc<StreamContact>>> {
        self.inner.lock().state.candidate_streams()
    }

    pub(crate) fn isr_contains(&self, broker: BrokerId) -> bool {
        self.inner.lock().state.is_in_sync(broker)
    }

    /// Records that a follower has all records below its log end, which may raise the high watermark. The logs cannot
    /// diverge: since they were compared, the follower has appended only records of this leader epoch.
    pub(crate) fn acknowledge(
        &self,
        end: FollowerEnd,
        stream: &Arc<StreamContact>,
        now: Mono,
        wake_ups: &mut WakeUps,
    ) -> Result<StreamStep<Acknowledged>, ErrorCode> {
        self.check_dir()?;
        let FollowerProcess { id, broker_epoch } = end.follower;
        let mut inner = self.inner.lock();
        // An acknowledgement is valid only in its leader epoch.
        inner.state.check_leader(end.epoch)?;
        inner.state.check_fetching(id, broker_epoch)?;
        let acknowledged = Acknowledged { is_under_min_isr: inner.state.check_in_sync().is_err() };
        if end.log_end < inner.state.acknowledged_end(id) {
            // From an earlier connection. The high watermark would wait for records that the follower has acknowledged.
            return Ok(StreamStep { accepted: Some(acknowledged), isr_change: None });
        }
        inner.state.set_follower_active(id);
        let fetch = FollowerFetch { broker_epoch, offset: end.log_end, log_start: end.log_start };
        let moved = inner.state.follower_fetched(id, fetch, now)?;
        inner.state.set_follower_stream(id, stream);
        self.publish(&mut inner, moved.high_watermark);
        let accepted = inner.state.is_in_sync(id).then_some(acknowledged);
        wake_ups.merge(inner.unlock());
        Ok(StreamStep { accepted, isr_change: moved.isr_change })
    }

    /// Reads records from `from` on, which this broker leads in `epoch`.
    pub(crate) fn read_ahead(
        &self,
        epoch: LeaderEpoch,
        from: Offset,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<LogRead, ErrorCode> {
        self.check_dir()?;
        let log_end = self.published_offsets().log_end;
        self.read_as_leader(epoch, from..log_end, max_bytes, at_least_one)
    }
}
