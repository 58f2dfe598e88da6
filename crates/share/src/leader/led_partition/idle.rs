//! Sessions that skip this partition until it changes. A change notifies all of them, because none has to be waiting.

use super::{Inner, LedPartition};
use common::types::Mono;
use replication::partition::changes::{ChangeNotifier, Interest, Subscription};
use std::sync::Arc;

/// The notifier of each session, with its number for the partition.
#[derive(Default)]
pub(crate) struct IdleSessions(Vec<(Arc<ChangeNotifier>, usize)>);

/// Reports the first change of an idle partition, unless it is dropped before.
pub(crate) struct IdleWatch {
    pub partition: Arc<LedPartition>,
    notifier: Arc<ChangeNotifier>,
    number: usize,
    _log: Subscription,
}

impl Drop for IdleWatch {
    fn drop(&mut self) {
        let sessions = &mut self.partition.inner.lock().idle.0;
        sessions
            .retain(|(notifier, number)| *number != self.number || !Arc::ptr_eq(notifier, &self.notifier));
    }
}

impl IdleSessions {
    pub fn notify(&mut self) {
        self.0.drain(..).for_each(|(notifier, number)| notifier.notify(number));
    }
}

impl LedPartition {
    /// `None` if requests have to visit the partition. Besides taking records, they show that the holder of a lock
    /// is still fetching, and priorities rank all partitions of a request.
    pub(crate) fn watch_if_idle(
        self: &Arc<Self>,
        notifier: &Arc<ChangeNotifier>,
        number: usize,
    ) -> Option<IdleWatch> {
        let offsets = self.log.published().current();
        offsets.check_leader(self.epoch()).ok()?;
        let mut inner = self.inner.lock();
        let has_records = inner.next_read(&offsets, self.clock.mono()).is_some();
        self.wake_task_if_due(&inner);
        if has_records || inner.state.loaded()?.stats().locked > 0 || inner.settings.takes_turns() {
            return None;
        }
        inner.idle.0.push((notifier.clone(), number));
        let log = self.log.published().subscribe(&offsets, Interest::NEXT_COMMIT, notifier, number);
        Some(IdleWatch { partition: self.clone(), notifier: notifier.clone(), number, _log: log })
    }

    /// Records can become available without a change of the log, such as after a back-off or a redrive.
    pub(super) fn notify_idle_of_records(&self, inner: &mut Inner, now: Mono) {
        if !inner.idle.0.is_empty() && inner.next_read(&self.log.published().current(), now).is_some() {
            inner.idle.notify();
        }
    }
}
