//! `drave config`

use crate::operations::nodes::check_nodes;
use crate::operations::settings::{SettingChanges, show};
use crate::operations::target::ClusterArgs;
use crate::terminal::error::CommandError;
use crate::terminal::screen::Screen;
use crate::terminal::setting::setting;
use clap::{ArgGroup, Args, Subcommand};
use client::{ClusterClient, ConfigOwner};

#[derive(Clone, Debug, Args)]
pub struct ConfigArgs {
    #[command(subcommand)]
    action: ConfigAction,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum ConfigAction {
    /// Shows the settings that differ from the defaults
    #[command(alias = "describe")]
    Show {
        /// The type of the resource
        #[arg(value_name = "RESOURCE_TYPE")]
        owner: ConfigOwner,
        /// The name of the topic or group, or the id of the node whose settings or loggers are meant
        name: String,
        /// Includes settings that are at their default values
        #[arg(long)]
        all: bool,
    },
    /// Changes settings at run time
    #[command(
        group(ArgGroup::new("change").required(true).multiple(true)),
        override_usage = "drave config set [OPTIONS] <RESOURCE_TYPE> <NAME> <key=value|--reset <key>>..."
    )]
    Set {
        /// The type of the resource
        #[arg(value_name = "RESOURCE_TYPE")]
        owner: ConfigOwner,
        /// The resource name. For nodes, `default` sets the cluster-wide default
        name: String,
        /// The settings to change, such as retention.ms=7d
        #[arg(value_name = "key=value", value_parser = setting, group = "change")]
        values: Vec<(String, String)>,
        /// Resets a setting to its default; may be repeated
        #[arg(long, value_name = "key", group = "change")]
        reset: Vec<String>,
        /// Skips the confirmation prompt for changes that delete records
        #[arg(short, long)]
        yes: bool,
    },
}

impl ConfigArgs {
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
        let (ConfigAction::Show { owner, name, .. } | ConfigAction::Set { owner, name, .. }) = &self.action;
        if let (ConfigOwner::Node | ConfigOwner::Loggers, Ok(node)) = (*owner, name.parse::<i32>()) {
            check_nodes(cluster, &[node]).await?;
        }
        match self.action {
            ConfigAction::Show { owner, name, all } => {
                screen.show(show(cluster, owner, resource(owner, name), all).await?)?;
            }
            ConfigAction::Set { owner, name, values, reset, yes } => {
                let name = resource(owner, name);
                let changes = SettingChanges { owner, name: &name, values: &values, reset: &reset };
                changes.warn_of_mistakes(cluster, screen).await?;
                changes.review(cluster, screen, yes).await?;
                screen.announce("Change these settings?")?;
                cluster.set_configs(owner, &name, &values, &reset).await?;
            }
        }
        Ok(())
    }
}

/// The defaults of all brokers have an empty name in the protocol.
fn resource(owner: ConfigOwner, name: String) -> String {
    if owner == ConfigOwner::Node && name == "default" { String::new() } else { name }
}
