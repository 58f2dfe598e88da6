//! Static settings that are valid, but probably not what their author meant.

use crate::broker::BrokerConfig;
use crate::check::split_list;
use crate::key::Scope;
use crate::keys;
use crate::load::is_known;
use crate::unenforced::{AUTHORIZER_KEYS, listener_key};

/// The last words of keys that differ only in their unit.
const UNITS: &[&str] = &[
    "ms", "millis", "sec", "secs", "second", "seconds", "min", "mins", "minute", "minutes", "hour", "hours",
    "day", "days", "bytes", "kb", "mb", "gb", "size",
];
/// Shorter keys may differ in one character, longer ones in two.
const SHORT_KEY: usize = 12;

/// A key that the node ignores. Its value is never shown, because it may be a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyMistake {
    /// The key is that of a topic. A broker has this one for its default, if any.
    OfTopic(Option<&'static str>),
    Resembles(&'static str),
    /// It begins with `drave.`, as the keys of no plugin do.
    Unknown,
}

/// Other unknown keys are left to the log: plugins, images and earlier releases of Kafka have many.
pub fn mistaken_keys(config: &BrokerConfig) -> impl Iterator<Item = (&str, KeyMistake)> {
    config.layers.fixed.keys().filter_map(|name| Some((name.as_str(), key_mistake(name)?)))
}

/// The key, the directory as it is written, and what a part of its name looks like.
pub fn mistaken_paths(config: &BrokerConfig) -> Vec<(&'static str, String, &'static str)> {
    let fixed = &config.layers.fixed;
    let logs = if fixed.contains_key("log.dirs") { "log.dirs" } else { "log.dir" };
    let dirs = |key| fixed.get(key).into_iter().flat_map(|value| split_list(value));
    let paths = [logs, "metadata.log.dir"].into_iter().flat_map(|key| dirs(key).map(move |dir| (key, dir)));
    paths.filter_map(|(key, dir)| path_mistake(&dir).map(|why| (key, dir, why))).collect()
}

fn key_mistake(name: &str) -> Option<KeyMistake> {
    if let Some((_, base)) = listener_key(name) {
        let base = keys::without_mechanism(base);
        return if is_known(base) { None } else { misspelled(base).map(KeyMistake::Resembles) };
    }
    if is_known(name) || keys::is_prefixed(name) {
        return None;
    }
    if let Some(key) = keys::find(Scope::Topic, name) {
        return Some(KeyMistake::OfTopic(key.broker));
    }
    let similar = misspelled(name).or_else(|| in_another_unit(name)).or_else(|| without_prefix(name));
    // A line without a separator may contain a secret.
    let is_own = name.starts_with("drave.") && name.bytes().all(|c| c.is_ascii_lowercase() || c == b'.');
    similar.map(KeyMistake::Resembles).or(is_own.then_some(KeyMistake::Unknown))
}

fn broker_keys() -> impl Iterator<Item = &'static str> {
    keys::of(Scope::Broker).map(|key| key.name).chain(AUTHORIZER_KEYS.iter().copied())
}

fn misspelled(name: &str) -> Option<&'static str> {
    let name = name.to_lowercase().replace(['_', '-'], ".");
    let limit = if name.len() < SHORT_KEY { 1 } else { 2 };
    let near = broker_keys().filter(|key| key.len().abs_diff(name.len()) <= limit);
    let (distance, key) = near.map(|key| (strsim::osa_distance(&name, key), key)).min()?;
    (distance <= limit).then_some(key)
}

fn split_unit(name: &str) -> (&str, &str) {
    name.rsplit_once('.').filter(|(_, unit)| UNITS.contains(unit)).unwrap_or((name, ""))
}

/// As in `log.retention.days`, `retention.hours` or `log.retention`.
fn in_another_unit(name: &str) -> Option<&'static str> {
    let (stem, unit) = split_unit(name);
    let is_size = |unit: &str| ["bytes", "kb", "mb", "gb", "size"].contains(&unit);
    let is_alike = |key: &&str| {
        let (own_stem, own_unit) = split_unit(key);
        let has_stem = own_stem == stem || own_stem.strip_prefix("log.") == Some(stem);
        has_stem && !own_unit.is_empty() && is_size(own_unit) == is_size(unit)
    };
    broker_keys().filter(is_alike).min_by_key(|key| (split_unit(key).1 != unit, *key))
}

/// Short names, and those of the schema registry, are the keys of other programs too.
fn without_prefix(name: &str) -> Option<&'static str> {
    let is_same = |key: &&str| key.strip_prefix("drave.") == Some(name);
    broker_keys()
        .find(is_same)
        .filter(|_| name.matches('.').count() > 1 && !name.starts_with("schema.registry."))
}

fn path_mistake(dir: &str) -> Option<&'static str> {
    let is_variable = |rest: &str| rest.starts_with(|c: char| c.is_ascii_alphabetic() || "{(_".contains(c));
    let has_mark = dir.split_whitespace().skip(1).any(|word| word.starts_with(';') || word.starts_with("//"));
    if has_mark || dir.replace("/#", "/").contains('#') {
        Some("a comment")
    } else if dir.starts_with(['"', '\'']) || dir.ends_with(['"', '\'']) {
        Some("a quotation")
    } else if dir.starts_with('~') || dir.split('$').skip(1).any(is_variable) {
        Some("a variable")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::KeyMistake::*;
    use super::*;

    #[test]
    fn a_key_that_resembles_a_known_one_is_a_mistake() {
        for (name, expected) in [
            ("log.retention.hour", Resembles("log.retention.hours")),
            ("log.retention.days", Resembles("log.retention.hours")),
            ("retention.hours", Resembles("log.retention.hours")),
            ("log.segment.mb", Resembles("log.segment.bytes")),
            ("min.insync.replica", Resembles("min.insync.replicas")),
            ("min.in.sync.replicas", Resembles("min.insync.replicas")),
            ("NUM_PARTITIONS", Resembles("num.partitions")),
            ("super.user", Resembles("super.users")),
            ("listener.name.out.ssl.keystore.locaton", Resembles("ssl.keystore.location")),
            ("backup.encryption.key", Resembles("drave.backup.encryption.key")),
            ("retention.ms", OfTopic(Some("log.retention.ms"))),
            ("drave.nothing.like.it", Unknown),
        ] {
            assert_eq!(key_mistake(name), Some(expected), "{name}");
        }
    }

    #[test]
    fn the_keys_of_kafka_its_images_and_its_plugins_are_no_mistakes() {
        let others = "zookeeper.connect zookeeper.connection.timeout.ms zookeeper.session.timeout.ms port host.name \
            advertised.host.name advertised.port inter.broker.protocol.version log.message.format.version \
            log.message.downconversion.enable log.message.timestamp.difference.max.ms reserved.broker.max.id \
            broker.id.generation.enable control.plane.listener.name offsets.commit.required.acks \
            delegation.token.master.key quota.producer.default password.encoder.secret metrics.jmx.exclude \
            create.topics rest.host.name schema.registry.url ssl.keystore.filename ssl.key.credentials user group \
            confluent.support.metrics.enable confluent.license.topic.replication.factor \
            confluent.metrics.reporter.bootstrap.servers cruise.control.metrics.topic strimzi.authorization.client.id \
            client.quota.callback.static.produce opa.authorizer.url rsm.config.chunk.size config.providers.env.class \
            listener.name.client.oauthbearer.oauth.client.id listener.name.out.plain.sasl.jaas.config";
        for name in broker_keys().chain(others.split(' ')) {
            assert_eq!(key_mistake(name), None, "{name}");
        }
    }

    #[test]
    fn a_path_can_look_like_other_syntax() {
        for (dirs, expected) in [
            (
                &["/data # the fast disk", "/data\t; fast", "/data // fast", "data#fast"][..],
                Some("a comment"),
            ),
            (&["\"/data\"", "'/data", "/b'"], Some("a quotation")),
            (&["~/drave", "$HOME/drave", "/data/${POD}", "/data/$(hostname)"], Some("a variable")),
            (&["/data", "/My Data/#1", "/anna's/data", "/progra~1", "/mnt/c$/data"], None),
        ] {
            assert!(dirs.iter().all(|dir| path_mistake(dir) == expected), "{dirs:?}");
        }
    }
}
