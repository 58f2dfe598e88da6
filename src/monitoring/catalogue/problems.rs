//! The problem registry of the node.

use super::{Metric, gauge};
use crate::monitoring::names::MetricName;

pub(super) const METRICS: &[Metric] = &[gauge(
    MetricName::Plain("drave_problems"),
    "Problems reported by this node, with severity `error` or `warning`. `drave status` shows how to fix \
     them.",
    |at, out| {
        for ((kind, severity), count) in &at.problems {
            out.gauge(&[kind, severity.name()], *count);
        }
    },
)
.by(&["kind", "severity"])];
