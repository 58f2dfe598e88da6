//! All metrics, one row for each. `docs/reference/metrics.md` is written from this table.

mod balancer;
mod broker;
mod cluster;
mod connections;
mod damage;
mod groups;
mod logs;
mod mirrors;
mod problems;
mod process;
mod queues;
mod requests;
mod schedules;
mod schemas;
mod share_groups;
mod sqs;
mod tables;
mod tiering;
mod topics;

use super::names::MetricName;
use super::observation::Observation;
use super::page::{Counted, Samples};

/// One metric.
pub struct Metric {
    pub name: MetricName,
    pub kind: Kind,
    pub labels: &'static [&'static str],
    pub help: &'static str,
    /// Why the value is always 0. Such metrics exist because dashboards query them.
    pub constant: Option<&'static str>,
    pub read: fn(&Observation, &mut Samples<'_>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Counter,
    Gauge,
    /// Quantiles in milliseconds.
    Durations,
    /// Buckets of seconds.
    Histogram,
}

/// All metrics, by subject.
pub(crate) const SECTIONS: &[(&str, &[Metric])] = &[
    ("Problems", problems::METRICS),
    ("Cluster", cluster::METRICS),
    ("Partitions and replicas", broker::METRICS),
    ("Topics", topics::METRICS),
    ("Consumer groups", groups::METRICS),
    ("Share groups", share_groups::METRICS),
    ("Queues", queues::METRICS),
    ("Schedule topics", schedules::METRICS),
    ("SQS", sqs::METRICS),
    ("Requests", requests::METRICS),
    ("Connections", connections::METRICS),
    ("Logs", logs::METRICS),
    ("Tiered storage", tiering::METRICS),
    ("Balancing", balancer::METRICS),
    ("Mirrors", mirrors::METRICS),
    ("Tables", tables::METRICS),
    ("Schema registry", schemas::METRICS),
    ("Damage and repair", damage::METRICS),
    ("Process", process::METRICS),
];

const fn row(
    name: MetricName,
    kind: Kind,
    help: &'static str,
    read: fn(&Observation, &mut Samples<'_>),
) -> Metric {
    Metric { name, kind, labels: &[], help, constant: None, read }
}

const fn gauge(name: MetricName, help: &'static str, read: fn(&Observation, &mut Samples<'_>)) -> Metric {
    row(name, Kind::Gauge, help, read)
}

const fn counter(name: MetricName, help: &'static str, read: fn(&Observation, &mut Samples<'_>)) -> Metric {
    row(name, Kind::Counter, help, read)
}

/// A metric that is always 0.
const fn zero(name: MetricName, kind: Kind, help: &'static str, reason: &'static str) -> Metric {
    let read = match kind {
        Kind::Counter => |_: &Observation, out: &mut Samples<'_>| out.counter(&[], Counted::default()),
        _ => |_: &Observation, out: &mut Samples<'_>| out.gauge(&[], 0),
    };
    Metric { constant: Some(reason), ..row(name, kind, help, read) }
}

impl Metric {
    const fn by(self, labels: &'static [&'static str]) -> Metric {
        Metric { labels, ..self }
    }
}

/// An MBean of `kafka.server`.
const fn server(kind: &'static str, name: &'static str) -> MetricName {
    MetricName::Bean("server", kind, name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::monitoring::names::NamingRules;
    use std::collections::BTreeSet;

    const BEGIN: &str =
        "<!-- metrics: written by `DRAVE_BLESS=1 cargo test --lib the_metrics_page_lists_the_metrics` -->\n";
    const END: &str = "<!-- /metrics -->\n";

    fn all() -> impl Iterator<Item = &'static Metric> {
        SECTIONS.iter().flat_map(|(_, metrics)| *metrics)
    }

    #[test]
    fn names_are_unique_and_fit_their_kinds() {
        for names in [NamingRules::Strimzi, NamingRules::Confluent] {
            let mut seen = BTreeSet::new();
            for metric in all() {
                let name = metric.name.text(names);
                assert!(seen.insert(name.clone()), "twice: {name}");
                assert!(metric.help.ends_with('.') && !metric.help.contains('\n'), "{name}");
            }
        }
    }

    fn table(metrics: &[Metric]) -> String {
        let rows: String = metrics.iter().map(table_row).collect();
        format!("| metric | labels | meaning | with `?names=confluent` |\n|---|---|---|---|\n{rows}")
    }

    fn table_row(metric: &Metric) -> String {
        let name = metric.name.text(NamingRules::Strimzi);
        let confluent = metric.name.text(NamingRules::Confluent);
        let other = if name == confluent { String::new() } else { format!("`{confluent}`") };
        let labels = metric.labels.iter().map(|label| format!("`{label}`")).collect::<Vec<_>>().join(", ");
        let reason = metric.constant.map(|reason| format!(" Always 0: {reason}")).unwrap_or_default();
        format!("| `{name}` | {labels} | {}{reason} | {other} |\n", metric.help)
    }

    #[test]
    fn the_metrics_page_lists_the_metrics() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/metrics.md");
        let page = std::fs::read_to_string(path).unwrap();
        let (before, rest) = page.split_once(BEGIN).unwrap();
        let (_, after) = rest.split_once(END).unwrap();
        let sections: String =
            SECTIONS.iter().map(|(title, metrics)| format!("\n### {title}\n\n{}", table(metrics))).collect();
        let wanted = format!("{before}{BEGIN}{sections}\n{END}{after}");
        if std::env::var_os("DRAVE_BLESS").is_some() {
            std::fs::write(path, &wanted).unwrap();
        }
        let written = std::fs::read_to_string(path).unwrap();
        assert_eq!(written, wanted, "run with DRAVE_BLESS=1 to rewrite the tables");
    }
}
