//! Compares the accepted configurations with those of Apache Kafka.

use std::collections::BTreeMap;

use crate::{BrokerConfig, HostEnvironment, Layers, Overrides, Scope, check, keys};

fn settings(text: &str) -> Overrides {
    let pairs = text.split("; ").filter_map(|setting| setting.split_once('='));
    pairs.map(|(key, value)| (key.into(), value.into())).collect()
}

/// `ok`, or the reason why the settings are refused.
fn verdict(fixed: Overrides) -> String {
    let malformed =
        fixed.iter().find_map(|(name, value)| check(keys::find(Scope::Broker, name)?, value).err());
    let host_environment = HostEnvironment { host_name: "host".into(), working_dir: "/cwd".into() };
    let layers = Layers { fixed, ..Layers::default() };
    let outcome = malformed.map_or_else(|| BrokerConfig::new(layers, host_environment).map(|_| ()), Err);
    outcome.map_or_else(|why| why.to_string(), |()| "ok".into())
}

#[test]
fn accepted_configurations_match_the_list() {
    let mut bases: BTreeMap<&str, Overrides> = BTreeMap::new();
    let mut lines =
        include_str!("verdicts.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    while let Some(line) = lines.next() {
        let (mark, rest) = line.split_once(' ').unwrap();
        if mark == "base" {
            let (name, text) = rest.split_once(": ").unwrap();
            bases.insert(name, settings(text));
            continue;
        }
        let (base, text) = rest.trim_start().split_once(" + ").unwrap();
        let mut fixed = bases[base].clone();
        fixed.extend(settings(text));
        let (_kafka, ours) = mark.split_once('/').unwrap();
        let expected = if ours == "ok" { "ok" } else { lines.next().unwrap().trim() };
        assert_eq!(verdict(fixed), expected, "{line}");
    }
}
