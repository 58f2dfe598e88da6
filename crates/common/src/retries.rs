//! The back-off of retry loops.

use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const MAX_INTERVAL: Duration = Duration::from_secs(1);

/// The interval is a tenth of the time for which the attempts have failed. So it prolongs no outage by more than that.
#[derive(Clone, Copy, Debug)]
pub struct RetryBackoff {
    first: Duration,
    longest: Duration,
    since: Instant,
}

impl RetryBackoff {
    /// The interval grows from `first` to a second.
    pub fn new(first: Duration) -> RetryBackoff {
        RetryBackoff::between(first, first.max(MAX_INTERVAL))
    }

    pub fn between(first: Duration, longest: Duration) -> RetryBackoff {
        RetryBackoff { first, longest, since: Instant::now() }
    }

    pub fn interval(&self) -> Duration {
        (self.since.elapsed() / 10).max(self.first).min(self.longest)
    }

    pub fn restart(&mut self) {
        self.since = Instant::now();
    }

    /// Waits for the next attempt.
    pub async fn wait(&self) {
        sleep(self.interval()).await;
    }

    /// Waits for the next attempt. If `changed` completes, as with a new leader, the back-off begins anew.
    pub async fn wait_unless(&mut self, changed: impl Future) {
        let rest = self.interval().saturating_sub(self.first);
        sleep(self.first).await;
        if !rest.is_zero() && timeout(rest, changed).await.is_ok() {
            self.restart();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::{pending, ready};

    const FIRST: Duration = Duration::from_millis(50);

    #[tokio::test(start_paused = true)]
    async fn the_interval_grows_to_a_second_and_begins_anew_after_a_change() {
        let mut backoff = RetryBackoff::new(FIRST);
        for _ in 0..10 {
            assert_eq!(backoff.interval(), FIRST);
            backoff.wait_unless(pending::<()>()).await;
        }
        for _ in 0..50 {
            backoff.wait_unless(pending::<()>()).await;
        }
        assert_eq!(backoff.interval(), MAX_INTERVAL);
        let begun = Instant::now();
        backoff.wait_unless(ready(())).await;
        assert_eq!((begun.elapsed(), backoff.interval()), (FIRST, FIRST));
    }
}
