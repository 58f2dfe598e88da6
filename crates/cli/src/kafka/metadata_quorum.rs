//! `kafka-metadata-quorum.sh`

use super::{ToolOptions, connect};
use crate::terminal::error::CommandError;
use crate::terminal::output::stdout;
use clap::{ArgGroup, Parser, Subcommand};
use client::{ClientError, ClusterClient, ControllerListener, DescribedQuorum, QuorumMember};
use common::retries::RetryBackoff;
use common::seam::Clock;
use common::types::{ErrorCode, Uuid};
use config::{Args, BrokerConfig};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;
use storage::checkpoint::MetaProperties;
use storage::disk::RealDisk;
use storage::kafka_uuid;
use tokio::time::Instant;

/// The leader refuses to unregister a controller until it has been silent for a few seconds.
const SILENCE_WAIT: Duration = Duration::from_secs(6);
const HEADER: [&str; 7] =
    ["NodeId", "DirectoryId", "LogEndOffset", "Lag", "LastFetchTimestamp", "LastCaughtUpTimestamp", "Status"];

#[derive(Clone, Debug, Parser)]
#[command(name = "kafka-metadata-quorum.sh", about = "Shows and changes the controller quorum")]
pub(crate) struct QuorumOptions {
    /// Bootstrap addresses as host:port, separated by commas
    #[arg(long)]
    bootstrap_server: String,
    /// The client configuration; for add-controller, the new controller's configuration
    #[arg(long)]
    command_config: Option<PathBuf>,
    #[command(subcommand)]
    action: QuorumAction,
}

#[derive(Clone, Debug, Subcommand)]
enum QuorumAction {
    /// Shows the quorum's leader, voters and observers
    #[command(group(ArgGroup::new("part").required(true)))]
    Describe {
        /// Shows the leader, its epoch, the high watermark and the members
        #[arg(long, group = "part")]
        status: bool,
        /// The replication progress of each controller
        #[arg(long, group = "part")]
        replication: bool,
        /// Prints ages instead of timestamps
        #[arg(long, requires = "replication")]
        human_readable: bool,
    },
    /// Makes a controller a voter in the quorum
    AddController {
        /// Only prints the changes
        #[arg(long)]
        dry_run: bool,
    },
    /// Takes a voter out of the quorum
    RemoveController {
        #[arg(short = 'i', long)]
        controller_id: i32,
        #[arg(short = 'd', long, value_parser = directory_id)]
        controller_directory_id: Uuid,
        /// Also removes the controller from the quorum's observers. It must have stopped
        #[arg(long)]
        unregister: bool,
        /// Only prints the changes
        #[arg(long)]
        dry_run: bool,
    },
}

fn directory_id(text: &str) -> Result<Uuid, String> {
    kafka_uuid::decode(text).ok_or_else(|| "expected a directory id of 22 characters".into())
}

impl ToolOptions for QuorumOptions {
    const FAILURE: &'static str = "";

    async fn run(self) -> Result<(), CommandError> {
        let mut cluster = connect(&self.bootstrap_server, self.command_config.as_deref()).await?;
        match self.action {
            QuorumAction::Describe { status: true, .. } => {
                let quorum = cluster.quorum().await?;
                Ok(write!(stdout(), "{}", status(&cluster.cluster_id, &quorum))?)
            }
            QuorumAction::Describe { human_readable, .. } => {
                let now = human_readable.then(|| Clock::wall().unix_ms());
                Ok(write!(stdout(), "{}", replication(&cluster.quorum().await?, now))?)
            }
            QuorumAction::AddController { dry_run } => {
                let config = self.command_config.ok_or_else(|| {
                    CommandError::Usage(
                        "add-controller requires --command-config with the new controller's configuration"
                            .into(),
                    )
                })?;
                add_controller(&mut cluster, &config, dry_run).await
            }
            QuorumAction::RemoveController {
                controller_id,
                controller_directory_id,
                unregister,
                dry_run,
            } => {
                remove_controller(&mut cluster, controller_id, controller_directory_id, dry_run).await?;
                if unregister {
                    unregister_controller(&mut cluster, controller_id, dry_run).await
                } else {
                    Ok(())
                }
            }
        }
    }
}

async fn remove_controller(
    cluster: &mut ClusterClient,
    id: i32,
    directory: Uuid,
    dry_run: bool,
) -> Result<(), CommandError> {
    if !dry_run {
        cluster.remove_voter(id, directory).await?;
    }
    let done = if dry_run { "DRY RUN of removing" } else { "Removed" };
    Ok(writeln!(
        stdout(),
        "{done} KRaft controller {id} with directory id {}",
        kafka_uuid::encode(directory)
    )?)
}

async fn unregister_controller(
    cluster: &mut ClusterClient,
    id: i32,
    dry_run: bool,
) -> Result<(), CommandError> {
    if !dry_run
        && let Err(error) = unregister_once_silent(cluster, id).await
        && error.code() != Some(ErrorCode::ControllerIdNotRegistered)
    {
        return Err(CommandError::Refused(format!(
            "Controller {id} is no longer a voter, but is still registered: {}. To finish, run kafka-cluster.sh \
             unregister-controller --id {id}",
            error.reason()
        )));
    }
    let done = if dry_run { "DRY RUN of unregistering" } else { "Unregistered" };
    Ok(writeln!(stdout(), "{done} KRaft controller {id}")?)
}

async fn unregister_once_silent(cluster: &mut ClusterClient, id: i32) -> Result<(), ClientError> {
    let deadline = Instant::now() + SILENCE_WAIT;
    let backoff = RetryBackoff::new(Duration::from_millis(500));
    loop {
        match cluster.unregister_controller(id).await {
            Err(error) if error.code() == Some(ErrorCode::InvalidRequest) && Instant::now() < deadline => {}
            outcome => return outcome,
        }
        backoff.wait().await;
    }
}

/// Gives a vote to the controller with this configuration. Its metadata directory must be on this machine.
async fn add_controller(cluster: &mut ClusterClient, path: &Path, dry_run: bool) -> Result<(), CommandError> {
    let usage = |why: String| CommandError::Usage(format!("{}: {why}", path.display()));
    let args = Args { file: Some(path.to_owned()), ..Args::default() };
    let config = config::load(&args, []).map_err(|error| usage(error.to_string()))?.config;
    if !config.roles.controller {
        return Err(usage("process.roles does not contain controller".into()));
    }
    let dir = &config.metadata_log_dir;
    let properties = MetaProperties::read(&RealDisk, dir).map_err(|error| usage(error.to_string()))?;
    let directory = properties
        .and_then(|properties| properties.directory_id)
        .ok_or_else(|| usage(format!("{} has no directory id: start the controller first", dir.display())))?;
    let listeners = controller_listeners(&config);
    if !dry_run {
        cluster.add_voter(config.node_id.0, directory, &listeners).await?;
    }
    let done = if dry_run { "DRY RUN of adding" } else { "Added" };
    let endpoints: Vec<String> =
        listeners.iter().map(|(name, host, port)| format!("{name}://{host}:{port}")).collect();
    Ok(writeln!(
        stdout(),
        "{done} controller {} with directory id {} and endpoints: {}",
        config.node_id,
        kafka_uuid::encode(directory),
        endpoints.join(", ")
    )?)
}

fn controller_listeners(config: &BrokerConfig) -> Vec<ControllerListener> {
    let listeners = config.controller_listener_names.iter().enumerate().filter_map(|(at, name)| {
        let bound = config.listeners.iter().find(|listener| listener.name == *name);
        let bound = bound.map(|listener| listener.address.clone());
        let address = config.advertised_controller.clone().filter(|_| at == 0).or(bound)?;
        let is_any_interface = ["", "0.0.0.0", "::"].contains(&address.host.as_str());
        let host = if is_any_interface { config.host_name().to_owned() } else { address.host };
        Some((name.clone(), host, address.port))
    });
    listeners.collect()
}

fn status(cluster_id: &str, quorum: &DescribedQuorum) -> String {
    let leader = quorum.voters.iter().find(|voter| voter.node == quorum.leader);
    let slowest = quorum.voters.iter().min_by_key(|voter| voter.log_end);
    let (lag, lag_ms) = match (leader, slowest) {
        (Some(leader), Some(slowest)) if leader.node != slowest.node => {
            let ms = leader.last_caught_up - slowest.last_caught_up;
            let is_known = leader.last_caught_up >= 0 && slowest.last_caught_up >= 0;
            (leader.log_end - slowest.log_end, if is_known { ms } else { -1 })
        }
        _ => (0, 0),
    };
    let members = |members: &[QuorumMember]| members.iter().map(member).collect::<Vec<_>>().join(", ");
    let lines = [
        ("ClusterId:", cluster_id.to_owned()),
        ("LeaderId:", quorum.leader.to_string()),
        ("LeaderEpoch:", quorum.epoch.to_string()),
        ("HighWatermark:", quorum.high_watermark.to_string()),
        ("MaxFollowerLag:", lag.to_string()),
        ("MaxFollowerLagTimeMs:", lag_ms.to_string()),
        ("CurrentVoters:", format!("[{}]", members(&quorum.voters))),
        ("CurrentObservers:", format!("[{}]", members(&quorum.observers))),
    ];
    lines.map(|(name, value)| format!("{name:24}{value}\n")).concat()
}

fn member(member: &QuorumMember) -> String {
    let directory = if member.directory.is_nil() {
        "null".into()
    } else {
        format!("{:?}", kafka_uuid::encode(member.directory))
    };
    let endpoints: Vec<String> = member.endpoints.iter().map(|endpoint| format!("{endpoint:?}")).collect();
    let endpoints = if endpoints.is_empty() {
        String::new()
    } else {
        format!(", \"endpoints\": [{}]", endpoints.join(", "))
    };
    format!("{{\"id\": {}, \"directoryId\": {directory}{endpoints}}}", member.node)
}

/// A table of the members, the leader first. With `now`, times are ages.
fn replication(quorum: &DescribedQuorum, now: Option<i64>) -> String {
    let leader_end =
        quorum.voters.iter().find(|voter| voter.node == quorum.leader).map_or(0, |leader| leader.log_end);
    let time = |at: i64| match now {
        Some(now) if at >= 0 => format!("{} ms ago", (now - at).max(0)),
        _ => at.to_string(),
    };
    let (leaders, followers): (Vec<_>, Vec<_>) =
        quorum.voters.iter().partition(|voter| voter.node == quorum.leader);
    let members = leaders.into_iter().map(|voter| (voter, "Leader"));
    let members = members.chain(followers.into_iter().map(|voter| (voter, "Follower")));
    let members = members.chain(quorum.observers.iter().map(|observer| (observer, "Observer")));
    let rows = members.map(|(member, status)| {
        [
            member.node.to_string(),
            kafka_uuid::encode(member.directory),
            member.log_end.to_string(),
            (leader_end - member.log_end).to_string(),
            time(member.last_fetch),
            time(member.last_caught_up),
            status.to_owned(),
        ]
    });
    let lines: Vec<[String; 7]> = [HEADER.map(str::to_owned)].into_iter().chain(rows).collect();
    let width = |column: usize| lines.iter().map(|line| line[column].len()).max().unwrap_or(0);
    let widths: [usize; 7] = std::array::from_fn(width);
    let line = |cells: &[String; 7]| {
        let cells = cells.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}\t"));
        format!("{}\n", cells.collect::<String>())
    };
    lines.iter().map(line).collect()
}
