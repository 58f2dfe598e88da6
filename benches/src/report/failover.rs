//! A producer's gaps and throughput around the failures of nodes, from `benches/failover.py --trace`.

use super::axis::Axis;
use super::compare::Spread;
use super::plot::{Line, Plot};
use super::plots::places;
use super::table::{Table, rounded};
use crate::work::{DRAVE, KAFKA};
use anyhow::{Context, Result};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::Path;

/// The published faults: their names in the script, and in the manual.
const FAULTS: &[(&str, &str)] = &[
    ("nothing", "no failure"),
    ("a leader killed", "a leader is killed"),
    ("the controller killed", "the active controller is killed"),
    ("a leader stands still", "a leader freezes for 15 s"),
    ("two cut from each other", "the link between two nodes fails for 15 s"),
    ("each restarted in turn (SIGTERM)", "rolling restart"),
];

const IN_SYNC: &str = "in sync";

/// The published figures, likewise. Lower is better.
const COLUMNS: &[(&str, &str)] = &[
    ("led", "gap, ms"),
    ("elsewhere", "gap of other partitions, ms"),
    ("new client", "new client, ms"),
    (IN_SYNC, "all in sync after, s"),
    ("lost", "lost"),
    ("doubled", "duplicated"),
    ("out of order", "reordered"),
];

type Figures = BTreeMap<String, Option<f64>>;

#[derive(Default, Deserialize)]
pub struct Trace {
    /// Output of `drave --version`.
    #[serde(default)]
    pub version: String,
    /// For each system and fault.
    #[serde(default)]
    figures: BTreeMap<String, BTreeMap<String, Figures>>,
    /// The fault at time zero.
    mishap: String,
    bucket_ms: u32,
    /// For each system: start of a bucket in seconds, and records acknowledged in it.
    systems: BTreeMap<String, Vec<(f64, f64)>>,
}

impl Trace {
    pub fn read(file: &Path) -> Result<Trace> {
        let text = std::fs::read(file).with_context(|| format!("{} cannot be read", file.display()))?;
        serde_json::from_slice(&text).with_context(|| format!("{} is no trace", file.display()))
    }

    pub fn table(&self) -> Table {
        let mut table = Table::new(["failure", "system"].into_iter().chain(COLUMNS.iter().map(|it| it.1)));
        for (fault, description) in FAULTS {
            for (first, system) in [(*description, DRAVE), ("", KAFKA)] {
                let cell = |(column, _): &(&str, &str)| {
                    self.figure(system, fault, column).map_or("–".into(), rounded)
                };
                table.push([first.to_owned(), system.to_owned()].into_iter().chain(COLUMNS.iter().map(cell)));
            }
        }
        table
    }

    /// A list item for each fault in which Kafka has a better figure, with a link to `page`.
    pub fn kafka_leads(&self, page: &str) -> String {
        let item = |(fault, description): &(&str, &str)| {
            let leads = |(column, _): &&(&str, &str)| {
                let figures = self.figure(KAFKA, fault, column).zip(self.figure(DRAVE, fault, column));
                figures.is_some_and(|(kafka, drave)| kafka < drave)
            };
            let columns: Vec<&str> = COLUMNS.iter().filter(leads).map(|it| it.1).collect();
            (!columns.is_empty())
                .then(|| format!("- [failover, {description}]({page}): {}\n", columns.join("; ")))
        };
        FAULTS.iter().filter_map(item).collect()
    }

    /// An ISR that was complete at the end of the fault says nothing about catching up: no replica had left it,
    /// however long writes were waiting for one.
    fn figure(&self, system: &str, fault: &str, column: &str) -> Option<f64> {
        let figure = *self.figures.get(system)?.get(fault)?.get(column)?;
        figure.filter(|figure| column != IN_SYNC || *figure > 0.0)
    }

    pub fn plot(&self) -> Plot {
        let most = self.upper_bound();
        let line = |(name, points): (&String, &Vec<(f64, f64)>)| Line {
            name: name.clone(),
            points: points.iter().map(|(at, records)| (*at, records.min(most))).collect(),
        };
        let lines: Vec<Line> = self.systems.iter().map(line).collect();
        let amount = format!("records acknowledged per {} ms", self.bucket_ms);
        Plot {
            title: "Failover: one producer, acks=all, three nodes".into(),
            x: Axis::times("time, s", &places(&lines, |at| at.0)),
            y: Axis::amounts(&amount, &places(&lines, |at| at.1)),
            lines,
            marked: false,
            event: Some((0.0, self.mishap.clone())),
        }
    }

    /// Upper end of the axis. The burst of acknowledgements after a gap would otherwise dwarf everything
    /// else.
    fn upper_bound(&self) -> f64 {
        let before = self.systems.values().flatten().filter(|(at, _)| *at < 0.0);
        let usual = Spread::of(before.map(|(_, records)| *records));
        usual.map_or(f64::MAX, |usual| 2.0 * usual.median.max(1.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_isr_that_never_shrank_is_no_lead_in_catching_up() {
        let leads = |kafka: f64| {
            let in_sync = |seconds| serde_json::json!({"a leader killed": {IN_SYNC: seconds}});
            let figures = serde_json::json!({DRAVE: in_sync(0.6), KAFKA: in_sync(kafka)});
            Trace { figures: serde_json::from_value(figures).unwrap(), ..Trace::default() }
                .kafka_leads("page.md")
        };
        assert_eq!(leads(0.0), "");
        assert_eq!(leads(0.1), "- [failover, a leader is killed](page.md): all in sync after, s\n");
    }

    #[test]
    fn a_burst_after_the_gap_does_not_scale_the_axis() {
        let points = vec![(-0.2, 90.0), (-0.1, 110.0), (0.0, 0.0), (0.1, 9000.0), (0.2, 150.0)];
        let systems = BTreeMap::from([("Drave".to_owned(), points)]);
        let drawn = Trace { bucket_ms: 100, systems, ..Trace::default() }.plot();
        let drawn: Vec<f64> = drawn.lines[0].points.iter().map(|at| at.1).collect();
        assert_eq!(drawn, [90.0, 110.0, 0.0, 200.0, 150.0]);
    }
}
