//! `drave topic create --if-missing`: the differences between existing topics and the options.

use crate::terminal::error::CommandError;
use crate::terminal::screen::Screen;
use client::{ClusterClient, ClusterTopic, ConfigOwner, DescribedConfig};
use common::problems::shell_word;
use config::{Scope, Value, check, keys};
use std::collections::{BTreeMap, BTreeSet};

/// The values that the user has specified. Defaults may have changed since a topic was created.
pub(super) struct WantedTopic<'a> {
    pub partitions: Option<i32>,
    pub replicas: Option<i16>,
    pub configs: &'a [(String, String)],
}

impl WantedTopic<'_> {
    /// Compares as much as the user may describe.
    pub async fn warn_of_differences(
        &self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
        names: &[String],
    ) -> Result<(), CommandError> {
        if self.partitions.is_none() && self.replicas.is_none() && self.configs.is_empty() {
            return Ok(());
        }
        let (cluster, names) = (&mut cluster.optional(), BTreeSet::from_iter(names));
        let mut existing = cluster.all_topics().await?;
        existing.retain(|topic| names.contains(&topic.name));
        let existing_names = Vec::from_iter(existing.iter().map(|topic| topic.name.clone()));
        let mut configs =
            BTreeMap::from_iter(cluster.each_config(ConfigOwner::Topic, &existing_names).await?);
        for topic in &existing {
            let configs = configs.remove(&topic.name).and_then(Result::ok).unwrap_or_default();
            for (present, change) in self.differences(topic, &configs) {
                let name = &topic.name;
                let advice = change.map(|it| format!("; to change that, run `drave topic set {name} {it}`"));
                screen.warn(format!(
                    "warning: topic {name} exists and keeps {present}{}",
                    advice.unwrap_or_default()
                ))?;
            }
        }
        Ok(())
    }

    /// Each present value, with the arguments of `drave topic set` that would change it, if any can.
    fn differences(
        &self,
        topic: &ClusterTopic,
        configs: &[DescribedConfig],
    ) -> Vec<(String, Option<String>)> {
        let mut differences = vec![];
        let present = topic.partitions.len();
        if let Some(wanted) = self.partitions.filter(|wanted| *wanted as usize != present) {
            let change = (wanted as usize > present).then(|| format!("--partitions {wanted}"));
            differences.push((format!("its partition count of {present}"), change));
        }
        let present = topic.partitions.iter().map(|partition| partition.replicas.len()).min().unwrap_or(0);
        if let Some(wanted) = self.replicas.filter(|wanted| *wanted as usize != present) {
            differences
                .push((format!("its replication factor of {present}"), Some(format!("--replicas {wanted}"))));
        }
        for (key, wanted) in self.configs {
            let Some(config) = configs.iter().find(|it| it.name == *key && !it.is_sensitive) else {
                continue;
            };
            let present = config.value.as_deref().unwrap_or_default();
            if !is_same(key, present, wanted) {
                differences.push((format!("{key}={present}"), Some(format!("{key}={}", shell_word(wanted)))));
            }
        }
        differences
    }
}

/// Brokers describe a value in a spelling of their own.
fn is_same(key: &str, one: &str, other: &str) -> bool {
    let parse = |text| match check(keys::find(Scope::Topic, key)?, text).ok()? {
        Value::List(mut items) => {
            items.sort();
            Some(Value::List(items))
        }
        value => Some(value),
    };
    one == other || parse(one).is_some_and(|one| Some(one) == parse(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_compared_by_their_meaning() {
        assert!(is_same("min.cleanable.dirty.ratio", "0.5", "0.50"));
        assert!(is_same("unclean.leader.election.enable", "true", "True"));
        assert!(is_same("cleanup.policy", "compact,delete", "delete, compact"));
        assert!(!is_same("cleanup.policy", "compact", "delete") && !is_same("unknown", "a", "b"));
    }
}
