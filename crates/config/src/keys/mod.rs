//! The table of keys, with one row for every key of Kafka 4.4. `settings` has the rows of those that are read as they
//! are.
//!
//! Names, types, defaults and limits are those of Kafka, for compatibility with its tools and files. The comparison
//! test lists the defaults that differ on purpose, such as those of `log.dir` and `listeners`.

mod client_metrics;
mod log;
mod node;
mod noted;
mod security;
mod unenforced;

use std::collections::HashMap;
use std::sync::OnceLock;

use super::key::{Key, Scope, SettingUnit};
use super::security::Mechanism;
use super::settings::{BROKER_KEYS, GROUP_KEYS, MirrorRule, TOPIC_KEYS};

/// Prefixes of further settings of Kafka.
const NOTED_PREFIXES: &[&str] = &["listener.name.", "rlmm.config.", "rsm.config.", "config.providers."];

/// All keys of `scope`. Those with an effect come first.
pub fn of(scope: Scope) -> impl Iterator<Item = &'static Key> {
    let parts: &[&[&[Key]]] = match scope {
        Scope::Broker => {
            &[&[node::KEYS], BROKER_KEYS, &[security::KEYS, log::KEYS, unenforced::KEYS, noted::KEYS]]
        }
        Scope::Topic => &[TOPIC_KEYS],
        Scope::Group => &[GROUP_KEYS],
        Scope::ClientMetrics => &[&[client_metrics::KEYS]],
    };
    parts.iter().copied().flatten().copied().flatten()
}

/// Finds the key `name` in `scope`.
pub fn find(scope: Scope, name: &str) -> Option<&'static Key> {
    static INDEX: OnceLock<HashMap<(Scope, &'static str), &'static Key>> = OnceLock::new();
    let index = INDEX.get_or_init(|| {
        let scopes = [Scope::Broker, Scope::Topic, Scope::Group, Scope::ClientMetrics];
        scopes.into_iter().flat_map(|scope| of(scope).map(move |key| ((scope, key.name), key))).collect()
    });
    index.get(&(scope, name)).copied()
}

/// The key `name` if it is known. Otherwise the keys that begin with most of its words, if any begin with its first.
pub(crate) fn relatives(scopes: &[Scope], name: &str) -> Vec<&'static Key> {
    if let Some(key) = scopes.iter().find_map(|scope| find(*scope, name)) {
        return vec![key];
    }
    let beginning_with = |(end, _)| {
        let all = scopes.iter().flat_map(|scope| of(*scope));
        Vec::from_iter(all.filter(|key| key.name.starts_with(&name[..=end])))
    };
    name.rmatch_indices('.').map(beginning_with).find(|keys| !keys.is_empty()).unwrap_or_default()
}

/// The first level of `drave.version` with a setting of topics or groups. An unknown one has that of its oldest
/// relative.
pub fn level(name: &str) -> i16 {
    lowest_level(&relatives(&[Scope::Topic, Scope::Group], name))
}

fn lowest_level(keys: &[&Key]) -> i16 {
    keys.iter().map(|key| key.since).min().unwrap_or(1)
}

/// The rule of a topic setting. An unknown one has none, unless all its relatives are local.
pub fn mirror_rule(name: &str) -> Option<MirrorRule> {
    let keys = relatives(&[Scope::Topic], name);
    let are_local = keys.iter().all(|key| key.mirror == Some(MirrorRule::Local));
    keys.first().filter(|key| key.name == name || are_local)?.mirror
}

/// The topic keys with [`MirrorRule::Essential`].
pub const ESSENTIAL: &[&str] = {
    const FOUND: ([&str; 16], usize) = {
        let (mut names, mut count, mut part) = ([""; 16], 0, 0);
        while part < TOPIC_KEYS.len() {
            let mut rest = TOPIC_KEYS[part];
            while let [key, others @ ..] = rest {
                if matches!(key.mirror, Some(MirrorRule::Essential)) {
                    names[count] = key.name;
                    count += 1;
                }
                rest = others;
            }
            part += 1;
        }
        (names, count)
    };
    FOUND.0.split_at(FOUND.1).0
};

/// The key of a broker setting, which may have the prefix of a listener.
pub fn broker_key(name: &str) -> Option<&'static Key> {
    find(
        Scope::Broker,
        crate::unenforced::listener_key(name).map_or(name, |(_, base)| without_mechanism(base)),
    )
}

/// The unit that the table declares, or else the one at the end of the name. The name may be unknown, or have a prefix.
pub fn unit(name: &str) -> Option<SettingUnit> {
    let named = [SettingUnit::Milliseconds, SettingUnit::Bytes, SettingUnit::BytesPerSecond];
    let is_named =
        |unit: &SettingUnit| name.strip_suffix(unit.name()).is_some_and(|rest| rest.ends_with('.'));
    find(Scope::Broker, name).and_then(|key| key.unit).or_else(|| named.into_iter().find(is_named))
}

/// The key without a SASL mechanism in front, as in `scram-sha-256.sasl.jaas.config`.
pub fn without_mechanism(name: &str) -> &str {
    let rest = name.split_once('.').filter(|(first, _)| {
        Mechanism::ALL.iter().any(|mechanism| mechanism.name().eq_ignore_ascii_case(first))
    });
    rest.map_or(name, |(_, rest)| rest)
}

/// Whether `name` is a setting of Kafka that is accepted and ignored.
pub fn has_no_effect(scope: Scope, name: &str) -> bool {
    match scope {
        Scope::Broker => super::load::has_no_effect(name),
        _ => find(scope, name).is_some_and(|key| !key.has_effect()),
    }
}

/// Whether `key` is a security setting without effect.
pub(crate) fn is_unenforced(key: &Key) -> bool {
    unenforced::KEYS.iter().any(|other| other.name == key.name)
}

/// Whether `name` begins with one of [`NOTED_PREFIXES`].
pub(crate) fn is_prefixed(name: &str) -> bool {
    NOTED_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::flag;

    #[test]
    fn a_name_has_the_level_of_its_oldest_relative() {
        let old = flag("a.old");
        let new = flag("a.new").since(11);
        assert_eq!(lowest_level(&[&new]), 11);
        assert_eq!(lowest_level(&[&new, &old]), 1);
        assert_eq!(lowest_level(&[]), 1);
    }
}
