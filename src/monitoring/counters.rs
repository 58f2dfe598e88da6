//! All counters of a node at one moment, and their growth over the last minute or two.

use super::delays::DelayTotals;
use super::page::{Counted, Measured};
use crate::api::{Node, ROUTES};
use common::metrics::{
    ApiTimes, CONNECTIONS, ConnectionGroup, ConnectionTotals, Durations, LOG_FLUSHES, MEMORY_WAITS,
    METADATA_COMMITS, REQUESTS, RequestKind, TopicCounts, UNCLEAN_ELECTIONS,
};
use kafka_protocol::messages::ApiKey;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::runtime::Handle;
use tokio::time::Instant;

/// The shortest time over which rates are measured.
pub const WINDOW: Duration = Duration::from_secs(60);

/// The number of windows in an hour.
const HOUR: usize = 60;

/// Kafka's names for the parts of Fetch.
const CONSUMER_FETCH: &str = "FetchConsumer";
const FOLLOWER_FETCH: &str = "FetchFollower";

#[derive(Clone, Debug)]
pub struct CounterState {
    at: Instant,
    pub topics: BTreeMap<Arc<str>, TopicCounts>,
    /// The sum over all topics, also deleted ones.
    pub traffic: TopicCounts,
    /// By the name of the API.
    pub apis: BTreeMap<&'static str, ApiCounters>,
    pub connections: BTreeMap<ConnectionGroup, ConnectionTotals>,
    pub log_flushes: Durations,
    pub memory_waits: Durations,
    pub metadata_commits: Durations,
    pub unclean_elections: u64,
    /// The index of the metadata image.
    pub metadata_index: u64,
    /// The time in which each thread worked.
    pub busy: Vec<Duration>,
}

#[derive(Clone, Debug, Default)]
pub struct ApiCounters {
    pub versions: BTreeMap<i16, u64>,
    /// By error code.
    pub errors: BTreeMap<i16, u64>,
    pub times: ApiTimes,
}

/// Earlier states of the counters.
#[derive(Debug)]
pub struct CounterHistory(Mutex<EarlierCounters>);

#[derive(Debug)]
struct EarlierCounters {
    states: [Arc<CounterState>; 2],
    /// One for each window of the last hour, the oldest first.
    delays: VecDeque<DelayTotals>,
}

/// The counters now, and a minute or two ago.
#[derive(Debug)]
pub struct Counters {
    pub now: CounterState,
    earlier: Arc<CounterState>,
    delays_before: DelayTotals,
}

impl CounterState {
    /// `runtime` is the one that serves clients.
    pub fn read(node: Option<&Node>, runtime: &Handle) -> CounterState {
        let (topics, traffic) = match node {
            Some(Node::Broker(broker)) => {
                let image = broker.metadata.image();
                broker.replicas.traffic().read(|topic| image.topics.by_name(topic).is_some())
            }
            _ => Default::default(),
        };
        let metrics = runtime.metrics();
        CounterState {
            at: Instant::now(),
            topics: topics.into_iter().collect(),
            traffic,
            apis: api_counters(),
            connections: CONNECTIONS.read().into_iter().collect(),
            log_flushes: LOG_FLUSHES.read(),
            memory_waits: MEMORY_WAITS.read(),
            metadata_commits: METADATA_COMMITS.read(),
            unclean_elections: UNCLEAN_ELECTIONS.load(Ordering::Relaxed),
            metadata_index: node.map_or(0, |node| node.metadata.image().applied.index),
            busy: (0..metrics.num_workers())
                .map(|thread| metrics.worker_total_busy_duration(thread))
                .collect(),
        }
    }
}

/// The APIs that had requests. Dashboards also need the fetches of consumers and followers without any.
fn api_counters() -> BTreeMap<&'static str, ApiCounters> {
    let read = |kind| ApiCounters {
        versions: REQUESTS.versions(kind).into_iter().collect(),
        errors: REQUESTS.errors(kind).into_iter().collect(),
        times: REQUESTS.times(kind).unwrap_or_default(),
    };
    let always = [ApiKey::Produce as i16, ApiKey::Fetch as i16];
    let mut apis: BTreeMap<_, _> = ROUTES
        .iter()
        .map(|route| (route.key, route.name, read(RequestKind::Api(route.key))))
        .filter(|(key, _, counters)| always.contains(key) || !counters.versions.is_empty())
        .map(|(_, name, counters)| (name, counters))
        .collect();
    let followers = read(RequestKind::FollowerFetch);
    if let Some(fetches) = apis.get_mut("Fetch") {
        let consumers = std::mem::take(fetches);
        *fetches = consumers.plus(&followers);
        apis.insert(CONSUMER_FETCH, consumers);
        apis.insert(FOLLOWER_FETCH, followers);
    }
    apis
}

impl ApiCounters {
    fn plus(&self, other: &ApiCounters) -> ApiCounters {
        let add = |ours: &BTreeMap<i16, u64>, theirs: &BTreeMap<i16, u64>| {
            let mut sum = ours.clone();
            theirs.iter().for_each(|(key, count)| *sum.entry(*key).or_default() += count);
            sum
        };
        ApiCounters {
            versions: add(&self.versions, &other.versions),
            errors: add(&self.errors, &other.errors),
            times: ApiTimes {
                local: self.times.local.plus(&other.times.local),
                remote: self.times.remote.plus(&other.times.remote),
                total: self.times.total.plus(&other.times.total),
                throttle: self.times.throttle.plus(&other.times.throttle),
            },
        }
    }
}

/// Whether an API is a part of another one in the table.
pub fn is_part(api: &str) -> bool {
    [CONSUMER_FETCH, FOLLOWER_FETCH].contains(&api)
}

impl CounterHistory {
    pub fn begin(state: CounterState) -> CounterHistory {
        let delays = [DelayTotals::of(&state)].into();
        let state = Arc::new(state);
        CounterHistory(Mutex::new(EarlierCounters { states: [state.clone(), state], delays }))
    }

    /// Keeps `now` for later, if the newest state is old enough. Must be called once in [`WINDOW`] at least.
    pub fn compare(&self, now: CounterState) -> Counters {
        let EarlierCounters { states, delays } = &mut *self.0.lock();
        if now.at.duration_since(states[1].at) >= WINDOW {
            *states = [states[1].clone(), Arc::new(now.clone())];
            delays.push_back(DelayTotals::of(&now));
            delays.drain(..delays.len().saturating_sub(HOUR));
        }
        let delays_before = delays.front().copied().unwrap_or_default();
        Counters { now, earlier: states[0].clone(), delays_before }
    }
}

impl Counters {
    /// The delays since an hour ago, and those since a minute or two ago.
    pub fn delays(&self) -> (DelayTotals, DelayTotals) {
        let now = DelayTotals::of(&self.now);
        (now.since(&self.delays_before), now.since(&DelayTotals::of(&self.earlier)))
    }

    fn seconds(&self) -> f64 {
        self.now.at.duration_since(self.earlier.at).as_secs_f64()
    }

    /// One of the counters, with its rate.
    pub fn counted(&self, of: impl Fn(&CounterState) -> u64) -> Counted {
        let total = of(&self.now);
        let seconds = self.seconds();
        let grown = total.saturating_sub(of(&self.earlier)) as f64;
        Counted { total, per_second: if seconds > 0.0 { grown / seconds } else { 0.0 } }
    }

    pub fn measured(&self, of: impl Fn(&CounterState) -> Option<&Durations>) -> Measured {
        let all = of(&self.now).cloned().unwrap_or_default();
        Measured { recent: of(&self.earlier).map_or_else(|| all.clone(), |earlier| all.since(earlier)), all }
    }

    /// The share of the time in which each thread was idle.
    pub(crate) fn idle_threads(&self) -> Vec<f64> {
        let idle = |(now, earlier): (&Duration, &Duration)| {
            let busy = now.saturating_sub(*earlier).as_secs_f64();
            if self.seconds() > 0.0 { (1.0 - busy / self.seconds()).clamp(0.0, 1.0) } else { 1.0 }
        };
        self.now.busy.iter().zip(&self.earlier.busy).map(idle).collect()
    }
}
