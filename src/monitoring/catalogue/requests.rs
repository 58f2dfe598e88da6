//! Requests, by the names of Kafka's APIs. Fetches are counted as `Fetch`, and also as `FetchConsumer` or
//! `FetchFollower`.

use super::{Kind, Metric, counter, gauge, row, server, zero};
use crate::monitoring::counters::{ApiCounters, CounterState, is_part};
use crate::monitoring::names::MetricName;
use crate::monitoring::observation::Observation;
use crate::monitoring::page::{Counted, Measured, Samples};
use common::metrics::{ApiTimes, Durations};
use common::types::ErrorCode;

const fn request(name: &'static str) -> MetricName {
    MetricName::Bean("network", "RequestMetrics", name)
}

const REQUEST: &[&str] = &["request"];
const PROCESSOR: &[&str] = &["networkProcessor"];

fn stage(at: &Observation, out: &mut Samples<'_>, stage: fn(&ApiTimes) -> &Durations) {
    at.counters.now.apis.keys().for_each(|api| out.durations(&[api], &at.stage(api, stage)));
}

/// A stage that no request has.
fn no_stage(at: &Observation, out: &mut Samples<'_>) {
    for api in at.counters.now.apis.keys() {
        let zeros = |durations: &Durations| Durations::default().with_zeros(durations.count());
        let Measured { all, recent } = at.stage(api, |times| &times.total);
        out.durations(&[api], &Measured { all: zeros(&all), recent: zeros(&recent) });
    }
}

const fn absent_stage(name: &'static str, help: &'static str, reason: &'static str) -> Metric {
    Metric { constant: Some(reason), ..row(request(name), Kind::Durations, help, no_stage).by(REQUEST) }
}

pub(super) const METRICS: &[Metric] = &[
    counter(request("RequestsPerSec"), "Completed requests.", |at, out| {
        for (name, api) in &at.counters.now.apis {
            for version in api.versions.keys() {
                let of = |state: &CounterState| Some(*state.apis.get(name)?.versions.get(version)?);
                let counted = at.counters.counted(|state| of(state).unwrap_or(0));
                out.counter(&[name, &version.to_string()], counted);
            }
        }
    })
    .by(&["request", "version"]),
    counter(request("ErrorsPerSec"), "Error codes in responses, excluding NONE.", |at, out| {
        for (name, api) in &at.counters.now.apis {
            for (code, total) in &api.errors {
                let error = ErrorCode::from_code(*code).map_or_else(String::new, |code| code.to_string());
                out.counter(&[name, &error], Counted { total: *total, per_second: 0.0 });
            }
        }
    })
    .by(&["request", "error"]),
    row(
        request("TotalTimeMs"),
        Kind::Durations,
        "Total request latency, until the response was ready.",
        |at, out| {
            stage(at, out, |times| &times.total);
        },
    )
    .by(REQUEST),
    row(
        request("LocalTimeMs"),
        Kind::Durations,
        "Time spent processing the request on this node.",
        |at, out| {
            stage(at, out, |times| &times.local);
        },
    )
    .by(REQUEST),
    row(
        request("RemoteTimeMs"),
        Kind::Durations,
        "Time spent waiting for records, replicas or group members.",
        |at, out| stage(at, out, |times| &times.remote),
    )
    .by(REQUEST),
    absent_stage(
        "RequestQueueTimeMs",
        "Time spent in the request queue.",
        "each connection handles its own requests.",
    ),
    absent_stage(
        "ResponseQueueTimeMs",
        "Time spent in the response queue.",
        "each connection sends its own responses.",
    ),
    absent_stage("ResponseSendTimeMs", "Time spent sending the response.", "it is not measured."),
    row(
        request("ThrottleTimeMs"),
        Kind::Durations,
        "Throttle time imposed on clients by quotas.",
        |at, out| stage(at, out, |times| &times.throttle),
    )
    .by(REQUEST),
    row(
        MetricName::Plain("drave_request_seconds"),
        Kind::Histogram,
        "Request latency by stage, as histograms that can be aggregated across nodes.",
        |at, out| {
            for (name, ApiCounters { times, .. }) in
                at.counters.now.apis.iter().filter(|(name, _)| !is_part(name))
            {
                let stages = [("total", &times.total), ("local", &times.local), ("remote", &times.remote)];
                stages.into_iter().for_each(|(stage, durations)| out.histogram(&[name, stage], durations));
            }
        },
    )
    .by(&["request", "stage"]),
    gauge(
        MetricName::Bean("network", "SocketServer", "NetworkProcessorAvgIdlePercent"),
        "The fraction of the last minute or two in which a thread was idle, from 0 to 1.",
        |at, out| {
            for (thread, idle) in at.counters.idle_threads().iter().enumerate() {
                out.gauge(&[&thread.to_string()], idle);
            }
        },
    )
    .by(PROCESSOR),
    gauge(
        server("KafkaRequestHandlerPool", "RequestHandlerAvgIdlePercent"),
        "The mean idle fraction of all threads, from 0 to 1.",
        |at, out| {
            let idle = at.counters.idle_threads();
            out.gauge(&[], idle.iter().sum::<f64>() / idle.len().max(1) as f64);
        },
    ),
    zero(
        MetricName::Bean("network", "RequestChannel", "RequestQueueSize"),
        Kind::Gauge,
        "Requests waiting for a thread.",
        "each connection handles its own requests.",
    ),
    zero(
        MetricName::Bean("network", "RequestChannel", "ResponseQueueSize"),
        Kind::Gauge,
        "Responses waiting for a thread.",
        "each connection sends its own responses.",
    ),
    gauge(
        server("FetchSessionCache", "NumIncrementalFetchSessions"),
        "Incremental fetch sessions.",
        |at, out| {
            out.gauge(&[], at.fetch_sessions);
        },
    ),
];
