//! Schedule topics. The leader of a partition delivers its records, and reports them.

use super::{Metric, counter, gauge};
use crate::monitoring::names::MetricName;
use crate::monitoring::observation::Observation;
use crate::monitoring::page::Counted;
use crate::services::schedules::ObservedSchedule;

const PARTITION: &[&str] = &["topic", "partition"];

/// Calls `write` with each partition whose records this broker delivers, and with its labels.
fn each(at: &Observation, mut write: impl FnMut(&ObservedSchedule, &[&str])) {
    for schedule in at.schedules.iter().filter(|_| at.shows_partitions) {
        write(schedule, &[&schedule.topic, &schedule.partition.to_string()]);
    }
}

pub(super) const METRICS: &[Metric] = &[
    gauge(
        MetricName::Plain("drave_schedule_records_waiting"),
        "Pending records awaiting delivery.",
        |at, out| each(at, |schedule, labels| out.gauge(labels, schedule.stats.waiting)),
    )
    .by(PARTITION),
    gauge(
        MetricName::Plain("drave_schedule_late_seconds"),
        "How long the next record is overdue, or 0 if it is not due yet.",
        |at, out| {
            let late = |due: i64| at.now_ms.saturating_sub(due).max(0) as f64 / 1e3;
            each(at, |schedule, labels| out.gauge(labels, schedule.stats.next_due.map_or(0.0, late)));
        },
    )
    .by(PARTITION),
    counter(
        MetricName::Plain("drave_schedule_delivered_total"),
        "Records delivered to the target topic.",
        |at, out| {
            each(at, |schedule, labels| {
                out.counter(labels, Counted { total: schedule.stats.delivered, per_second: 0.0 });
            });
        },
    )
    .by(PARTITION),
    gauge(
        MetricName::Plain("drave_schedule_stopped"),
        "1 while due records cannot be delivered. `drave status` shows the reason.",
        |at, out| each(at, |schedule, labels| out.gauge(labels, u8::from(schedule.is_stopped))),
    )
    .by(PARTITION),
    gauge(
        MetricName::Plain("drave_schedule_records_set_aside"),
        "Records rejected by the target topic and not yet resent or discarded.",
        |at, out| each(at, |schedule, labels| out.gauge(labels, schedule.stats.set_aside)),
    )
    .by(PARTITION),
    gauge(
        MetricName::Plain("drave_schedule_full"),
        "1 while producers are blocked by drave.schedule.max.records.",
        |at, out| each(at, |schedule, labels| out.gauge(labels, u8::from(schedule.is_full))),
    )
    .by(PARTITION),
];
