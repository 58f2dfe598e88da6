//! Requests by API: how many were answered, their errors, and the time that they took.

use super::histogram::{DurationHistogram, Durations};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// More than the keys of Kafka's public APIs.
const API_KEYS: usize = 96;
/// More than the versions of any API.
const VERSIONS: usize = 24;
/// More than Kafka's error codes.
const ERROR_CODES: usize = 160;

/// The requests to this process.
pub static REQUESTS: RequestMetrics = RequestMetrics { apis: [const { OnceLock::new() }; API_KEYS + 1] };

/// Each API gets its memory with its first request. Fetches of followers have the last place.
#[derive(Debug)]
pub struct RequestMetrics {
    apis: [OnceLock<Box<ApiMetrics>>; API_KEYS + 1],
}

/// The requests that are counted together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// All requests with this key, except the fetches of followers.
    Api(i16),
    FollowerFetch,
}

#[derive(Debug)]
struct ApiMetrics {
    /// Responses that wait.
    waiting: AtomicU64,
    versions: [AtomicU64; VERSIONS],
    errors: [AtomicU64; ERROR_CODES],
    /// Requests that were answered at once.
    immediate: DurationHistogram,
    /// The stages of the others.
    local: DurationHistogram,
    remote: DurationHistogram,
    total: DurationHistogram,
    /// Waits that clients were told because of their quotas.
    throttled: DurationHistogram,
}

/// The times of the requests to one API, by stage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApiTimes {
    /// Until the handler returned.
    pub local: Durations,
    /// From then on, for replicas, records or other members of a group.
    pub remote: Durations,
    pub total: Durations,
    /// How long clients were told to wait because of their quotas. Most requests have 0.
    pub throttle: Durations,
}

/// Measures one request.
#[derive(Clone, Copy, Debug)]
pub struct RequestTimer {
    pub kind: RequestKind,
    version: i16,
    begun: Instant,
}

/// Measures a request whose response waits.
#[derive(Debug)]
pub struct ParkedTimer {
    timer: RequestTimer,
    local: Duration,
    _waiting: Waiting,
}

/// Counts a waiting response until it is dropped: its client may disconnect.
#[derive(Debug)]
struct Waiting(Option<&'static AtomicU64>);

impl Waiting {
    fn begin(kind: RequestKind) -> Waiting {
        let waiting = REQUESTS.of(kind).map(|api| &api.waiting);
        waiting.inspect(|waiting| _ = waiting.fetch_add(1, Ordering::Relaxed));
        Waiting(waiting)
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.inspect(|waiting| _ = waiting.fetch_sub(1, Ordering::Relaxed));
    }
}

impl RequestTimer {
    /// `begun` is the time at which the request was complete.
    pub fn begin(api_key: i16, version: i16, begun: Instant) -> RequestTimer {
        RequestTimer { kind: RequestKind::Api(api_key), version, begun }
    }

    /// The response is ready.
    pub fn answered(self) {
        if let Some(api) = REQUESTS.counted(self.kind, self.version) {
            api.immediate.record(self.begun.elapsed());
        }
    }

    /// The handler has returned, and the response waits.
    pub fn park(self) -> ParkedTimer {
        ParkedTimer { timer: self, local: self.begun.elapsed(), _waiting: Waiting::begin(self.kind) }
    }

    /// Counts an error in the response, unless `code` is 0.
    pub fn count_error(self, code: i16) {
        if code != 0
            && let Some(api) = REQUESTS.of(self.kind)
            // -1 is UNKNOWN_SERVER_ERROR, and has the place of 0.
            && let Some(count) = api.errors.get(code.max(0) as usize)
        {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl ParkedTimer {
    /// The response is ready.
    pub fn answered(self) {
        let ParkedTimer { timer, local, .. } = self;
        if let Some(api) = REQUESTS.counted(timer.kind, timer.version) {
            let total = timer.begun.elapsed();
            api.local.record(local);
            api.remote.record(total - local);
            api.total.record(total);
        }
    }

    pub fn count_error(&self, code: i16) {
        self.timer.count_error(code);
    }
}

impl RequestMetrics {
    /// `None` for a private API.
    fn of(&self, kind: RequestKind) -> Option<&ApiMetrics> {
        Some(self.place(kind)?.get_or_init(Box::default))
    }

    fn place(&self, kind: RequestKind) -> Option<&OnceLock<Box<ApiMetrics>>> {
        match kind {
            RequestKind::Api(key) => self.apis[..API_KEYS].get(usize::try_from(key).ok()?),
            RequestKind::FollowerFetch => self.apis.last(),
        }
    }

    fn counted(&self, kind: RequestKind, version: i16) -> Option<&ApiMetrics> {
        let api = self.of(kind)?;
        api.versions[(version.max(0) as usize).min(VERSIONS - 1)].fetch_add(1, Ordering::Relaxed);
        Some(api)
    }

    fn known(&self, kind: RequestKind) -> Option<&ApiMetrics> {
        self.place(kind)?.get().map(|api| &**api)
    }

    /// The client was told to wait for this time.
    pub fn throttled(&self, kind: RequestKind, wait: Duration) {
        if !wait.is_zero()
            && let Some(api) = self.of(kind)
        {
            api.throttled.record(wait);
        }
    }

    /// The number of responses that wait.
    pub fn waiting(&self, kind: RequestKind) -> u64 {
        self.known(kind).map_or(0, |api| api.waiting.load(Ordering::Relaxed))
    }

    /// The number of answered requests by version.
    pub fn versions(&self, kind: RequestKind) -> Vec<(i16, u64)> {
        self.known(kind).map_or(vec![], |api| numbered(&api.versions))
    }

    /// The number of errors in responses by error code.
    pub fn errors(&self, kind: RequestKind) -> Vec<(i16, u64)> {
        let errors = self.known(kind).map_or(vec![], |api| numbered(&api.errors));
        errors.into_iter().map(|(code, count)| (if code == 0 { -1 } else { code }, count)).collect()
    }

    /// `None` without a request.
    pub fn times(&self, kind: RequestKind) -> Option<ApiTimes> {
        let api = self.known(kind)?;
        let immediate = api.immediate.read();
        let throttled = api.throttled.read();
        let answered = immediate.count() + api.total.read().count();
        let unthrottled = answered.saturating_sub(throttled.count());
        Some(ApiTimes {
            local: immediate.plus(&api.local.read()),
            remote: api.remote.read().with_zeros(immediate.count()),
            total: immediate.plus(&api.total.read()),
            throttle: throttled.with_zeros(unthrottled),
        })
    }
}

fn numbered(counts: &[AtomicU64]) -> Vec<(i16, u64)> {
    let counts = counts.iter().map(|count| count.load(Ordering::Relaxed)).enumerate();
    counts.filter(|(_, count)| *count > 0).map(|(at, count)| (at as i16, count)).collect()
}

impl Default for ApiMetrics {
    fn default() -> ApiMetrics {
        ApiMetrics {
            waiting: AtomicU64::new(0),
            versions: [const { AtomicU64::new(0) }; VERSIONS],
            errors: [const { AtomicU64::new(0) }; ERROR_CODES],
            immediate: DurationHistogram::new(),
            local: DurationHistogram::new(),
            remote: DurationHistogram::new(),
            total: DurationHistogram::new(),
            throttled: DurationHistogram::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn requests_are_counted_by_version_error_and_stage() {
        // No other test uses this key.
        const KEY: i16 = 95;
        let kind = RequestKind::Api(KEY);
        assert_eq!(REQUESTS.times(kind), None);
        RequestTimer::begin(KEY, 3, Instant::now()).answered();
        let timer = RequestTimer::begin(KEY, 4, Instant::now());
        tokio::time::advance(Duration::from_secs(1)).await;
        let parked = timer.park();
        assert_eq!(REQUESTS.waiting(kind), 1);
        tokio::time::advance(Duration::from_secs(2)).await;
        [0, -1, 6, 6].into_iter().for_each(|code| parked.count_error(code));
        parked.answered();
        REQUESTS.throttled(kind, Duration::from_secs(4));
        drop(RequestTimer::begin(KEY, 4, Instant::now()).park());
        assert_eq!(REQUESTS.waiting(kind), 0);
        assert_eq!(REQUESTS.versions(kind), [(3, 1), (4, 1)]);
        assert_eq!(REQUESTS.errors(kind), [(-1, 1), (6, 2)]);
        let times = REQUESTS.times(kind).unwrap();
        let all = [times.local, times.remote, times.total, times.throttle];
        assert_eq!(all.map(|stage| (stage.count(), stage.sum())), [(2, 1.0), (2, 2.0), (2, 3.0), (2, 4.0)]);
        RequestTimer::begin(20_000, 0, Instant::now()).answered();
    }
}
