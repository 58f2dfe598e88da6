//! Shows settings, and reviews changes before they are made.

mod likely_mistakes;
mod record_loss;

use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::screen::Screen;
use crate::terminal::suggestion::suggestion;
use client::{ClientError, ClusterClient, ConfigOwner, DescribedConfig};
use config::{Scope, TopicPolicy, keys};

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
        let mut losses = record_loss::losses(cluster, self).await?;
        losses.extend(super::backups::shortened_retention(cluster, self.values, self.reset).await);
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

    fn scope(self) -> Scope {
        match self.owner {
            ConfigOwner::Topic => Scope::Topic,
            ConfigOwner::Node | ConfigOwner::Loggers => Scope::Broker,
            ConfigOwner::ClientMetrics => Scope::ClientMetrics,
            ConfigOwner::Group => Scope::Group,
        }
    }

    /// A message if neither this program nor the cluster knows the key.
    async fn unknown_key(
        self,
        cluster: &mut ClusterClient,
        key: &str,
    ) -> Result<Option<String>, ClientError> {
        let scope = self.scope();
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
pub async fn show(
    cluster: &mut ClusterClient,
    owner: ConfigOwner,
    name: String,
    all: bool,
) -> Result<Table, ClientError> {
    let described = cluster.configs(owner, &[name]).await?;
    Ok(table_of(described.into_iter().flat_map(|(_, configs)| configs).collect(), all))
}

/// Without `all`, it omits the defaults.
pub fn table_of(configs: Vec<DescribedConfig>, all: bool) -> Table {
    let mut table = Table::new(&["setting", "value", "source"]);
    let values = configs.iter().filter_map(|config| Some((config.name.clone(), config.value.clone()?)));
    let policy = TopicPolicy::of_values(&values.collect());
    for config in configs.into_iter().filter(|config| all || !config.source.is_default()) {
        if let Some(why) = policy.why_ignored(&config.name) {
            table.add_heading(format!("{}: {why}", config.name));
        }
        table.push([config.name.into(), config.value.into(), config.source.name().into()]);
    }
    table
}
