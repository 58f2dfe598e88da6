//! Bounds the time and the stack that the validator needs.

use super::shape::Subschema;
use super::{JsonSchema, children};
use crate::{SchemaResult, invalid};
use boon::{ErrorKind, ValidationError};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// The validator calls itself for each subschema that applies to the same value.
const MAX_CHAIN: usize = 100;
const ALTERNATIVES: [&str; 2] = ["anyOf", "oneOf"];

impl JsonSchema {
    /// Each subschema with its JSON pointer, before those within it.
    fn subschemas(&self) -> Vec<(Subschema<'_>, String)> {
        let roots = self.documents.iter().enumerate();
        let mut all = Vec::from_iter(
            roots.map(|(document, it)| (Subschema { schema: self, document, value: &it.1 }, String::new())),
        );
        let mut next = 0;
        while let Some((parent, at)) = all.get(next).cloned() {
            for (keyword, value) in parent.value.as_object().into_iter().flatten() {
                let inner = children(keyword, value).into_iter();
                all.extend(inner.map(|(path, child)| (parent.with(child), format!("{at}/{keyword}{path}"))));
            }
            next += 1;
        }
        all
    }

    pub(super) fn check_chains(&self) -> SchemaResult<()> {
        let mut lengths = BTreeMap::new();
        if self.subschemas().into_iter().all(|(start, _)| chain_length(start, 0, &mut lengths) <= MAX_CHAIN) {
            return Ok(());
        }
        Err(invalid(format!(
            "a chain of $ref, allOf, anyOf and oneOf exceeds the limit of {MAX_CHAIN} links"
        )))
    }

    /// Lets each alternative check the names and the constants of its members first. The validator would otherwise
    /// descend into the other members for each alternative, which takes exponential time in a recursive schema.
    pub(super) fn guard_alternatives(&mut self) {
        let all = self.subschemas();
        let has = |keyword: &str, parts: [&str; 2]| {
            let mut texts = all.iter().filter_map(|(it, _)| it.value[keyword].as_str());
            texts.any(|text| parts.iter().any(|part| text.contains(part)))
        };
        // A guard moves its alternative.
        if has("$ref", ALTERNATIVES) {
            return;
        }
        let lacks_if = has("$schema", ["draft-04", "draft-06"]);
        let mut guards = vec![];
        for (parent, at) in &all {
            for keyword in ALTERNATIVES {
                let guarded =
                    parent.list(keyword).iter().map(|it| guard(parent.with(it), lacks_if)).enumerate();
                guards.extend(
                    guarded.filter_map(|(nth, it)| {
                        Some((parent.document, format!("{at}/{keyword}/{nth}"), it?))
                    }),
                );
            }
        }
        for (document, at, guard) in guards.into_iter().rev() {
            if let Some(alternative) = self.documents[document].1.pointer_mut(&at) {
                *alternative = if lacks_if {
                    json!({"allOf": [guard, {"anyOf": [{"not": guard}, alternative.take()]}]})
                } else {
                    json!({"if": guard, "then": alternative.take(), "else": guard})
                };
            }
        }
    }
}

/// Removes the keywords that a guard has added in a draft without `if`.
pub(super) fn without_guards<'s, 'v>(mut error: ValidationError<'s, 'v>) -> ValidationError<'s, 'v> {
    let is_guard = |it: &ValidationError<'_, '_>| {
        matches!(it.kind, ErrorKind::Not) && it.schema_url.ends_with("/allOf/1/anyOf/0")
    };
    if error.causes.len() == 2 && is_guard(&error.causes[0]) {
        return without_guards(error.causes.remove(1));
    }
    error.causes = error.causes.into_iter().map(without_guards).collect();
    error
}

fn target(link: Subschema<'_>) -> Option<Subschema<'_>> {
    link.schema.resolve(link.document, link.value["$ref"].as_str()?)
}

/// A condition that each value of the alternative meets. With `has_old_drafts`, another document may ignore `const`.
fn guard(mut alternative: Subschema<'_>, has_old_drafts: bool) -> Option<Value> {
    if alternative.value.get("$ref").is_some() {
        let document = alternative.document;
        alternative = target(alternative).filter(|it| it.value.get("$ref").is_none())?;
        if has_old_drafts && alternative.document != document {
            return None;
        }
    }
    let mut properties = Map::new();
    for (name, member) in alternative.members("properties") {
        let keywords = ["const", "enum"].into_iter().filter(|_| member.value.get("$ref").is_none());
        properties.insert(
            name.clone(),
            keywords.filter_map(|it| Some((it, member.value.get(it)?.clone()))).collect(),
        );
    }
    if properties.is_empty() {
        return None;
    }
    let keywords = alternative.value;
    let mut guard = json!({"properties": properties});
    if keywords["required"].is_array() {
        guard["required"] = keywords["required"].clone();
    }
    if keywords["additionalProperties"] == false && keywords.get("patternProperties").is_none() {
        guard["additionalProperties"] = false.into();
    }
    Some(guard)
}

/// The longest chain from `start` on. `lengths` has those that are known, by address. The validator ends cycles itself.
fn chain_length(start: Subschema<'_>, depth: usize, lengths: &mut BTreeMap<*const Value, usize>) -> usize {
    if depth > MAX_CHAIN {
        return 0;
    }
    if let Some(known) = lengths.get(&std::ptr::from_ref(start.value)) {
        return *known;
    }
    lengths.insert(start.value, 0);
    let listed = ["allOf", "anyOf", "oneOf"].into_iter().flat_map(|keyword| start.list(keyword));
    let single = ["not", "if", "then", "else"].into_iter().filter_map(|keyword| start.value.get(keyword));
    let next = listed.chain(single).map(|it| start.with(it)).chain(target(start));
    let length = next.map(|it| 1 + chain_length(it, depth + 1, lengths)).max().unwrap_or(0);
    lengths.insert(start.value, length);
    length
}
