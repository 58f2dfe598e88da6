//! The pauses between the attempts of a request.

use common::retries::RetryBackoff;
use std::time::Duration;
use tokio::time::Instant;

pub(super) const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// The first group of a cluster waits for `__consumer_offsets`.
pub(super) const FAILOVER_TIME: Duration = Duration::from_secs(10);
/// For reads of damaged records. A repair, or a change of the leader, takes less time.
pub(super) const REPAIR_TIME: Duration = Duration::from_secs(5);

/// Without a controller quorum, each attempt can take seconds.
const MAX_RETRY_TIME: Duration = Duration::from_secs(30);

pub(super) fn backoff() -> RetryBackoff {
    RetryBackoff::between(FIRST_PAUSE, LONGEST_PAUSE)
}

/// A back-off that ends. Only its pauses count, so that an attempt that was slow is repeated too, until
/// [`MAX_RETRY_TIME`] after the first failure.
#[derive(Debug)]
pub(super) struct RetryBudget {
    backoff: RetryBackoff,
    remaining: Duration,
    failed_at: Option<Instant>,
}

impl RetryBudget {
    pub(super) fn new(total: Duration) -> RetryBudget {
        RetryBudget { backoff: backoff(), remaining: total, failed_at: None }
    }

    pub(super) fn allows_retry(&self) -> bool {
        !self.remaining.is_zero() && self.failed_at.is_none_or(|at| at.elapsed() < MAX_RETRY_TIME)
    }

    pub(super) async fn wait(&mut self) {
        self.failed_at.get_or_insert_with(Instant::now);
        self.remaining = self.remaining.saturating_sub(self.backoff.interval());
        self.backoff.wait().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::sleep;

    #[tokio::test(start_paused = true)]
    async fn only_the_pauses_use_up_the_budget() {
        let mut budget = RetryBudget::new(FAILOVER_TIME);
        sleep(2 * FAILOVER_TIME).await;
        let begun = Instant::now();
        while budget.allows_retry() {
            budget.wait().await;
        }
        assert_eq!(begun.elapsed(), FAILOVER_TIME);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_attempts_are_not_repeated_for_minutes() {
        let (mut budget, begun) = (RetryBudget::new(FAILOVER_TIME), Instant::now());
        while budget.allows_retry() {
            budget.wait().await;
            sleep(Duration::from_secs(5)).await;
        }
        assert!((30..36).contains(&begun.elapsed().as_secs()));
    }
}
