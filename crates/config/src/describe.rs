//! The configuration in the form of DescribeConfigs.

use std::collections::BTreeMap;

use super::check::{Value, check};
use super::key::{Key, Scope, UpdateMode, ValueType};
use super::layers::{Candidate, Layers, Overrides};
use super::topic::CLEANUP_POLICY;
use super::topic_policy::inherited_cleanup;
use super::{BrokerConfig, keys, memory};

/// The source of a value, with its number in DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigSource {
    Topic = 1,
    DynamicBroker = 2,
    DynamicDefaultBroker = 3,
    StaticBroker = 4,
    Default = 5,
    ClientMetrics = 7,
    Group = 8,
}

/// A value that applies if the previous ones are not set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigSynonym {
    pub name: String,
    /// `None` for a password.
    pub value: Option<String>,
    pub source: ConfigSource,
}

/// A key with its effective value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigEntry {
    pub name: String,
    /// `None` if unset or a password.
    pub value: Option<String>,
    pub source: ConfigSource,
    pub read_only: bool,
    pub sensitive: bool,
    /// `None` for an unknown key, which DescribeConfigs returns as type 0.
    pub kind: Option<ValueType>,
    /// Strongest first: the first one is in effect.
    pub synonyms: Vec<ConfigSynonym>,
    pub documentation: &'static str,
}

const NOT_ACTED_ON: &str = "Accepted for compatibility with Kafka; has no effect in Drave.";

impl ConfigEntry {
    /// `is_default` in version 0.
    pub fn is_default(&self) -> bool {
        self.source == ConfigSource::Default
    }

    fn of(key: &Key, value: Option<String>, synonyms: Vec<ConfigSynonym>) -> ConfigEntry {
        let sensitive = key.kind == ValueType::Password;
        ConfigEntry {
            name: key.name.into(),
            value: value.filter(|_| !sensitive),
            source: synonyms.first().map_or(ConfigSource::Default, |first| first.source),
            read_only: false,
            sensitive,
            kind: Some(key.kind),
            synonyms,
            documentation: if key.has_effect() { key.doc } else { NOT_ACTED_ON },
        }
    }
}

impl BrokerConfig {
    /// The settings of this broker.
    pub fn describe(&self) -> Vec<ConfigEntry> {
        let is_shown = |key: &&Key| !key.internal || self.layers.is_set(key.name);
        let known = keys::of(Scope::Broker).filter(is_shown).map(|key| broker_key(&self.layers, key));
        known.map(|entry| self.with_fitted_default(entry)).chain(unknown(&self.layers)).collect()
    }

    /// The defaults of two buffers follow the available memory.
    fn with_fitted_default(&self, entry: ConfigEntry) -> ConfigEntry {
        let bytes = match &*entry.name {
            memory::CLEANER_BUFFER if entry.is_default() => self.cleaner.dedupe_buffer_bytes,
            memory::REMOTE_BUFFER if entry.is_default() => self.remote_storage.buffer_bytes,
            _ => return entry,
        };
        ConfigEntry { value: Some(bytes.to_string()), ..entry }
    }

    /// The dynamic defaults of all brokers. Only keys that are set.
    pub fn describe_cluster_default(&self) -> Vec<ConfigEntry> {
        let names = self.layers.default.keys();
        let keys = names.filter_map(|name| keys::find(Scope::Broker, name));
        let only = Layers { default: self.layers.default.clone(), ..Layers::default() };
        keys.map(|key| default_of_all(&only, key)).chain(unknown(&only)).collect()
    }

    /// The settings of a topic with its own values `overrides`, by name.
    pub fn describe_topic(&self, overrides: &Overrides) -> Vec<ConfigEntry> {
        self.describe_topic_keys(overrides, &|_| true)
    }

    pub fn describe_topic_keys(
        &self,
        overrides: &Overrides,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Vec<ConfigEntry> {
        let keys = shown(Scope::Topic, overrides).filter(|key| is_wanted(key.name));
        let entries = keys.map(|key| inherited(&self.layers, key, overrides, ConfigSource::Topic));
        let mut entries: Vec<ConfigEntry> = entries.collect();
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        entries
    }

    /// The settings of a group with its own values `overrides`.
    pub fn describe_group(
        &self,
        overrides: &Overrides,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Vec<ConfigEntry> {
        let entries = shown(Scope::Group, overrides).filter(|key| is_wanted(key.name)).map(|key| {
            let mut described = inherited(&self.layers, key, overrides, ConfigSource::Group);
            if key.broker.is_none() {
                described.synonyms.extend(table_default(key));
            }
            described
        });
        entries.collect()
    }

    /// The settings of a client metrics subscription.
    pub fn describe_client_metrics(&self, overrides: &Overrides) -> Vec<ConfigEntry> {
        let keys = shown(Scope::ClientMetrics, overrides);
        keys.map(|key| inherited(&self.layers, key, overrides, ConfigSource::ClientMetrics)).collect()
    }
}

impl Layers {
    /// The value of the key `name` for a topic or group with its own values `overrides`.
    pub fn inherited_value(&self, scope: Scope, name: &str, overrides: &Overrides) -> Option<Value> {
        effective(self, keys::find(scope, name)?, overrides)
    }
}

/// The effective value of a topic's or group's key: its own, else the broker's, else the default in the table.
pub(super) fn effective(layers: &Layers, key: &Key, overrides: &Overrides) -> Option<Value> {
    let own = overrides.get(key.name).and_then(|text| check(key, text).ok());
    let broker = || {
        let default = layers.family_value(key.broker?)?;
        Some(if key.name == CLEANUP_POLICY { inherited_cleanup(overrides, default) } else { default })
    };
    own.or_else(broker).or_else(|| key.default.and_then(|text| check(key, text).ok()))
}

fn shown(scope: Scope, overrides: &Overrides) -> impl Iterator<Item = &'static Key> {
    keys::of(scope).filter(|key| !key.internal || overrides.contains_key(key.name))
}

fn broker_key(layers: &Layers, key: &'static Key) -> ConfigEntry {
    let value = layers.own_value(key.name).map(|value| value.to_string());
    let read_only = key.mode == UpdateMode::ReadOnly;
    ConfigEntry { read_only, ..ConfigEntry::of(key, value, synonyms(layers, key.name)) }
}

fn default_of_all(only: &Layers, key: &'static Key) -> ConfigEntry {
    let mut described = broker_key(only, key);
    described.synonyms.retain(|synonym| synonym.source == ConfigSource::DynamicDefaultBroker);
    described
}

fn inherited(layers: &Layers, key: &'static Key, overrides: &Overrides, source: ConfigSource) -> ConfigEntry {
    let value = effective(layers, key, overrides).map(|value| value.to_string());
    let is_own = overrides.get(key.name).is_some_and(|text| check(key, text).is_ok());
    let own = is_own.then(|| ConfigSynonym { name: key.name.into(), value: value.clone(), source });
    let broker = key.broker.map_or(Vec::new(), |name| synonyms(layers, name));
    ConfigEntry::of(key, value, own.into_iter().chain(broker).collect())
}

/// The synonyms in Kafka's order. Like Kafka, omits all before the first one with the key's own name: a time set only
/// in hours is not returned for the key in milliseconds.
fn synonyms(layers: &Layers, name: &'static str) -> Vec<ConfigSynonym> {
    layers.candidates(name).skip_while(|candidate| candidate.key.name != name).map(synonym).collect()
}

fn synonym(candidate: Candidate<'_>) -> ConfigSynonym {
    let sensitive = candidate.key.kind == ValueType::Password;
    let value = (!sensitive).then(|| candidate.text.to_owned());
    ConfigSynonym { name: candidate.key.name.into(), value, source: candidate.source }
}

fn table_default(key: &Key) -> Option<ConfigSynonym> {
    let value = Some(key.default?.to_owned());
    Some(ConfigSynonym { name: key.name.into(), value, source: ConfigSource::Default })
}

/// Whether the value of a broker setting is a password, or may be one.
pub fn is_sensitive(name: &str) -> bool {
    keys::broker_key(name).is_none_or(|key| key.kind == ValueType::Password)
}

/// The settings outside the table of keys: those of single listeners, and unknown ones, whose values may be secret.
fn unknown(layers: &Layers) -> impl Iterator<Item = ConfigEntry> {
    let mut sources = BTreeMap::new();
    for (layer, source) in layers.weakest_first() {
        sources.extend(layer.iter().map(|(name, value)| (name, (value, source))));
    }
    sources.retain(|name, _| keys::find(Scope::Broker, name).is_none());
    sources.into_iter().map(|(name, (value, source))| outside_table(name, value, source))
}

fn outside_table(name: &str, value: &str, source: ConfigSource) -> ConfigEntry {
    let sensitive = is_sensitive(name);
    let value = (!sensitive).then(|| value.to_owned());
    let synonyms = vec![ConfigSynonym { name: name.into(), value: value.clone(), source }];
    let read_only = true;
    ConfigEntry {
        name: name.into(),
        value,
        source,
        read_only,
        sensitive,
        kind: None,
        synonyms,
        documentation: "",
    }
}
