//! Whether this broker has recent evidence that it has not been replaced as a leader, and is not about to be.

use common::types::Mono;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

/// How long the finding that a partition serves no follower counts. Checks repeat it several times within that.
const UNSERVED_TIME: Duration = Duration::from_millis(1500);

/// A task renews it all the time. So a request sees a pause at once, even if that task has not run yet.
#[derive(Debug)]
pub struct LeaderCertainty {
    until_ms: AtomicU64,
    is_overdue: AtomicBool,
    follower_timeout_ms: AtomicU64,
    unserved_until_ms: AtomicU64,
    renewed: Arc<Notify>,
}

impl Default for LeaderCertainty {
    fn default() -> LeaderCertainty {
        LeaderCertainty {
            until_ms: Mono::MAX.ms().into(),
            is_overdue: false.into(),
            follower_timeout_ms: u64::MAX.into(),
            unserved_until_ms: 0.into(),
            renewed: Arc::default(),
        }
    }
}

impl LeaderCertainty {
    /// Also releases the acknowledgements that wait.
    pub fn renew(&self, until: Mono) {
        self.until_ms.store(until.ms(), Ordering::SeqCst);
        self.is_overdue.store(false, Ordering::SeqCst);
        self.renewed.notify_waiters();
    }

    /// The controller's proof is overdue. Until it returns, the fetches of followers are proof.
    pub fn rely_on_followers(&self) {
        self.is_overdue.store(true, Ordering::SeqCst);
    }

    /// Sets how long the last fetch of a follower counts.
    pub fn set_follower_timeout(&self, timeout: Duration) {
        self.follower_timeout_ms.store(timeout.as_millis() as u64, Ordering::SeqCst);
    }

    pub(in crate::partition) fn follower_timeout(&self) -> Duration {
        Duration::from_millis(self.follower_timeout_ms.load(Ordering::SeqCst))
    }

    /// How long a fetch is proof. Zero until the controller's proof is overdue: early in a doubt, a fetch may have
    /// waited in its socket since before an election.
    pub(in crate::partition) fn follower_proof(&self) -> Duration {
        if self.is_overdue.load(Ordering::SeqCst) { self.follower_timeout() } else { Duration::ZERO }
    }

    /// A partition serves none of its in-sync followers. Their reports can move the other partitions too.
    pub(in crate::partition) fn note_unserved(&self, now: Mono) {
        self.unserved_until_ms.store(now.plus(UNSERVED_TIME).ms(), Ordering::SeqCst);
    }

    pub(in crate::partition) fn has_unserved(&self, now: Mono) -> bool {
        now.ms() < self.unserved_until_ms.load(Ordering::SeqCst)
    }

    /// `None` without a doubt, or else a future for its end.
    pub(in crate::partition) fn doubt(&self, now: Mono) -> Option<OwnedNotified> {
        let is_expired = || now.ms() >= self.until_ms.load(Ordering::SeqCst);
        // The future misses a renewal from before its creation.
        is_expired().then(|| self.renewed.clone().notified_owned()).filter(|_| is_expired())
    }
}
