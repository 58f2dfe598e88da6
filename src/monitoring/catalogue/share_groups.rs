//! Share groups. The leader of a partition reports the groups whose members read it.

use super::{Metric, counter, gauge};
use crate::monitoring::names::MetricName;
use crate::monitoring::observation::Observation;
use crate::monitoring::page::{Counted, Samples};
use crate::services::share_groups::share_stats::SharedPartition;

const PARTITION: &[&str] = &["sharegroup", "topic", "partition"];

/// Calls `write` with each partition that a group reads, and with its labels.
fn each(at: &Observation, mut write: impl FnMut(&SharedPartition, &[&str])) {
    for shared in at.shared.iter().filter(|_| at.shows_partitions) {
        write(shared, &[&shared.group, &shared.topic, &shared.partition.to_string()]);
    }
}

fn count_each(at: &Observation, out: &mut Samples<'_>, total: impl Fn(&SharedPartition) -> u64) {
    each(at, |shared, labels| {
        out.counter(labels, Counted { total: total(shared), per_second: 0.0 });
    });
}

pub(super) const METRICS: &[Metric] = &[
    gauge(
        MetricName::Plain("drave_sharegroup_records_in_flight"),
        "In-flight records, from the first unacknowledged record to the last delivered record.",
        |at, out| each(at, |shared, labels| out.gauge(labels, shared.stats.in_flight)),
    )
    .by(PARTITION),
    gauge(
        MetricName::Plain("drave_sharegroup_unacknowledged_seconds"),
        "The age of the first delivered but unacknowledged record, or 0 if there is none.",
        |at, out| {
            let age = |since: i64| (at.now_ms - since).max(0) as f64 / 1e3;
            each(at, |shared, labels| out.gauge(labels, shared.unacknowledged_since.map_or(0.0, age)));
        },
    )
    .by(PARTITION),
    counter(MetricName::Plain("drave_sharegroup_redelivered_total"), "Record redeliveries.", |at, out| {
        count_each(at, out, |shared| shared.stats.redelivered)
    })
    .by(PARTITION),
    counter(
        MetricName::Plain("drave_sharegroup_dead_letters_total"),
        "Records written to the group's dead-letter topic (DLQ).",
        |at, out| count_each(at, out, |shared| shared.stats.dead_letters),
    )
    .by(PARTITION),
    gauge(
        MetricName::Plain("drave_sharegroup_stopped"),
        "1 while delivery from the partition is stopped because the group's dead letters cannot be written.",
        |at, out| each(at, |shared, labels| out.gauge(labels, u8::from(shared.stats.waits_for_dead_letters))),
    )
    .by(PARTITION),
    gauge(
        MetricName::Plain("drave_sharegroup_breaker_open"),
        "1 while the circuit breaker is open: nearly all deliveries failed, so the group receives one \
         record at a time from the partition.",
        |at, out| each(at, |shared, labels| out.gauge(labels, u8::from(shared.stats.is_breaker_open))),
    )
    .by(PARTITION),
    gauge(
        MetricName::Plain("drave_sharegroup_stuck_members"),
        "Members paused because they acquire records from the partition without acknowledging any.",
        |at, out| each(at, |shared, labels| out.gauge(labels, shared.stats.stuck_members as i64)),
    )
    .by(PARTITION),
];
