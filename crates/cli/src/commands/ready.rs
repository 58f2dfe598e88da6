//! `drave ready`

use crate::operations::health::{
    StatusRow, first_wrong_address, lost_quorum, missing_replicas, unconfirmed_voter,
};
use crate::operations::target::{ClusterArgs, SILENT_TIME};
use crate::terminal::duration::parse_duration;
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::progress::Progress;
use clap::Args;
use client::ClusterClient;
use common::problems::ProblemSubject;
use common::types::counted;
use config::ClientConfig;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const INTERVAL: Duration = Duration::from_millis(100);
/// The state of all replicas can be a long response.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Args)]
pub struct ReadyArgs {
    /// How long to wait for the cluster to become ready
    #[arg(long, value_name = "duration", default_value = "0s", value_parser = parse_duration)]
    wait: Duration,
    /// Minimum number of nodes that must be serving clients
    #[arg(long, value_name = "count", default_value_t = 1)]
    nodes: usize,
    /// Also requires all nodes to be up and all replicas to be in sync. Use between the steps of a rolling restart
    #[arg(long)]
    in_sync: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl ReadyArgs {
    pub async fn run(self) -> Result<(), CommandError> {
        let config = self.cluster.config().await?.clone();
        let begun = Instant::now();
        let mut progress = None;
        loop {
            let (reason, subject) = match self.first_problem(&config).await {
                Ok(None) => return Ok(progress.map_or(Ok(()), Progress::end)?),
                Ok(Some(row)) => (CommandError::Refused(row.problem), row.subject),
                Err(error) => (error, None),
            };
            if begun.elapsed() >= self.wait {
                progress.map_or(Ok(()), Progress::end)?;
                if self.cluster.output.is_some() {
                    table(&reason, subject).print(self.cluster.output)?;
                }
                return Err(reason);
            }
            if begun.elapsed() > SILENT_TIME {
                let progress = progress.get_or_insert_with(Progress::without_hint);
                progress.show_line(&format!("waiting: {reason}"))?;
            }
            sleep(if self.in_sync { SYNC_INTERVAL } else { INTERVAL }).await;
        }
    }

    async fn first_problem(&self, config: &ClientConfig) -> Result<Option<StatusRow>, CommandError> {
        let mut cluster = ClusterClient::connect(config).await?;
        let serving = cluster.brokers.len();
        if serving < self.nodes {
            return Err(CommandError::Refused(format!(
                "{serving} of {} serving clients",
                counted(self.nodes, "node is|nodes are")
            )));
        }
        // A health check of one node may use a listener that every node advertises as localhost.
        if (self.nodes > 1 || self.in_sync)
            && let Some(wrong) = first_wrong_address(&mut cluster).await
        {
            return Ok(Some(wrong));
        }
        if !self.in_sync {
            return Ok(lost_quorum(&cluster.optional().quorum().await));
        }
        match missing_replicas(&mut cluster).await?.into_iter().next() {
            None => Ok(unconfirmed_voter(&mut cluster).await?),
            missing => Ok(missing),
        }
    }
}

/// The reason for scripts, such as the pre-stop hook of the Helm chart.
fn table(reason: &CommandError, subject: Option<ProblemSubject>) -> Table {
    let (cause, node) = match subject {
        Some(ProblemSubject::Voter { node }) => ("voter", Some(node)),
        Some(ProblemSubject::Address { node }) => ("address", Some(node)),
        _ => ("other", None),
    };
    let mut table = Table::new(&["cause", "node", "problem"]);
    table.push([cause.into(), node.into(), reason.to_string().into()]);
    table
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn scripts_get_the_cause_and_its_node() {
        for (subject, row) in [
            (Some(ProblemSubject::Voter { node: 1 }), json!(["voter", "1", "why"])),
            (Some(ProblemSubject::Address { node: 2 }), json!(["address", "2", "why"])),
            (None, json!(["other", null, "why"])),
        ] {
            assert_eq!(table(&CommandError::Refused("why".into()), subject).into_json()["rows"][0], row);
        }
    }
}
