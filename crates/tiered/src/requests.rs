//! The timing of requests: timeouts, backoff, fewer parallel requests while the store throttles, and pauses between
//! writes of one name.

use crate::error::{TOLERATED, TierError};
use crate::store::random;
use common::seam::bucket::{BucketError, BucketResult};
use std::collections::VecDeque;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until, timeout};

const BASE_TIMEOUT: Duration = Duration::from_secs(15);
/// A slower transfer counts as hanging.
const MIN_BYTES_PER_SECOND: usize = 128 << 10;

pub(crate) const MAX_PARALLEL_REQUESTS: usize = 64;
/// The permits that a request takes. Throttling doubles them, and each other response subtracts one.
const MIN_WEIGHT: usize = 16;
const MAX_WEIGHT: usize = PERMITS / 4;
const PERMITS: usize = MAX_PARALLEL_REQUESTS * MIN_WEIGHT;

const FIRST_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(4);
/// The time from a request's first failure after which the next one is final.
const RETRY_TIME: Duration = Duration::from_secs(3);
const THROTTLED_RETRY_TIME: Duration = Duration::from_secs(60);
/// Without another failure in this time, nobody is waiting for the store.
const OUTAGE_EXPIRY: Duration = Duration::from_secs(20);

/// GCS and R2 accept one write per second and name.
const WRITE_SPACING: Duration = Duration::from_secs(1);
/// The store may have throttled for another reason, so spacing ends after this time.
const SPACING_TIME: Duration = Duration::from_secs(60);

common::counted_reasons! {
    /// The reason to repeat a request to the object store.
    StoreRetry {
        Throttled = "throttled",
        Unavailable = "unavailable",
        Timeout = "timeout",
    }
}

impl StoreRetry {
    /// `None` for a permanent error.
    fn after(error: &TierError) -> Option<StoreRetry> {
        match error {
            TierError::Bucket(BucketError::Throttled(_)) => Some(StoreRetry::Throttled),
            TierError::Bucket(BucketError::Unavailable(_)) => Some(StoreRetry::Unavailable),
            TierError::Timeout(_) => Some(StoreRetry::Timeout),
            _ => None,
        }
    }
}

/// The pauses between the attempts of one request.
#[derive(Default)]
pub(crate) struct Retries {
    first_failure: Option<Instant>,
    backoff: Duration,
}

impl Retries {
    /// Waits for the next attempt, or returns the error if it is final.
    pub async fn after(&mut self, error: TierError) -> Result<(), TierError> {
        let failing = self.first_failure.get_or_insert_with(Instant::now).elapsed();
        match StoreRetry::after(&error) {
            Some(reason @ StoreRetry::Throttled) if failing < THROTTLED_RETRY_TIME => reason.count(),
            Some(reason) if failing < RETRY_TIME => reason.count(),
            _ => return Err(error),
        }
        self.backoff = (2 * self.backoff).clamp(FIRST_BACKOFF, MAX_BACKOFF);
        let percent = 50 + (random() % 50) as u32;
        sleep(self.backoff * percent / 100).await;
        Ok(())
    }

    pub fn has_failed(&self) -> bool {
        self.first_failure.is_some()
    }
}

/// All requests of a broker to its object store.
pub(crate) struct Requests {
    /// Only the first request in the queue asks for permits, so that a new weight applies to the others.
    queue: Semaphore,
    permits: Semaphore,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    weight: usize,
    slowed_at: Option<Instant>,
    /// The last response that was no reason for a retry.
    served_at: Option<Instant>,
    failures: Option<Failures>,
    /// The names that were written within the last [`WRITE_SPACING`], oldest first.
    writes: VecDeque<(String, Instant)>,
    spacing_since: Option<Instant>,
}

/// Consecutive failed attempts.
struct Failures {
    error: TierError,
    since: Instant,
    until: Instant,
}

impl Default for Requests {
    fn default() -> Requests {
        let state = Mutex::new(State { weight: MIN_WEIGHT, ..State::default() });
        Requests { queue: Semaphore::new(1), permits: Semaphore::new(PERMITS), state }
    }
}

impl Requests {
    /// Makes one attempt that transfers about so many bytes. Its timeout begins when it leaves the queue.
    pub async fn attempt<T>(
        &self,
        bytes: usize,
        request: impl Future<Output = BucketResult<T>>,
    ) -> Result<T, TierError> {
        let turn = self.queue.acquire().await;
        let weight = self.state.lock().weight;
        let _permits = self.permits.acquire_many(weight as u32).await;
        drop(turn);
        let limit = BASE_TIMEOUT + Duration::from_secs((bytes / MIN_BYTES_PER_SECOND) as u64);
        let sent_at = Instant::now();
        let outcome = match timeout(limit, request).await {
            Ok(response) => response.map_err(TierError::Bucket),
            Err(_) => Err(TierError::Timeout(limit)),
        };
        self.state.lock().record(sent_at, outcome.as_ref().err());
        outcome
    }

    /// Like [`Requests::attempt`]. Spaces the writes of each name once the store has throttled a repeated write.
    pub async fn attempt_write(
        &self,
        path: &str,
        bytes: usize,
        request: impl Future<Output = BucketResult<()>>,
    ) -> Result<(), TierError> {
        let due = self.state.lock().next_write(path);
        if let Some(due) = due {
            sleep_until(due).await;
        }
        let outcome = self.attempt(bytes, request).await;
        let (now, mut state) = (Instant::now(), self.state.lock());
        let outdated = state.writes.partition_point(|(_, time)| *time + WRITE_SPACING <= now);
        state.writes.drain(..outdated);
        if !matches!(outcome, Err(TierError::Bucket(BucketError::Throttled(_)))) {
            state.writes.push_back((path.to_owned(), now));
        } else if state.last_write(path).is_some() {
            state.spacing_since = Some(now);
        }
        outcome
    }

    pub fn parallel_limit(&self) -> usize {
        PERMITS / self.state.lock().weight
    }

    pub fn outage(&self) -> Option<TierError> {
        let state = self.state.lock();
        let Failures { error, since, until } = state.failures.as_ref()?;
        (*until >= *since + TOLERATED && until.elapsed() < OUTAGE_EXPIRY).then(|| error.clone())
    }
}

impl State {
    fn record(&mut self, sent_at: Instant, error: Option<&TierError>) {
        let (now, earlier) = (Instant::now(), self.failures.take());
        let Some((error, reason)) = error.zip(error.and_then(StoreRetry::after)) else {
            (self.served_at, self.weight) = (Some(now), MIN_WEIGHT.max(self.weight - 1));
            return;
        };
        let unserved_since = self.served_at.map_or(sent_at, |served| served.max(sent_at));
        let since = earlier.map_or(unserved_since, |earlier| earlier.since);
        self.failures = Some(Failures { error: error.clone(), since, until: now });
        // Requests that were already under way say nothing about the lower limit.
        if matches!(reason, StoreRetry::Throttled) && self.slowed_at.is_none_or(|slowed| slowed < sent_at) {
            (self.slowed_at, self.weight) = (Some(now), MAX_WEIGHT.min(2 * self.weight));
        }
    }

    fn last_write(&self, path: &str) -> Option<Instant> {
        self.writes.iter().rfind(|(name, _)| name == path).map(|(_, time)| *time)
    }

    fn next_write(&self, path: &str) -> Option<Instant> {
        self.spacing_since.filter(|since| since.elapsed() < SPACING_TIME)?;
        Some(self.last_write(path)? + WRITE_SPACING)
    }
}
