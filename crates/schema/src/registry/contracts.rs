//! Metadata and rule sets. Java clients cannot read a schema if these have the wrong shape.

use super::RegistryCode::InvalidSchema;
use super::RegistryResult;
use crate::guid::RULE_LISTS;
use serde_json::{Map, Value};
use std::collections::BTreeSet;

const RULE_TEXTS: [&str; 6] = ["name", "doc", "type", "expr", "onSuccess", "onFailure"];
const RULE_CHOICES: [(&str, &[&str]); 2] = [
    ("kind", &["TRANSFORM", "CONDITION"]),
    ("mode", &["UPGRADE", "DOWNGRADE", "UPDOWN", "WRITE", "READ", "WRITEREAD"]),
];

pub(super) fn check_metadata(metadata: &Value) -> RegistryResult<()> {
    require(metadata.is_object(), "metadata", "an object")?;
    require(is_map_of(&metadata["properties"], is_text), "metadata.properties", "an object of strings")?;
    require(is_map_of(&metadata["tags"], is_texts), "metadata.tags", "an object of arrays of strings")?;
    require(is_texts(&metadata["sensitive"]), "metadata.sensitive", "an array of strings")
}

pub(super) fn check_rule_set(rule_set: &Value) -> RegistryResult<()> {
    require(rule_set.is_object(), "ruleSet", "an object")?;
    for list in RULE_LISTS {
        require(is_list_of(&rule_set[list], Value::is_object), list, "an array of objects")?;
        rule_set[list].as_array().into_iter().flatten().try_for_each(check_rule)?;
    }
    Ok(())
}

fn check_rule(rule: &Value) -> RegistryResult<()> {
    for name in RULE_TEXTS {
        require(is_text(&rule[name]), &format!("{name} of a rule"), "a string")?;
    }
    for (name, choices) in RULE_CHOICES {
        let is_valid = rule[name].is_null() || choices.iter().any(|choice| rule[name] == *choice);
        require(is_valid, &format!("{name} of a rule"), &format!("one of {}", choices.join(", ")))?;
    }
    require(is_texts(&rule["tags"]), "tags of a rule", "an array of strings")?;
    require(is_map_of(&rule["params"], is_text), "params of a rule", "an object of strings")?;
    require(rule["disabled"].is_null() || rule["disabled"].is_boolean(), "disabled of a rule", "a boolean")
}

fn require(is_valid: bool, part: &str, expected: &str) -> RegistryResult<()> {
    if is_valid { Ok(()) } else { Err(InvalidSchema.because(format!("Invalid {part}: expected {expected}"))) }
}

/// Java reads numbers and booleans as strings.
fn is_text(value: &Value) -> bool {
    !value.is_object() && !value.is_array()
}

fn is_texts(value: &Value) -> bool {
    is_list_of(value, |item| is_text(item) && !item.is_null())
}

fn is_list_of(value: &Value, is_item: fn(&Value) -> bool) -> bool {
    value.as_array().map_or(value.is_null(), |items| items.iter().all(is_item))
}

fn is_map_of(value: &Value, is_member: fn(&Value) -> bool) -> bool {
    value.as_object().map_or(value.is_null(), |members| members.values().all(is_member))
}

/// Merges metadata or rule sets. Later layers take precedence, and empty parts are dropped.
pub(super) fn merged(layers: [&Value; 3]) -> Option<Box<Value>> {
    Some(layers.into_iter().fold(Value::Null, merge)).filter(|value| !value.is_null()).map(Box::new)
}

fn merge(base: Value, layer: &Value) -> Value {
    match layer {
        Value::Object(members) => {
            let mut all = if let Value::Object(base) = base { base } else { Map::new() };
            for (name, member) in members {
                let value = merge(all.remove(name).unwrap_or_default(), member);
                all.extend((!value.is_null()).then(|| (name.clone(), value)));
            }
            if all.is_empty() { Value::Null } else { all.into() }
        }
        Value::Array(items) if !items.is_empty() => {
            let identity = |item: &Value| item.get("name").unwrap_or(item).to_string();
            let replaced = BTreeSet::from_iter(items.iter().map(identity));
            let kept =
                base.as_array().into_iter().flatten().filter(|item| !replaced.contains(&identity(item)));
            kept.chain(items).cloned().collect()
        }
        Value::Array(_) | Value::Null => base,
        scalar => scalar.clone(),
    }
}
