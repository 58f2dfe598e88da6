//! The settings of a topic, group or node, with their descriptions and defaults.

use super::error::ConsoleError;
use client::{ClusterClient, ConfigOwner, DescribedConfig};
use config::{Scope, SettingUnit, TopicPolicy, UpdateMode, Validator, ValueType, keys};
use serde::{Deserialize, Serialize};

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SettingsQuery {
    Topic(String),
    Group(String),
    Node(String),
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SettingRow {
    name: String,
    value: Option<String>,
    /// The built-in default.
    default: Option<String>,
    source: &'static str,
    is_own: bool,
    is_secret: bool,
    is_read_only: bool,
    /// Empty for a setting without effect, and `None` for an unknown one.
    description: Option<&'static str>,
    choices: &'static [&'static str],
    unit: Option<&'static str>,
}

pub async fn read(
    cluster: &mut ClusterClient,
    query: SettingsQuery,
) -> Result<Vec<SettingRow>, ConsoleError> {
    let (owner, scope, name) = match query {
        SettingsQuery::Topic(name) => (ConfigOwner::Topic, Scope::Topic, name),
        SettingsQuery::Group(name) => (ConfigOwner::Group, Scope::Group, name),
        SettingsQuery::Node(name) => (ConfigOwner::Node, Scope::Broker, name),
    };
    let configs: Vec<DescribedConfig> =
        cluster.configs(owner, &[name]).await?.into_iter().flat_map(|(_, configs)| configs).collect();
    let values = configs.iter().filter_map(|config| Some((config.name.clone(), config.value.clone()?)));
    let policy = TopicPolicy::of_values(&values.collect());
    let row = |config: DescribedConfig| {
        let (key, is_own) = (keys::find(scope, &config.name), config.source.is_own(owner, false));
        let default = if config.source.is_default() {
            config.value.as_deref()
        } else {
            key.and_then(|key| key.default)
        };
        SettingRow {
            default: default.map(str::to_owned),
            source: config.source.name(),
            is_own,
            is_secret: config.is_sensitive,
            is_read_only: scope == Scope::Broker && key.is_some_and(|key| key.mode == UpdateMode::ReadOnly),
            description: policy.why_ignored(&config.name).or(key.map(|key| key.doc)),
            choices: match key.map(|key| (key.kind, key.rule)) {
                Some((ValueType::Bool, _)) => &["true", "false"],
                Some((ValueType::Text, Validator::OneOf(words))) => words,
                _ => &[],
            },
            unit: keys::unit(&config.name).map(SettingUnit::name),
            name: config.name,
            value: config.value,
        }
    };
    Ok(configs.into_iter().map(row).collect())
}
