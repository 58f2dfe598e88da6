//! Keys of client metrics subscriptions.

use crate::key::{Key, int, list};

pub(super) const KEYS: &[Key] = &[
    int("interval.ms").default("300000").between(100, 3_600_000).doc("How often clients push metrics."),
    list("match").default("").doc("Selects the clients, as name=pattern. If empty, all clients match."),
    list("metrics").default("").doc("The name prefixes of the metrics to collect, or * for all metrics."),
];
