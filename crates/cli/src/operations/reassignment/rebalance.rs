//! The commands that carry out a plan: balance, drain, and the change of a replication factor.

use super::checks::{check_undamaged, min_insync};
use super::{INTERVAL, move_partitions};
use crate::operations::balance::{ClusterSurvey, DirectoryMoves};
use crate::operations::balancer;
use crate::operations::health::names;
use crate::operations::nodes::check_nodes;
use crate::operations::replicas::{ReplicaAssignments, assignments};
use crate::terminal::error::CommandError;
use crate::terminal::progress::Progress;
use crate::terminal::screen::Screen;
use clap::Args;
use client::{ClusterClient, ItemOutcomes};
use common::types::counted;
use placement::report::BalancerRequest;
use placement::{NodeCondition, PlanScope};
use tokio::time::sleep;

#[derive(Clone, Debug, Args)]
pub(crate) struct RebalanceArgs {
    /// Moves all replicas off this node, so that it can be decommissioned; may be repeated
    #[arg(long, value_name = "node")]
    pub without: Vec<i32>,
    /// Only shows the plan, with every move and its reason
    #[arg(long)]
    pub dry_run: bool,
    /// Skips the confirmation prompt
    #[arg(short, long)]
    pub yes: bool,
}

impl RebalanceArgs {
    pub async fn perform(
        self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
        scope: PlanScope,
    ) -> Result<(), CommandError> {
        let RebalanceArgs { without, dry_run, yes } = self;
        check_nodes(cluster, &without).await?;
        let (mut partitions, is_moving) = eventual_assignments(cluster).await?;
        let stranded = exclude_offline(cluster, &mut partitions, &without).await?;
        let mut survey = ClusterSurvey::read(cluster, partitions, &without).await?;
        // The balancer would refill a node that is emptied behind its back.
        let is_delegated = survey.has_balancer && !without.is_empty();
        let away = mark_unavailable(cluster, &mut survey, &without).await?;
        if is_moving && !is_delegated && !dry_run {
            return refuse("a reassignment is already in progress: see drave partition watch; if it waits for a lost node, replace it with drave partition move".into());
        }
        if let Some(node) = away.filter(|_| !is_delegated) {
            return refuse(format!(
                "node {node} hosts replicas but is unavailable: start it, or replace it with --without {node}"
            ));
        }
        let plan = survey.plan(scope)?;
        balancer::warn_of_deleted_topics(cluster, screen, &without).await?;
        if !plan.moves.is_empty() {
            survey.show(screen, &plan, dry_run)?;
        } else if !is_delegated {
            stranded.map_or(Ok(()), refuse)?;
            without.iter().try_for_each(|node| screen.tell(format!("node {node} has no replicas")))?;
            if scope == PlanScope::All {
                screen.tell("the partitions are balanced".into())?;
            }
            return Ok(());
        }
        if dry_run {
            screen.end_plan()?;
            return Ok(stranded.map_or(Ok(()), |why| screen.warn(why))?);
        }
        if is_delegated {
            screen.confirm("Let the balancer drain the node, and keep it empty?", yes)?;
            return delegate_drain(cluster, screen, &without).await;
        }
        screen.confirm("Reassign these partitions?", yes)?;
        let (between, within) = survey.moves(&plan);
        if !between.is_empty() {
            let emptied = if stranded.is_none() { &without[..] } else { &[] };
            move_partitions(cluster, screen, &between, emptied).await?;
        }
        move_to_directories(cluster, screen, &within).await?;
        stranded.map_or(Ok(()), refuse)
    }
}

/// Removes the partitions of the `leaving` nodes that have no leader to copy from. Returns a message that names them.
async fn exclude_offline(
    cluster: &mut ClusterClient,
    partitions: &mut ReplicaAssignments,
    leaving: &[i32],
) -> Result<Option<String>, CommandError> {
    let (topics, mut offline) = (cluster.all_topics().await?, vec![]);
    for topic in &topics {
        for partition in topic.partitions.iter().filter(|partition| partition.leader.is_none()) {
            if partition.replicas.iter().any(|node| leaving.contains(node)) {
                partitions.remove(&(topic.name.clone(), partition.index));
                offline.push((topic, partition));
            }
        }
    }
    Ok(names(&offline).map(|names| format!(
        "offline partitions cannot be moved: {names}; bring them back online (see drave status) or delete \
         their topics, and then repeat this command"
    )))
}

fn refuse(why: String) -> Result<(), CommandError> {
    Err(CommandError::Refused(why))
}

/// The replicas after the running reassignments, and whether there are any.
async fn eventual_assignments(
    cluster: &mut ClusterClient,
) -> Result<(ReplicaAssignments, bool), CommandError> {
    let earlier = cluster.moving().await?;
    let (mut partitions, moving) = (assignments(cluster.all_topics().await?), cluster.moving().await?);
    for (place, ongoing) in earlier.iter().chain(&moving) {
        let staying = ongoing.replicas.iter().copied().filter(|node| !ongoing.removing.contains(node));
        partitions.entry(place.clone()).and_modify(|replicas| *replicas = staying.collect());
    }
    Ok((partitions, !moving.is_empty()))
}

/// A node that may only be restarting keeps its replicas. Returns one that hosts any.
async fn mark_unavailable(
    cluster: &mut ClusterClient,
    survey: &mut ClusterSurvey,
    without: &[i32],
) -> Result<Option<i32>, CommandError> {
    // For a moment, the brokers of a cluster still include one that has stopped.
    let (fenced, mut found) = (cluster.fenced_brokers().await?, None);
    for node in survey.model.nodes.iter_mut().filter(|node| !without.contains(&node.id)) {
        if node.directories.is_empty() || fenced.iter().any(|broker| broker.id == node.id) {
            node.condition = NodeCondition::Away;
            let hosts = survey.model.partitions.iter().any(|model| model.replicas.contains(&node.id));
            found = found.or(hosts.then_some(node.id));
        }
    }
    Ok(found)
}

async fn delegate_drain(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    nodes: &[i32],
) -> Result<(), CommandError> {
    for node in nodes {
        cluster.balancer(Some(BalancerRequest::Drain(*node))).await?;
    }
    match screen {
        Screen::Page(_) => {
            Ok(screen
                .tell("The node is marked as draining. The Balancing page shows the progress.".into())?)
        }
        Screen::Terminal(_) => balancer::watch(cluster, screen, nodes).await,
    }
}

/// On a terminal, waits for the moves.
async fn move_to_directories(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    moves: &DirectoryMoves,
) -> Result<(), CommandError> {
    let mut outcomes = ItemOutcomes::default();
    for (node, targets) in moves {
        for ((topic, index), error) in cluster.move_to_dirs(*node, targets).await? {
            outcomes.check(format!("partition {topic}-{index}"), error.map_or(0, |error| error.code()), None);
        }
    }
    outcomes.finish("accepted")?;
    let waits = matches!(screen, Screen::Terminal(_));
    for (node, targets) in moves.iter().filter(|_| waits) {
        let (mut progress, mut was_copying) = (Progress::without_hint(), true);
        loop {
            let dirs = cluster.log_dirs(*node).await?;
            let replicas = dirs.iter().flat_map(|dir| dir.replicas.iter().map(move |replica| (dir, replica)));
            let pending = replicas.filter(|(dir, it)| {
                targets.get(&it.place).is_some_and(|to| (*to == dir.path) == it.is_future)
            });
            let (copies, originals): (Vec<_>, Vec<_>) =
                pending.map(|(_, replica)| replica).partition(|it| it.is_future);
            let Some((topic, index)) = originals.first().map(|replica| &replica.place) else { break };
            // One response can list a replica that has just arrived in its old directory.
            if !std::mem::replace(&mut was_copying, !copies.is_empty()) && copies.is_empty() {
                return refuse(format!(
                    "node {node} has not moved {topic}-{index} to its new log directory: see its log"
                ));
            }
            let [whole, copied] = [&originals, &copies].map(|all| all.iter().map(|it| it.size).sum::<i64>());
            progress.show(
                &format!("balancing the log directories of node {node}"),
                (whole - copied).max(0) as u64,
            )?;
            sleep(INTERVAL).await;
        }
        progress.end()?;
        screen.tell(format!(
            "moved {} between the log directories of node {node}",
            counted(targets.len(), "replica")
        ))?;
    }
    Ok(())
}

pub(crate) async fn set_replication_factor(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    topic: &str,
    factor: usize,
    yes: bool,
) -> Result<(), CommandError> {
    let present =
        Vec::from_iter(cluster.topics(&[topic.into()]).await?.into_iter().flat_map(|found| found.partitions));
    if cluster.moving().await?.keys().any(|(name, _)| name == topic) {
        return refuse(format!(
            "topic {topic} is being reassigned: wait for drave partition watch, or run drave balancer cancel"
        ));
    }
    let (is_reduced, minimum) =
        (present.iter().any(|it| it.replicas.len() > factor), min_insync(cluster, topic).await?);
    if is_reduced && factor < minimum {
        return refuse(format!(
            "that is below min.insync.replicas={minimum}: first run drave topic set {topic} min.insync.replicas={factor}"
        ));
    }
    let (partitions, _) = eventual_assignments(cluster).await?;
    let mut survey = ClusterSurvey::read(cluster, partitions, &[]).await?;
    mark_unavailable(cluster, &mut survey, &[]).await?;
    // Draining nodes receive no replicas, but this command does not empty them.
    survey
        .model
        .nodes
        .iter_mut()
        .filter(|it| it.condition.is_leaving())
        .for_each(|it| it.condition = NodeCondition::Away);
    let nodes = survey.model.nodes.iter().filter(|node| node.condition == NodeCondition::Active).count();
    for (model, _) in
        survey.model.partitions.iter_mut().zip(&survey.places).filter(|(_, place)| place.0 == topic)
    {
        (model.new_factor, model.is_pinned) = (Some(factor), false);
        if factor > nodes.max(model.replicas.len()) {
            return refuse(format!(
                "replication factor {factor} exceeds the number of available nodes, {nodes}"
            ));
        }
    }
    let plan = survey.plan(PlanScope::Required)?;
    let (moves, _) = survey.moves(&plan);
    if moves.is_empty() {
        return Ok(screen.tell(format!("topic {topic} already has replication factor {factor}"))?);
    }
    for planned in &moves {
        let Some(old) = present.iter().find(|old| old.index == planned.place.1) else { continue };
        let keeps_stale =
            old.replicas.len() > factor && planned.replicas.iter().any(|node| !old.isr.contains(node));
        if old.leader.is_none() || keeps_stale {
            return refuse(format!("{topic}-{} has too few in-sync replicas: see drave status", old.index));
        }
    }
    survey.show(screen, &plan, false)?;
    if is_reduced {
        check_undamaged(cluster, screen, &moves).await?;
        screen.confirm("Delete these replicas?", yes)?;
    } else {
        let pause = format!(
            "producers with acks=all fail until {} in sync",
            counted(minimum.min(factor), "replica is|replicas are")
        );
        let warnings = Vec::from_iter(present.iter().any(|it| it.replicas.len() < minimum).then_some(pause));
        screen.confirm_losses(&warnings, "Add these replicas?", yes)?;
        screen.announce("Add these replicas?")?;
    }
    move_partitions(cluster, screen, &moves, &[]).await
}
