//! Warnings about settings that are valid, but probably not what the user meant.

use super::SettingChanges;
use crate::operations::groups::given_up::DEAD_LETTER_TOPIC;
use crate::terminal::screen::Screen;
use crate::terminal::suggestion::suggestion;
use client::{ClusterClient, ConfigOwner, Destination};
use config::{
    GroupSetting, MAX_RECEIVES, ORDER_BY_KEY, QUEUE_GROUPS, SHARE_LOCK, SHARE_ORDER, SHARE_RETRY, keys,
};
use std::io;
use std::time::Duration;
use tokio::time::timeout;

const BACKOFF: &str = GroupSetting::SHARE_BACKOFF_MS.name;
const MAX_BACKOFF: &str = GroupSetting::SHARE_BACKOFF_MAX_MS.name;
const PRIORITY: &str = GroupSetting::SHARE_PRIORITY.name;
/// Listing groups needs every broker, but a change has to work while one hangs.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

impl SettingChanges<'_> {
    /// Skips any check that fails, for example because the user is not authorized.
    pub(crate) async fn warn_of_mistakes(
        self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
    ) -> io::Result<()> {
        if screen.is_confirmed() {
            return Ok(());
        }
        let mut warnings = self.unknown_groups(cluster).await;
        warnings.extend(self.unknown_topics(cluster).await);
        warnings.extend(self.capped_backoff(cluster).await);
        warnings.extend(self.overridden(cluster, SHARE_LOCK).await);
        warnings.extend(self.overridden(cluster, SHARE_RETRY).await);
        for key in [SHARE_RETRY.0, SHARE_RETRY.1] {
            warnings.extend(self.overridden(cluster, (key, MAX_RECEIVES)).await);
        }
        warnings.extend(self.order_with_gaps(cluster).await);
        warnings.extend(self.without_effect(cluster).await);
        if self.value("drave.balancer.enable") == Some("false") {
            warnings.push("this cancels the balancer's running moves".into());
        }
        warnings.iter().try_for_each(|warning| screen.warn(format!("warning: {warning}")))
    }

    fn value(&self, key: &str) -> Option<&str> {
        self.values.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str())
    }

    async fn without_effect(self, cluster: &mut ClusterClient) -> Option<String> {
        let names = self.values.iter().map(|(key, _)| key.as_str());
        let ignored = Vec::from_iter(names.filter(|key| keys::has_no_effect(self.scope(), key)));
        if ignored.is_empty() {
            return None;
        }
        // Apache Kafka applies them.
        let is_drave = cluster.features(Destination::Any).await.ok()?.is_drave();
        is_drave.then(|| format!("settings that have no effect in Drave: {}", ignored.join(", ")))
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

    async fn unknown_topics(self, cluster: &mut ClusterClient) -> Vec<String> {
        let weights = self.value(PRIORITY).unwrap_or_default().split(',');
        let mut named: Vec<_> =
            weights.filter_map(|weight| Some((PRIORITY, weight.split_once(':')?.0.trim()))).collect();
        named.extend(self.value(DEAD_LETTER_TOPIC).map(|topic| (DEAD_LETTER_TOPIC, topic.trim())));
        named.retain(|(_, name)| !name.is_empty());
        if named.is_empty() {
            return vec![];
        }
        let Ok(Ok(known)) = timeout(LIST_TIMEOUT, cluster.all_topics()).await else { return vec![] };
        named.retain(|(_, name)| !known.iter().any(|topic| topic.name == *name));
        let warning = |(key, name): (&str, &str)| {
            let similar = suggestion(name, known.iter().map(|topic| topic.name.as_str()));
            format!("topic '{name}' does not exist yet{similar}: create it, or correct {key}")
        };
        named.into_iter().map(warning).collect()
    }

    async fn order_with_gaps(self, cluster: &mut ClusterClient) -> Option<String> {
        self.value(SHARE_ORDER).filter(|order| order.trim() == ORDER_BY_KEY)?;
        let (_, configs) = cluster.configs(self.owner, &[self.name.to_owned()]).await.ok()?.pop()?;
        let stored = configs.iter().find(|config| config.name == DEAD_LETTER_TOPIC)?.value.as_deref();
        self.value(DEAD_LETTER_TOPIC).or(stored).is_none_or(str::is_empty).then(|| {
            format!(
                "a record that fails is dropped, and its key continues without it: set {DEAD_LETTER_TOPIC}"
            )
        })
    }

    async fn overridden(self, cluster: &mut ClusterClient, (key, preceding): (&str, &str)) -> Option<String> {
        self.value(key).filter(|_| !self.reset.iter().any(|name| name == preceding))?;
        let (_, configs) = cluster.configs(self.owner, &[self.name.to_owned()]).await.ok()?.pop()?;
        let is_stored = configs.iter().any(|it| it.name == preceding && it.source.is_own(self.owner, false));
        (is_stored || self.value(preceding).is_some())
            .then(|| format!("{key} has no effect while the group sets {preceding}: add --reset {preceding}"))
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
        let (backoff, mut max) = (new_value(BACKOFF)?, new_value(MAX_BACKOFF)?);
        let has_max = configs.iter().any(|it| it.name == MAX_BACKOFF && it.source.is_own(self.owner, false));
        if !has_max && self.value(MAX_BACKOFF).is_none() {
            // A backoff of the group's own raises the default.
            max = GroupSetting::SHARE_BACKOFF_MAX_MS.of(None).as_millis() as u64;
        }
        (backoff > max).then(|| {
            format!(
                "{BACKOFF}={backoff} is capped by {MAX_BACKOFF}={max}: raise the maximum for a longer backoff"
            )
        })
    }
}

/// Includes groups that only have settings, so that preparing a new group warns only once.
async fn known_groups(cluster: &mut ClusterClient) -> Option<Vec<String>> {
    let mut names = cluster.optional().configured(ConfigOwner::Group).await.ok()?;
    names.extend(cluster.groups().await.ok()?.into_iter().map(|group| group.group));
    Some(names)
}
