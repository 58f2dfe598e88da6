//! `drave node`

mod mark;

use crate::operations::balancer::warn_of_deleted_topics;
use crate::operations::health::{QuorumHealth, clock_warnings, no_quorum, verdict_deadline};
use crate::operations::nodes::{check_nodes, list};
use crate::operations::reassignment::rebalance::RebalanceArgs;
use crate::operations::target::ClusterArgs;
use crate::terminal::error::CommandError;
use crate::terminal::screen::Screen;
use clap::{Args, Subcommand};
use client::ClusterClient;
use common::types::counted;
use placement::PlanScope;
use placement::report::BalancerRequest;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The longest time until the other nodes know that a broker has stopped.
const STOP_TIME: Duration = Duration::from_secs(3);
const INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, Args)]
pub struct NodeArgs {
    #[command(subcommand)]
    action: NodeAction,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum NodeAction {
    /// Lists the brokers with their state (active, draining or fenced) and partition counts
    List,
    /// Reassigns all replicas on a node to other nodes, in preparation for decommissioning
    Drain {
        /// The id of the node
        node: i32,
        /// Skips the confirmation prompt
        #[arg(short, long)]
        yes: bool,
    },
    /// Lets automatic balancing place replicas on a drained node again
    Undrain {
        /// The id of the node
        node: i32,
    },
    /// Decommissions a stopped, drained node: unregisters it and, if it is a voter, removes it from the metadata quorum
    Remove {
        /// The id of the node
        node: i32,
    },
    /// Confirms that the brokers' clocks are right after a long stop or a jump, so that held-back deletions proceed
    ConfirmClock {
        /// Skips the confirmation prompt
        #[arg(short, long)]
        yes: bool,
    },
    /// Confirms the settings of restored controllers, so that retention, compaction and queues delete records again
    ConfirmSettings {
        /// Skips the confirmation prompt
        #[arg(short, long)]
        yes: bool,
    },
    /// Tells a stopped node what has happened to its directories, where it cannot notice that by itself
    Mark(mark::MarkArgs),
}

impl NodeArgs {
    pub async fn run(self) -> Result<(), CommandError> {
        if let NodeAction::Mark(args) = self.action {
            return args.run(&mut Screen::Terminal(self.cluster.output));
        }
        let mut cluster = match self.action {
            NodeAction::List => self.cluster.connect_promptly().await?,
            _ => self.cluster.connect().await?,
        };
        let mut screen = Screen::Terminal(self.cluster.output);
        self.perform(&mut cluster, &mut screen).await
    }

    pub(crate) async fn perform(
        self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        match self.action {
            NodeAction::List => {
                screen.show(list(cluster).await?)?;
                let deadline = verdict_deadline(cluster).await?;
                let why = match QuorumHealth::find(&cluster.optional(), deadline).await {
                    Ok(QuorumHealth::Lost(silent)) => no_quorum(&silent),
                    Ok(QuorumHealth::Unanswered { .. }) => "no answer yet from an active controller".into(),
                    _ => return Ok(()),
                };
                Ok(screen.warn(format!("warning: {why}; stopped nodes may be listed as active"))?)
            }
            NodeAction::Drain { node, yes } => {
                RebalanceArgs { without: vec![node], dry_run: false, yes }
                    .perform(cluster, screen, PlanScope::Required)
                    .await
            }
            NodeAction::Undrain { node } => {
                check_nodes(cluster, &[node]).await?;
                screen.announce("Let this node receive replicas again?")?;
                Ok(cluster.balancer(Some(BalancerRequest::Undrain(node))).await.map(drop)?)
            }
            NodeAction::Remove { node } => {
                screen.need_terminal()?;
                remove(cluster, screen, node).await
            }
            NodeAction::Mark(args) => {
                screen.need_terminal()?;
                args.run(screen)
            }
            NodeAction::ConfirmClock { yes } => {
                screen.need_terminal()?;
                confirm_clocks(cluster, screen, yes).await
            }
            NodeAction::ConfirmSettings { yes } => {
                screen.need_terminal()?;
                confirm_settings(cluster, screen, yes).await
            }
        }
    }
}

async fn confirm_settings(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    yes: bool,
) -> Result<(), CommandError> {
    screen.confirm("Delete the records that the present settings of topics and groups do not keep?", yes)?;
    let node = cluster.brokers.keys().next().copied().unwrap_or_default();
    let was_held = cluster.confirm_settings(node).await?;
    let outcome = if was_held { "the settings apply from now on" } else { "no deletions were held back" };
    Ok(screen.tell(outcome.to_owned())?)
}

/// A broker that refuses does not keep the others in doubt.
async fn confirm_clocks(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    yes: bool,
) -> Result<(), CommandError> {
    let doubts = clock_warnings(cluster).await?.into_iter();
    let (nodes, warnings): (Vec<_>, Vec<_>) = doubts.map(|(node, warning)| (node, warning.problem)).unzip();
    screen.confirm_losses(&warnings, "Delete the data that has expired by these clocks?", yes)?;
    if nodes.is_empty() {
        screen.tell("every broker trusts its clock already".to_owned())?;
    }
    let mut outcome = Ok(());
    for node in nodes {
        match cluster.confirm_clock(node).await {
            Ok(true) => screen.tell(format!("node {node} now trusts its clock"))?,
            Ok(false) => {
                let why =
                    format!("the clock of node {node} disagrees with most nodes: synchronise the clocks");
                outcome = Err(CommandError::Refused(why));
            }
            Err(error) => outcome = Err(error.into()),
        }
    }
    outcome
}

async fn remove(cluster: &mut ClusterClient, screen: &mut Screen, node: i32) -> Result<(), CommandError> {
    let is_registered = await_stop(cluster, node).await?;
    let topics = cluster.all_topics().await?;
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let hosted = partitions.filter(|partition| partition.replicas.contains(&node)).count();
    if hosted > 0 {
        return Err(CommandError::Refused(format!(
            "node {node} still hosts {}: empty it with drave node drain {node}",
            counted(hosted, "replica")
        )));
    }
    let mut votes = cluster.quorum().await?.voters;
    votes.retain(|voter| voter.node == node);
    warn_of_deleted_topics(cluster, screen, &[node]).await?;
    if !is_registered && cluster.stored_balancer_state().await.draining.contains(&node) {
        cluster.balancer(Some(BalancerRequest::Undrain(node))).await?;
    } else if votes.is_empty() && !is_registered {
        return Err(CommandError::NotFound(format!("node {node}: does not exist")));
    }
    for vote in votes {
        cluster.remove_voter(node, vote.directory).await?;
    }
    if is_registered {
        cluster.unregister(node).await?;
    }
    Ok(())
}

/// Waits until the cluster knows that a broker has stopped. Returns whether it is registered.
async fn await_stop(cluster: &mut ClusterClient, node: i32) -> Result<bool, CommandError> {
    let begun = Instant::now();
    loop {
        // Updates the brokers that serve clients.
        cluster.topics(&[]).await?;
        let is_fenced = cluster.fenced_brokers().await?.iter().any(|broker| broker.id == node);
        if is_fenced || !cluster.brokers.contains_key(&node) {
            return Ok(is_fenced);
        }
        if begun.elapsed() >= STOP_TIME {
            return Err(CommandError::Refused(format!(
                "node {node} is still serving clients: stop it first"
            )));
        }
        sleep(INTERVAL).await;
    }
}
