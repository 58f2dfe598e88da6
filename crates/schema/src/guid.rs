//! The GUID of a schema, which clients may send in a record header instead of the id. It is an MD5 hash, and must equal
//! the one that Confluent's registry computes, so that such records stay readable after a migration.

use crate::{SchemaReference, SchemaSource};
use md5::{Digest, Md5};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// Precedes the metadata and the rule set, and stands for `true`.
const PRESENT: [u8; 1] = [1];
pub(crate) const RULE_LISTS: [&str; 3] = ["migrationRules", "domainRules", "encodingRules"];
const RULE_FIELDS: [&str; 11] =
    ["name", "doc", "kind", "mode", "type", "tags", "params", "expr", "onSuccess", "onFailure", "disabled"];

impl SchemaSource {
    pub(crate) fn guid(&self) -> Uuid {
        let mut hash = Md5::new_with_prefix(&self.text);
        for SchemaReference { name, subject, version } in &self.references {
            hash = hash.chain_update(name).chain_update(subject).chain_update(version.to_be_bytes());
        }
        if let Some(metadata) = &self.metadata {
            hash.update(PRESENT);
            ["tags", "properties", "sensitive"].iter().for_each(|name| add_value(&metadata[name], &mut hash));
        }
        if let Some(rule_set) = &self.rule_set {
            hash.update(PRESENT);
            let rules = RULE_LISTS.iter().filter_map(|name| rule_set[name].as_array()).flatten();
            rules.for_each(|rule| add_rule(rule, &mut hash));
            add_value(&rule_set["enableAt"], &mut hash);
        }
        Uuid::from_bytes(hash.finalize().into())
    }
}

fn add_rule(rule: &Value, hash: &mut Md5) {
    for name in RULE_FIELDS {
        match (name, &rule[name]) {
            ("kind", Value::Null) => hash.update("TRANSFORM"),
            ("mode", Value::Null) => hash.update("WRITEREAD"),
            ("disabled", Value::Bool(true)) => hash.update(PRESENT),
            ("disabled", _) => {}
            (_, value) => add_value(value, hash),
        }
    }
}

/// Arrays are sets of strings.
fn add_value(value: &Value, hash: &mut Md5) {
    match value {
        Value::Null => {}
        Value::String(text) => hash.update(text),
        Value::Array(items) => {
            BTreeSet::from_iter(items.iter().filter_map(Value::as_str))
                .into_iter()
                .for_each(|item| hash.update(item));
        }
        Value::Object(members) => {
            for (name, member) in BTreeMap::from_iter(members) {
                hash.update(name);
                add_value(member, hash);
            }
        }
        scalar => hash.update(scalar.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_hash_covers_sorted_metadata_and_rules_with_their_defaults() {
        let source = SchemaSource {
            text: "{}".into(),
            metadata: Some(json!({"sensitive": ["z", "y"], "properties": {"k": "v"}}).into()),
            rule_set: Some(json!({"domainRules": [{"expr": "e", "name": "n", "disabled": false}]}).into()),
            ..SchemaSource::default()
        };
        assert_eq!(source.guid(), Uuid::from_bytes(Md5::digest("{}\x01kvyz\x01nTRANSFORMWRITEREADe").into()));
    }
}
