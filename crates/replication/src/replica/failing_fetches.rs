//! The leaders from which a fetcher of this broker receives nothing, whatever the cause.

use common::types::BrokerId;
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use storage::sync::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

#[derive(Debug, Default)]
pub struct FailingFetches {
    failures: Mutex<Vec<Weak<Failure>>>,
    begun: Notify,
}

/// A run of failed attempts by one fetcher. It ends when the fetcher drops it.
#[derive(Debug)]
pub(super) struct Failure {
    leader: BrokerId,
    since: Instant,
}

impl FailingFetches {
    pub(super) fn begin(&self, leader: BrokerId) -> Arc<Failure> {
        let failure = Arc::new(Failure { leader, since: Instant::now() });
        let mut failures = self.failures.lock();
        failures.retain(|failure| failure.strong_count() > 0);
        failures.push(Arc::downgrade(&failure));
        self.begun.notify_one();
        failure
    }

    /// Waits until a failure has begun since the last call. For one task only.
    pub async fn begun(&self) {
        self.begun.notified().await;
    }

    /// The leaders from which a fetcher has received nothing since a failure at `time` or before.
    pub fn since(&self, time: Instant) -> BTreeSet<BrokerId> {
        let failures = self.failures.lock();
        let lasting = failures.iter().filter_map(Weak::upgrade).filter(|failure| failure.since <= time);
        lasting.map(|failure| failure.leader).collect()
    }
}
