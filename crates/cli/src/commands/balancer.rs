//! `drave balancer`

use crate::commands::partition::node_list;
use crate::operations::balance::forecast_table;
use crate::operations::target::ClusterArgs;
use crate::terminal::duration::duration_text;
use crate::terminal::error::CommandError;
use crate::terminal::output::{Table, visible};
use crate::terminal::progress::{Progress, bytes};
use crate::terminal::screen::Screen;
use clap::{Args, Subcommand};
use client::{ClientError, ClusterClient};
use placement::DEFAULT_DISK_PERCENT;
use placement::report::{BalancerPhase, BalancerReport, BalancerRequest};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const INTERVAL: Duration = Duration::from_millis(500);
/// Covers the time in which another broker takes over.
const OUTAGE_TIME: Duration = Duration::from_secs(30);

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

    pub async fn perform(self, cluster: &mut ClusterClient, screen: &mut Screen) -> Result<(), CommandError> {
        let (order, question) = match self.action {
            BalancerAction::Status => return Ok(screen.show(status(cluster.balancer(None).await?))?),
            BalancerAction::Plan => {
                return Ok(screen.show(forecast_table(&cluster.balancer(None).await?.nodes))?);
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
        let report = cluster.balancer(Some(order)).await?;
        if order == BalancerRequest::Cancel && report.running > 0 {
            let count = report.running;
            return screen.incomplete(format!(
                "the balancer is paused, but {count} moves of offline partitions remain"
            ));
        }
        if order != BalancerRequest::Resume && report.phase == BalancerPhase::Disabled {
            screen.warn(
                "the pause also holds once the balancer is enabled, until drave balancer resume".into(),
            )?;
        }
        Ok(screen.tell(summary(&report))?)
    }
}

/// Kafka and earlier releases count as clusters with a disabled balancer.
pub async fn report_if_any(cluster: &mut ClusterClient) -> Result<BalancerReport, ClientError> {
    match retry_outages(async || cluster.balancer(None).await).await {
        Err(ClientError::Unsupported { .. }) => {
            Ok(BalancerReport { max_disk_percent: DEFAULT_DISK_PERCENT, ..BalancerReport::default() })
        }
        report => report,
    }
}

/// Names the deleted topics that cannot be restored without the `leaving` nodes.
pub async fn warn_of_deleted_topics(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    leaving: &[i32],
) -> Result<(), CommandError> {
    let mut restorable = Vec::from_iter(cluster.stored_balancer_state().await.restorable);
    restorable.retain(|(_, nodes)| !nodes.is_empty() && nodes.iter().all(|node| leaving.contains(node)));
    restorable.dedup_by(|a, b| a.0 == b.0);
    for (topic, _) in restorable {
        screen.warn(format!(
            "the deleted topic {topic} cannot be restored without node {}: to keep it, restore it while the node runs, and drain again",
            node_list(leaving)
        ))?;
    }
    Ok(())
}

pub async fn retry_outages<T>(
    mut attempt: impl AsyncFnMut() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let begun = Instant::now();
    loop {
        match attempt().await {
            Err(error) if error.is_outage() && begun.elapsed() < OUTAGE_TIME => sleep(INTERVAL).await,
            outcome => return outcome,
        }
    }
}

/// Shows the progress until the `drained` nodes are empty or, without any, until the cluster is balanced.
pub async fn watch(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    drained: &[i32],
) -> Result<(), CommandError> {
    screen.on_interrupt("the balancer continues: see drave balancer status");
    let mut progress = Progress::begin("the balancer continues if you interrupt this command")?;
    let outcome = loop {
        let report = retry_outages(async || cluster.balancer(None).await).await?;
        if let Some(node) = drained.iter().find(|node| !report.draining.contains(node)) {
            break Err(format!("node {node} is no longer being drained"));
        }
        match report.phase {
            BalancerPhase::Balanced if drained.is_empty() => break Ok("the cluster is balanced"),
            _ if !drained.is_empty() && drained.iter().all(|node| report.drained.contains(node)) => {
                break Ok("the drain is complete: stop the node, and run drave node remove");
            }
            BalancerPhase::Disabled | BalancerPhase::Paused | BalancerPhase::Blocked => {
                let mark = if drained.is_empty() { "" } else { "the node stays marked as draining, but " };
                break Err(format!("{mark}{}", summary(&report)));
            }
            _ => progress.show_line(&summary(&report))?,
        }
        sleep(INTERVAL).await;
    };
    progress.end()?;
    Ok(screen.tell(outcome.map_err(CommandError::Refused)?.into())?)
}

fn summary(report: &BalancerReport) -> String {
    let BalancerReport { phase, running, planned, bytes_left, .. } = report;
    let detail = report.detail.as_deref().map_or(String::new(), |detail| format!("; {}", visible(detail)));
    let time = report.time_left_ms.map_or(String::new(), |ms| format!(", about {}", duration_text(ms)));
    match phase {
        BalancerPhase::Moving => {
            format!("{running} moves running, {planned} planned, {} left{time}{detail}", bytes(*bytes_left))
        }
        BalancerPhase::Balanced => format!("the balancer is idle{detail}"),
        _ => format!("the balancer is {}{detail}", phase.name()),
    }
}

fn status(report: BalancerReport) -> Table {
    let mut table =
        Table::new(&["state", "running", "planned", "left_bytes", "time_left_ms", "draining", "detail"]);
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
        screen.tell(format!("{omitted} later moves are not listed"))?;
    }
    Ok(())
}
