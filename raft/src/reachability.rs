//! Whether the requests of this member reach the leader.
//!
//! Raft needs only the connections that the leader opens. Commands travel on those of the other members, so a leader
//! behind a firewall would keep its role although nobody can use it.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

/// The leader is unreachable after this many consecutive probes without a response. They are a second apart.
const MAX_FAILURES: u32 = 3;
/// Timeout of a probe after a failure, so that a busy leader does not count as unreachable.
const RETRY_TIMEOUT: Duration = Duration::from_secs(1);

/// The failed probes of the leader since its last response. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeaderProbes(Arc<Mutex<Failures>>);

#[derive(Debug, Default)]
struct Failures {
    term: u64,
    count: u32,
}

impl LeaderProbes {
    pub fn note(&self, term: u64, has_responded: bool) {
        let count = if has_responded { 0 } else { self.failures(term).saturating_add(1) };
        *self.0.lock() = Failures { term, count };
    }

    /// The timeout of the next probe. Round trips come on top.
    pub fn timeout(&self, term: u64) -> Duration {
        if self.failures(term) == 0 { Duration::ZERO } else { RETRY_TIMEOUT }
    }

    pub fn is_unreachable(&self, term: u64) -> bool {
        self.failures(term) >= MAX_FAILURES
    }

    fn failures(&self, term: u64) -> u32 {
        let failures = self.0.lock();
        if failures.term == term { failures.count } else { 0 }
    }
}
