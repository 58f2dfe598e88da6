//! Publishes the offsets of a partition, and notifies waiters and subscribers.
//!
//! A wait carries the leader epoch in which it began. In any other epoch it fails with NOT_LEADER_OR_FOLLOWER, even if
//! this broker leads again: the offset may then belong to another record.

use super::wake_ups::WakeUp;
use super::{AwaitedOffset, ChangeNotifier, PartitionOffsets, WakeUps};
use common::types::{ErrorCode, LeaderEpoch, Offset};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;
use tokio::time::{Timeout, timeout};

/// The longest wait of `acks=1` for a proof of leadership. It holds up all later responses on its connection.
const MAX_PROOF_WAIT: Duration = Duration::from_secs(2);

/// The current offsets of one partition. Only the partition publishes, after its log has what the offsets say.
#[derive(Debug)]
pub struct PublishedOffsets {
    inner: Mutex<Inner>,
}

#[derive(Debug)]
struct Inner {
    offsets: PartitionOffsets,
    /// For each [`AwaitedOffset`]. A waiter is removed by the publish that ends its wait.
    waiters: [BTreeMap<WaiterKey, Waker>; AwaitedOffset::ALL.len()],
    subscribers: Vec<Subscriber>,
    last_id: u64,
}

/// The changes that wake a subscriber, besides a new role or leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interest {
    /// Appended records: followers fetch them before they are committed.
    pub appended: bool,
    /// Committed or deleted records.
    pub committed: bool,
    /// Marks the partition dirty after any other change, without waking the subscriber. A follower is woken once
    /// records that it had appended before may be confirmed. With `appended`, a leader wakes it for a high watermark
    /// that [must not wait](PartitionOffsets::lacks_spare_replica).
    pub other: bool,
    /// The subscription ends with the first published change that wakes the subscriber.
    pub once: bool,
}

#[derive(Debug)]
struct Subscriber {
    id: u64,
    interest: Interest,
    notifier: Arc<ChangeNotifier>,
    /// The subscriber's number for this partition.
    number: usize,
}

/// Unsubscribes when it is dropped.
#[derive(Debug)]
pub struct Subscription {
    published: Arc<PublishedOffsets>,
    id: u64,
}

/// Sorted by target, so that a publish finds the waiters whose target it reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct WaiterKey {
    target: Offset,
    id: u64,
}

/// The future of [`PublishedOffsets::wait_for`].
#[derive(Debug)]
#[must_use = "futures do nothing unless they are awaited"]
pub struct OffsetWait {
    published: Arc<PublishedOffsets>,
    awaited: AwaitedOffset,
    target: Offset,
    epoch: LeaderEpoch,
    /// Set while it may be among the waiters.
    key: Option<WaiterKey>,
    /// From then on, the wait is only for the leader's own log.
    confirmation: Option<Pin<Box<Timeout<OwnedNotified>>>>,
    /// A producer can repeat its request at another leader.
    is_of_producer: bool,
}

impl Interest {
    /// The interest of consumers.
    pub const COMMITTED: Interest = Interest { appended: false, committed: true, other: false, once: false };
    /// The interest of sessions, whose client may never return.
    pub const NEXT_COMMIT: Interest = Interest { once: true, ..Interest::COMMITTED };

    /// Marks the partition dirty for its subscriber. Returns whether the subscriber has to be woken.
    fn mark(
        self,
        before: &PartitionOffsets,
        after: &PartitionOffsets,
        notifier: &ChangeNotifier,
        number: usize,
    ) -> bool {
        let is_urgent = self.includes(before, after);
        if is_urgent {
            notifier.mark_urgent(number);
        } else if self.other && before != after {
            notifier.mark_dirty(number);
        }
        is_urgent
    }

    fn includes(self, before: &PartitionOffsets, after: &PartitionOffsets) -> bool {
        let role = |offsets: &PartitionOffsets| (offsets.leads, offsets.follows, offsets.leader_epoch);
        let committed =
            |offsets: &PartitionOffsets| (offsets.log_start, offsets.high_watermark, offsets.last_stable);
        let urgent_watermark = |it: &PartitionOffsets| it.lacks_spare_replica.then_some(it.high_watermark);
        role(before) != role(after)
            || self.appended && self.other && urgent_watermark(after) > urgent_watermark(before)
            || self.appended && before.log_end != after.log_end
            || self.other
                && after.follows
                && before.promised_end < after.promised_end
                && before.log_end == after.log_end
            || self.committed && committed(before) != committed(after)
    }
}

impl PublishedOffsets {
    pub fn new(offsets: PartitionOffsets) -> PublishedOffsets {
        let waiters = Default::default();
        let subscribers = vec![];
        PublishedOffsets { inner: Mutex::new(Inner { offsets, waiters, subscribers, last_id: 0 }) }
    }

    pub fn current(&self) -> PartitionOffsets {
        self.inner.lock().offsets
    }

    /// Adds the readers and waiters that the change concerns to `wake_ups`.
    pub fn publish(&self, offsets: PartitionOffsets, wake_ups: &mut WakeUps) {
        let mut inner = self.inner.lock();
        let before = std::mem::replace(&mut inner.offsets, offsets);
        if before == offsets {
            return;
        }
        inner.subscribers.retain(|Subscriber { interest, notifier, number, .. }| {
            let is_woken = interest.mark(&before, &offsets, notifier, *number);
            if is_woken {
                wake_ups.push(WakeUp::Reader(notifier.clone()));
            }
            !(is_woken && interest.once)
        });
        let leadership = |it: PartitionOffsets| (it.leads, it.leader_epoch, it.has_handed_over);
        let same_leader = leadership(before) == leadership(offsets);
        for awaited in AwaitedOffset::ALL {
            let reached = if same_leader { offsets.get(awaited) } else { Offset::MAX };
            let waiters = &mut inner.waiters[awaited as usize];
            while let Some(waiter) = waiters.first_entry().filter(|first| first.key().target <= reached) {
                wake_ups.push(WakeUp::Waiter(waiter.remove()));
            }
        }
    }

    /// Marks the partition dirty after a change that no offset shows, such as one of the ISR.
    pub fn mark_dirty(&self) {
        let inner = self.inner.lock();
        let subscribers = inner.subscribers.iter().filter(|subscriber| subscriber.interest.other);
        subscribers.for_each(|subscriber| subscriber.notifier.mark_dirty(subscriber.number));
    }

    /// Notifies `notifier` of changes, under the subscriber's `number` for this partition. `seen` are the offsets that
    /// the subscriber has read: a change since then notifies it at once.
    pub fn subscribe(
        self: &Arc<Self>,
        seen: &PartitionOffsets,
        interest: Interest,
        notifier: &Arc<ChangeNotifier>,
        number: usize,
    ) -> Subscription {
        let mut inner = self.inner.lock();
        let id = inner.next_id();
        if interest.mark(seen, &inner.offsets, notifier, number) {
            notifier.wake();
        }
        inner.subscribers.push(Subscriber { id, interest, notifier: notifier.clone(), number });
        Subscription { published: self.clone(), id }
    }

    /// Waits until `awaited` is at least `target`, within the leader epoch `epoch`.
    pub fn wait_for(
        self: Arc<Self>,
        awaited: AwaitedOffset,
        target: Offset,
        epoch: LeaderEpoch,
    ) -> OffsetWait {
        OffsetWait {
            published: self,
            awaited,
            target,
            epoch,
            key: None,
            confirmation: None,
            is_of_producer: false,
        }
    }

    /// Waits until all records below `end` are committed, within the leader epoch `epoch`.
    pub fn wait_for_commit(self: Arc<Self>, end: Offset, epoch: LeaderEpoch) -> OffsetWait {
        self.wait_for(AwaitedOffset::HighWatermark, end, epoch)
    }

    /// The wait of `acks=1` on a leader that may have been replaced: for the commit, or for the `confirmation`
    /// if one would help. Fails if neither comes in time.
    pub(in crate::partition) fn wait_for_commit_or(
        self: Arc<Self>,
        confirmation: Option<OwnedNotified>,
        (end, epoch): (Offset, LeaderEpoch),
    ) -> OffsetWait {
        let mut wait = self.wait_for_commit(end, epoch).of_producer();
        let confirmation = confirmation.unwrap_or_else(|| Arc::new(Notify::new()).notified_owned());
        wait.confirmation = Some(Box::pin(timeout(MAX_PROOF_WAIT, confirmation)));
        wait
    }

    #[cfg(test)]
    pub(super) fn waiters(&self) -> usize {
        self.inner.lock().waiters.iter().map(BTreeMap::len).sum()
    }
}

impl Inner {
    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }
}

impl OffsetWait {
    /// Also ends the wait if the leader [has handed over](PartitionOffsets::has_handed_over).
    pub(in crate::partition) fn of_producer(mut self) -> OffsetWait {
        self.is_of_producer = true;
        self
    }
}

impl Future for OffsetWait {
    type Output = Result<(), ErrorCode>;

    /// Checks the offsets and adds the waiter under the same lock, so that no change is missed.
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let OffsetWait { published, awaited, target, epoch, key, confirmation, is_of_producer } =
            self.get_mut();
        let proof = confirmation.as_mut().map_or(Poll::Pending, |proof| proof.as_mut().poll(cx));
        let mut inner = published.inner.lock();
        if let Poll::Ready(Ok(())) = proof {
            *confirmation = None;
            key.take().map(|key| inner.waiters[*awaited as usize].remove(&key));
            *awaited = AwaitedOffset::AcknowledgedEnd;
        }
        if let Some(outcome) = inner.offsets.outcome(*awaited, *target, *epoch) {
            *key = None;
            return Poll::Ready(outcome);
        }
        let is_unproven = matches!(proof, Poll::Ready(Err(_)));
        if is_unproven || *is_of_producer && inner.offsets.has_handed_over {
            return Poll::Ready(Err(ErrorCode::NotLeaderOrFollower));
        }
        let key = *key.get_or_insert_with(|| WaiterKey { target: *target, id: inner.next_id() });
        inner.waiters[*awaited as usize].insert(key, cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for OffsetWait {
    fn drop(&mut self) {
        if let Some(key) = self.key {
            self.published.inner.lock().waiters[self.awaited as usize].remove(&key);
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.published.inner.lock().subscribers.retain(|subscriber| subscriber.id != self.id);
    }
}
