//! The process, as the kernel sees it.

use super::{Kind, Metric, gauge, row, server};
use crate::monitoring::names::MetricName;
use crate::monitoring::page::Counted;
use common::audit::LOST_AUDIT_LINES;
use std::sync::atomic::Ordering;

pub(super) const METRICS: &[Metric] = &[
    row(MetricName::Plain("process_cpu_seconds_total"), Kind::Counter, "CPU time in seconds.", |at, out| {
        out.gauge(&[], at.process.cpu_seconds);
    }),
    gauge(MetricName::Plain("process_resident_memory_bytes"), "Resident memory (RSS).", |at, out| {
        out.gauge(&[], at.process.resident_bytes);
    }),
    gauge(MetricName::Plain("process_open_fds"), "Open file descriptors.", |at, out| {
        out.gauge(&[], at.process.open_files);
    }),
    gauge(MetricName::Plain("process_max_fds"), "The limit on open file descriptors.", |at, out| {
        out.gauge(&[], at.process.max_files);
    }),
    gauge(
        MetricName::Plain("process_start_time_seconds"),
        "The process start time, in seconds since the epoch.",
        |at, out| out.gauge(&[], at.process.started),
    ),
    row(
        MetricName::Plain("drave_audit_lines_lost_total"),
        Kind::Counter,
        "Lines of the audit log that were dropped because stderr did not accept them.",
        |_, out| out.gauge(&[], LOST_AUDIT_LINES.load(Ordering::Relaxed)),
    ),
    row(server("KafkaServer", "linux-disk-read-bytes"), Kind::Gauge, "Bytes read from disk.", |at, out| {
        out.counter(&[], Counted { total: at.process.read_bytes, per_second: 0.0 });
    }),
    row(server("KafkaServer", "linux-disk-write-bytes"), Kind::Gauge, "Bytes written to disk.", |at, out| {
        out.counter(&[], Counted { total: at.process.written_bytes, per_second: 0.0 });
    }),
];
