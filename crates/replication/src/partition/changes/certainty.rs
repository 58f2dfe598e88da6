//! Whether the controller has recently shown that this broker has not been replaced as a leader.

use common::types::Mono;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

/// A task renews it all the time. So a request sees a pause at once, even if that task has not run yet.
#[derive(Debug)]
pub struct LeaderCertainty {
    until_ms: AtomicU64,
    is_overdue: AtomicBool,
    renewed: Arc<Notify>,
}

impl Default for LeaderCertainty {
    fn default() -> LeaderCertainty {
        LeaderCertainty { until_ms: Mono::MAX.ms().into(), is_overdue: false.into(), renewed: Arc::default() }
    }
}

impl LeaderCertainty {
    /// Also releases the acknowledgements that wait.
    pub fn renew(&self, until: Mono) {
        self.until_ms.store(until.ms(), Ordering::SeqCst);
        self.is_overdue.store(false, Ordering::SeqCst);
        self.renewed.notify_waiters();
    }

    /// The doubt has lasted for too long to let further producers wait for its end.
    pub fn mark_overdue(&self) {
        self.is_overdue.store(true, Ordering::SeqCst);
    }

    pub(in crate::partition) fn is_overdue(&self) -> bool {
        self.is_overdue.load(Ordering::SeqCst)
    }

    /// `None` without a doubt, or else a future for its end.
    pub(in crate::partition) fn doubt(&self, now: Mono) -> Option<OwnedNotified> {
        let is_expired = || now.ms() >= self.until_ms.load(Ordering::SeqCst);
        // The future misses a renewal from before its creation.
        is_expired().then(|| self.renewed.clone().notified_owned()).filter(|_| is_expired())
    }
}
