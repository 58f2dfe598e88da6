//! Maintains the ISR as the leader.

use super::{Inner, Replica};
use crate::partition::session_changes::FollowerProcess;
use crate::partition::state::{IsrChange, IsrReason, LagLimits, LastFetch, StateUpdate};
use common::metrics::TopicCount;
use common::types::{BrokerId, ErrorCode, Mono, PartitionEpoch};
use std::sync::Arc;

impl Replica {
    /// Checks for followers that lag. Returns an ISR change to propose. The partition stays dirty for this check while
    /// a follower lags.
    pub fn isr_tick(&self, now: Mono, limits: LagLimits) -> Option<IsrChange> {
        let is_busy = self.dir.load().space().write_back().report().was_busy(now);
        let limits = if is_busy { limits.on_busy_disk() } else { limits };
        let mut inner = self.inner.lock();
        if !inner.state.leads() {
            return None;
        }
        let moved = inner.state.isr_tick(now, limits);
        self.publish_moved(&mut inner, moved)
    }

    /// The replicas that have left or joined the ISR since the last call.
    pub fn take_isr_events(&self) -> Vec<(BrokerId, IsrReason)> {
        self.inner.lock().state.take_isr_events()
    }

    /// The follower is not silent: a long response is arriving, or other partitions fill its responses.
    pub fn follower_receives(&self, follower: FollowerProcess, at: Mono) {
        self.inner.lock().state.follower_receives(follower.id, follower.broker_epoch, at);
    }

    /// Makes the partition idle for a follower that is in sync and at the log end: until the next change, each fetch in
    /// `last_fetch` counts as a fetch of this partition. Returns false for any other follower.
    pub fn set_follower_idle(&self, follower: BrokerId, last_fetch: &Arc<LastFetch>) -> bool {
        self.inner.lock().state.set_follower_idle(follower, last_fetch)
    }

    /// See [`State::oldest_candidate_fetch`](crate::partition::state::State::oldest_candidate_fetch).
    pub fn oldest_candidate_fetch(&self) -> Option<Mono> {
        self.inner.lock().state.oldest_candidate_fetch()
    }

    /// Ends that: the follower must name the partition in its fetches.
    pub fn set_follower_active(&self, follower: BrokerId) {
        self.inner.lock().state.set_follower_active(follower);
    }

    /// Applies the controller's decision on a change. Returns the next change to propose, after a backoff.
    pub fn isr_answered(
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
    pub fn is_isr_pending(&self, change: &IsrChange) -> bool {
        self.inner.lock().state.is_pending(change)
    }

    fn publish_moved(&self, inner: &mut Inner, moved: StateUpdate) -> Option<IsrChange> {
        self.publish(inner, moved.high_watermark);
        moved.isr_change
    }
}
