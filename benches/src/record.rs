//! Raw figures of a run: a JSON file, from which tables and plots are made.

use anyhow::{Context, Result};
use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;

/// The name under which [`Machine::versions`] has the JVM of Kafka and its clients.
pub const JAVA: &str = "Java";

/// The results of a complete run, or of several that `--keep` has joined.
#[derive(Serialize, Deserialize)]
pub struct Record {
    pub machine: Machine,
    /// Set for a short run, which only checks that everything works.
    pub quick: bool,
    /// The number of runs that have written to this record.
    #[serde(default = "one_run")]
    pub runs: usize,
    pub rounds: Vec<Round>,
}

fn one_run() -> usize {
    1
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    pub cpu: String,
    pub cores: usize,
    pub memory_mib: u64,
    pub kernel: String,
    /// Day of the run, UTC.
    pub day: String,
    /// Version of each system.
    pub versions: BTreeMap<String, String>,
}

impl Record {
    pub fn read(file: &Path) -> Result<Record> {
        let text = std::fs::read(file).with_context(|| format!("{} cannot be read", file.display()))?;
        serde_json::from_slice(&text).with_context(|| format!("{} holds no figures", file.display()))
    }
}

impl Machine {
    /// True if everything but the day is equal.
    pub fn is_like(&self, other: &Machine) -> bool {
        *self == Machine { day: self.day.clone(), ..other.clone() }
    }
}

/// One round of one system in one piece of work.
#[derive(Serialize, Deserialize)]
pub struct Round {
    /// Identifier of the work: [`crate::work::Work::id`].
    pub work: String,
    pub system: String,
    /// Rounds with the same number ran one after the other. Ratios are taken within a round.
    pub round: usize,
    /// Figures by name and unit, such as `CPU s/GB`.
    pub figures: BTreeMap<String, f64>,
    /// Latencies: percentile and microseconds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub latency: Vec<(f64, f64)>,
    /// Resident memory over time: seconds and MiB.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub memory: Vec<(f64, f64)>,
    /// Error message of a failed round.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<String>,
}

/// Figures of one round, before they are assigned to a system and a round.
#[derive(Default)]
pub struct Found {
    pub figures: BTreeMap<String, f64>,
    pub latency: Vec<(f64, f64)>,
    pub memory: Vec<(f64, f64)>,
}

impl Found {
    pub fn with(mut self, name: &str, value: f64) -> Found {
        self.figures.insert(name.into(), value);
        self
    }

    /// Adds the latencies of `histogram`, which are in nanoseconds.
    pub fn with_latency(mut self, histogram: &Histogram<u64>) -> Found {
        const DRAWN: [f64; 12] = [1.0, 10.0, 25.0, 50.0, 75.0, 90.0, 95.0, 99.0, 99.5, 99.9, 99.95, 99.99];
        self.latency = DRAWN.iter().map(|percentile| (*percentile, micros(histogram, *percentile))).collect();
        self.with_percentiles("", histogram)
    }

    /// Adds figures such as `commit p99 µs`, without a plot.
    pub fn with_percentiles(self, prefix: &str, histogram: &Histogram<u64>) -> Found {
        [50.0, 99.0, 99.9].into_iter().fold(self, |found, percentile| {
            found.with(&format!("{prefix}p{percentile} µs"), micros(histogram, percentile))
        })
    }
}

fn micros(histogram: &Histogram<u64>, percentile: f64) -> f64 {
    histogram.value_at_percentile(percentile) as f64 / 1e3
}
