//! Damage, repairs and the scrubber. Every broker reports its own replicas.

use super::{Metric, counter, gauge};
use crate::monitoring::names::MetricName;
use crate::monitoring::page::{Counted, Samples};

fn total(out: &mut Samples<'_>, total: u64) {
    out.counter(&[], Counted { total, per_second: 0.0 });
}

pub(super) const METRICS: &[Metric] = &[
    gauge(
        MetricName::Plain("drave_damaged_replicas"),
        "Replicas on this broker with damage that is not repaired yet.",
        |at, out| out.gauge(&[], at.damage.replicas),
    ),
    counter(
        MetricName::Plain("drave_damage_findings_total"),
        "Times that damage was found in a segment, index, producer snapshot or checkpoint.",
        |at, out| total(out, at.damage.findings),
    ),
    counter(
        MetricName::Plain("drave_repair_files_total"),
        "Damaged files that were repaired or rebuilt.",
        |at, out| total(out, at.damage.repaired_files),
    ),
    counter(
        MetricName::Plain("drave_repair_copied_bytes_total"),
        "Bytes copied from other replicas for repairs.",
        |at, out| total(out, at.damage.copied_bytes),
    ),
    counter(
        MetricName::Plain("drave_repair_lost_offsets_total"),
        "Offsets skipped because an administrator accepted their loss.",
        |at, out| total(out, at.damage.lost_offsets),
    ),
    counter(MetricName::Plain("drave_scrub_bytes_total"), "Bytes verified by the scrubber.", |at, out| {
        total(out, at.damage.scrubbed_bytes);
    }),
    gauge(
        MetricName::Plain("drave_scrub_last_pass_timestamp_seconds"),
        "When the scrubber last completed a pass, if ever. The oldest time among the log directories.",
        |at, out| {
            if let Some(end) = at.damage.last_scrub {
                out.gauge(&[], end.unix_ms() / 1000);
            }
        },
    ),
];
