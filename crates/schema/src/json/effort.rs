//! Bounds the time and the stack that the validator needs.

use super::shape::Subschema;
use super::{JsonSchema, children};
use crate::{SchemaResult, invalid};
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

    /// Lets each alternative check its constant members first. The validator would otherwise descend into the other
    /// members for each alternative, which takes exponential time in a recursive schema.
    pub(super) fn guard_alternatives(&mut self) {
        let all = self.subschemas();
        // A guard moves its alternative, and drafts before 7 ignore it.
        let has = |keyword: &str, parts: [&str; 2]| {
            let mut texts = all.iter().filter_map(|(it, _)| it.value[keyword].as_str());
            texts.any(|text| parts.iter().any(|part| text.contains(part)))
        };
        if has("$ref", ALTERNATIVES) || has("$schema", ["draft-04", "draft-06"]) {
            return;
        }
        let mut guards = vec![];
        for (parent, at) in &all {
            for keyword in ALTERNATIVES {
                let guarded = parent.list(keyword).iter().map(|it| guard(parent.with(it))).enumerate();
                guards.extend(
                    guarded.filter_map(|(nth, it)| {
                        Some((parent.document, format!("{at}/{keyword}/{nth}"), it?))
                    }),
                );
            }
        }
        for (document, at, guard) in guards.into_iter().rev() {
            if let Some(alternative) = self.documents[document].1.pointer_mut(&at) {
                *alternative = json!({"if": guard, "then": alternative.take(), "else": guard});
            }
        }
    }
}

fn target(link: Subschema<'_>) -> Option<Subschema<'_>> {
    link.schema.resolve(link.document, link.value["$ref"].as_str()?)
}

/// A condition that each value of the alternative meets.
fn guard(mut alternative: Subschema<'_>) -> Option<Value> {
    if alternative.value.get("$ref").is_some() {
        alternative = target(alternative).filter(|it| it.value.get("$ref").is_none())?;
    }
    let mut constants = Map::new();
    for (name, member) in alternative.members("properties").filter(|(_, it)| it.value.get("$ref").is_none()) {
        if let Some((keyword, value)) =
            ["const", "enum"].into_iter().find_map(|it| Some((it, member.value.get(it)?)))
        {
            constants.insert(name.clone(), json!({ keyword: value }));
        }
    }
    (!constants.is_empty()).then(|| json!({"properties": constants}))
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
