//! `drave partition`

mod accept_loss;
mod resolve_conflict;

use crate::operations::nodes::check_nodes;
use crate::operations::reassignment::checks::{check_distinct, check_intact, losses};
use crate::operations::reassignment::rebalance::RebalanceArgs;
use crate::operations::reassignment::{move_partitions, watch};
use crate::operations::replicas::{ReplicaSizes, present_replicas};
use crate::operations::target::ClusterArgs;
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::screen::Screen;
use clap::{Args, Subcommand};
use client::{ClientError, ClusterClient, ElectionKind, PartitionMove};
use common::types::{ErrorCode, counted};
use placement::PlanScope;

#[derive(Clone, Debug, Args)]
pub struct PartitionArgs {
    #[command(subcommand)]
    action: PartitionAction,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum PartitionAction {
    /// Evens out racks, disk usage, topics, traffic and leaders once, for example after adding a node
    Balance(RebalanceArgs),
    /// Reassigns a partition to the given nodes; the first node becomes the leader
    Move {
        /// The name of the topic
        topic: String,
        /// The number of the partition
        partition: i32,
        /// The node ids of the new replicas, the preferred leader first
        #[arg(long, value_name = "node,…", required = true, value_delimiter = ',')]
        to: Vec<i32>,
        /// Skips the confirmation prompt before deleting replicas
        #[arg(short, long)]
        yes: bool,
    },
    /// Runs a preferred leader election, which returns leadership to each partition's first replica
    Elect {
        /// Runs an unclean leader election instead: elects out-of-sync replicas for offline partitions. Can lose data
        #[arg(long)]
        unclean: bool,
        /// Limits the unclean election to this topic; may be repeated
        #[arg(long, value_name = "topic", requires = "unclean")]
        topic: Vec<String>,
        /// Skips the confirmation prompt
        #[arg(short, long)]
        yes: bool,
    },
    /// Follows the progress of partition reassignments
    Watch,
    /// Lists the reassignments in progress, with the bytes left to copy
    Moving,
    /// Gives up damaged records that no replica has, so that consumers can read past them
    AcceptLoss {
        /// The name of the topic
        topic: String,
        /// The number of the partition
        partition: i32,
        /// Also gives up records that a replica may still have, if that replica cannot be asked
        #[arg(long)]
        force: bool,
        /// Skips the confirmation prompt
        #[arg(short, long)]
        yes: bool,
    },
    /// Replaces a leader that tells a follower to truncate committed records
    ResolveConflict {
        /// The name of the topic
        topic: String,
        /// The number of the partition
        partition: i32,
        /// Skips the confirmation prompt
        #[arg(short, long)]
        yes: bool,
    },
}

impl PartitionArgs {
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
        match self.action {
            PartitionAction::Balance(args) => args.perform(cluster, screen, PlanScope::All).await,
            PartitionAction::Move { topic, partition, to, yes } => {
                check_distinct(&to)?;
                check_nodes(cluster, &to).await?;
                let planned = PartitionMove { place: (topic, partition), replicas: to };
                check_intact(cluster, screen, &planned).await?;
                if screen.wants_plan() {
                    plan_move(cluster, screen, &planned).await?;
                }
                if !screen.is_confirmed() {
                    screen.confirm_losses(
                        &losses(cluster, &planned).await?,
                        "Reassign this partition?",
                        yes,
                    )?;
                }
                screen.announce("Reassign this partition?")?;
                move_partitions(cluster, screen, &[planned], &[]).await
            }
            PartitionAction::Elect { unclean: true, topic, yes } => {
                elect_unclean(cluster, screen, &topic, yes).await
            }
            PartitionAction::Elect { .. } => {
                screen.announce("Elect each partition's preferred replica as leader, if it is in sync?")?;
                Ok(cluster.elect_preferred_leaders(None).await?)
            }
            PartitionAction::Watch => {
                screen.need_terminal()?;
                screen.on_interrupt("the reassignment continues in the background");
                watch(cluster, |_| true).await?;
                Ok(screen.tell("no reassignment is in progress".into())?)
            }
            PartitionAction::Moving => Ok(screen.show(moving(cluster).await?)?),
            PartitionAction::AcceptLoss { topic, partition, force, yes } => {
                accept_loss::accept_loss(cluster, screen, (topic, partition), force, yes).await
            }
            PartitionAction::ResolveConflict { topic, partition, yes } => {
                resolve_conflict::resolve_conflict(cluster, screen, (topic, partition), yes).await
            }
        }
    }
}

/// Lists the offline partitions of `topics`, or of all topics, and elects a leader for each.
async fn elect_unclean(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    topics: &[String],
    yes: bool,
) -> Result<(), CommandError> {
    let topics = if topics.is_empty() { cluster.all_topics().await? } else { cluster.topics(topics).await? };
    let mut table = Table::new(&["topic", "partition", "replicas"]);
    let mut offline = vec![];
    for topic in topics {
        for partition in topic.partitions.into_iter().filter(|partition| partition.leader.is_none()) {
            table.push([topic.name.as_str().into(), partition.index.into(), partition.replicas.into()]);
            offline.push((topic.name.clone(), partition.index));
        }
    }
    if offline.is_empty() {
        return Ok(screen.tell("every partition has a leader".into())?);
    }
    screen.show(table)?;
    screen
        .confirm("Run an unclean leader election? Records missing from the new leaders will be lost.", yes)?;
    let mut failed = 0;
    for ((topic, index), error) in cluster.elect_leaders(ElectionKind::Unclean, Some(&offline)).await? {
        if let Some(error) = error.filter(|error| *error != ErrorCode::ElectionNotNeeded) {
            screen.warn(format!("partition {topic}-{index}: {error}"))?;
            failed += 1;
        }
    }
    let total = offline.len();
    if failed > 0 {
        let advice = "start any stopped node that hosts one of their replicas, or restore its \
                      log directory, and retry. If the data is lost, delete and recreate the topics";
        return screen.incomplete(format!(
            "{failed} of {} still offline: {advice}",
            counted(total, "partition is|partitions are")
        ));
    }
    Ok(screen.tell(format!("leaders elected: {total}"))?)
}

/// Shows the present and the new replicas of a partition.
async fn plan_move(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    planned: &PartitionMove,
) -> Result<(), CommandError> {
    let PartitionMove { place, replicas } = planned;
    let present = present_replicas(cluster, place).await?;
    let is_new = |node: &&i32| !present.contains(*node);
    let adding: Vec<i32> = replicas.iter().filter(is_new).copied().collect();
    let to_copy = ReplicaSizes::read(cluster).await?.left(place, &adding);
    let mut table = Table::new(&["topic", "partition", "replicas", "new_replicas", "to_copy_bytes"]);
    table.push([
        place.0.as_str().into(),
        place.1.into(),
        present.clone().into(),
        replicas.clone().into(),
        to_copy.into(),
    ]);
    Ok(screen.show(table)?)
}

async fn moving(cluster: &mut ClusterClient) -> Result<Table, ClientError> {
    let mut table = Table::new(&["topic", "partition", "replicas", "adding", "removing", "left_bytes"]);
    let moving = cluster.moving().await?;
    if moving.is_empty() {
        return Ok(table);
    }
    let sizes = ReplicaSizes::read(cluster).await?;
    for (place, ongoing) in moving {
        let left = sizes.left(&place, &ongoing.adding);
        table.push([
            place.0.into(),
            place.1.into(),
            ongoing.replicas.into(),
            ongoing.adding.into(),
            ongoing.removing.into(),
            left.into(),
        ]);
    }
    Ok(table)
}
