//! `drave ready`

use crate::operations::health::{first_wrong_address, lost_quorum, missing_replicas};
use crate::operations::target::{ClusterArgs, SILENT_TIME};
use crate::terminal::duration::parse_duration;
use crate::terminal::error::CommandError;
use crate::terminal::progress::Progress;
use clap::Args;
use client::ClusterClient;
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
        let config = self.cluster.config()?;
        let begun = Instant::now();
        let mut progress = None;
        loop {
            match self.check(&config).await {
                Err(reason) if begun.elapsed() < self.wait => {
                    if begun.elapsed() > SILENT_TIME {
                        let progress = progress.get_or_insert_with(Progress::without_hint);
                        progress.show_line(&format!("waiting: {reason}"))?;
                    }
                }
                outcome => {
                    progress.map_or(Ok(()), Progress::end)?;
                    return outcome;
                }
            }
            sleep(if self.in_sync { SYNC_INTERVAL } else { INTERVAL }).await;
        }
    }

    async fn check(&self, config: &ClientConfig) -> Result<(), CommandError> {
        let mut cluster = ClusterClient::connect(config).await?;
        let serving = cluster.brokers.len();
        if serving < self.nodes {
            return Err(CommandError::Refused(format!(
                "{serving} of {} nodes are serving clients",
                self.nodes
            )));
        }
        // A health check of one node may use a listener that every node advertises as localhost.
        if (self.nodes > 1 || self.in_sync)
            && let Some(wrong) = first_wrong_address(&mut cluster).await
        {
            return Err(CommandError::Refused(wrong.problem));
        }
        let missing = if self.in_sync {
            missing_replicas(&mut cluster).await?.into_iter().next()
        } else {
            lost_quorum(&cluster.quorum().await)
        };
        match missing {
            Some(missing) => Err(CommandError::Refused(missing.problem)),
            None => Ok(()),
        }
    }
}
