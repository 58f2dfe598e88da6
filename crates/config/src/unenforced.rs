//! Refuses security settings that have no effect yet, so that no operator relies on them.

use super::check::{InvalidSetting, check};
use super::key::{Key, Scope};
use super::keys;
use super::layers::Overrides;
use super::security::JAAS_FILE;

/// Settings of Kafka's authorizer. They are not in the table of keys, and can only be changed by a restart.
pub(super) const AUTHORIZER_KEYS: &[&str] = &["super.users", "allow.everyone.if.no.acl.found"];

/// Keys that restrict a single listener when prefixed with its name. Some of them have an effect without the prefix.
const LISTENER_KEYS: &[&str] =
    &["max.connection.creation.rate", "max.connections", "principal.builder.class"];

const LISTENER_PREFIX: &str = "listener.name.";

/// The listener (in lower case) and the key in `listener.name.<listener>.<key>`.
pub(super) fn listener_key(name: &str) -> Option<(&str, &str)> {
    name.strip_prefix(LISTENER_PREFIX)?.split_once('.')
}

/// Whether `name` has an effect although it is not in the table of keys.
pub(super) fn is_outside_table(name: &str) -> bool {
    AUTHORIZER_KEYS.contains(&name) || name == JAAS_FILE
}

/// Refuses a value that Kafka would enforce.
pub(super) fn check_value(name: &str, value: &str) -> Result<(), InvalidSetting> {
    let is_refused = match listener_key(name) {
        Some((_, base)) => LISTENER_KEYS.contains(&base) && differs_from_default(base, value),
        None => is_unenforced(name) && differs_from_default(name, value),
    };
    if is_refused { Err(InvalidSetting::Unsupported { name: name.into() }) } else { Ok(()) }
}

/// Refuses such values in the static configuration. Settings of unknown listeners are ignored, as in Kafka.
pub(super) fn check_fixed(fixed: &Overrides, listeners: &[String]) -> Result<(), InvalidSetting> {
    let exists = |listener: &str| listeners.iter().any(|name| name.eq_ignore_ascii_case(listener));
    let is_relevant = |name: &str| listener_key(name).is_none_or(|(listener, _)| exists(listener));
    fixed.iter().filter(|(name, _)| is_relevant(name)).try_for_each(|(name, value)| check_value(name, value))
}

fn is_unenforced(name: &str) -> bool {
    broker_key(name).is_some_and(keys::is_unenforced)
}

/// An empty value counts as unset.
fn differs_from_default(name: &str, value: &str) -> bool {
    let default = broker_key(name).and_then(|key| check(key, key.default?).ok());
    let value = broker_key(name).and_then(|key| check(key, value).ok()).filter(|_| !value.trim().is_empty());
    value.is_some() && value != default
}

fn broker_key(name: &str) -> Option<&'static Key> {
    keys::find(Scope::Broker, name)
}
