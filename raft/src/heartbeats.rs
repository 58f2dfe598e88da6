//! Lets periodic work run together with the heartbeats of the leader.
//!
//! Most of the CPU time of an idle node goes into waking up a thread whose code has left the processor's caches. The
//! heartbeats wake up the thread of the quorum anyway.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

/// The heartbeats that this member sends or receives. Every request of another leader counts as one. Clones share them.
#[derive(Clone, Debug)]
pub struct LeaderHeartbeats {
    waiting: Arc<Waiting>,
    interval: Duration,
}

#[derive(Debug, Default)]
struct Waiting {
    notify: Notify,
    /// Heartbeats before this time wake up no task.
    earliest: Mutex<Option<Instant>>,
}

impl LeaderHeartbeats {
    pub(crate) fn new(interval: Duration) -> LeaderHeartbeats {
        LeaderHeartbeats { waiting: Arc::default(), interval }
    }

    pub(crate) fn note(&self) {
        let due = self.waiting.earliest.lock().take_if(|earliest| *earliest <= Instant::now());
        if due.is_some() {
            self.waiting.notify.notify_waiters();
        }
    }

    /// Returns with the first heartbeat in the second half of `limit`, or at its end. A timer that is replaced with
    /// heartbeats never fires while the leader is alive.
    pub async fn within(&self, limit: Duration) {
        let _silent = timeout(limit, self.first_from(Instant::now() + limit / 2)).await;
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
            let notified = self.waiting.notify.notified();
            self.wake_from(earliest);
            notified.await;
            if Instant::now() >= earliest {
                return;
            }
        }
    }

    fn wake_from(&self, time: Instant) {
        let mut earliest = self.waiting.earliest.lock();
        *earliest = Some(earliest.map_or(time, |other| other.min(time)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::sleep_until;

    const fn ms(time: u64) -> Duration {
        Duration::from_millis(time)
    }

    fn with_heartbeats_at(times: &'static [u64]) -> LeaderHeartbeats {
        let heartbeats = LeaderHeartbeats::new(ms(100));
        let since = Instant::now();
        let leader = heartbeats.clone();
        tokio::spawn(async move {
            for time in times {
                sleep_until(since + ms(*time)).await;
                leader.note();
            }
        });
        heartbeats
    }

    /// The time until the end of `period`, with heartbeats at these times.
    async fn end_of(period: u64, times: &'static [u64]) -> Duration {
        let since = Instant::now();
        with_heartbeats_at(times).after(since, ms(period)).await;
        since.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn a_period_ends_with_a_heartbeat_near_its_end() {
        assert_eq!(end_of(100, &[10, 110]).await, ms(110));
        assert_eq!(end_of(100, &[80, 90]).await, ms(80));
        assert_eq!(end_of(1000, &[850, 950]).await, ms(950));
    }

    #[tokio::test(start_paused = true)]
    async fn each_waiting_task_gets_its_own_heartbeat() {
        let heartbeats = with_heartbeats_at(&[100, 200, 300, 400, 500]);
        let since = Instant::now();
        let end_within = async |limit| {
            heartbeats.within(ms(limit)).await;
            since.elapsed()
        };
        let ends = tokio::join!(end_within(350), end_within(900), end_within(90), end_within(1200));
        assert_eq!(ends, (ms(200), ms(500), ms(90), ms(1200)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_period_ends_soon_without_a_heartbeat() {
        assert_eq!(end_of(100, &[50, 150]).await, ms(125));
        assert_eq!(end_of(1000, &[]).await, ms(1100));
        assert_eq!(end_of(0, &[]).await, ms(0));
    }
}
