//! Replicates the log as its leader: serves the fetches and streams of followers, and maintains the ISR. Followers get
//! records up to the log end, before the leader has synced them.

use super::{Inner, ReadPosition, ReadRecords, Replica};
use crate::partition::changes::{PartitionOffsets, WakeUps};
use crate::partition::session_changes::FollowerProcess;
use crate::partition::state::{
    FollowerFetch, IsrChange, IsrReason, LagLimits, LastFetch, StateUpdate, StreamContact,
};
use common::metrics::TopicCount;
use common::types::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Mono, Offset, PartitionEpoch};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use storage::log::LogRead;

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

/// The result of checking a follower's position, before the read.
enum PositionOutcome {
    Accepted(PartitionOffsets, Option<IsrChange>),
    /// The position is accepted, but the follower gets no records now.
    Throttled(PartitionOffsets, Option<IsrChange>),
    Diverges(PartitionOffsets, (LeaderEpoch, Offset)),
}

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

impl Replica {
    /// The limits for followers whose disks are as slow as this replica's.
    pub(crate) fn limits_for_disk(&self, now: Mono, limits: LagLimits) -> LagLimits {
        let is_busy = self.dir.load().space().write_back().report().was_busy(now);
        let limits = if is_busy { limits.on_busy_disk() } else { limits };
        let commits = self.inner.lock().committer.report();
        limits.with_commit_time(commits.last_wait.max(commits.current_wait))
    }

    /// Checks for followers that lag. Returns an ISR change to propose. The partition stays dirty for this check while
    /// a follower lags.
    pub(crate) fn isr_tick(&self, now: Mono, limits: LagLimits) -> Option<IsrChange> {
        let mut inner = self.inner.lock();
        if !inner.state.leads() {
            return None;
        }
        let moved = inner.state.isr_tick(now, limits);
        if inner.state.serves_no_follower() {
            self.guards().certainty.note_unserved(now);
        }
        self.publish_moved(&mut inner, moved)
    }

    /// For how long the commits of its directory have made no progress.
    pub(crate) fn commit_stall(&self) -> Duration {
        self.inner.lock().committer.report().stall
    }

    /// See [`State::waits_only_for_own_disk`](crate::partition::state::State::waits_only_for_own_disk).
    pub(crate) fn waits_only_for_own_disk(&self) -> bool {
        self.inner.lock().state.waits_only_for_own_disk()
    }

    /// The controller was asked for another leader when the replica had these offsets. Sends producers away until then,
    /// or until the disk responds.
    pub(crate) fn note_handover(&self, seen: &PartitionOffsets) {
        let mut inner = self.inner.lock();
        inner.state.note_handover(seen.leader_epoch, seen.promised_end);
        self.publish(&mut inner, false);
    }

    /// The replicas that have left or joined the ISR since the last call.
    pub(crate) fn take_isr_events(&self) -> Vec<(BrokerId, IsrReason)> {
        self.inner.lock().state.take_isr_events()
    }

    /// The follower is not silent: a long response is arriving, or other partitions fill its responses.
    pub fn follower_receives(&self, follower: FollowerProcess, at: Mono) {
        self.inner.lock().state.follower_receives(follower.id, follower.broker_epoch, at);
    }

    /// Makes the partition idle for a follower that is in sync and at the log end: until the next change, each fetch in
    /// `last_fetch` counts as a fetch of this partition. Returns false for any other follower.
    pub(crate) fn set_follower_idle(&self, follower: BrokerId, last_fetch: &Arc<LastFetch>) -> bool {
        self.inner.lock().state.set_follower_idle(follower, last_fetch)
    }

    /// See [`State::oldest_candidate_fetch`](crate::partition::state::State::oldest_candidate_fetch).
    pub fn oldest_candidate_fetch(&self) -> Option<Mono> {
        self.inner.lock().state.oldest_candidate_fetch()
    }

    /// Ends [`Replica::set_follower_idle`]: the follower must name the partition in its fetches. Does nothing if
    /// another session or stream of the follower has taken over from that of `last_fetch`.
    pub(crate) fn end_idle_time(&self, follower: BrokerId, last_fetch: &Arc<LastFetch>) {
        let state = &mut self.inner.lock().state;
        if state.is_follower_idle_in(follower, last_fetch) {
            state.set_follower_active(follower);
        }
    }

    /// Applies the controller's decision on a change. Returns the next change to propose, after a backoff.
    pub(crate) fn isr_answered(
        &self,
        change: &IsrChange,
        answer: Result<PartitionEpoch, ErrorCode>,
    ) -> Option<IsrChange> {
        let mut inner = self.inner.lock();
        if inner.state.is_pending(change) && answer.is_err() {
            self.topic.add(TopicCount::FailedIsrUpdates, 1);
        }
        let before = inner.state.assignment().isr.len();
        let moved = inner.state.isr_answered(change, answer);
        self.count_isr_change(before, &inner);
        self.published.mark_dirty();
        self.publish_moved(&mut inner, moved)
    }

    /// Counts a change of the ISR, which had `before` members, as its leader.
    pub(super) fn count_isr_change(&self, before: usize, inner: &Inner) {
        let after = inner.state.assignment().isr.len();
        // A replica without a role had no ISR.
        if !inner.state.leads() || before == 0 || before == after {
            return;
        }
        self.topic.add(if after < before { TopicCount::IsrShrinks } else { TopicCount::IsrExpands }, 1);
    }

    /// Whether the change still waits for a decision.
    pub(crate) fn is_isr_pending(&self, change: &IsrChange) -> bool {
        self.inner.lock().state.is_pending(change)
    }

    fn publish_moved(&self, inner: &mut Inner, moved: StateUpdate) -> Option<IsrChange> {
        self.publish(inner, moved.high_watermark);
        moved.isr_change
    }

    /// Reads whole batches for a follower. The fetch offset acknowledges all records below it and may raise the high
    /// watermark, unless the logs diverge.
    pub fn read_as_follower(&self, read: FollowerRead, now: Mono) -> FollowerReadResult {
        match self.compare_logs(&read, now) {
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

    /// Like [`Self::record_position`], but the epoch history alone makes no follower delete records.
    fn compare_logs(&self, read: &FollowerRead, now: Mono) -> Result<PositionOutcome, ErrorCode> {
        let ReadPosition { offset, last_epoch, .. } = read.wanted;
        let outcome = self.record_position(read, now);
        let is_rejected = matches!(
            outcome,
            Ok(PositionOutcome::Diverges(..))
                | Err(ErrorCode::OffsetOutOfRange | ErrorCode::PositionOutOfRange)
        );
        if is_rejected && self.check_epoch(last_epoch, offset)? {
            self.record_position(read, now)
        } else {
            outcome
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
    fn read_as_leader(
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

    fn record_position(&self, read: &FollowerRead, now: Mono) -> Result<PositionOutcome, ErrorCode> {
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

    /// Fails with POSITION_OUT_OF_RANGE if the follower has to copy the log again (`state::purge`).
    fn check_not_purged(&self, inner: &Inner, read: &FollowerRead) -> Result<(), ErrorCode> {
        let first_safe = inner.state.first_safe_offset(read.from, read.broker_epoch, inner.log.purged_end());
        if read.wanted.offset >= first_safe {
            return Ok(());
        }
        // The follower may have the only intact copy of a damaged range.
        Err(if self.needs_repair() { ErrorCode::KafkaStorageError } else { ErrorCode::PositionOutOfRange })
    }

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
    ) -> Result<StreamStep<()>, ErrorCode> {
        self.check_dir()?;
        let FollowerProcess { id, broker_epoch } = end.follower;
        let mut inner = self.inner.lock();
        // An acknowledgement is valid only in its leader epoch.
        inner.state.check_leader(end.epoch)?;
        inner.state.check_fetching(id, broker_epoch)?;
        if end.log_end < inner.state.acknowledged_end(id) {
            // From an earlier connection. The high watermark would wait for records that the follower has acknowledged.
            return Ok(StreamStep { accepted: Some(()), isr_change: None });
        }
        inner.state.set_follower_active(id);
        let fetch = FollowerFetch { broker_epoch, offset: end.log_end, log_start: end.log_start };
        let moved = inner.state.follower_fetched(id, fetch, now)?;
        inner.state.set_follower_stream(id, stream);
        self.publish(&mut inner, moved.high_watermark);
        let accepted = inner.state.is_in_sync(id).then_some(());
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::tests::trio::DecidedPartition;
    use crate::partition::tests::{BrokerProcess, NOW, TOPIC, append, first_read};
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
            caches_writes: false,
        }
    }
}
