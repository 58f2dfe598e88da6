//! Whether the controller has recently shown that this broker has not been replaced as a leader.

use common::types::Mono;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

/// A task renews it all the time. So a request sees a pause at once, even if that task has not run yet.
#[derive(Debug)]
pub struct LeaderCertainty {
    until_ms: AtomicU64,
    /// Zero unless the proof is overdue.
    follower_proof_ms: AtomicU64,
    renewed: Arc<Notify>,
}

impl Default for LeaderCertainty {
    fn default() -> LeaderCertainty {
        LeaderCertainty {
            until_ms: Mono::MAX.ms().into(),
            follower_proof_ms: 0.into(),
            renewed: Arc::default(),
        }
    }
}

impl LeaderCertainty {
    /// Also releases the acknowledgements that wait.
    pub fn renew(&self, until: Mono) {
        self.until_ms.store(until.ms(), Ordering::SeqCst);
        self.follower_proof_ms.store(0, Ordering::SeqCst);
        self.renewed.notify_waiters();
    }

    /// The controller's proof is overdue. Until it returns, the fetch of a follower is proof for `time`.
    pub fn rely_on_followers(&self, time: Duration) {
        self.follower_proof_ms.store(time.as_millis() as u64, Ordering::SeqCst);
    }

    /// Zero before that: early in a doubt, a fetch may have waited in its socket since before an election.
    pub(in crate::partition) fn follower_proof(&self) -> Duration {
        Duration::from_millis(self.follower_proof_ms.load(Ordering::SeqCst))
    }

    /// `None` without a doubt, or else a future for its end.
    pub(in crate::partition) fn doubt(&self, now: Mono) -> Option<OwnedNotified> {
        let is_expired = || now.ms() >= self.until_ms.load(Ordering::SeqCst);
        // The future misses a renewal from before its creation.
        is_expired().then(|| self.renewed.clone().notified_owned()).filter(|_| is_expired())
    }
}
