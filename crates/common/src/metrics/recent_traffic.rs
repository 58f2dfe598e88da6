//! The clients' recent traffic in one replica, for balancing.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Each decay removes this part of the sums. Once a minute, that averages over about five minutes.
const DECAY_DIVISOR: u32 = 5;

/// Produced and consumed bytes.
#[derive(Debug, Default)]
pub struct RecentTraffic([AtomicU64; 2]);

impl RecentTraffic {
    pub fn produced(&self, bytes: u64) {
        self.0[0].fetch_add(bytes, Ordering::Relaxed);
    }

    pub fn consumed(&self, bytes: u64) {
        self.0[1].fetch_add(bytes, Ordering::Relaxed);
    }

    /// Reduces the sums of a broker's replicas, and the time that they cover. Only one task may call it.
    pub fn decay<'a>(all: impl Iterator<Item = &'a RecentTraffic>, window: &mut Duration) {
        *window -= *window / DECAY_DIVISOR;
        for sum in all.flat_map(|traffic| &traffic.0) {
            sum.fetch_sub(sum.load(Ordering::Relaxed) / u64::from(DECAY_DIVISOR), Ordering::Relaxed);
        }
    }

    /// In bytes per second. A burst just after the broker's start is spread over a minute.
    pub fn rates(&self, window: Duration) -> [u64; 2] {
        self.0.each_ref().map(|sum| sum.load(Ordering::Relaxed) / window.as_secs().max(60))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_steady_rate_is_exact_and_a_burst_fades() {
        let (traffic, mut window) = (RecentTraffic::default(), Duration::ZERO);
        traffic.consumed(60_000);
        for _ in 0..30 {
            RecentTraffic::decay([&traffic].into_iter(), &mut window);
            traffic.produced(600);
            window += Duration::from_secs(60);
        }
        assert_eq!(traffic.rates(window), [10, 0]);
    }
}
