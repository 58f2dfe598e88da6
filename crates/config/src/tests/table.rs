//! Compares the table of keys with the definitions of Apache Kafka.

use std::collections::BTreeMap;

use proptest::prelude::*;

use crate::{BrokerConfig, HostEnvironment, TopicConfig};
use crate::{Key, Layers, Overrides, Scope, UpdateMode, Validator, ValueType, check, keys};

const SCOPES: [(&str, Scope); 4] = [
    ("broker", Scope::Broker),
    ("topic", Scope::Topic),
    ("group", Scope::Group),
    ("client-metrics", Scope::ClientMetrics),
];

/// Broker keys whose defaults differ on purpose, with the defaults here.
const OWN_DEFAULTS: &[(&str, &str)] = &[
    // A single node needs no configuration.
    ("node.id", "1"),
    ("process.roles", "broker,controller"),
    ("controller.listener.names", ""),
    // By default, there is no open port on the network and no data in /tmp.
    ("listeners", "PLAINTEXT://localhost:9092"),
    ("log.dir", "drave-data"),
    // The kernel adapts the buffers to the connection, and limits the backlog.
    ("socket.send.buffer.bytes", "-1"),
    ("socket.receive.buffer.bytes", "-1"),
    ("socket.listen.backlog.size", "1024"),
    // A silent broker is fenced within seconds. The end of a process is detected by its connections.
    ("broker.heartbeat.interval.ms", "100"),
    ("broker.session.timeout.ms", "350"),
    // A follower that reaches the controller but not the leader must not delay writes much longer.
    ("replica.lag.time.max.ms", "1500"),
    // Nothing is lost or skipped by default. The minimum ISR depends on the replicas.
    ("default.replication.factor", "3"),
    ("min.insync.replicas", "null"),
    ("log.cleaner.delete.retention.ms", "604800000"),
    ("delete.retention.ms", "604800000"),
    ("share.auto.offset.reset", "earliest"),
    ("share.isolation.level", "read_committed"),
    // Names of Java classes.
    ("metric.reporters", ""),
    ("group.share.persister.class.name", "null"),
    ("remote.log.metadata.manager.class.name", "null"),
    ("sasl.oauthbearer.jwt.retriever.class", "null"),
    ("sasl.oauthbearer.jwt.validator.class", "null"),
];

/// Broker keys that can change at run time in Kafka, but not here. A change is refused, not ignored.
const READ_ONLY_HERE: &[&str] = &[
    "config.providers",
    "listener.security.protocol.map",
    "listeners",
    "max.connections",
    "max.connections.per.ip",
    "max.connections.per.ip.overrides",
    "num.replica.fetchers",
    "num.recovery.threads.per.data.dir",
];

/// Broker keys whose limits Kafka checks in code. Its list has other limits or none.
const LIMITED_IN_CODE: &[&str] = &[
    "group.consumer.assignors",
    "log.cleaner.dedupe.buffer.size",
    "log.cleaner.threads",
    "log.roll.jitter.ms",
    "log.roll.ms",
    "offsets.topic.compression.codec",
    "share.coordinator.state.topic.compression.codec",
];

/// Parts of the keys of Kafka 4.4, which the list does not have.
const LATER_KEYS: &[&str] = &[
    "errors.deadletterqueue.",
    "remote.copy.lag.",
    "sasl.oauthbearer.allow.unverified.",
    "share.dlq.manager.class.name",
    "streams.acceptable.recovery.lag",
    "streams.assignor.name",
    "streams.assignors",
    "streams.rack.aware.assignment.tags",
    "streams.topology.description.plugin.class",
    "task.offset.interval.ms",
    "warmup.replicas",
];

/// Broker keys that are per-broker in Kafka's list, but that Kafka also accepts as the default of all brokers.
const ALSO_CLUSTER_WIDE: &[&str] = &[
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

fn type_name(kind: ValueType) -> &'static str {
    match kind {
        ValueType::Bool => "BOOLEAN",
        ValueType::Text => "STRING",
        ValueType::Int => "INT",
        ValueType::Short => "SHORT",
        ValueType::Long => "LONG",
        ValueType::Double => "DOUBLE",
        ValueType::List => "LIST",
        ValueType::Class => "CLASS",
        ValueType::Password => "PASSWORD",
    }
}

fn mode_name(mode: UpdateMode) -> &'static str {
    match mode {
        UpdateMode::ReadOnly => "read-only",
        UpdateMode::PerBroker => "per-broker",
        UpdateMode::ClusterWide => "cluster-wide",
    }
}

/// The constraint in Kafka's notation. `None` if Kafka only refuses empty values.
fn rule_name(key: &Key) -> Option<String> {
    match key.rule {
        Validator::Any => None,
        Validator::AtLeast(least) => Some(format!("[{least},...]")),
        Validator::Between(least, most) => Some(format!("[{least},...,{most}]")),
        Validator::Ratio(most) => Some(format!("[0,...,{most}]")),
        Validator::GzipLevel => Some("[1,...,9] or -1".into()),
        Validator::OneOf(words) => Some(format!("[{}]", words.join(", "))),
        Validator::AnyCase(words) => Some(format!("(case insensitive) [{}]", words.join(", "))),
        Validator::ThrottledReplicas => Some("[partitionId]:[brokerId],[partitionId]:[brokerId],...".into()),
        Validator::OffsetReset => Some("[latest, earliest, by_duration:PnDTnHnMn.nS]".into()),
        Validator::TopicPriorities | Validator::ShareFilter => unreachable!("Kafka has no such key"),
    }
}

/// The key as a row of Kafka's list. Columns that differ on purpose are copied from `kafka`.
fn row(scope: &str, key: &Key, kafka: &[&str]) -> String {
    let is_own = OWN_DEFAULTS.iter().any(|(name, _)| *name == key.name);
    let default = if is_own { kafka[3] } else { key.default.unwrap_or("null") };
    let is_unconstrained =
        ["", "null", "non-empty list", "non-empty string", "non-null string"].contains(&kafka[4]);
    // Kafka checks client metrics too, but not where the others are defined.
    let rule = rule_name(key).filter(|_| scope != "client-metrics");
    let rule = if LIMITED_IN_CODE.contains(&key.name) {
        kafka[4].to_owned()
    } else {
        rule.unwrap_or_else(|| if is_unconstrained { kafka[4] } else { "" }.to_owned())
    };
    let has_own_mode = scope == "broker"
        && [READ_ONLY_HERE, ALSO_CLUSTER_WIDE].iter().any(|names| names.contains(&key.name));
    let mode = if has_own_mode { kafka[5] } else { mode_name(key.mode) };
    let internal = if key.internal { "internal" } else { "" };
    [scope, key.name, type_name(key.kind), default, &rule, mode, internal].join("\t")
}

#[test]
fn differences_from_kafka_are_intended() {
    for (name, default) in OWN_DEFAULTS {
        let key = SCOPES.iter().find_map(|(_, scope)| keys::find(*scope, name)).unwrap();
        assert_eq!(key.default.unwrap_or("null"), *default, "{name}");
    }
    for name in READ_ONLY_HERE {
        assert_eq!(keys::find(Scope::Broker, name).unwrap().mode, UpdateMode::ReadOnly, "{name}");
    }
    for name in ALSO_CLUSTER_WIDE {
        assert_eq!(keys::find(Scope::Broker, name).unwrap().mode, UpdateMode::ClusterWide, "{name}");
    }
}

#[test]
fn keys_match_those_of_kafka() {
    let data = include_str!("../../../../tests/data/kafka-configs.tsv");
    let lines = data.lines().filter(|line| !line.starts_with('#'));
    let kafka: BTreeMap<_, Vec<_>> =
        lines.map(|line| line.split('\t').collect::<Vec<_>>()).map(|row| ((row[0], row[1]), row)).collect();
    let ours: Vec<_> =
        SCOPES.iter().flat_map(|(n, scope)| keys::of(*scope).map(move |key| (*n, key))).collect();
    let is_other = |key: &Key| {
        ["drave.", "confluent."].iter().any(|start| key.name.starts_with(start))
            || LATER_KEYS.iter().any(|part| key.name.contains(part))
    };
    let ours = ours.into_iter().filter(|(_, key)| !is_other(key));
    let ours: BTreeMap<_, _> = ours.map(|(scope, key)| ((scope, key.name), key)).collect();
    for (id, theirs) in &kafka {
        let key = ours.get(id).unwrap_or_else(|| panic!("missing: {id:?}"));
        assert_eq!(row(id.0, key, theirs), theirs.join("\t"));
    }
    assert_eq!(ours.keys().collect::<Vec<_>>(), kafka.keys().collect::<Vec<_>>());
}

#[test]
fn keys_are_unique_and_defaults_valid() {
    for (_, scope) in SCOPES {
        for key in keys::of(scope) {
            assert!(std::ptr::eq(keys::find(scope, key.name).unwrap(), key), "twice: {}", key.name);
            let fits = key.default.is_none_or(|default| check(key, default).is_ok());
            assert!(fits, "{}: {:?}", key.name, key.default);
        }
    }
}

#[test]
fn referenced_broker_keys_have_the_same_type() {
    for (_, scope) in SCOPES {
        for key in keys::of(scope) {
            for name in key.broker.iter().chain(key.family) {
                let other = keys::find(Scope::Broker, name).unwrap();
                let number = |kind| matches!(kind, ValueType::Int | ValueType::Long);
                assert!(
                    other.kind == key.kind || number(other.kind) && number(key.kind),
                    "{}: {name}",
                    key.name
                );
            }
            assert!(key.family.is_empty() || key.family.contains(&key.name), "{}", key.name);
        }
    }
}

/// Panics if the table lacks a key of the typed configuration, or has it with another type.
#[test]
fn all_typed_keys_can_be_read() {
    let config = BrokerConfig::new(Layers::default(), HostEnvironment::default()).unwrap();
    assert_eq!(config, BrokerConfig::default());
    let topic = TopicConfig::resolve(&config, &Overrides::new());
    assert_eq!(
        (topic.retention_ms, topic.segment_ms, topic.segment_jitter_ms),
        (604_800_000, 604_800_000, 0)
    );
}

/// Prefixes that reach deep into the parsers.
const PREFIXES: &[&str] = &["", "-1", "1:", "1.5", "by_duration:", "by_duration:p1", "by_duration:p1dt1h"];

proptest! {
    /// Values come from clients: any text is accepted or refused without a panic.
    #[test]
    fn any_text_is_accepted_or_refused(begin in prop::sample::select(PREFIXES), end in any::<String>()) {
        for (_, scope) in SCOPES {
            keys::of(scope).for_each(|key| drop(check(key, &format!("{begin}{end}"))));
        }
    }
}
