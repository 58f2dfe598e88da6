//! Connections, by listener. All belong to the same threads, so that `networkProcessor` is always 0.

use super::{Metric, counter, gauge};
use crate::monitoring::names::MetricName;
use crate::monitoring::observation::Observation;
use crate::monitoring::page::{Counted, Samples};
use common::metrics::{ConnectionGroup, ConnectionTotals};

/// Each client may have an id of its own.
const MAX_WAITING_CLIENTS: usize = 100;
const LISTENER: &[&str] = &["listener", "networkProcessor"];

/// The names of an attribute of Kafka's `socket-server-metrics`.
macro_rules! socket_server {
    ($name:literal) => {
        socket_server!($name, $name)
    };
    ($name:literal, $confluent:literal) => {
        MetricName::Pair(
            concat!("kafka_server_socket_server_metrics_", $name),
            concat!("kafka_server_socketservermetrics_", $confluent),
        )
    };
}

fn total(at: &Observation, out: &mut Samples<'_>, of: fn(&ConnectionTotals) -> u64) {
    at.each_listener(of, |listener, counted| out.gauge(&[listener, "0"], counted.total));
}

fn rate(at: &Observation, out: &mut Samples<'_>, of: fn(&ConnectionTotals) -> u64) {
    at.each_listener(of, |listener, counted| out.gauge(&[listener, "0"], counted.per_second));
}

pub(super) const METRICS: &[Metric] = &[
    gauge(socket_server!("connection_count"), "Open connections.", |at, out| {
        total(at, out, |totals| totals.opened - totals.closed);
    })
    .by(LISTENER),
    gauge(
        socket_server!("connection_creation_rate"),
        "Connections opened per second, over the last minute or two.",
        |at, out| rate(at, out, |totals| totals.opened),
    )
    .by(LISTENER),
    gauge(
        socket_server!("connection_close_rate"),
        "Connections closed per second, over the last minute or two.",
        |at, out| rate(at, out, |totals| totals.closed),
    )
    .by(LISTENER),
    gauge(
        socket_server!("successful_authentication_total"),
        "Successful authentications with SASL or a client certificate.",
        |at, out| total(at, out, |totals| totals.logins),
    )
    .by(LISTENER),
    gauge(
        socket_server!("successful_authentication_rate"),
        "Successful authentications per second, over the last minute or two.",
        |at, out| rate(at, out, |totals| totals.logins),
    )
    .by(LISTENER),
    gauge(
        socket_server!("failed_authentication_total"),
        "Failed authentications and TLS handshakes.",
        |at, out| total(at, out, |totals| totals.failed_logins),
    )
    .by(LISTENER),
    gauge(
        socket_server!("failed_authentication_rate"),
        "Failed authentications and TLS handshakes per second, over the last minute or two.",
        |at, out| rate(at, out, |totals| totals.failed_logins),
    )
    .by(LISTENER),
    gauge(
        socket_server!("connections_software", "connections"),
        "Open connections by client software, limited to the first 100 kinds of client.",
        |at, out| {
            for (group, totals) in &at.counters.now.connections {
                if let ConnectionGroup::Software { name, version, listener } = group {
                    out.gauge(&[name, version, listener, "0"], totals.opened - totals.closed);
                }
            }
        },
    )
    .by(&["clientSoftwareName", "clientSoftwareVersion", "listener", "networkProcessor"]),
    gauge(
        MetricName::Plain("drave_connections_limit"),
        "The number of connections that the open file limit allows, for all listeners together.",
        |at, out| out.gauge(&[], at.connections.max_connections),
    ),
    counter(
        MetricName::Plain("drave_connections_rejected_total"),
        "Connections that were closed because the node had reached `drave_connections_limit`.",
        |at, out| out.counter(&[], Counted { total: at.connections.rejected, per_second: 0.0 }),
    ),
    gauge(
        MetricName::Plain("drave_client_wait_seconds"),
        "The current throttle time of clients that exceed a quota, for the 100 most throttled.",
        |at, out| {
            for clients in at.waiting_clients.iter().take(MAX_WAITING_CLIENTS) {
                let labels = [clients.quota.name(), &clients.user, &clients.client_id];
                out.gauge(&labels, clients.wait.as_secs_f64());
            }
        },
    )
    .by(&["quota", "user", "client_id"]),
];
