//! ShareFetches that wait for records of a partition.
//!
//! Records wake only the first one, which takes some of them and then wakes the next one if there are more. With many
//! members, each record costs one wake-up.

use super::{Inner, LedPartition};
use crate::leader::session::ShareSession;
use common::types::Mono;
use replication::partition::changes::{
    ChangeNotifier, Interest, PartitionOffsets, PublishedOffsets, Subscription,
};
use std::collections::VecDeque;
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct WaitingFetches {
    queue: VecDeque<WaitingFetch>,
    last_id: u64,
    /// Wakes the first one when records are committed.
    subscription: Option<Subscription>,
}

struct WaitingFetch {
    id: u64,
    session: Arc<ShareSession>,
    notifier: Arc<ChangeNotifier>,
    /// The number that the ShareFetch has given to the partition.
    number: usize,
}

/// The place of a ShareFetch among those that wait for a partition. It is given up on drop.
pub(crate) struct WaitingPlace {
    partition: Arc<LedPartition>,
    id: u64,
}

impl Drop for WaitingPlace {
    fn drop(&mut self) {
        let mut inner = self.partition.inner.lock();
        let was_first = inner.waiting.remove(self.id);
        if was_first {
            self.partition.serve_next(&mut inner, self.partition.clock.mono());
        }
    }
}

impl LedPartition {
    /// Notifies `notifier` when there are records for it, under its `number` for the partition.
    pub(crate) fn wait(
        self: &Arc<Self>,
        session: &Arc<ShareSession>,
        notifier: &Arc<ChangeNotifier>,
        number: usize,
    ) -> WaitingPlace {
        let mut inner = self.inner.lock();
        let id = inner.waiting.add(session.clone(), notifier.clone(), number);
        if inner.state.ended().is_some() {
            notifier.notify(number);
        }
        self.serve_next(&mut inner, self.clock.mono());
        WaitingPlace { partition: self.clone(), id }
    }

    /// Whether a ShareFetch would find records now.
    pub fn has_records(&self) -> bool {
        self.inner.lock().has_records(&self.log.published().current(), self.clock.mono())
    }

    /// See [`crate::SharePartition::awaits_member`].
    pub(crate) fn awaits_member(&self, member: &str) -> bool {
        self.inner.lock().state.loaded().is_some_and(|state| state.awaits_member(member))
    }

    /// Wakes the first waiting ShareFetch if there are records for it. Otherwise, the next committed records wake it.
    pub(super) fn serve_next(&self, inner: &mut Inner, now: Mono) {
        self.notify_idle_of_records(inner, now);
        if inner.can_deliver() {
            inner.leases.wake_all();
        }
        // A paused member would take the wake-up and no records. Its request waits until its deadline.
        while let (Some(state), Some(first)) = (inner.state.loaded(), inner.waiting.queue.front())
            && state.is_paused(&first.session.member, now)
        {
            inner.waiting.remove(first.id);
        }
        if inner.waiting.queue.is_empty() || inner.is_reading || inner.state.loaded().is_none() {
            return;
        }
        let offsets = self.log.published().current();
        if inner.has_records(&offsets, now) {
            inner.waiting.wake_first();
        } else {
            inner.waiting.subscribe_first(self.log.published(), &offsets);
        }
    }
}

impl Inner {
    pub(super) fn has_records(&mut self, offsets: &PartitionOffsets, now: Mono) -> bool {
        offsets.readable_end(self.isolation()) != self.unused_end && self.next_read(offsets, now).is_some()
    }
}

impl WaitingFetches {
    fn add(&mut self, session: Arc<ShareSession>, notifier: Arc<ChangeNotifier>, number: usize) -> u64 {
        self.last_id += 1;
        self.queue.push_back(WaitingFetch { id: self.last_id, session, notifier, number });
        self.last_id
    }

    /// Returns whether it was the first one.
    fn remove(&mut self, id: u64) -> bool {
        let place = self.queue.iter().position(|fetch| fetch.id == id);
        place.and_then(|place| self.queue.remove(place));
        let was_first = place == Some(0);
        if was_first {
            self.subscription = None;
        }
        was_first
    }

    fn wake_first(&self) {
        self.queue.front().iter().for_each(|fetch| fetch.notifier.notify(fetch.number));
    }

    pub(crate) fn wake_all(&self) {
        self.queue.iter().for_each(|fetch| fetch.notifier.notify(fetch.number));
    }

    /// `seen` are the offsets that had no records for it: a change since then notifies it at once.
    fn subscribe_first(&mut self, published: &Arc<PublishedOffsets>, seen: &PartitionOffsets) {
        if self.subscription.is_none()
            && let Some(WaitingFetch { notifier, number, .. }) = self.queue.front()
        {
            self.subscription = Some(published.subscribe(seen, Interest::COMMITTED, notifier, *number));
        }
    }
}
