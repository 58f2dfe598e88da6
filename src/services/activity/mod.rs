//! This broker's traffic and consumer lag over the last hour, for the lists and charts of the console.
//!
//! The history is kept per topic and per group, so that a report can omit those that its reader may not describe.

mod lag;
pub mod report;
mod traffic;

use super::Services;
use super::share_groups::share_offsets::share_lags;
use common::metrics::{Durations, REQUESTS, RecentTraffic, RequestKind};
use kafka_protocol::messages::ApiKey;
use lag::LagHistory;
use report::MirrorLag;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::dirs::{DirHandle, LogDirs};
use tokio::time::{sleep_until, timeout};
use traffic::{MinuteCounts, TrafficHistory};

const INTERVAL: Duration = Duration::from_secs(5);
/// The lag of share groups takes several requests per partition, so it is read rarely unless a console shows it.
const UNWATCHED_INTERVAL: Duration = Duration::from_secs(55);
const MINUTE_MS: i64 = 60_000;
const HOUR: Minute = 60;
/// Covers several retention checks.
const TREND_MINUTES: usize = 16;
const MAX_FORECAST: Duration = Duration::from_secs(30 * 24 * 3600);

/// Minutes since the epoch. The histories of all brokers are merged by them.
type Minute = i64;

#[derive(Debug, Default)]
pub struct ActivityHistory {
    minutes: BTreeMap<Minute, NodeMinute>,
    /// The request times at the start of the current minute, and at the last sample.
    latencies: [[Durations; 2]; 2],
    traffic: TrafficHistory,
    /// Redelivered and dead-lettered records, by share group and topic.
    failures: MinuteCounts<(String, String), 2>,
    pub lags: LagHistory,
    /// The time that the [`RecentTraffic`] of each replica covers.
    pub traffic_window: Duration,
}

#[derive(Debug, Default)]
struct NodeMinute {
    /// The time that the samples of this minute cover.
    seconds: f64,
    /// The 99th percentiles of Produce and Fetch. `None` without requests.
    latency_ms: [Option<f64>; 2],
    log_bytes: u64,
    /// Of the log directory with the least free space.
    free_bytes: Option<u64>,
    /// By mirror, at the last sample.
    mirrors: BTreeMap<String, MirrorLag>,
}

/// Keeps [`Services::activity`] up to date.
pub async fn run(services: Arc<Services>, dirs: Arc<LogDirs>) {
    let clock = services.broker.clock;
    let mut last = clock.mono();
    loop {
        // Shortly after the tasks whose results it records.
        sleep_until(clock.next_tick(INTERVAL) + INTERVAL / 10).await;
        let now = clock.now();
        let free_bytes = dirs.all().iter().filter_map(|dir| Some(dir.space().measured()?.volume.free)).min();
        services.activity.lock().sample(&services, now.wall.unix_ms(), now.mono.since(last), free_bytes);
        last = now.mono;
    }
}

/// Keeps [`Services::share_lags`] up to date.
pub(crate) async fn follow_share_groups(services: Arc<Services>) {
    loop {
        let _ = timeout(UNWATCHED_INTERVAL, services.lag_wanted.notified()).await;
        if let Some(lags) = share_lags(&services).await {
            services.share_lags.send_replace(lags.into());
        }
        sleep_until(services.broker.clock.next_tick(INTERVAL)).await;
    }
}

impl ActivityHistory {
    fn sample(&mut self, services: &Services, now_ms: i64, elapsed: Duration, free_bytes: Option<u64>) {
        let (minute, replicas) = (now_ms / MINUTE_MS, &services.broker.replicas);
        let image = services.broker.metadata.image();
        self.traffic.add(
            minute,
            elapsed,
            replicas.traffic().read(|topic| image.topics.by_name(topic).is_some()).0,
        );
        for (key, counts) in services.share_leader.take_failures() {
            if let Some(topic) = image.topics.by_id(key.partition.topic) {
                self.failures.add((key.group, topic.name.clone()), minute, counts);
            }
        }
        let (consumers, shares) =
            (services.group_lags.borrow().clone(), services.share_lags.borrow().clone());
        self.lags.add(now_ms, consumers.iter().chain(shares.iter()));
        self.traffic_window += elapsed;
        if !self.minutes.contains_key(&minute) {
            self.latencies.swap(0, 1);
            let replicas = replicas.all();
            RecentTraffic::decay(replicas.iter().map(|replica| replica.traffic()), &mut self.traffic_window);
            let log_bytes = replicas.iter().map(|replica| replica.size()).sum();
            self.minutes.insert(minute, NodeMinute { log_bytes, ..NodeMinute::default() });
            self.expire(minute);
        }
        // The total time of a Fetch is mostly its wait for new records.
        let times = |api| REQUESTS.times(RequestKind::Api(api as i16)).unwrap_or_default();
        self.latencies[1] = [times(ApiKey::Produce).total, times(ApiKey::Fetch).local];
        let current = self.minutes.entry(minute).or_default();
        current.seconds += elapsed.as_secs_f64();
        current.free_bytes = free_bytes;
        current.mirrors.clear();
        for copied in mirror::observe(&services.mirrors) {
            let lag = current.mirrors.entry(copied.mirror).or_default();
            *lag = lag.plus(MirrorLag { records: copied.position.lag(), behind_ms: copied.position.lag_ms });
        }
        current.latency_ms = [0, 1].map(|api| {
            let times = self.latencies[1][api].since(&self.latencies[0][api]);
            (times.count() > 0).then(|| 1e3 * times.quantile(0.99))
        });
    }

    /// The time in which the fullest log directory uses up so many bytes, at its recent rate. `None` if that is
    /// unknown, or longer than a month.
    fn time_to_fill(&self, bytes: u64) -> Option<Duration> {
        let recent: Vec<_> = self.minutes.values().rev().take(TREND_MINUTES).collect();
        let (first, later) = recent.split_last()?;
        let used = first.free_bytes?.checked_sub(later.first()?.free_bytes?)?;
        let seconds: f64 = later.iter().map(|minute| minute.seconds).sum();
        let time = Duration::try_from_secs_f64(bytes as f64 * seconds / used as f64).ok()?;
        (seconds >= 60.0 && time < MAX_FORECAST).then_some(time)
    }

    /// The log directory with the least free space, and the estimated time until it rejects records.
    pub fn forecast<'a>(&self, dirs: &'a LogDirs) -> Option<(&'a Arc<DirHandle>, Duration)> {
        let measured = dirs.all().iter().filter_map(|dir| Some((dir, dir.space().measured()?.volume.free)));
        let (dir, _) = measured.min_by_key(|(_, free)| *free)?;
        Some((dir, self.time_to_fill(dir.space().left())?))
    }

    /// Also removes later minutes, which remain after the clock was set back.
    fn expire(&mut self, now: Minute) {
        let kept = now - HOUR..=now;
        self.minutes.retain(|minute, _| kept.contains(minute));
        self.traffic.counts.retain(&kept);
        self.failures.retain(&kept);
        self.lags.retain(&kept);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_disk_that_keeps_filling_has_a_forecast() {
        let minutes_left = |free: &[u64]| {
            let minute =
                |free: &u64| NodeMinute { seconds: 60.0, free_bytes: Some(*free), ..NodeMinute::default() };
            let history = ActivityHistory {
                minutes: (0..).zip(free.iter().map(minute)).collect(),
                ..ActivityHistory::default()
            };
            history.time_to_fill(500).map(|time| time.as_secs() / 60)
        };
        assert_eq!(minutes_left(&[900, 850, 700]), Some(5));
        assert_eq!([&[900][..], &[900, 900], &[900, 700, 950]].map(minutes_left), [None; 3]);
    }
}
