//! The timing of requests: timeouts, backoff, fewer parallel requests while the store throttles, and pauses between
//! writes of one name.

use crate::error::{TOLERATED, TierError};
use crate::store::random;
use common::seam::bucket::{BucketError, BucketResult, TransferMeter};
use std::collections::VecDeque;
use std::pin::pin;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

const BASE_TIMEOUT: Duration = Duration::from_secs(15);
/// The rate that is assumed while nothing shows: for work within the store, and for bytes in the buffers of sockets.
const MIN_BYTES_PER_SECOND: usize = 128 << 10;
/// A slower transfer only trickles. Up to 64 of them share the link.
const TRICKLE_BYTES_PER_SECOND: f64 = 1024.0;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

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

/// The time that one attempt may take. Both kinds begin with a limit that allows for so many bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TimeLimit {
    /// For requests that are silent while they work, or whose writers compete.
    Total(usize),
    /// The limit is on silence: it starts again as the bytes flow. A directory store reports none.
    Silence(usize),
}

impl TimeLimit {
    async fn apply<T>(self, request: impl Future<Output = BucketResult<T>>) -> Result<T, TierError> {
        let (TimeLimit::Total(bytes) | TimeLimit::Silence(bytes)) = self;
        let limit = BASE_TIMEOUT + Duration::from_secs((bytes / MIN_BYTES_PER_SECOND) as u64);
        let (meter, mut deadline) = (TransferMeter::default(), Instant::now() + limit);
        let mut request = pin!(meter.measure(request));
        while Instant::now() < deadline {
            if let Ok(response) =
                timeout_at(deadline.min(Instant::now() + PROGRESS_INTERVAL), &mut request).await
            {
                return Ok(response?);
            }
            if matches!(self, TimeLimit::Silence(_)) {
                let earned = Duration::from_secs_f64(meter.take() as f64 / TRICKLE_BYTES_PER_SECOND);
                deadline = (deadline + earned).min(Instant::now() + limit);
            }
        }
        Err(TierError::Timeout(limit))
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
    /// Makes one attempt. Its time limit begins when it leaves the queue.
    pub async fn attempt<T>(
        &self,
        limit: TimeLimit,
        request: impl Future<Output = BucketResult<T>>,
    ) -> Result<T, TierError> {
        let turn = self.queue.acquire().await;
        let weight = self.state.lock().weight;
        let _permits = self.permits.acquire_many(weight as u32).await;
        drop(turn);
        let sent_at = Instant::now();
        let outcome = limit.apply(request).await;
        self.state.lock().record(sent_at, outcome.as_ref().err());
        outcome
    }

    /// Like [`Requests::attempt`]. Spaces the writes of each name once the store has throttled a repeated write.
    pub(crate) async fn attempt_write(
        &self,
        path: &str,
        limit: TimeLimit,
        request: impl Future<Output = BucketResult<()>>,
    ) -> Result<(), TierError> {
        let due = self.state.lock().next_write(path);
        if let Some(due) = due {
            sleep_until(due).await;
        }
        let outcome = self.attempt(limit, request).await;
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

    pub(crate) fn parallel_limit(&self) -> usize {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::deletion::ObjectDeletion;
    use crate::store::RemoteStore;
    use common::seam::bucket::{Bucket, PutCondition};
    use common::testing::{BucketFault, BucketRequest, MemoryBucket};
    use common::types::Uuid;
    use config::BrokerConfig;
    use futures_util::future::{join, join_all};
    use std::sync::Arc;

    fn store_with(faults: &[BucketFault], one_in: u32) -> (MemoryBucket, Arc<RemoteStore>) {
        let bucket = MemoryBucket::default();
        bucket.set_faults(faults, one_in);
        let store = RemoteStore::new(Arc::new(bucket.clone()), BrokerConfig::default().remote_storage);
        store.set_id(Uuid::max());
        (bucket, store)
    }

    #[tokio::test(start_paused = true)]
    async fn a_transfer_times_out_on_silence_or_if_it_only_trickles() {
        use TimeLimit::{Silence, Total};
        // The request moves so many bytes in each of so many seconds, and would end after 300 s.
        for (limit, bytes, flowing, expected) in [
            (Silence(0), 2048, 300, (true, 300)),
            (Silence(0), 2048, 100, (false, 114)),
            (Silence(0), 100, 300, (false, 16)),
            (Silence(1 << 20), 0, 0, (false, 23)),
            (Total(1 << 20), 2048, 300, (false, 23)),
        ] {
            let request = async {
                for second in 0..300 {
                    TransferMeter::current().unwrap().add(if second < flowing { bytes } else { 0 });
                    sleep(Duration::from_secs(1)).await;
                }
                Ok(())
            };
            let begun = Instant::now();
            assert_eq!(
                (limit.apply(request).await.is_ok(), begun.elapsed().as_secs()),
                expected,
                "{limit:?}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn throttling_is_reported_while_requests_wait_for_its_end() {
        let (bucket, store) = store_with(&[BucketFault::Throttled], 1);
        let recovery = async {
            sleep(2 * TOLERATED).await;
            assert!(store.outage().is_some() && bucket.requests() < 15);
            assert_eq!(store.request_limit(), 4);
            bucket.heal();
        };
        assert_eq!(join(store.put("a", "a".into(), PutCondition::IfAbsent), recovery).await.0, Ok(()));
        join_all((0..MAX_WEIGHT).map(|_| store.get("a"))).await;
        assert_eq!((store.outage(), store.request_limit()), (None, MAX_PARALLEL_REQUESTS));
    }

    #[tokio::test(start_paused = true)]
    async fn a_denied_deletion_is_reported_without_a_retry_or_a_failure() {
        let (bucket, store) = store_with(&[BucketFault::Denied(BucketRequest::Delete)], 1);
        assert_eq!(store.try_delete(ObjectDeletion::StoreCheck, "checks/a").await, Ok(false));
        sleep(TOLERATED).await;
        assert!(store.deletion_failure.lasting().is_some());
        assert_eq!((bucket.requests(), store.outage()), (1, None));
    }

    #[tokio::test(start_paused = true)]
    async fn a_conditional_write_recognises_its_own_earlier_attempt() {
        let (bucket, store) = store_with(&[BucketFault::LateWrite], 1);
        let create = || store.put("a", "a".into(), PutCondition::IfAbsent);
        let delivery = async {
            sleep(2 * MemoryBucket::LATENCY).await;
            bucket.heal();
            bucket.deliver_late_writes();
        };
        assert_eq!(join(create(), delivery).await.0, Ok(()));
        assert!(matches!(create().await, Err(TierError::Bucket(BucketError::Conflict(_)))));
    }

    #[tokio::test(start_paused = true)]
    async fn writes_of_one_name_are_spaced_only_if_the_store_requires_it() {
        for (faults, seconds, requests) in [(vec![], 0, 5), (vec![BucketFault::OneWritePerSecond], 4, 6)] {
            let ((bucket, store), begun) = (store_with(&faults, 1), Instant::now());
            for _ in 0..5 {
                store.put("a", "a".into(), PutCondition::Always).await.unwrap();
            }
            assert_eq!((begun.elapsed().as_secs(), bucket.requests()), (seconds, requests));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn parts_are_retried_singly() {
        let (bucket, store) = store_with(&[], 1);
        let mut upload = bucket.begin_upload("a").await.unwrap();
        bucket.set_faults(&[BucketFault::Throttled], 2);
        for part in 0..20_u8 {
            store.put_part(upload.as_mut(), vec![part].into()).await.unwrap();
        }
        bucket.heal();
        upload.complete().await.unwrap();
        assert_eq!(bucket.objects()["a"], Vec::from_iter(0..20_u8));
        assert!(bucket.requests_of(BucketRequest::Part) > 20);
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_listing_survives_throttling() {
        let (bucket, store) = store_with(&[], 1);
        for nth in 0..2500 {
            store.put(&format!("a/{nth}"), "ab".into(), PutCondition::Always).await.unwrap();
        }
        bucket.set_faults(&[BucketFault::Throttled], 2);
        let listed = store.list_objects("a").await.unwrap();
        assert_eq!(listed.iter().map(|object| object.size).sum::<u64>(), 5000);
    }
}
