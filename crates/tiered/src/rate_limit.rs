//! The limit for the bytes that a broker uploads, or downloads for clients (KIP-956).

use common::quota::Throttle;
use common::seam::Clock;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::Semaphore;
use tokio::time::sleep;

/// A waiting transfer notices a new rate within this time.
const LONGEST_SLEEP: Duration = Duration::from_millis(250);

pub struct TransferLimit {
    throttle: Throttle,
    clock: Clock,
    /// Transfers pass in the order of their arrival.
    queue: Semaphore,
    waited: Mutex<Duration>,
}

impl TransferLimit {
    pub(crate) fn new(rate: i64) -> TransferLimit {
        let (throttle, clock) = (Throttle::smooth(), Clock::start());
        throttle.set_rate(rate, clock.mono());
        TransferLimit { throttle, clock, queue: Semaphore::new(1), waited: Mutex::default() }
    }

    pub(crate) fn set_rate(&self, rate: i64) {
        self.throttle.set_rate(rate, self.clock.mono());
    }

    /// Bytes per second. `None` for no limit.
    pub(crate) fn rate(&self) -> Option<usize> {
        self.throttle.rate().map(|rate| rate as usize)
    }

    /// The total time during which any transfer has waited.
    pub fn waited(&self) -> Duration {
        *self.waited.lock()
    }

    /// Waits until all earlier bytes are within the limit. Precedes a request, so that it is no part of its timeout.
    pub(crate) async fn admit(&self, bytes: usize) {
        if bytes == 0 || self.rate().is_none() {
            return;
        }
        let _turn = self.queue.acquire().await;
        while self.throttle.is_exhausted(self.clock.mono()) {
            let wait = self.throttle.wait(self.clock.mono(), LONGEST_SLEEP);
            sleep(wait).await;
            *self.waited.lock() += wait;
        }
        self.throttle.take(bytes, self.clock.mono());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::future::{join, join_all};

    #[tokio::test(start_paused = true)]
    async fn transfers_share_the_rate_and_notice_a_new_one() {
        let limit = TransferLimit::new(1000);
        join_all((0..10).map(|_| limit.admit(500))).await;
        assert_eq!(limit.waited().as_secs(), 4);
        limit.set_rate(1);
        join(limit.admit(500), async { limit.set_rate(i64::MAX) }).await;
        assert_eq!(limit.waited().as_secs(), 4);
    }
}
