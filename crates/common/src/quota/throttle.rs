//! Replication throttles (KIP-73). Only replicas outside the ISR wait, so that reassignments leave bandwidth for the
//! others.

use super::bucket::{BucketLimits, TokenBucket};
use crate::types::Mono;
use std::time::Duration;
use storage::sync::Mutex;

/// Traffic that never waits must not block waiting traffic for hours.
const LIMITS: BucketLimits = BucketLimits { burst: 1.0, max_debt: 10.0 };
/// A longer burst at the start of a move or an upload would delay producers.
const SMOOTH_LIMITS: BucketLimits = BucketLimits { burst: 0.1, ..LIMITS };

/// The throttles of this broker as leader and as follower.
#[derive(Debug)]
pub struct Throttles {
    pub leader: Throttle,
    pub follower: Throttle,
    /// For the replicas that the balancer copies to this broker, or between its log directories.
    pub balancer: Throttle,
}

/// One limit, shared by all throttled replicas.
#[derive(Debug)]
pub struct Throttle(Mutex<TokenBucket>);

impl Default for Throttles {
    fn default() -> Throttles {
        Throttles { leader: Throttle::default(), follower: Throttle::default(), balancer: Throttle::smooth() }
    }
}

impl Default for Throttle {
    /// No limit.
    fn default() -> Throttle {
        Throttle(Mutex::new(TokenBucket::new(LIMITS, None, Mono::default())))
    }
}

impl Throttle {
    /// No limit yet, and only short bursts once there is one.
    pub fn smooth() -> Throttle {
        Throttle(Mutex::new(TokenBucket::new(SMOOTH_LIMITS, None, Mono::default())))
    }

    /// For traffic of which every part waits: no debt is forgiven, however many transfers run at once.
    pub fn with_unlimited_debt(self) -> Throttle {
        self.0.lock().limits.max_debt = f64::INFINITY;
        self
    }

    /// Bytes per second. `None` for no limit.
    pub fn rate(&self) -> Option<f64> {
        self.0.lock().rate()
    }

    /// Sets the rate in bytes per second. `i64::MAX` means no limit, as in Kafka.
    pub fn set_rate(&self, rate: i64, now: Mono) {
        let rate = (rate < i64::MAX).then(|| rate.max(0) as f64);
        self.0.lock().set_rate(rate, now);
    }

    pub fn take(&self, bytes: usize, now: Mono) {
        self.0.lock().take(bytes as f64, now);
    }

    /// Whether throttled replicas have to wait.
    pub fn is_exhausted(&self, now: Mono) -> bool {
        self.0.lock().wait(now) != Some(Duration::ZERO)
    }

    /// The time until throttled replicas may continue. At most `longest`, as the rate may change meanwhile.
    pub fn wait(&self, now: Mono, longest: Duration) -> Duration {
        self.0.lock().wait(now).map_or(longest, |wait| wait.min(longest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parallel_transfers_pay_for_all_their_bytes() {
        for (throttle, seconds) in
            [(Throttle::default(), 10), (Throttle::default().with_unlimited_debt(), 39)]
        {
            throttle.set_rate(100, Mono::FIRST);
            (0..4).for_each(|_| throttle.take(1_000, Mono::FIRST));
            assert_eq!(throttle.wait(Mono::FIRST, Duration::MAX).as_secs(), seconds);
        }
    }
}
