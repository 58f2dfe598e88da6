//! The SQS listeners.

use super::{Metric, counter, gauge};
use crate::monitoring::names::MetricName::Plain;
use crate::monitoring::page::Counted;

pub(super) const METRICS: &[Metric] = &[
    counter(
        Plain("drave_sqs_requests_total"),
        "Answered SQS requests. The outcome is `success`, `refused` (status 4xx) or `unavailable` (503).",
        |_, out| {
            sqs::metrics::requests()
                .for_each(|(labels, total)| out.counter(&labels, Counted { total, per_second: 0.0 }))
        },
    )
    .by(&["action", "outcome"]),
    gauge(Plain("drave_sqs_waiting_polls"), "Long polls that are waiting for a message.", |_, out| {
        out.gauge(&[], sqs::metrics::waiting_polls());
    }),
];
