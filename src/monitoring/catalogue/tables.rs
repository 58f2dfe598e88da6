//! Iceberg tables that are turned on. The leader of a topic's first partition reports its table.

use super::{Metric, gauge};
use crate::monitoring::names::MetricName::Plain;
use crate::monitoring::observation::Observation;
use crate::monitoring::page::Samples;
use table::ObservedTable;

const TOPIC: &[&str] = &["topic"];

fn each(at: &Observation, out: &mut Samples<'_>, value: fn(&ObservedTable) -> u64) {
    at.tables.iter().for_each(|table| out.gauge(&[&table.name], value(table)));
}

pub(super) const METRICS: &[Metric] = &[
    gauge(
        Plain("drave_table_lag_offsets"),
        "Stable offsets of the topic that its table lacks. A query makes it catch up.",
        |at, out| each(at, out, |it| it.progress.lag.unwrap_or(0)),
    )
    .by(TOPIC),
    gauge(
        Plain("drave_table_lag_seconds"),
        "Time since the table last had all committed records.",
        |at, out| each(at, out, |it| it.behind_for.as_secs()),
    )
    .by(TOPIC),
    gauge(
        Plain("drave_table_stopped"),
        "1 if the table cannot add records. `drave status` gives the reason.",
        |at, out| each(at, out, |it| it.is_stopped.into()),
    )
    .by(TOPIC),
    gauge(Plain("drave_table_rows"), "Rows in the current snapshot.", |at, out| {
        each(at, out, |it| it.progress.rows)
    })
    .by(TOPIC),
    gauge(Plain("drave_table_undecoded_rows"), "Rows whose value is only in kafka_raw_value.", |at, out| {
        each(at, out, |it| it.progress.undecoded_rows)
    })
    .by(TOPIC),
    gauge(Plain("drave_table_files"), "Data files in the current snapshot.", |at, out| {
        each(at, out, |it| it.progress.files)
    })
    .by(TOPIC),
    gauge(Plain("drave_table_bytes"), "Size of the data files in the current snapshot.", |at, out| {
        each(at, out, |it| it.progress.bytes)
    })
    .by(TOPIC),
];
