//! The built-in schema registry. A broker reports it only if it has a listener for it.

use super::{Metric, counter, gauge};
use crate::monitoring::names::MetricName::Plain;
use crate::monitoring::page::Counted;

pub(super) const METRICS: &[Metric] = &[
    gauge(Plain("drave_schema_registry_subjects"), "Subjects, including soft-deleted ones.", |at, out| {
        at.schema_registry.iter().for_each(|it| out.gauge(&[], it.totals.subjects));
    }),
    gauge(Plain("drave_schema_registry_schemas"), "Schema ids in use.", |at, out| {
        at.schema_registry.iter().for_each(|it| out.gauge(&[], it.totals.schemas));
    }),
    gauge(
        Plain("drave_schema_registry_leader"),
        "1 if this broker leads `_schemas`, and therefore writes all changes.",
        |at, out| {
            at.schema_registry.iter().for_each(|it| out.gauge(&[], usize::from(it.is_leader)));
        },
    ),
    counter(
        Plain("drave_schema_registry_successful_requests_total"),
        "Requests that succeeded.",
        |at, out| {
            at.schema_registry
                .iter()
                .for_each(|it| out.counter(&[], Counted { total: it.successes, per_second: 0.0 }));
        },
    ),
    counter(
        Plain("drave_schema_registry_failed_requests_total"),
        "Requests that failed after the login, including lookups of unknown schemas.",
        |at, out| {
            at.schema_registry
                .iter()
                .for_each(|it| out.counter(&[], Counted { total: it.failures, per_second: 0.0 }));
        },
    ),
];
