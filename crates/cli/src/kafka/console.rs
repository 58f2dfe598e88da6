//! The options that both console tools have.

use super::ConnectionOptions;
use crate::terminal::error::CommandError;
use clap::Args;
use client::ClusterClient;
use config::ClientConfig;
use std::collections::BTreeMap;
use std::path::Path;

#[derive(Clone, Debug, Args)]
pub(crate) struct ConsoleOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// A client setting that overrides --command-config; may be repeated
    #[arg(
        long = "command-property",
        aliases = ["consumer-property", "producer-property"],
        value_name = "key=value"
    )]
    client_properties: Vec<String>,
}

/// Settings by key.
pub(crate) type Properties = BTreeMap<String, String>;

/// The settings in a file, and those of options like `--property key=value`, which take precedence.
pub fn properties(file: Option<&Path>, options: &[String]) -> Result<Properties, CommandError> {
    let file = file.map(ClientConfig::properties).transpose().map_err(CommandError::Usage)?;
    let mut properties = file.unwrap_or_default();
    for option in options {
        let malformed = || CommandError::Usage(format!("{option}: expected key=value"));
        let (key, value) = option.split_once('=').ok_or_else(malformed)?;
        properties.insert(key.to_owned(), value.to_owned());
    }
    Ok(properties)
}

/// The group that an option or the setting `group.id` of the client names.
pub fn group_id(
    option: Option<&String>,
    configured: Option<&String>,
) -> Result<Option<String>, CommandError> {
    match (option, configured) {
        (Some(group), Some(other)) if group != other => {
            Err(CommandError::Usage(format!("--group is {group}, but group.id is {other}")))
        }
        _ => Ok(option.or(configured).cloned()),
    }
}

impl ConsoleOptions {
    pub fn properties(&self) -> Result<Properties, CommandError> {
        properties(self.connection.command_config.as_deref(), &self.client_properties)
    }

    pub async fn connect(&self, properties: &Properties) -> Result<ClusterClient, CommandError> {
        let bootstrap = ClientConfig::addresses(&self.connection.bootstrap_server);
        let config = ClientConfig::read(properties).map_err(CommandError::Usage)?;
        let config = ClientConfig { bootstrap: bootstrap.map_err(CommandError::Usage)?, ..config };
        Ok(ClusterClient::connect(&config).await?)
    }
}
