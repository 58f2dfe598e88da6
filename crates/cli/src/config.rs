//! `drave config`

use super::error::CommandError;
use super::output::Table;
use super::screen::Screen;
use super::setting::setting;
use super::target::ClusterArgs;
use crate::client::{ClientError, ClusterClient, ConfigOwner, DescribedConfig};
use clap::{ArgGroup, Args, Subcommand};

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
    Show {
        owner: ConfigOwner,
        name: String,
        /// Also the defaults
        #[arg(long)]
        all: bool,
    },
    /// Changes settings at run time
    #[command(
        group(ArgGroup::new("change").required(true).multiple(true)),
        override_usage = "drave config set [OPTIONS] <OWNER> <NAME> <key=value|--reset <key>>..."
    )]
    Set {
        owner: ConfigOwner,
        /// For nodes, `default` stands for all
        name: String,
        #[arg(value_name = "key=value", value_parser = setting, group = "change")]
        values: Vec<(String, String)>,
        /// Resets a setting to its default; may be repeated
        #[arg(long, value_name = "key", group = "change")]
        reset: Vec<String>,
    },
}

impl ConfigArgs {
    pub async fn run(self) -> Result<(), CommandError> {
        let mut cluster = self.cluster.connect().await?;
        let mut screen = Screen::Terminal(self.cluster.output);
        self.perform(&mut cluster, &mut screen).await
    }

    pub async fn perform(self, cluster: &mut ClusterClient, screen: &mut Screen) -> Result<(), CommandError> {
        match self.action {
            ConfigAction::Show { owner, name, all } => {
                screen.show(show(cluster, owner, resource(owner, name), all).await?)?;
            }
            ConfigAction::Set { owner, name, values, reset } => {
                let name = resource(owner, name);
                if screen.wants_plan() {
                    plan_changes(cluster, screen, owner, &name, &values, &reset).await?;
                }
                screen.announce("Change these settings?")?;
                cluster.set_configs(owner, &name, &values, &reset).await?;
            }
        }
        Ok(())
    }
}

/// Shows the present and the new values. Fails if the cluster would refuse a change.
pub(super) async fn plan_changes(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    owner: ConfigOwner,
    name: &str,
    values: &[(String, String)],
    reset: &[String],
) -> Result<(), CommandError> {
    if values.is_empty() && reset.is_empty() {
        return Ok(());
    }
    cluster.check_configs(owner, name, values, reset).await?;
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
    Ok(screen.show(table)?)
}

/// Secrets have no value. Without `all`, the table has only settings that differ from the defaults.
pub(super) async fn show(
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
