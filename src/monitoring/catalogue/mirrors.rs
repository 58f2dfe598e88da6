//! Mirrored topics. Each broker reports the partitions that it leads.

use super::{Metric, gauge};
use crate::monitoring::names::MetricName::Plain;
use crate::monitoring::observation::Observation;
use mirror::ObservedMirror;

const TOPIC: &[&str] = &["mirror", "topic"];

fn each(at: &Observation, mut write: impl FnMut(std::slice::Iter<'_, ObservedMirror>, &[&str])) {
    for partitions in at.mirrors.chunk_by(|a, b| a.topic == b.topic) {
        write(partitions.iter(), &[&partitions[0].mirror, &partitions[0].topic]);
    }
}

pub(super) const METRICS: &[Metric] = &[
    gauge(
        Plain("drave_mirror_lag_records"),
        "Records of the source cluster that the target cluster has not committed, as last seen.",
        |at, out| {
            each(at, |all, labels| out.gauge(labels, all.filter_map(|it| it.position.lag()).sum::<i64>()));
        },
    )
    .by(TOPIC),
    gauge(
        Plain("drave_mirror_lag_seconds"),
        "Time since the copy was last known to be complete. It grows while the source is unreachable.",
        |at, out| {
            each(at, |all, labels| {
                out.gauge(labels, all.filter_map(|it| it.position.lag_ms).max().unwrap_or(0) as f64 / 1000.0)
            });
        },
    )
    .by(TOPIC),
    gauge(
        Plain("drave_mirror_stopped_partitions"),
        "Partitions that cannot be copied. `drave mirror show` gives the reasons.",
        |at, out| {
            each(at, |all, labels| {
                out.gauge(labels, all.filter(|it| it.position.stopped_by.is_some()).count())
            });
        },
    )
    .by(TOPIC),
];
