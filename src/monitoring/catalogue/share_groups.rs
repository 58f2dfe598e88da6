//! Share groups. The leader of a partition reports the groups whose members read it, and the share
//! coordinator the stored outcomes.

use super::{Metric, counter, gauge};
use crate::monitoring::names::MetricName;
use crate::monitoring::observation::Observation;
use crate::monitoring::page::{Counted, Samples};
use crate::services::share_groups::share_stats::SharedPartition;
use common::types::ShareOutcomes;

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

fn each_account(
    at: &Observation,
    out: &mut Samples<'_>,
    write: impl Fn(&mut Samples<'_>, ShareOutcomes, [&str; 3]),
) {
    for counted in out.part_of(&at.share_outcomes).iter().filter(|_| at.shows_partitions) {
        write(out, counted.outcomes, [&counted.group, &counted.topic, &counted.partition.to_string()]);
    }
}

fn records(count: i64) -> Counted {
    Counted { total: count.max(0) as u64, per_second: 0.0 }
}

fn count_outcomes(at: &Observation, out: &mut Samples<'_>) {
    each_account(at, out, |out, it, [group, topic, partition]| {
        for (outcome, count) in [
            ("accepted", it.accepted),
            ("filtered", it.filtered),
            ("dead_lettered", it.dead_lettered),
            ("dropped", it.dropped),
            ("skipped", it.skipped),
        ] {
            out.counter(&[group, topic, partition, outcome], records(count));
        }
    });
}

pub(super) const METRICS: &[Metric] = &[
    counter(
        MetricName::Plain("drave_sharegroup_completed_total"),
        "Completed records by outcome: `accepted`, `filtered`, `dead_lettered`, `dropped`, or `skipped` for offsets \
         without a deliverable record. The share coordinator stores and reports the count.",
        count_outcomes,
    )
    .by(&["sharegroup", "topic", "partition", "outcome"]),
    counter(
        MetricName::Plain("drave_sharegroup_expired_total"),
        "The dead-lettered or dropped records that exceeded a TTL. Stored like the completed records.",
        |at, out| each_account(at, out, |out, it, labels| out.counter(&labels, records(it.expired))),
    )
    .by(PARTITION),
    counter(
        MetricName::Plain("drave_sharegroup_redriven_total"),
        "Completed records that a redrive returned to the group. Stored like the completed records.",
        |at, out| each_account(at, out, |out, it, labels| out.counter(&labels, records(it.redriven))),
    )
    .by(PARTITION),
    gauge(
        MetricName::Plain("drave_sharegroup_counted_since_seconds"),
        "The Unix time at which the counts of completed, expired and redriven records began.",
        |at, out| each_account(at, out, |out, it, labels| out.gauge(&labels, it.since / 1_000)),
    )
    .by(PARTITION),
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
         record, or with a backoff one retry, at a time from the partition.",
        |at, out| each(at, |shared, labels| out.gauge(labels, u8::from(shared.stats.is_breaker_open))),
    )
    .by(PARTITION),
    gauge(
        MetricName::Plain("drave_sharegroup_blocked_records"),
        "In an ordered group: scanned records that wait for an earlier record with the same key.",
        |at, out| each(at, |shared, labels| out.gauge(labels, shared.stats.blocked as i64)),
    )
    .by(PARTITION),
    gauge(
        MetricName::Plain("drave_sharegroup_available_keys"),
        "In an ordered group: scanned keys whose next record can be acquired. Each record without a key counts \
         as one.",
        |at, out| each(at, |shared, labels| out.gauge(labels, shared.stats.available_keys as i64)),
    )
    .by(PARTITION),
    gauge(
        MetricName::Plain("drave_sharegroup_stuck_members"),
        "Members paused because they acquire records from the partition without acknowledging any.",
        |at, out| each(at, |shared, labels| out.gauge(labels, shared.stats.stuck_members as i64)),
    )
    .by(PARTITION),
];
