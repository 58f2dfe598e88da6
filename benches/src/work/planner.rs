//! The planner for balancing, within this process.

use super::{DRAVE, Run, Scale, Work, absolute};
use crate::record::Found;
use crate::system::{Kind, Programs};
use anyhow::{Context, Result};
use placement::testing::Dice;
use placement::{ClusterModel, PlanScope};
use std::time::Instant;

pub const WORKS: &[Work] = &[Work {
    id: "planner",
    row: 24,
    title: "plan the growth to 100 nodes with 200,000 replicas; the worst of four topic sizes",
    columns: &["one node s", "50 nodes s", "one rack s", "peak MiB", "deviation", "copied ÷ necessary"],
    goals: &[
        absolute("one node s", 2.0),
        absolute("50 nodes s", 2.0),
        absolute("one rack s", 2.0),
        absolute("peak MiB", 300.0),
        absolute("deviation", 0.1),
        absolute("copied ÷ necessary", 1.2),
    ],
    run: Run::Alone(measure),
}];

fn measure(_: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    if kind.name() != DRAVE {
        return Ok(Found::default());
    }
    // Resets the peak.
    std::fs::write("/proc/self/clear_refs", "5")?;
    let partitions = if scale.is_quick { 100 } else { 66_667 };
    let [seconds, deviation, overhead] = worst_growth(partitions, 1, 3);
    let found = Found::default()
        .with("one node s", seconds)
        .with("50 nodes s", worst_growth(partitions, 50, 3)[0])
        .with("one rack s", worst_growth(partitions, 20, 1)[0]);
    let status = std::fs::read_to_string("/proc/self/status")?;
    let peak =
        status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1).context("no peak memory")?;
    Ok(found
        .with("peak MiB", peak.parse::<f64>()? / 1024.0)
        .with("deviation", deviation)
        .with("copied ÷ necessary", overhead))
}

/// Adds nodes to so many of the three racks of a balanced cluster. Returns the seconds, deviation and overhead.
fn worst_growth(partitions: usize, added: usize, racks: usize) -> [f64; 3] {
    let runs = [1, 30, 1000, 1_000_000].map(|max_per_topic| {
        let mut cluster = ClusterModel::of_nodes(100 - added, 3);
        cluster.fill(&mut Dice(1, 0), partitions, max_per_topic);
        cluster.apply(&cluster.plan(PlanScope::All).moves);
        (0..added).for_each(|_| cluster.add_node(racks));
        let (begun, plan) = (Instant::now(), cluster.plan(PlanScope::All));
        [begun.elapsed().as_secs_f64(), plan.deviation(), plan.overhead()]
    });
    std::array::from_fn(|figure| runs.iter().map(|run| run[figure]).fold(0.0, f64::max))
}
