//! Moves partitions between nodes, and follows the progress.

pub mod checks;
pub mod rebalance;

use super::replicas::ReplicaSizes;
use crate::terminal::error::CommandError;
use crate::terminal::progress::Progress;
use crate::terminal::screen::Screen;
use checks::verify;
use client::{ClientError, ClusterClient, NamedPartition, PartitionMove};
use common::types::counted;
use futures_util::future::LocalBoxFuture;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_millis(500);

/// On a terminal, waits for the moves. The cluster continues without this client.
pub(crate) async fn move_partitions(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    moves: &[PartitionMove],
    drained: &[i32],
) -> Result<(), CommandError> {
    cluster.reassign(moves, true).await?;
    let moved: Vec<NamedPartition> = moves.iter().map(|planned| planned.place.clone()).collect();
    if let Screen::Page(page) = screen {
        page.reassigned = moved;
        let next = "When it is complete, this node elects the preferred leaders, unless it restarts first.";
        return Ok(screen.tell(format!("The reassignment has started. {next}"))?);
    }
    screen.on_interrupt(
        "the reassignment continues: follow it with drave partition watch, then run drave partition elect",
    );
    let own = BTreeSet::from_iter(&moved);
    watch(cluster, |place| own.contains(place)).await?;
    verify(cluster, moves, drained).await?;
    cluster.elect_preferred_leaders(Some(&moved)).await?;
    Ok(screen.tell(format!("reassigned {}", counted(moved.len(), "partition")))?)
}

pub fn elect_when_moved<'a>(
    cluster: &'a mut ClusterClient,
    moved: &'a [NamedPartition],
) -> LocalBoxFuture<'a, Result<(), ClientError>> {
    Box::pin(async move {
        loop {
            let moving = cluster.moving().await?;
            if !moved.iter().any(|place| moving.contains_key(place)) {
                return cluster.elect_preferred_leaders(Some(moved)).await;
            }
            sleep(INTERVAL).await;
        }
    })
}

/// Shows the progress until no watched partition moves any more.
pub async fn watch(
    cluster: &mut ClusterClient,
    is_watched: impl Fn(&NamedPartition) -> bool,
) -> Result<(), CommandError> {
    let mut progress = Progress::begin("the reassignment continues if you interrupt this command")?;
    loop {
        let mut moving = cluster.moving().await?;
        moving.retain(|place, _| is_watched(place));
        if moving.is_empty() {
            return Ok(progress.end()?);
        }
        let sizes = ReplicaSizes::read(cluster).await?;
        let left: u64 = moving.iter().map(|(place, ongoing)| sizes.left(place, &ongoing.adding)).sum();
        progress.show(&format!("reassigning {}", counted(moving.len(), "partition")), left)?;
        sleep(INTERVAL).await;
    }
}
