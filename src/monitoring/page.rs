//! A page of samples in Prometheus' text format, version 0.0.4.

use super::catalogue::{Kind, Metric, SECTIONS};
use super::names::{MetricName, NamingRules};
use super::observation::Observation;
use common::metrics::Durations;
use std::collections::BTreeMap;
use std::fmt::{Display, Write};

/// The quantiles that dashboards query, as Kafka's exporters write them.
const QUANTILES: [(&str, f64); 6] =
    [("0.50", 0.5), ("0.75", 0.75), ("0.95", 0.95), ("0.98", 0.98), ("0.99", 0.99), ("0.999", 0.999)];
/// The limits of a histogram's buckets are powers of two, from 32 µs to 34 s.
const BUCKETS: std::ops::RangeInclusive<u32> = 5..=25;
/// A chunk of the page ends with the part of a metric that reaches this size.
const CHUNK_BYTES: usize = 1_000_000;
const ITEMS_PER_PART: usize = 16;

/// A counter and its rate over the last minute or two.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Counted {
    pub total: u64,
    pub per_second: f64,
}

/// Durations since the start, and over the last minute or two.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Measured {
    pub all: Durations,
    pub recent: Durations,
}

/// The samples of one metric.
pub struct Samples<'a> {
    page: &'a mut Buffer,
    metric: &'a Metric,
    family: String,
    labels: Vec<String>,
    part: usize,
    is_last_part: bool,
}

/// A page of metrics, which is written as it is read.
pub struct Page {
    observation: Observation,
    metrics: std::vec::IntoIter<&'static Metric>,
    /// The metric that is written next, and its part. `None` at the end.
    next: Option<(&'static Metric, usize)>,
    buffer: Buffer,
}

struct Buffer {
    names: NamingRules,
    text: String,
    /// By the rules for MBeans, metrics share families, and all samples of a family must stand together.
    beans: BTreeMap<String, String>,
}

impl Page {
    pub fn new(observation: Observation, names: NamingRules) -> Page {
        let mut metrics = Vec::from_iter(SECTIONS.iter().flat_map(|(_, metrics)| *metrics)).into_iter();
        let buffer = Buffer { names, text: String::new(), beans: BTreeMap::new() };
        Page { observation, next: metrics.next().map(|first| (first, 0)), metrics, buffer }
    }

    pub fn is_finished(&self) -> bool {
        self.next.is_none()
    }

    fn write_part(&mut self, metric: &'static Metric, part: usize) {
        let Buffer { names, text, .. } = &mut self.buffer;
        let family = metric.name.text(*names);
        if part == 0 && *names != NamingRules::Jmx {
            let kind = metric.kind.type_name(&family);
            let reason = metric.constant.map(|reason| format!(" Always 0: {reason}")).unwrap_or_default();
            let _ = writeln!(text, "# HELP {family} {}{reason}\n# TYPE {family} {kind}", metric.help);
        }
        let labels = metric.labels.iter().map(|label| names.label(label)).collect();
        let mut samples =
            Samples { page: &mut self.buffer, metric, family, labels, part, is_last_part: true };
        (metric.read)(&self.observation, &mut samples);
        self.next = if samples.is_last_part {
            self.metrics.next().map(|next| (next, 0))
        } else {
            Some((metric, part + 1))
        };
    }
}

impl Iterator for Page {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        self.next?;
        while let Some((metric, part)) = self.next.filter(|_| self.buffer.text.len() < CHUNK_BYTES) {
            self.write_part(metric, part);
        }
        let mut chunk = std::mem::take(&mut self.buffer.text);
        if self.is_finished() {
            chunk.extend(std::mem::take(&mut self.buffer.beans).into_values());
        }
        Some(chunk)
    }
}

impl Samples<'_> {
    /// The items whose samples are due, for a list that clients can make as long as they like. The page calls the
    /// metric again for each further part.
    pub(crate) fn part_of<'t, T>(&mut self, all: &'t [T]) -> &'t [T] {
        let mut parts = all.chunks(ITEMS_PER_PART);
        let part = parts.nth(self.part);
        self.is_last_part = parts.next().is_none();
        part.unwrap_or_default()
    }

    pub(crate) fn gauge(&mut self, labels: &[&str], value: impl Display) {
        self.line("", "Value", labels, None, value);
    }

    pub fn counter(&mut self, labels: &[&str], value: Counted) {
        match self.page.names {
            NamingRules::Jmx => self.line("", "OneMinuteRate", labels, None, value.per_second),
            _ => self.line("", "", labels, None, value.total),
        }
    }

    /// Quantiles over the last minute or two in milliseconds, and the number since the start.
    pub fn durations(&mut self, labels: &[&str], measured: &Measured) {
        let Measured { all, recent } = measured;
        if self.page.names == NamingRules::Jmx {
            let attributes = [
                ("Max", recent.quantile(1.0)),
                ("Mean", recent.mean()),
                ("50thPercentile", recent.quantile(0.5)),
                ("999thPercentile", recent.quantile(0.999)),
            ];
            return attributes
                .into_iter()
                .for_each(|(name, seconds)| self.line("", name, labels, None, seconds * 1e3));
        }
        for (name, quantile) in QUANTILES {
            self.line("", "", labels, Some(("quantile", name)), recent.quantile(quantile) * 1e3);
        }
        self.line("_sum", "", labels, None, all.sum() * 1e3);
        self.line("_count", "", labels, None, all.count());
    }

    /// A histogram of seconds.
    pub fn histogram(&mut self, labels: &[&str], durations: &Durations) {
        for exponent in BUCKETS {
            let limit = f64::from(1_u32 << exponent) / 1e6;
            self.line("_bucket", "", labels, Some(("le", &limit.to_string())), durations.below(exponent));
        }
        self.line("_bucket", "", labels, Some(("le", "+Inf")), durations.count());
        self.line("_sum", "", labels, None, durations.sum());
        self.line("_count", "", labels, None, durations.count());
    }

    /// Writes `family + suffix {labels} value`. By the rules for MBeans, `attribute` is part of the family, and the
    /// name of the MBean a label.
    fn line(
        &mut self,
        suffix: &str,
        attribute: &str,
        labels: &[&str],
        extra: Option<(&str, &str)>,
        value: impl Display,
    ) {
        let Samples { page, metric, family, labels: names, .. } = self;
        let (text, bean) = match (page.names, metric.name) {
            (NamingRules::Jmx, MetricName::Bean(domain, kind, name)) => {
                *family = format!("kafka_{domain}_{kind}_{attribute}");
                (page.beans.entry(family.clone()).or_default(), Some(("name", name)))
            }
            (NamingRules::Jmx, _) => return,
            _ => (&mut page.text, None),
        };
        let _ = write!(text, "{family}{suffix}");
        let mut separator = '{';
        let own = names.iter().map(String::as_str).zip(labels.iter().copied());
        for (label, value) in bean.into_iter().chain(own).chain(extra) {
            let _ = write!(text, "{separator}{label}=\"");
            push_escaped(text, value);
            text.push('"');
            separator = ',';
        }
        let _ = writeln!(text, "{} {value}", if separator == '{' { "" } else { "}" });
    }
}

fn push_escaped(text: &mut String, value: &str) {
    for character in value.chars() {
        match character {
            '\\' => text.push_str("\\\\"),
            '"' => text.push_str("\\\""),
            '\n' => text.push_str("\\n"),
            character => text.push(character),
        }
    }
}

impl Kind {
    /// The type in the text format. Its linters expect a suffix for counters, and none for gauges.
    fn type_name(self, family: &str) -> &'static str {
        let has_counter_suffix = family.ends_with("_total");
        let has_reserved_suffix = has_counter_suffix || family.ends_with("_count");
        match self {
            Kind::Counter if has_counter_suffix => "counter",
            Kind::Gauge if !has_reserved_suffix => "gauge",
            Kind::Counter | Kind::Gauge => "untyped",
            Kind::Durations => "summary",
            Kind::Histogram => "histogram",
        }
    }
}
