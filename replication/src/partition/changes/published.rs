//! Publishes the offsets of a partition, and notifies waiters and subscribers.
//!
//! A wait carries the leader epoch in which it began. In any other epoch it fails with NOT_LEADER_OR_FOLLOWER, even if
//! this broker leads again: the offset may then belong to another record.

use super::{AwaitedOffset, ChangeNotifier, PartitionOffsets, WakeUps};
use common::types::{ErrorCode, LeaderEpoch, Offset};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use storage::sync::Mutex;
use tokio::sync::Notify;

/// The current offsets of one partition. Only the partition publishes, after its log has what the offsets say.
#[derive(Debug)]
pub struct PublishedOffsets {
    inner: Mutex<Inner>,
}

#[derive(Debug)]
struct Inner {
    offsets: PartitionOffsets,
    waiters: BTreeMap<WaiterKey, Arc<Notify>>,
    subscribers: Vec<Subscriber>,
    last_id: u64,
}

/// The changes that wake a subscriber, besides a new role or leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interest {
    /// Appended records: followers fetch them before they are committed.
    pub appended: bool,
    /// Committed records.
    pub committed: bool,
    /// Marks the partition dirty after any other change, without waking the subscriber.
    pub other: bool,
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

/// Sorted by offset, so that a publish finds the waiters whose target it reaches. The last part is the waiter's id.
type WaiterKey = (AwaitedOffset, Offset, u64);

/// Removes its waiter when it is dropped.
#[derive(Debug)]
struct Waiter {
    published: Arc<PublishedOffsets>,
    key: WaiterKey,
    notify: Arc<Notify>,
}

impl Interest {
    /// Marks the partition dirty for its subscriber. Returns the subscriber if it has to be woken.
    fn mark<'a>(
        self,
        before: &PartitionOffsets,
        after: &PartitionOffsets,
        notifier: &'a ChangeNotifier,
        number: usize,
    ) -> Option<&'a Arc<Notify>> {
        if self.includes(before, after) {
            return Some(notifier.mark_urgent(number));
        }
        if self.other && before != after {
            notifier.mark_dirty(number);
        }
        None
    }

    fn includes(self, before: &PartitionOffsets, after: &PartitionOffsets) -> bool {
        let role = |offsets: &PartitionOffsets| (offsets.leads, offsets.follows, offsets.leader_epoch);
        let committed = |offsets: &PartitionOffsets| (offsets.high_watermark, offsets.last_stable);
        role(before) != role(after)
            || self.appended && before.log_end != after.log_end
            || self.committed && committed(before) != committed(after)
    }
}

impl PublishedOffsets {
    pub fn new(offsets: PartitionOffsets) -> PublishedOffsets {
        let waiters = BTreeMap::new();
        let subscribers = vec![];
        PublishedOffsets { inner: Mutex::new(Inner { offsets, waiters, subscribers, last_id: 0 }) }
    }

    pub fn current(&self) -> PartitionOffsets {
        self.inner.lock().offsets
    }

    /// Returns the readers to wake.
    pub fn publish(&self, offsets: PartitionOffsets) -> WakeUps {
        let mut wake_ups = WakeUps::default();
        let mut inner = self.inner.lock();
        let before = std::mem::replace(&mut inner.offsets, offsets);
        for Subscriber { interest, notifier, number, .. } in &inner.subscribers {
            wake_ups.extend(interest.mark(&before, &offsets, notifier, *number).cloned());
        }
        if !inner.waiters.is_empty() {
            let same_leader = (before.leads, before.leader_epoch) == (offsets.leads, offsets.leader_epoch);
            wake_ups.extend(inner.take_woken(same_leader));
        }
        wake_ups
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
        if let Some(subscriber) = interest.mark(seen, &inner.offsets, notifier, number) {
            subscriber.notify_one();
        }
        inner.subscribers.push(Subscriber { id, interest, notifier: notifier.clone(), number });
        Subscription { published: self.clone(), id }
    }

    /// Waits until `awaited` is at least `target`, within the leader epoch `epoch`.
    pub async fn wait_for(
        self: Arc<Self>,
        awaited: AwaitedOffset,
        target: Offset,
        epoch: LeaderEpoch,
    ) -> Result<(), ErrorCode> {
        loop {
            match self.outcome_or_waiter(awaited, target, epoch) {
                ControlFlow::Break(outcome) => return outcome,
                ControlFlow::Continue(waiter) => waiter.notify.notified().await,
            }
        }
    }

    /// Waits until all records below `end` are committed, within the leader epoch `epoch`.
    pub async fn wait_for_commit(self: Arc<Self>, end: Offset, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        self.wait_for(AwaitedOffset::HighWatermark, end, epoch).await
    }

    /// The result of a wait. If there is none yet, adds a waiter under the same lock, so that no change is missed.
    fn outcome_or_waiter(
        self: &Arc<Self>,
        awaited: AwaitedOffset,
        target: Offset,
        epoch: LeaderEpoch,
    ) -> ControlFlow<Result<(), ErrorCode>, Waiter> {
        let mut inner = self.inner.lock();
        if let Some(outcome) = inner.offsets.outcome(awaited, target, epoch) {
            return ControlFlow::Break(outcome);
        }
        let key = (awaited, target, inner.next_id());
        let notify = Arc::new(Notify::new());
        inner.waiters.insert(key, notify.clone());
        ControlFlow::Continue(Waiter { published: self.clone(), key, notify })
    }

    #[cfg(test)]
    pub(super) fn waiters(&self) -> usize {
        self.inner.lock().waiters.len()
    }
}

impl Inner {
    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Removes the waiters whose target is reached, or all after a change of the leader or its epoch.
    fn take_woken(&mut self, same_leader: bool) -> Vec<Arc<Notify>> {
        if !same_leader {
            return std::mem::take(&mut self.waiters).into_values().collect();
        }
        let mut woken = vec![];
        for awaited in
            [AwaitedOffset::HighWatermark, AwaitedOffset::AcknowledgedEnd, AwaitedOffset::LowWatermark]
        {
            let end = self.offsets.get(awaited).saturating_add(1);
            let reached = (awaited, Offset::MIN, 0)..(awaited, end, 0);
            woken.extend(self.waiters.extract_if(reached, |_, _| true).map(|(_, waiter)| waiter));
        }
        woken
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.published.inner.lock().waiters.remove(&self.key);
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.published.inner.lock().subscribers.retain(|subscriber| subscriber.id != self.id);
    }
}
