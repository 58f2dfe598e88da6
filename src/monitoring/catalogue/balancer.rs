//! Automatic balancing. All brokers but the one that runs the balancer report 0.

use super::{Metric, gauge};
use crate::monitoring::names::MetricName::Plain;

pub(super) const METRICS: &[Metric] = &[
    gauge(Plain("drave_balancer_running_moves"), "Partitions that the balancer is moving.", |at, out| {
        out.gauge(&[], at.balancing.0);
    }),
    gauge(Plain("drave_balancer_planned_moves"), "Moves that have not started yet.", |at, out| {
        out.gauge(&[], at.balancing.1);
    }),
    gauge(
        Plain("drave_balancer_remaining_bytes"),
        "Bytes that running and planned moves have yet to copy.",
        |at, out| {
            out.gauge(&[], at.balancing.2);
        },
    ),
];
