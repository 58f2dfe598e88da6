//! Lets periodic work run together with the heartbeats of the leader.
//!
//! Most of the CPU time of an idle node goes into waking up a thread whose code has left the processor's caches. The
//! heartbeats wake up the thread of the quorum anyway.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

/// The heartbeats that this member sends or receives. Every request of another leader counts as one. Clones share them.
#[derive(Clone, Debug)]
pub struct LeaderHeartbeats {
    notify: Arc<Notify>,
    interval: Duration,
}

impl LeaderHeartbeats {
    pub(crate) fn new(interval: Duration) -> LeaderHeartbeats {
        LeaderHeartbeats { notify: Arc::default(), interval }
    }

    pub(crate) fn note(&self) {
        self.notify.notify_waiters();
    }

    /// Returns with the next heartbeat, or after `limit`. A timer that is replaced with each heartbeat never fires
    /// while the leader is alive.
    pub async fn next(&self, limit: Duration) {
        let _silent = timeout(limit, self.notify.notified()).await;
    }

    /// Returns about `period` after `since`, with a heartbeat if possible. It is early or late by at most a quarter of
    /// `period`, and at most the interval of the heartbeats.
    pub async fn after(&self, since: Instant, period: Duration) {
        let tolerance = self.interval.min(period / 4);
        let due = since + period;
        if Instant::now() < due {
            let _silent = timeout_at(due + tolerance, self.first_from(due - tolerance)).await;
        }
    }

    async fn first_from(&self, earliest: Instant) {
        loop {
            self.notify.notified().await;
            if Instant::now() >= earliest {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::sleep_until;

    const fn ms(time: u64) -> Duration {
        Duration::from_millis(time)
    }

    /// The time until the end of `period`, with heartbeats at these times.
    async fn end_of(period: u64, times: &'static [u64]) -> Duration {
        let heartbeats = LeaderHeartbeats::new(ms(100));
        let since = Instant::now();
        let leader = heartbeats.clone();
        tokio::spawn(async move {
            for time in times {
                sleep_until(since + ms(*time)).await;
                leader.note();
            }
        });
        heartbeats.after(since, ms(period)).await;
        since.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn a_period_ends_with_a_heartbeat_near_its_end() {
        assert_eq!(end_of(100, &[10, 110]).await, ms(110));
        assert_eq!(end_of(100, &[80, 90]).await, ms(80));
        assert_eq!(end_of(1000, &[850, 950]).await, ms(950));
    }

    #[tokio::test(start_paused = true)]
    async fn a_period_ends_soon_without_a_heartbeat() {
        assert_eq!(end_of(100, &[50, 150]).await, ms(125));
        assert_eq!(end_of(1000, &[]).await, ms(1100));
        assert_eq!(end_of(0, &[]).await, ms(0));
    }
}
