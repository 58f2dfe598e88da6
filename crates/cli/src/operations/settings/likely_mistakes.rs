//! Warnings about settings that are valid, but probably not what the user meant.

use super::SettingChanges;
use crate::terminal::screen::Screen;
use crate::terminal::suggestion::suggestion;
use client::{ClusterClient, ConfigOwner};
use config::QUEUE_GROUPS;
use std::io;
use std::time::Duration;
use tokio::time::timeout;

const BACKOFF: &str = "drave.share.backoff.ms";
const MAX_BACKOFF: &str = "drave.share.backoff.max.ms";
/// Listing groups needs every broker, but a change has to work while one hangs.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

impl SettingChanges<'_> {
    /// Skips any check that fails, for example because the user is not authorized.
    pub async fn warn_of_mistakes(self, cluster: &mut ClusterClient, screen: &mut Screen) -> io::Result<()> {
        if screen.is_confirmed() {
            return Ok(());
        }
        let mut warnings = self.unknown_groups(cluster).await;
        warnings.extend(self.capped_backoff(cluster).await);
        warnings.iter().try_for_each(|warning| screen.warn(format!("warning: {warning}")))
    }

    fn value(&self, key: &str) -> Option<&str> {
        self.values.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str())
    }

    async fn unknown_groups(self, cluster: &mut ClusterClient) -> Vec<String> {
        let mut named: Vec<&str> = match self.owner {
            ConfigOwner::Group => vec![self.name],
            _ => self.value(QUEUE_GROUPS).unwrap_or_default().split(',').map(str::trim).collect(),
        };
        named.retain(|name| !name.is_empty());
        if named.is_empty() {
            return vec![];
        }
        let Ok(Some(known)) = timeout(LIST_TIMEOUT, known_groups(cluster)).await else { return vec![] };
        named.retain(|name| !known.iter().any(|group| group == name));
        let warning = |name: &str| {
            let similar = suggestion(name, known.iter().map(String::as_str));
            format!("group '{name}' does not exist yet{similar}: check that its consumers use this name")
        };
        named.into_iter().map(warning).collect()
    }

    async fn capped_backoff(self, cluster: &mut ClusterClient) -> Option<String> {
        if self.value(BACKOFF).is_none() && self.value(MAX_BACKOFF).is_none() {
            return None;
        }
        let (_, configs) = cluster.configs(self.owner, &[self.name.to_owned()]).await.ok()?.pop()?;
        let new_value = |key: &str| {
            let config = configs.iter().find(|config| config.name == key)?;
            let is_reset = self.reset.contains(&config.name);
            let unless_set =
                if is_reset { config.inherited(self.owner, false) } else { config.value.as_deref() };
            self.value(key).or(unless_set)?.trim().parse::<u64>().ok()
        };
        let (backoff, max) = (new_value(BACKOFF)?, new_value(MAX_BACKOFF)?);
        (backoff > max).then(|| {
            format!(
                "{BACKOFF}={backoff} is capped by {MAX_BACKOFF}={max}: raise the maximum for a longer backoff"
            )
        })
    }
}

/// Includes groups that only have settings, so that preparing a new group warns only once.
async fn known_groups(cluster: &mut ClusterClient) -> Option<Vec<String>> {
    let mut names = cluster.configured(ConfigOwner::Group).await.ok()?;
    names.extend(cluster.groups().await.ok()?.into_iter().map(|group| group.group));
    Some(names)
}
