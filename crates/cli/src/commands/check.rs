//! `drave check`

mod directory;
mod nodes;

use crate::operations::completion::topic_names;
use crate::operations::target::ClusterArgs;
use crate::terminal::error::CommandError;
use crate::terminal::output::{OutputFormat, Table, bytes};
use crate::terminal::screen::Screen;
use crate::terminal::stop_signals::on_interrupt;
use clap::Args;
use clap_complete::engine::ArgValueCompleter;
use common::types::counted;
use serde_json::json;
use std::io;
use std::path::{Path, PathBuf};
use storage::disk::Disk;
use storage::log::Finding;
use transport::wire::integrity::{CheckReport, CheckState};

/// Checks the metadata log in a directory. The program provides it, so that this crate does not depend on Raft.
pub type MetadataLogCheck = fn(&dyn Disk, &Path) -> io::Result<Vec<Finding>>;

/// The node of a report that belongs to none, or to an unknown one.
const NO_NODE: i32 = -1;
const COLUMNS: &[&str] =
    &["node", "topic", "partition", "first_offset", "last_offset", "state", "path", "detail"];

#[derive(Clone, Debug, Args)]
pub struct CheckArgs {
    /// Checks only this topic. Defaults to all topics, the checkpoints and the metadata log
    #[arg(add = ArgValueCompleter::new(topic_names))]
    topic: Option<String>,
    /// Checks only these nodes
    #[arg(long, value_name = "node,…", value_delimiter = ',')]
    node: Vec<i32>,
    /// Checks the log directory of a stopped node instead of a cluster, and changes nothing
    #[arg(long, value_name = "path", conflicts_with = "node")]
    dir: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl CheckArgs {
    pub async fn run(self, check_metadata_log: MetadataLogCheck) -> Result<(), CommandError> {
        on_interrupt("the check is incomplete");
        let reports = match &self.dir {
            Some(dir) => vec![directory::check(dir, self.topic.as_deref(), check_metadata_log)?],
            None => nodes::check(&mut self.cluster.connect().await?, self.topic, &self.node).await?,
        };
        show(&reports, self.cluster.output)
    }
}

/// Fails unless everything was checked, and is intact now.
fn show(reports: &[CheckReport], format: Option<OutputFormat>) -> Result<(), CommandError> {
    let mut screen = Screen::Terminal(format);
    let states: Vec<CheckState> =
        reports.iter().flat_map(|report| &report.rows).map(|row| row.state).collect();
    if !states.is_empty() {
        screen.show(table(reports))?;
    }
    for report in reports.iter().filter(|report| report.omitted_rows > 0) {
        screen
            .warn(format!("node {} has {} more findings: see its log", report.node, report.omitted_rows))?;
    }
    let replicas: u64 = reports.iter().map(|report| report.checked_replicas).sum();
    let size = bytes(reports.iter().map(|report| report.checked_bytes).sum());
    let checked = format!("checked {} ({size})", counted(replicas, "replica"));
    let mut failures = vec![];
    if states.contains(&CheckState::Unchecked) {
        failures.push("the check is incomplete");
    }
    if states.iter().any(|state| !matches!(state, CheckState::Repaired | CheckState::Unchecked)) {
        failures.push("found damage that is not repaired");
    }
    if states.contains(&CheckState::Lost) {
        failures.push("to skip lost records, run drave partition accept-loss TOPIC PARTITION");
    }
    if !failures.is_empty() {
        return Err(CommandError::Refused(format!("{checked}: {}", failures.join("; "))));
    }
    let result = if states.is_empty() { "no damage found" } else { "all damage is repaired" };
    Ok(screen.tell(format!("{checked}: {result}"))?)
}

fn table(reports: &[CheckReport]) -> Table {
    let mut table = Table::new(COLUMNS);
    for report in reports {
        for row in &report.rows {
            let (topic, partition) = row.partition.clone().unzip();
            let (first, last) =
                row.offsets.as_ref().map(|range| (range.start, range.end.saturating_sub(1))).unzip();
            table.push([
                (report.node != NO_NODE).then_some(report.node).into(),
                topic.into(),
                partition.into(),
                first.into(),
                last.into(),
                json!(row.state),
                row.path.clone().into(),
                row.detail.as_str().into(),
            ]);
        }
    }
    table
}
