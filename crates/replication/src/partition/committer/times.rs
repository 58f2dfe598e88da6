//! How long the commits of a directory take.

use std::time::Duration;
use tokio::time::Instant;

/// A working disk with bandwidth to spare commits much faster, even a spinning one.
const SLOW_COMMIT: Duration = Duration::from_millis(100);
/// A disk is slow if clients have waited for slow commits during more than half of such a period.
const PERIOD: Duration = Duration::from_secs(30);

/// The state of a directory's commits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommitReport {
    /// For how long commits have been waiting while the disk has completed neither one of them nor a write-back.
    pub stall: Duration,
    /// The time that the last commit took, from its append. Zero once the directory has been idle for 30 s.
    pub last_wait: Duration,
    /// The age of the oldest commit that may be under way.
    pub current_wait: Duration,
    /// How long ago the last period ended in which clients mostly waited for the disk.
    pub slow_ago: Option<Duration>,
}

#[derive(Debug, Default)]
pub(super) struct CommitTimes {
    outstanding: usize,
    /// When the last commit ended, or the first was queued after a pause.
    ended_at: Option<Instant>,
    /// The same, or when write-back was last seen to have advanced, with the bytes that it had written then.
    progress: Option<(Instant, u64)>,
    last_wait: Duration,
    period: Option<SlowPeriod>,
    slow_at: Option<Instant>,
}

/// Begins with a slow commit.
#[derive(Debug)]
struct SlowPeriod {
    start: Instant,
    /// The time during which any slow commit was under way, up to `counted_until`.
    slow: Duration,
    counted_until: Instant,
}

impl CommitTimes {
    pub fn queued(&mut self, now: Instant, drained: u64) {
        self.forget_outdated_wait(now);
        if self.outstanding == 0 {
            (self.ended_at, self.progress) = (Some(now), Some((now, drained)));
        }
        self.outstanding += 1;
    }

    pub fn ended(&mut self, since: Instant, now: Instant, is_awaited: bool, drained: u64) {
        self.outstanding -= 1;
        (self.ended_at, self.progress) = (Some(now), Some((now, drained)));
        self.last_wait = now - since;
        if is_awaited && self.last_wait >= SLOW_COMMIT {
            self.count_slow(since, now);
        }
    }

    /// Timeouts grow with the last wait, which may have been that of a single large copy.
    fn forget_outdated_wait(&mut self, now: Instant) {
        if self.outstanding == 0 && self.ended_at.is_some_and(|at| now - at >= PERIOD) {
            self.last_wait = Duration::ZERO;
        }
    }

    fn count_slow(&mut self, since: Instant, now: Instant) {
        let fresh = SlowPeriod { start: since, slow: Duration::ZERO, counted_until: since };
        let mut period = self.period.take().unwrap_or(fresh);
        period.slow += now - since.max(period.counted_until);
        period.counted_until = now;
        if now - period.start >= PERIOD {
            if 2 * period.slow > now - period.start {
                self.slow_at = Some(now);
            }
            period = SlowPeriod { start: now, slow: Duration::ZERO, counted_until: now };
        }
        self.period = Some(period);
    }

    pub fn report(&mut self, drained: u64) -> CommitReport {
        let now = Instant::now();
        self.forget_outdated_wait(now);
        if self.progress.is_some_and(|(_, known)| known != drained) {
            self.progress = Some((now, drained));
        }
        let age =
            |at: Option<Instant>| at.filter(|_| self.outstanding > 0).map_or(Duration::ZERO, |at| now - at);
        CommitReport {
            stall: age(self.progress.map(|(at, _)| at)),
            last_wait: self.last_wait,
            current_wait: age(self.ended_at),
            slow_ago: self.slow_at.map(|at| now - at),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    /// A minute of commits that take `wait_ms`, with pauses of `pause_ms`.
    async fn report_after(wait_ms: u64, pause_ms: u64, is_awaited: bool) -> CommitReport {
        let mut times = CommitTimes::default();
        for _ in 0..60_000 / (wait_ms + pause_ms) {
            let since = Instant::now();
            times.queued(since, 0);
            advance(Duration::from_millis(wait_ms)).await;
            times.ended(since, Instant::now(), is_awaited, 0);
            advance(Duration::from_millis(pause_ms)).await;
        }
        times.report(0)
    }

    #[tokio::test(start_paused = true)]
    async fn a_disk_is_slow_only_if_clients_mostly_wait_for_slow_commits() {
        assert!(report_after(300, 100, true).await.slow_ago.is_some());
        assert_eq!(report_after(20, 0, true).await.slow_ago, None, "a busy, spinning disk");
        assert_eq!(report_after(1000, 3000, true).await.slow_ago, None, "occasional slow syncs");
        assert_eq!(report_after(300, 0, false).await.slow_ago, None, "the copy of a new replica");
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_wait_is_forgotten_only_after_a_long_pause() {
        assert_eq!(report_after(10_000, 20_000, false).await.last_wait, Duration::from_secs(10));
        assert_eq!(report_after(10_000, 30_000, false).await.last_wait, Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_sync_is_no_stall_while_its_write_back_advances() {
        let (mut times, second) = (CommitTimes::default(), Duration::from_secs(1));
        advance(second).await;
        assert_eq!(times.report(0), CommitReport::default(), "nothing waits");
        times.queued(Instant::now(), 0);
        advance(second).await;
        assert_eq!(times.report(0).stall, second);
        advance(second).await;
        let report = times.report(1 << 20);
        assert_eq!((report.stall, report.current_wait), (Duration::ZERO, 2 * second));
    }
}
