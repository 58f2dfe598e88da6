//! `drave config`

mod likely_mistakes;
mod record_loss;

pub(crate) use record_loss::QUEUE_GROUPS;

use super::partition::check_nodes;
use super::unknown_word::suggestion;
use crate::operations::target::ClusterArgs;
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::screen::Screen;
use crate::terminal::setting::setting;
use clap::{ArgGroup, Args, Subcommand};
use client::{ClientError, ClusterClient, ConfigOwner, DescribedConfig};
use config::{Scope, keys};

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
        #[arg(value_name = "RESOURCE_TYPE")]
        owner: ConfigOwner,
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
        #[arg(value_name = "RESOURCE_TYPE")]
        owner: ConfigOwner,
        /// The resource name. For nodes, `default` sets the cluster-wide default
        name: String,
        #[arg(value_name = "key=value", value_parser = setting, group = "change")]
        values: Vec<(String, String)>,
        /// Resets a setting to its default; may be repeated
        #[arg(long, value_name = "key", group = "change")]
        reset: Vec<String>,
        /// Skips the confirmation prompt for changes that delete records
        #[arg(long)]
        yes: bool,
    },
}

impl ConfigArgs {
    pub async fn run(self) -> Result<(), CommandError> {
        let mut cluster = self.cluster.connect().await?;
        let mut screen = Screen::Terminal(self.cluster.output);
        self.perform(&mut cluster, &mut screen).await
    }

    pub async fn perform(self, cluster: &mut ClusterClient, screen: &mut Screen) -> Result<(), CommandError> {
        let (ConfigAction::Show { owner, name, .. } | ConfigAction::Set { owner, name, .. }) = &self.action;
        if let (ConfigOwner::Node, Ok(node)) = (*owner, name.parse::<i32>()) {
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

/// New values and resets for one resource.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SettingChanges<'a> {
    pub owner: ConfigOwner,
    pub name: &'a str,
    pub values: &'a [(String, String)],
    pub reset: &'a [String],
}

impl SettingChanges<'_> {
    /// Refuses mistyped keys, shows the plan, and asks if records would be deleted.
    pub async fn review(
        self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
        yes: bool,
    ) -> Result<(), CommandError> {
        self.check_keys(cluster, screen).await?;
        if screen.is_confirmed() || (self.values.is_empty() && self.reset.is_empty()) {
            return Ok(());
        }
        let losses = record_loss::losses(cluster, self).await?;
        if screen.wants_plan() || !losses.is_empty() {
            cluster.check_configs(self.owner, self.name, self.values, self.reset).await?;
        }
        if screen.wants_plan() {
            screen.show(plan(cluster, self).await?)?;
        }
        screen.confirm_losses(&losses, "Change these settings?", yes)
    }

    /// Brokers accept the reset of any key, and any new key for a node, where it could belong to a plugin.
    async fn check_keys(self, cluster: &mut ClusterClient, screen: &mut Screen) -> Result<(), CommandError> {
        for key in self.reset {
            if let Some(why) = self.unknown_key(cluster, key).await? {
                return Err(CommandError::Usage(format!("nothing was changed: {why}")));
            }
        }
        if self.owner == ConfigOwner::Node {
            for (key, _) in self.values {
                if let Some(why) = self.unknown_key(cluster, key).await? {
                    screen.warn(format!("warning: {why}"))?;
                }
            }
        }
        Ok(())
    }

    /// A message if neither this program nor the cluster knows the key.
    async fn unknown_key(
        self,
        cluster: &mut ClusterClient,
        key: &str,
    ) -> Result<Option<String>, ClientError> {
        let scope = match self.owner {
            ConfigOwner::Topic => Scope::Topic,
            ConfigOwner::Node => Scope::Broker,
            ConfigOwner::ClientMetrics => Scope::ClientMetrics,
            ConfigOwner::Group => Scope::Group,
        };
        if keys::find(scope, key).is_some() || (scope == Scope::Broker && key.starts_with("listener.name.")) {
            return Ok(None);
        }
        // The default node only describes the keys that are set.
        let mut names = vec![self.name.to_owned()];
        names.extend(cluster.brokers.keys().next().filter(|_| self.name.is_empty()).map(i32::to_string));
        let described = cluster.configs(self.owner, &names).await?;
        let known = || described.iter().flat_map(|(_, configs)| configs).map(|config| &*config.name);
        let message =
            || format!("{} has no setting {key}{}", self.owner.subject(self.name), suggestion(key, known()));
        Ok(known().all(|name| name != key).then(message))
    }
}

/// The present and the new values.
async fn plan(cluster: &mut ClusterClient, changes: SettingChanges<'_>) -> Result<Table, ClientError> {
    let SettingChanges { owner, name, values, reset } = changes;
    let described = cluster.configs(owner, &[name.to_owned()]).await?;
    let present: Vec<DescribedConfig> = described.into_iter().flat_map(|(_, configs)| configs).collect();
    let find = |key: &String| present.iter().find(|config| config.name == *key);
    let mut table = Table::new(&["setting", "value", "new_value"]);
    for (key, value) in values {
        let old = find(key).and_then(|config| config.value.clone());
        table.push([key.as_str().into(), old.into(), value.as_str().into()]);
    }
    for key in reset {
        let new = find(key).and_then(|config| config.inherited(owner, name.is_empty()));
        let old = find(key).and_then(|config| config.value.clone());
        table.push([key.as_str().into(), old.into(), new.into()]);
    }
    Ok(table)
}

/// Secrets have no value. Without `all`, the table has only settings that differ from the defaults.
pub(crate) async fn show(
    cluster: &mut ClusterClient,
    owner: ConfigOwner,
    name: String,
    all: bool,
) -> Result<Table, ClientError> {
    let mut table = Table::new(&["setting", "value", "source"]);
    for (_, configs) in cluster.configs(owner, &[name]).await? {
        for config in configs.into_iter().filter(|config| all || !config.source.is_default()) {
            table.push([config.name.into(), config.value.into(), config.source.name().into()]);
        }
    }
    Ok(table)
}

/// The defaults of all brokers have an empty name in the protocol.
fn resource(owner: ConfigOwner, name: String) -> String {
    if owner == ConfigOwner::Node && name == "default" { String::new() } else { name }
}
