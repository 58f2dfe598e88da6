//! Security settings without effect are refused.

use crate::{
    BrokerConfig, HostEnvironment, Key, Layers, Overrides, Scope, Validator, ValueType, check, keys, validate,
};

/// All security settings without effect. Other keys without effect are accepted.
const UNENFORCED: &[&str] = &[
    "alter.config.policy.class.name",
    "client.quota.callback.class",
    "create.topic.policy.class.name",
    "max.connection.creation.rate",
    "principal.builder.class",
];

/// A valid value other than the default.
fn other_value(key: &Key) -> String {
    let candidates = match (key.kind, key.rule) {
        (_, Validator::OneOf(words) | Validator::AnyCase(words)) => {
            words.iter().map(|word| (*word).to_owned()).collect()
        }
        (ValueType::Bool, _) => vec!["true".into(), "false".into()],
        (ValueType::Double, _) => vec!["0.25".into()],
        (ValueType::Int | ValueType::Short | ValueType::Long, Validator::Between(least, most)) => {
            vec![least.to_string(), most.to_string()]
        }
        (ValueType::Int | ValueType::Short | ValueType::Long, _) => vec!["10000000".into(), "10000".into()],
        _ => vec!["some".into()],
    };
    let fits = |value: &String| key.default != Some(value) && check(key, value).is_ok();
    candidates.into_iter().find(fits).unwrap_or_else(|| panic!("{} needs another value", key.name))
}

fn start(settings: &[(&str, &str)]) -> Result<BrokerConfig, String> {
    let fixed: Overrides = settings.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
    let layers = Layers { fixed, ..Layers::default() };
    BrokerConfig::new(layers, HostEnvironment::default()).map_err(|why| why.to_string())
}

fn refusal(name: &str) -> String {
    format!("{name} is not supported yet and would not be enforced: remove it to run without this protection")
}

#[test]
fn security_settings_without_effect_are_refused() {
    for key in keys::of(Scope::Broker).filter(|key| !key.has_effect()) {
        let value = other_value(key);
        let is_refused = |outcome: Result<(), String>| outcome == Err(refusal(key.name));
        let expected = UNENFORCED.contains(&key.name);
        assert_eq!(is_refused(start(&[(key.name, &value)]).map(|_| ())), expected, "{}", key.name);
        let changed = validate(Scope::Broker, key.name, &value).map_err(|why| why.to_string());
        assert_eq!(is_refused(changed), expected, "{} at run time", key.name);
        if let Some(default) = key.default {
            assert!(start(&[(key.name, default)]).is_ok(), "{} has its default", key.name);
        }
    }
}

#[test]
fn security_settings_of_plugins_and_listeners_are_refused() {
    let refused = [
        ("listener.name.plaintext.max.connections", "10"),
        ("listener.name.plaintext.max.connection.creation.rate", "10"),
        ("listener.name.plaintext.principal.builder.class", "com.example.Builder"),
    ];
    for (name, value) in refused {
        assert_eq!(start(&[(name, value)]).err(), Some(refusal(name)));
        assert_eq!(validate(Scope::Broker, name, value).map_err(|why| why.to_string()), Err(refusal(name)));
        assert!(start(&[(name, "")]).is_ok(), "{name} is empty");
    }
    let harmless = [
        ("listener.name.plaintext.max.connections", "2147483647"),
        ("listener.name.plaintext.num.network.threads", "2"),
        ("listener.name.plaintext.ssl.client.auth", "required"),
        ("listener.name.other.max.connections", "10"),
        ("max.connections", "10"),
        ("ssl.client.auth", "required"),
        ("sasl.enabled.mechanisms", "PLAIN"),
    ];
    for (name, value) in harmless {
        assert_eq!(start(&[(name, value)]).map(|_| ()), Ok(()), "{name}");
    }
}

/// Earlier releases stored such settings.
#[test]
fn stored_security_settings_do_not_invalidate_others() {
    let set = |pairs: &[(&str, &str)]| -> Overrides {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    };
    let stored = set(&[
        ("max.connection.creation.rate", "10"),
        ("log.roll.ms", "0"),
        ("group.consumer.assignment.interval.ms", "900000"),
        ("log.cleaner.threads", "0"),
        ("log.retention.ms", "5000"),
    ]);
    let config = BrokerConfig::default().with_dynamic(&stored, &Overrides::new()).unwrap();
    let topic = crate::TopicConfig::resolve(&config, &Overrides::new());
    assert_eq!((topic.retention_ms, topic.segment_ms), (5000, 604_800_000));
}
