//! One broker's part of the console's lists and charts. Queries and reports travel as JSON, in which later releases
//! may add fields.

use super::{ActivityHistory, MINUTE_MS};
use crate::services::Services;
use crate::services::lag::group_lag::GroupLag;
use crate::services::queues::fifo::ObservedFifo;
use common::types::LagTrend;
use coordinator::group::command::{ListGroups, ListedGroup};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ActivityPart {
    Topics,
    Groups,
    History,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct ActivityQuery {
    pub part: ActivityPart,
    /// `None` selects all.
    pub topics: Option<BTreeSet<String>>,
    pub group: Option<String>,
    /// Adds the lag of this mirror to the history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mirror: Option<String>,
}

/// The resources that a query selects and its sender may describe.
pub trait ActivityScope: Sync {
    fn has_topic(&self, topic: &str) -> bool;
    fn has_group(&self, group: &str) -> bool;
    fn has_cluster(&self) -> bool;
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct ActivityReport {
    pub topics: BTreeMap<String, TopicActivity>,
    pub groups: BTreeMap<String, GroupActivity>,
    /// By share group, for the partitions that this broker leads.
    pub deliveries: BTreeMap<String, DeliveryCounts>,
    /// By the start of the minute, in milliseconds since the epoch.
    pub history: BTreeMap<i64, HistoryPoint>,
    /// The first minute of the history, in any kind of report.
    pub history_start: Option<i64>,
    /// The coordinator cannot list its groups.
    pub lacks_groups: bool,
    /// The lag of some groups is missing because of `drave.metrics.max.partitions`.
    pub(crate) omits_lag: bool,
}

/// Per second.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TrafficRates {
    records_in: f64,
    records_out: f64,
    bytes_in: f64,
    bytes_out: f64,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TopicActivity {
    /// The number of leader replicas to which `bytes` and `records` apply.
    measured: u32,
    bytes: u64,
    /// Offsets, including those of compacted records and transaction markers.
    records: i64,
    rates: TrafficRates,
    #[serde(skip_serializing_if = "Option::is_none")]
    schedule: Option<ScheduleActivity>,
    #[serde(skip_serializing_if = "Option::is_none")]
    fifo: Option<FifoActivity>,
    /// The SQS workers of a queue that are connected to this broker.
    #[serde(skip_serializing_if = "Option::is_none")]
    sqs_workers: Option<usize>,
    /// The same by group, for the groups that the user may describe.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    sqs_group_workers: BTreeMap<String, usize>,
    /// A mirror cannot copy one of its partitions.
    #[serde(rename = "isMirrorStopped", skip_serializing_if = "std::ops::Not::not")]
    is_mirror_stopped: bool,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
struct FifoActivity {
    ids: usize,
    duplicates: u64,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
struct ScheduleActivity {
    pending: usize,
    set_aside: usize,
    next_due: Option<i64>,
    is_paused: bool,
    is_stopped: bool,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct GroupActivity {
    pub kind: String,
    state: String,
    /// `None` until the first sample.
    members: Option<usize>,
    topics: BTreeMap<String, TopicLag>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
struct TopicLag {
    lag: Option<i64>,
    /// Partitions without a committed offset or a responding leader.
    unknown: u32,
    /// Records per minute.
    trend: Option<f64>,
    age_ms: Option<i64>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct DeliveryCounts {
    in_flight: i64,
    /// Unwritten dead letters or an open circuit breaker hold up the deliveries of a partition.
    is_blocked: bool,
    /// SQS workers, which are no members, use a partition.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    has_leases: bool,
    /// Both in the last hour.
    redelivered: u64,
    dead_lettered: u64,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct HistoryPoint {
    rates: TrafficRates,
    lag: Option<f64>,
    /// The advance of committed offsets per second.
    consumed: Option<f64>,
    /// The remaining fields need the Describe permission on the cluster.
    produce_ms: Option<f64>,
    fetch_ms: Option<f64>,
    log_bytes: Option<u64>,
    free_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mirror: Option<MirrorLag>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct MirrorLag {
    /// The sum over the partitions whose end at the source is known.
    pub records: Option<i64>,
    /// Of the partition that is furthest behind.
    pub behind_ms: Option<u64>,
}

fn combine<T>(own: &mut Option<T>, other: Option<T>, both: impl FnMut(T, T) -> T) {
    *own = own.take().into_iter().chain(other).reduce(both);
}

/// The sums over a group's topics, and what they mean.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct GroupTotals {
    lag: Option<i64>,
    unknown: u32,
    trend: Option<f64>,
    age_ms: Option<i64>,
    verdict: LagTrend,
    /// The state, unless something keeps the group's records from being processed.
    condition: String,
}

impl GroupActivity {
    /// The topics in which the group has offsets.
    pub(crate) fn topics(&self) -> Vec<&str> {
        self.topics.keys().map(String::as_str).collect()
    }

    /// `deliveries` are those of a share group.
    pub fn totals(&self, deliveries: Option<&DeliveryCounts>) -> GroupTotals {
        let topics = || self.topics.values();
        let lag = topics().filter_map(|topic| topic.lag).reduce(i64::saturating_add);
        let trend = topics().filter_map(|topic| topic.trend).reduce(|sum, trend| sum + trend);
        let age_ms = topics().filter_map(|topic| topic.age_ms).max();
        let lacks_workers =
            deliveries.is_some_and(|it| !it.has_leases) && self.state == "Empty" && lag > Some(0);
        let condition = match deliveries {
            Some(DeliveryCounts { is_blocked: true, .. }) => "Blocked",
            Some(DeliveryCounts { has_leases: true, .. }) if self.state == "Empty" => "SQS workers",
            _ if lacks_workers => "No workers",
            _ => &self.state,
        };
        GroupTotals {
            lag,
            unknown: topics().map(|topic| topic.unknown).sum(),
            trend,
            age_ms,
            verdict: LagTrend::of(self.state != "Empty", lag, age_ms.filter(|_| !lacks_workers), trend),
            condition: condition.into(),
        }
    }
}

impl TrafficRates {
    fn of(counts: [u64; 4], seconds: f64) -> TrafficRates {
        let [records_in, records_out, bytes_in, bytes_out] = counts.map(|count| count as f64 / seconds);
        TrafficRates { records_in, records_out, bytes_in, bytes_out }
    }

    fn add(&mut self, other: TrafficRates) {
        self.records_in += other.records_in;
        self.records_out += other.records_out;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
    }
}

impl MirrorLag {
    pub fn plus(mut self, other: MirrorLag) -> MirrorLag {
        combine(&mut self.records, other.records, i64::saturating_add);
        MirrorLag { behind_ms: self.behind_ms.max(other.behind_ms), ..self }
    }
}

impl ScheduleActivity {
    fn plus(self, other: ScheduleActivity) -> ScheduleActivity {
        ScheduleActivity {
            pending: self.pending + other.pending,
            set_aside: self.set_aside + other.set_aside,
            next_due: self.next_due.into_iter().chain(other.next_due).min(),
            is_paused: self.is_paused || other.is_paused,
            is_stopped: self.is_stopped || other.is_stopped,
        }
    }
}

impl ActivityReport {
    pub async fn of(
        services: &Services,
        query: &ActivityQuery,
        scope: &impl ActivityScope,
    ) -> ActivityReport {
        let history_start = services.activity.lock().minutes.keys().next().map(|minute| minute * MINUTE_MS);
        let mut report = ActivityReport { history_start, ..ActivityReport::default() };
        match query.part {
            ActivityPart::Topics => report.add_topics(services, scope),
            ActivityPart::History => report.add_history(&services.activity.lock(), query, scope),
            ActivityPart::Groups => {
                services.lag_wanted.notify_one();
                let listed = services.groups.list(ListGroups { states: vec![], types: vec![] }).await;
                report.lacks_groups = listed.is_err();
                report.add_groups(services, listed.unwrap_or_default(), scope);
                report.add_deliveries(services, scope);
                if let Some(topics) = &query.topics {
                    let subscribers = match topics.iter().find(|topic| scope.has_topic(topic)) {
                        Some(topic) => services.groups.subscribers(topic).await.unwrap_or_default(),
                        None => BTreeSet::new(),
                    };
                    report
                        .groups
                        .retain(|name, group| !group.topics.is_empty() || subscribers.contains(name));
                }
            }
        }
        report
    }

    fn add_topics(&mut self, services: &Services, scope: &impl ActivityScope) {
        for replica in services.broker.replicas.all() {
            let offsets = replica.published_offsets();
            if offsets.leads {
                let topic = self.topics.entry(replica.topic().to_string()).or_default();
                topic.measured += 1;
                topic.bytes += replica.size();
                topic.records += (offsets.high_watermark - offsets.log_start).max(0);
            }
        }
        for observed in services.scheduler.observe() {
            let schedule = ScheduleActivity {
                pending: observed.stats.waiting,
                set_aside: observed.stats.set_aside,
                next_due: observed.stats.next_due,
                is_paused: observed.is_paused,
                is_stopped: observed.is_stopped,
            };
            let topic = self.topics.entry(observed.topic.to_string()).or_default();
            combine(&mut topic.schedule, Some(schedule), ScheduleActivity::plus);
        }
        for ObservedFifo { topic, counts } in services.queues.observe_fifo() {
            let fifo = FifoActivity { ids: counts.ids, duplicates: counts.duplicates };
            self.topics.entry(topic.to_string()).or_default().fifo = Some(fifo);
        }
        for copied in
            mirror::observe(&services.mirrors).into_iter().filter(|it| it.position.stopped_by.is_some())
        {
            self.topics.entry(copied.topic.to_string()).or_default().is_mirror_stopped = true;
        }
        let image = services.broker.metadata.image();
        for ((id, group), count) in sqs::metrics::workers_of_groups() {
            if let Some(topic) = image.topics.by_id(id) {
                let topic = self.topics.entry(topic.name.clone()).or_default();
                *topic.sqs_workers.get_or_insert(0) += count;
                topic.sqs_group_workers.extend(scope.has_group(&group).then_some((group, count)));
            }
        }
        let history = services.activity.lock();
        let (time, traffic) = history.traffic.last_minute();
        for (name, counts) in traffic {
            self.topics
                .entry(name.to_string())
                .or_default()
                .rates
                .add(TrafficRates::of(*counts, time.as_secs_f64()));
        }
        drop(history);
        self.topics.retain(|name, _| scope.has_topic(name));
    }

    fn add_groups(&mut self, services: &Services, listed: Vec<ListedGroup>, scope: &impl ActivityScope) {
        let (image, sampled) = (services.broker.metadata.image(), services.group_lags.borrow().clone());
        let has_omitted = services.group_counts.borrow().omitted > 0;
        let history = services.activity.lock();
        for ListedGroup { group, state, kind, .. } in
            listed.into_iter().filter(|at| scope.has_group(&at.group))
        {
            let topics = history.lags.current(&group).filter_map(|(name, series, sample)| {
                let partitions =
                    image.topics.by_name(name).filter(|_| scope.has_topic(name))?.partition_count();
                let lag = TopicLag {
                    lag: (sample.partitions > 0).then_some(sample.lag),
                    unknown: (partitions as u32).saturating_sub(sample.partitions),
                    trend: series.trend().filter(|_| sample.partitions > 0),
                    age_ms: series.unread_since.map(|since| sample.at_ms.saturating_sub(since).max(0)),
                };
                Some((name.clone(), lag))
            });
            let topics = topics.collect();
            let lag = GroupLag::find(&sampled, &group);
            self.omits_lag |= lag.map_or(has_omitted && state == "Empty", |lag| !lag.has_history);
            let members = lag.map(|lag| lag.members);
            self.groups
                .insert(group, GroupActivity { kind: kind.into(), state: state.into(), members, topics });
        }
    }

    fn add_deliveries(&mut self, services: &Services, scope: &impl ActivityScope) {
        let partitions = services.shared_partitions.borrow().clone();
        for partition in partitions.iter().filter(|partition| scope.has_topic(&partition.topic)) {
            let counts = self.deliveries.entry(partition.group.clone()).or_default();
            counts.in_flight += partition.stats.locked;
            counts.has_leases |= partition.has_leases;
            counts.is_blocked |= partition.stats.waits_for_dead_letters || partition.stats.is_breaker_open;
        }
        for ((group, topic), series) in &services.activity.lock().failures.0 {
            if scope.has_topic(topic) {
                let counts = self.deliveries.entry(group.clone()).or_default();
                for (_, [redelivered, dead_lettered]) in series {
                    counts.redelivered += redelivered;
                    counts.dead_lettered += dead_lettered;
                }
            }
        }
        self.deliveries.retain(|group, _| scope.has_group(group));
    }

    fn add_history(&mut self, history: &ActivityHistory, query: &ActivityQuery, scope: &impl ActivityScope) {
        let has_cluster = scope.has_cluster();
        for (minute, node) in &history.minutes {
            let point = self.history.entry(minute * MINUTE_MS).or_default();
            if has_cluster {
                [point.produce_ms, point.fetch_ms] = node.latency_ms;
                (point.log_bytes, point.free_bytes) = (Some(node.log_bytes), node.free_bytes);
                point.mirror = query.mirror.as_ref().and_then(|name| node.mirrors.get(name)).copied();
            }
        }
        let topics = history.traffic.counts.0.iter().filter(|(topic, _)| scope.has_topic(topic));
        for (minute, counts) in topics.flat_map(|(_, series)| series) {
            if let Some(node) = history.minutes.get(minute) {
                let point = self.history.entry(minute * MINUTE_MS).or_default();
                point.rates.add(TrafficRates::of(*counts, node.seconds));
            }
        }
        let groups = history.lags.groups.iter().filter(|(group, _)| scope.has_group(group));
        let topics = groups.flat_map(|(_, topics)| topics).filter(|(topic, _)| scope.has_topic(topic));
        for (minute, sample, consumed) in topics.flat_map(|(_, series)| series.minutes()) {
            let point = self.history.entry(minute * MINUTE_MS).or_default();
            combine(&mut point.lag, (sample.partitions > 0).then_some(sample.lag as f64), |a, b| a + b);
            combine(&mut point.consumed, consumed, |a, b| a + b);
        }
    }

    /// Adds the report of another broker.
    pub fn merge(&mut self, other: ActivityReport) {
        for (name, other) in other.topics {
            let topic = self.topics.entry(name).or_default();
            topic.measured += other.measured;
            topic.bytes += other.bytes;
            topic.records += other.records;
            topic.rates.add(other.rates);
            topic.fifo = topic.fifo.take().or(other.fifo);
            topic.is_mirror_stopped |= other.is_mirror_stopped;
            combine(&mut topic.sqs_workers, other.sqs_workers, |a, b| a + b);
            for (group, count) in other.sqs_group_workers {
                *topic.sqs_group_workers.entry(group).or_default() += count;
            }
            combine(&mut topic.schedule, other.schedule, ScheduleActivity::plus);
        }
        self.groups.extend(other.groups);
        for (group, other) in other.deliveries {
            let counts = self.deliveries.entry(group).or_default();
            counts.in_flight += other.in_flight;
            counts.has_leases |= other.has_leases;
            counts.is_blocked |= other.is_blocked;
            counts.redelivered += other.redelivered;
            counts.dead_lettered += other.dead_lettered;
        }
        for (at, other) in other.history {
            let point = self.history.entry(at).or_default();
            point.rates.add(other.rates);
            combine(&mut point.lag, other.lag, |a, b| a + b);
            combine(&mut point.consumed, other.consumed, |a, b| a + b);
            combine(&mut point.produce_ms, other.produce_ms, f64::max);
            combine(&mut point.fetch_ms, other.fetch_ms, f64::max);
            combine(&mut point.log_bytes, other.log_bytes, |a, b| a + b);
            combine(&mut point.free_bytes, other.free_bytes, u64::min);
            combine(&mut point.mirror, other.mirror, MirrorLag::plus);
        }
    }
}
