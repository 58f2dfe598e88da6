//! Broker settings by source, and the choice of the effective one.

use std::collections::BTreeMap;

use super::check::{Value, check};
use super::describe::ConfigSource;
use super::key::{Key, Scope, unit_ms};
use super::keys;

/// Dynamic values by key, of a topic, a broker, or the default of all brokers.
pub type Overrides = BTreeMap<String, String>;

/// The settings of a broker. `own` takes precedence over `default`, then `fixed`, then the default in the table.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Layers {
    /// From the file, the environment and the command line.
    pub fixed: Overrides,
    /// Dynamic, for all brokers.
    pub default: Overrides,
    /// Dynamic, for this broker.
    pub own: Overrides,
}

/// The value of a broker key in one layer.
pub struct Candidate<'a> {
    pub key: &'static Key,
    /// The text in the configuration.
    pub text: &'a str,
    pub value: Value,
    pub source: ConfigSource,
}

impl Layers {
    pub(crate) fn weakest_first(&self) -> [(&Overrides, ConfigSource); 3] {
        [
            (&self.fixed, ConfigSource::StaticBroker),
            (&self.default, ConfigSource::DynamicDefaultBroker),
            (&self.own, ConfigSource::DynamicBroker),
        ]
    }

    /// Whether any layer has a value for `name` itself.
    pub fn is_set(&self, name: &'static str) -> bool {
        self.candidates(name).any(|c| c.key.name == name && c.source != ConfigSource::Default)
    }

    /// All values of `name` and of the same setting in other units, the effective one first. Skips invalid values,
    /// which can only come from another release.
    pub fn candidates(&self, name: &'static str) -> impl Iterator<Item = Candidate<'_>> {
        let set = self.weakest_first().into_iter().rev().flat_map(move |(layer, source)| {
            family(name).filter_map(move |key| candidate(key, layer.get(key.name)?, source))
        });
        let defaults = family(name).filter_map(|key| candidate(key, key.default?, ConfigSource::Default));
        set.chain(defaults)
    }

    /// The effective value of `name` itself, without keys for other units.
    pub fn own_value(&self, name: &'static str) -> Option<Value> {
        self.candidates(name).find(|candidate| candidate.key.name == name).map(|candidate| candidate.value)
    }

    /// The effective value of `name`, from the strongest key of its family. Times are in milliseconds.
    pub fn family_value(&self, name: &'static str) -> Option<Value> {
        self.candidates(name).next().map(|candidate| in_ms(candidate.key, candidate.value))
    }
}

fn candidate<'a>(key: &'static Key, text: &'a str, source: ConfigSource) -> Option<Candidate<'a>> {
    Some(Candidate { key, text, value: check(key, text).ok()?, source })
}

fn family(name: &'static str) -> impl Iterator<Item = &'static Key> {
    let key = keys::find(Scope::Broker, name);
    let others = key.map_or(&[][..], |key| key.family);
    let alone = key.filter(|_| others.is_empty());
    alone.into_iter().chain(others.iter().filter_map(|name| keys::find(Scope::Broker, name)))
}

/// Converts hours and minutes to milliseconds. A negative time means no limit.
fn in_ms(key: &Key, value: Value) -> Value {
    match value {
        Value::Number(number) if !key.family.is_empty() && number < 0 => Value::Number(-1),
        Value::Number(number) if !key.family.is_empty() => {
            Value::Number(number.saturating_mul(unit_ms(key.name)))
        }
        other => other,
    }
}
