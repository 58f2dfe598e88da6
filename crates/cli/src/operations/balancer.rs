//! The state and progress of the cluster's automatic balancer.

use super::outages::retry_outages;
use crate::terminal::duration::duration_text;
use crate::terminal::error::CommandError;
use crate::terminal::output::{bytes, node_list, visible};
use crate::terminal::progress::Progress;
use crate::terminal::screen::Screen;
use client::{ClientError, ClusterClient};
use common::types::counted;
use placement::DEFAULT_DISK_PERCENT;
use placement::report::{BalancerPhase, BalancerReport};
use std::time::Duration;
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_millis(500);

/// Kafka counts as a cluster with a disabled balancer.
pub(crate) async fn report_if_any(cluster: &mut ClusterClient) -> Result<BalancerReport, ClientError> {
    match retry_outages(async || cluster.balancer(None).await).await {
        Err(ClientError::Unsupported { .. }) => {
            Ok(BalancerReport { max_disk_percent: DEFAULT_DISK_PERCENT, ..BalancerReport::default() })
        }
        report => report,
    }
}

/// Names the deleted topics that cannot be restored without the `leaving` nodes.
pub(crate) async fn warn_of_deleted_topics(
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

pub fn summary(report: &BalancerReport) -> String {
    let BalancerReport { phase, running, planned, bytes_left, .. } = report;
    let detail = report.detail.as_deref().map_or(String::new(), |detail| format!("; {}", visible(detail)));
    let time = report.time_left_ms.map_or(String::new(), |ms| format!(", about {}", duration_text(ms)));
    match phase {
        BalancerPhase::Moving => {
            format!(
                "{running} running, {planned} planned, {} left{time}{detail}",
                bytes(*bytes_left),
                running = counted(running, "move")
            )
        }
        BalancerPhase::Balanced => format!("the balancer is idle{detail}"),
        _ => format!("the balancer is {}{detail}", phase.name()),
    }
}
