//! Evidence that the replicas that may be elected still follow this leader.

use super::State;
use super::follower::{FollowerState, LastFetch};
use common::seam::Clock;
use common::types::{BrokerId, Mono};
use futures_util::task::AtomicWaker;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Context;
use std::time::Duration;
use tokio::sync::Notify;

/// The acknowledgements of a replication stream, shared by its partitions.
///
/// Their arrival proves nothing, because any number may have been under way. But a follower checks its roles between a
/// frame and its acknowledgement, so it still followed when that frame was sent.
#[derive(Debug, Default)]
pub struct StreamContact {
    /// When the last acknowledgement arrived. Counts as a fetch of each partition that the follower has completely.
    pub(crate) last_fetch: Arc<LastFetch>,
    /// When the last acknowledged frame was sent.
    followed: LastFetch,
    confirmed: Notify,
    wants_frame: AtomicBool,
    sender: AtomicWaker,
}

impl StreamContact {
    /// Returns once the follower has acknowledged a frame that was sent after this call.
    pub async fn prove(&self, clock: Clock) {
        let called = clock.mono();
        // Times within one millisecond have no order.
        tokio::time::sleep(Duration::from_millis(1)).await;
        self.wants_frame.store(true, Ordering::Release);
        self.sender.wake();
        loop {
            let confirmed = self.confirmed.notified();
            if self.followed_at() > called {
                return;
            }
            confirmed.await;
        }
    }

    /// The follower has acknowledged the frame that was sent at this time.
    pub(crate) fn confirm(&self, sent_at: Mono) {
        self.followed.note(sent_at);
        self.confirmed.notify_waiters();
    }

    /// Whether a proof has asked for a frame since the last call. The next one wakes the task.
    pub(crate) fn take_frame_request(&self, cx: &Context<'_>) -> bool {
        self.sender.register(cx.waker());
        self.wants_frame.swap(false, Ordering::Acquire)
    }

    pub(super) fn followed_at(&self) -> Mono {
        self.followed.at()
    }
}

impl State {
    /// When the other replicas that may be elected next had all sent a fetch, or were sent a frame that they have
    /// acknowledged. `None` without such replicas.
    pub fn oldest_candidate_fetch(&self) -> Option<Mono> {
        self.candidates().map(|follower| follower.map_or(Mono::MIN, FollowerState::last_fetch_at)).min()
    }

    /// Whether all other replicas that may be elected next have followed this leader within `max_age`.
    pub(crate) fn is_followed(&self, max_age: Duration, now: Mono) -> bool {
        self.oldest_candidate_fetch().is_none_or(|at| at > Mono::MIN && now.since(at) < max_age)
    }

    /// The streams of the other replicas that may be elected next. `None` unless each has one.
    pub fn candidate_streams(&self) -> Option<Vec<Arc<StreamContact>>> {
        self.candidates().map(|follower| follower?.stream.clone()).collect()
    }

    /// The follower's last position came from this stream. It is idle if it has every record.
    pub(crate) fn set_follower_stream(&mut self, from: BrokerId, stream: &Arc<StreamContact>) {
        self.set_follower_idle(from, &stream.last_fetch);
        if let Some(follower) = self.followers.get_mut(&from) {
            follower.stream = Some(stream.clone());
        }
    }

    fn candidates(&self) -> impl Iterator<Item = Option<&FollowerState>> {
        // The controller may have accepted a pending change already.
        let pending = self.pending.iter().flat_map(|pending| pending.members.iter().copied());
        let candidates = self.assignment.isr.iter().chain(&self.assignment.elr).copied().chain(pending);
        candidates.filter(move |id| *id != self.me).map(move |id| self.followers.get(&id))
    }
}
