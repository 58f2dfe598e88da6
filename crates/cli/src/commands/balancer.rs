//! `drave balancer`

use crate::operations::balance::forecast_table;
use crate::operations::balancer::{summary, watch};
use crate::operations::target::ClusterArgs;
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::screen::Screen;
use clap::{Args, Subcommand};
use client::ClusterClient;
use common::types::counted;
use placement::report::{BalancerPhase, BalancerReport, BalancerRequest};

#[derive(Clone, Debug, Args)]
pub struct BalancerArgs {
    #[command(subcommand)]
    action: BalancerAction,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Copy, Debug, Subcommand)]
enum BalancerAction {
    /// Shows the state of the balancer, and the bytes and time left
    Status,
    /// Shows each node's replicas, leaders, stored bytes and traffic, before and after the current plan
    Plan,
    /// Lists the running and planned moves, each with its reason
    Moves,
    /// Follows the progress until the cluster is balanced
    Watch,
    /// Suspends the running moves, and starts no others
    Pause,
    /// Continues after a pause or a cancellation
    Resume,
    /// Cancels the running moves, and pauses. Manual reassignments continue
    Cancel,
}

impl BalancerArgs {
    pub async fn run(self) -> Result<(), CommandError> {
        let mut cluster = self.cluster.connect().await?;
        let mut screen = Screen::Terminal(self.cluster.output);
        self.perform(&mut cluster, &mut screen).await
    }

    pub(crate) async fn perform(
        self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        let (request, question) = match self.action {
            BalancerAction::Status => return Ok(screen.show(status(cluster.balancer(None).await?))?),
            BalancerAction::Plan => {
                screen.show(forecast_table(&cluster.balancer(None).await?.nodes))?;
                return Ok(screen.end_plan()?);
            }
            BalancerAction::Moves => return show_moves(screen, cluster.balancer(None).await?),
            BalancerAction::Watch => {
                screen.need_terminal()?;
                return watch(cluster, screen, &[]).await;
            }
            BalancerAction::Pause => {
                (BalancerRequest::Pause, "Suspend the running moves, and start no others?")
            }
            BalancerAction::Resume => (BalancerRequest::Resume, "Let the balancer continue?"),
            BalancerAction::Cancel => {
                (BalancerRequest::Cancel, "Cancel the running moves, and pause the balancer?")
            }
        };
        screen.announce(question)?;
        let report = cluster.balancer(Some(request)).await?;
        if request == BalancerRequest::Cancel && report.running > 0 {
            let count = report.running;
            return screen.incomplete(format!(
                "the balancer is paused, but {}",
                counted(count, "move of an offline partition remains|moves of offline partitions remain")
            ));
        }
        if request != BalancerRequest::Resume && report.phase == BalancerPhase::Disabled {
            screen.warn(
                "the pause also holds once the balancer is enabled, until drave balancer resume".into(),
            )?;
        }
        Ok(screen.tell(summary(&report))?)
    }
}

fn status(report: BalancerReport) -> Table {
    let mut table =
        Table::new(&["state", "running", "planned", "left_bytes", "time_left_ms", "draining", "detail"]);
    table.add_fact("report", serde_json::json!(report));
    table.push([
        report.phase.name().into(),
        report.running.into(),
        report.planned.into(),
        report.bytes_left.into(),
        report.time_left_ms.into(),
        report.draining.into(),
        report.detail.into(),
    ]);
    table
}

fn show_moves(screen: &mut Screen, report: BalancerReport) -> Result<(), CommandError> {
    let omitted =
        report.planned.saturating_sub(report.moves.iter().filter(|listed| !listed.is_running).count());
    let mut table = Table::new(&[
        "topic",
        "partition",
        "state",
        "replicas",
        "new_replicas",
        "new_directory",
        "left_bytes",
        "reason",
    ]);
    for listed in report.moves {
        table.push([
            listed.topic.into(),
            listed.partition.into(),
            if listed.is_running { "running" } else { "planned" }.into(),
            listed.from.into(),
            listed.to.into(),
            listed.directory.map(|(node, path)| format!("{node}:{path}")).into(),
            listed.bytes_left.into(),
            listed.reason.into(),
        ]);
    }
    screen.show(table)?;
    if omitted > 0 {
        screen.tell(format!("{} not listed", counted(omitted, "later move is|later moves are")))?;
    }
    Ok(())
}
