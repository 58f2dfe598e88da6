//! Validation of dynamic settings.

use super::check::{InvalidSetting, Value, check, split_list};
use super::describe::effective;
use super::key::{Scope, UpdateMode, ValueType};
use super::layers::Overrides;
use super::{BrokerConfig, keys, unenforced};
use crate::{GroupSetting, TopicSetting, whole_match};
use std::collections::HashSet;

macro_rules! bounds {
    ($kind:literal, $what:literal) => {
        (
            concat!($kind, ".", $what),
            concat!("group.", $kind, ".min.", $what),
            concat!("group.", $kind, ".max.", $what),
        )
    };
}

/// Group keys, each with the broker keys for its minimum and maximum. An empty name means no limit.
pub(super) const GROUP_BOUNDS: &[(&str, &str, &str)] = &[
    bounds!("consumer", "assignment.interval.ms"),
    bounds!("consumer", "heartbeat.interval.ms"),
    bounds!("consumer", "session.timeout.ms"),
    bounds!("share", "assignment.interval.ms"),
    bounds!("share", "delivery.count.limit"),
    bounds!("share", "heartbeat.interval.ms"),
    bounds!("share", "partition.max.record.locks"),
    bounds!("share", "record.lock.duration.ms"),
    bounds!("share", "session.timeout.ms"),
    bounds!("streams", "assignment.interval.ms"),
    bounds!("streams", "heartbeat.interval.ms"),
    bounds!("streams", "session.timeout.ms"),
    (GroupSetting::STREAMS_NUM_STANDBY_REPLICAS.name, "", "group.streams.max.standby.replicas"),
    (GroupSetting::STREAMS_NUM_WARMUP_REPLICAS.name, "", "group.streams.max.warmup.replicas"),
    (GroupSetting::STREAMS_TASK_OFFSET_INTERVAL_MS.name, "group.streams.min.task.offset.interval.ms", ""),
];

/// The properties of clients that a metrics subscription can match.
const CLIENT_PROPERTIES: &[&str] = &[
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

/// An operation of IncrementalAlterConfigs on a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListChange {
    Append,
    Subtract,
}

/// Broker keys that can be set for a listener of all brokers.
const CLUSTER_WIDE_LISTENER_KEYS: &[&str] =
    &["max.connection.creation.rate", "max.connections", "num.network.threads"];

/// Checks a single value. Unknown broker keys are accepted, as in Kafka: they may belong to a plugin.
pub fn validate(scope: Scope, name: &str, value: &str) -> Result<(), InvalidSetting> {
    match keys::find(scope, name) {
        Some(key) if scope == Scope::Broker => {
            check(key, value)?;
            unenforced::check_value(name, value)
        }
        Some(key) => check(key, value).map(|_| ()),
        None if scope == Scope::Broker => {
            let base = unenforced::listener_key(name).and_then(|(_, base)| keys::find(scope, base));
            base.map_or(Ok(()), |key| check(key, value).map(|_| ()))?;
            unenforced::check_value(name, value)
        }
        None => Err(InvalidSetting::Unknown { scope, name: name.into() }),
    }
}

/// Checks whether `name` can change at run time, for one broker or as the default of all.
pub fn validate_dynamic(name: &str, per_broker: bool) -> Result<(), InvalidSetting> {
    if unenforced::is_outside_table(name) {
        return Err(InvalidSetting::ReadOnly { name: name.into() });
    }
    if let Some((_, base)) = unenforced::listener_key(name) {
        return if per_broker || CLUSTER_WIDE_LISTENER_KEYS.contains(&base) {
            Ok(())
        } else {
            Err(InvalidSetting::PerBroker { name: name.into() })
        };
    }
    match keys::find(Scope::Broker, name).map(|key| key.mode) {
        Some(UpdateMode::ReadOnly) => Err(InvalidSetting::ReadOnly { name: name.into() }),
        Some(UpdateMode::PerBroker) if is_key_material(name) => {
            Err(InvalidSetting::PerListener { name: name.into() })
        }
        Some(UpdateMode::PerBroker) if !per_broker => Err(InvalidSetting::PerBroker { name: name.into() }),
        _ => Ok(()),
    }
}

/// Keys and certificates. Kafka reloads them for one listener at a time.
fn is_key_material(name: &str) -> bool {
    name == "ssl.key.password" || name.starts_with("ssl.keystore.") || name.starts_with("ssl.truststore.")
}

/// Checks all values of a topic, group or metrics subscription together, with the defaults of `broker`.
pub fn validate_all(
    scope: Scope,
    overrides: &Overrides,
    broker: &BrokerConfig,
) -> Result<(), InvalidSetting> {
    overrides.iter().try_for_each(|(name, value)| validate(scope, name, value))?;
    match scope {
        Scope::Topic => ordered(
            Scope::Topic,
            TopicSetting::MIN_COMPACTION_LAG_MS.name,
            TopicSetting::MAX_COMPACTION_LAG_MS.name,
            overrides,
            broker,
        ),
        Scope::Group => validate_group(overrides, broker),
        Scope::ClientMetrics => validate_match(overrides),
        Scope::Broker => Ok(()),
    }
}

fn validate_group(overrides: &Overrides, broker: &BrokerConfig) -> Result<(), InvalidSetting> {
    for (name, least, most) in GROUP_BOUNDS {
        if overrides.contains_key(*name) {
            within(name, least, most, overrides, broker)?;
        }
    }
    for (heartbeat, session) in [
        (GroupSetting::CONSUMER_HEARTBEAT_INTERVAL_MS.name, GroupSetting::CONSUMER_SESSION_TIMEOUT_MS.name),
        (GroupSetting::SHARE_HEARTBEAT_INTERVAL_MS.name, GroupSetting::SHARE_SESSION_TIMEOUT_MS.name),
        (GroupSetting::STREAMS_HEARTBEAT_INTERVAL_MS.name, GroupSetting::STREAMS_SESSION_TIMEOUT_MS.name),
    ] {
        let value = |name| effective(&broker.layers, keys::find(Scope::Group, name)?, overrides);
        if let (Some(Value::Number(interval)), Some(Value::Number(timeout))) =
            (value(heartbeat), value(session))
            && interval >= timeout
        {
            let why = format!("{heartbeat} is {interval}, not less than {session}, which is {timeout}");
            return Err(InvalidSetting::Conflict { name: heartbeat, why });
        }
    }
    Ok(())
}

/// Checks that the value of the group key `name` is between those of two broker keys, if these exist.
fn within(
    name: &'static str,
    least: &'static str,
    most: &'static str,
    overrides: &Overrides,
    broker: &BrokerConfig,
) -> Result<(), InvalidSetting> {
    let value = keys::find(Scope::Group, name).and_then(|key| effective(&broker.layers, key, overrides));
    let Some(Value::Number(number)) = value else { return Ok(()) };
    for (bound, is_least) in [(least, true), (most, false)] {
        match broker.layers.own_value(bound) {
            Some(Value::Number(limit)) if is_least && number < limit => {
                return Err(outside(name, number, "less", bound, limit));
            }
            Some(Value::Number(limit)) if !is_least && number > limit => {
                return Err(outside(name, number, "more", bound, limit));
            }
            _ => {}
        }
    }
    Ok(())
}

fn outside(name: &'static str, number: i64, how: &str, bound: &str, limit: i64) -> InvalidSetting {
    InvalidSetting::Conflict {
        name,
        why: format!("{name} is {number}, {how} than {bound}, which is {limit}"),
    }
}

/// Checks the patterns by which a metrics subscription selects clients.
fn validate_match(overrides: &Overrides) -> Result<(), InvalidSetting> {
    let patterns = split_list(overrides.get("match").map_or("", String::as_str));
    let is_known = |pattern: &&String| {
        pattern.split_once('=').is_some_and(|(name, _)| CLIENT_PROPERTIES.contains(&name.trim()))
    };
    let invalid = |pattern: &String, expected| {
        Err(InvalidSetting::Value { name: "match".into(), value: pattern.clone(), expected })
    };
    if let Some(pattern) = patterns.iter().find(|pattern| !is_known(pattern)) {
        let expected = format!("name=pattern, where name is one of {}", CLIENT_PROPERTIES.join(", "));
        return invalid(pattern, expected);
    }
    let is_malformed = |pattern: &&String| {
        pattern.split_once('=').is_some_and(|(_, expression)| whole_match(expression.trim()).is_err())
    };
    match patterns.iter().find(is_malformed) {
        Some(pattern) => invalid(pattern, "a regular expression after the equals sign".into()),
        None => Ok(()),
    }
}

/// Checks that the value of `less` does not exceed that of `more`.
fn ordered(
    scope: Scope,
    less: &'static str,
    more: &'static str,
    overrides: &Overrides,
    broker: &BrokerConfig,
) -> Result<(), InvalidSetting> {
    let value = |name| effective(&broker.layers, keys::find(scope, name)?, overrides);
    match (value(less), value(more)) {
        (Some(Value::Number(low)), Some(Value::Number(high))) if low > high => {
            Err(InvalidSetting::Conflict {
                name: less,
                why: format!("{less} is {low}, more than {more}, which is {high}"),
            })
        }
        _ => Ok(()),
    }
}

/// Appends `items` to the list `current` of `name`, or subtracts them. Without a current value, starts from the
/// default.
pub fn change_list(
    scope: Scope,
    name: &str,
    current: Option<&str>,
    change: ListChange,
    items: &str,
) -> Result<String, InvalidSetting> {
    let key = keys::find(scope, name).ok_or_else(|| InvalidSetting::Unknown { scope, name: name.into() })?;
    if key.kind != ValueType::List {
        return Err(InvalidSetting::NotAList { name: name.into() });
    }
    let mut list = split_list(current.or(key.default).unwrap_or(""));
    let items = split_list(items);
    match change {
        ListChange::Append => {
            let present: HashSet<String> = list.iter().cloned().collect();
            list.extend(items.into_iter().filter(|item| !present.contains(item)));
        }
        ListChange::Subtract => {
            let removed: HashSet<String> = items.into_iter().collect();
            list.retain(|item| !removed.contains(item));
        }
    }
    Ok(list.join(","))
}
