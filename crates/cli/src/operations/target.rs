//! The cluster that a command is for, and the confirmation of changes that lose data.

use super::contexts;
use crate::terminal::error::CommandError;
use crate::terminal::output::{OutputFormat, stderr};
use clap::Args;
use client::{ClientError, ClusterClient};
use config::ClientConfig;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const DEFAULT: &str = "localhost:9092";
/// The longest time until a node listens. A busy machine needs seconds.
const START_TIME: Duration = Duration::from_secs(15);
/// The user learns the reason of a longer wait.
pub const SILENT_TIME: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Cluster and output")]
pub struct ClusterArgs {
    /// Bootstrap servers. Defaults to the context's servers, or localhost:9092
    #[arg(short, long, alias = "bootstrap-server", value_name = "host:port,…", global = true)]
    pub bootstrap: Option<String>,
    /// Java client properties file with the TLS and SASL settings
    #[arg(long, value_name = "client.properties", global = true)]
    pub command_config: Option<PathBuf>,
    /// The saved context to use; see `drave context`
    #[arg(long, value_name = "name", global = true)]
    pub context: Option<String>,
    /// Output format. Defaults to table on a terminal, and to tabs otherwise
    #[arg(short, long, value_enum, value_name = "format", global = true)]
    pub output: Option<OutputFormat>,
}

impl ClusterArgs {
    /// The options in a command line that is not complete yet.
    pub fn in_line(words: &[String]) -> ClusterArgs {
        ClusterArgs {
            bootstrap: option_value(words, &["-b", "--bootstrap", "--bootstrap-server"]),
            command_config: option_value(words, &["--command-config"]).map(PathBuf::from),
            context: option_value(words, &["--context"]),
            output: None,
        }
    }

    pub async fn connect(&self) -> Result<ClusterClient, CommandError> {
        Ok(ClusterClient::connect(&self.config()?).await?)
    }

    /// Waits for a node that was started just before this command.
    pub async fn connect_after_start(&self) -> Result<ClusterClient, CommandError> {
        let config = self.config()?;
        let begun = Instant::now();
        let mut is_told = false;
        loop {
            match ClusterClient::connect(&config).await {
                Err(error @ ClientError::NotListening { .. }) if begun.elapsed() < START_TIME => {
                    if !is_told && begun.elapsed() > SILENT_TIME {
                        writeln!(stderr(), "drave: {error}; waiting in case the server is starting")?;
                        is_told = true;
                    }
                    sleep(RETRY_INTERVAL).await;
                }
                outcome => return Ok(outcome?),
            }
        }
    }

    /// Options come first, then DRAVE_CONTEXT and DRAVE_BOOTSTRAP, then the current context.
    pub fn file(&self) -> Result<Option<PathBuf>, CommandError> {
        Ok(match (&self.command_config, self.context.clone().or_else(|| variable("DRAVE_CONTEXT"))) {
            (Some(path), _) => Some(path.clone()),
            (None, Some(name)) => Some(contexts::existing(&name)?),
            (None, None) if self.bootstrap.is_none() && variable("DRAVE_BOOTSTRAP").is_none() => {
                contexts::current()?
            }
            (None, None) => None,
        })
    }

    pub fn config(&self) -> Result<ClientConfig, CommandError> {
        let (file, given) = (self.file()?, variable("DRAVE_BOOTSTRAP"));
        let config =
            file.map(|path| ClientConfig::from_file(&path)).transpose().map_err(CommandError::Usage)?;
        let mut config = config.unwrap_or_default();
        // `--command-config` replaces the context's file, but must not redirect the command to another cluster.
        if let (Some(name), None) = (&self.context, &self.bootstrap)
            && config.bootstrap.is_empty()
        {
            let context = ClientConfig::from_file(&contexts::existing(name)?);
            config.bootstrap = context.map_err(CommandError::Usage)?.bootstrap;
        }
        if self.bootstrap.is_some() || config.bootstrap.is_empty() {
            let addresses = self.bootstrap.clone().or(given).unwrap_or_else(|| DEFAULT.into());
            config.bootstrap = ClientConfig::addresses(&addresses).map_err(CommandError::Usage)?;
        }
        Ok(config)
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The value of an option with these names. It follows `=` or is the next word.
fn option_value(words: &[String], names: &[&str]) -> Option<String> {
    words.iter().enumerate().find_map(|(at, word)| match word.split_once('=') {
        Some((name, value)) if names.contains(&name) => Some(value.to_owned()),
        _ if names.contains(&word.as_str()) => words.get(at + 1).cloned(),
        _ => None,
    })
}
