//! A text that is the same wherever the named types of a schema are defined: at their first use, or in a reference.

use super::parse::full_name;
use super::{AvroSchema, PRIMITIVES, split_name};
use crate::ordered_json::{JsonMembers, OrderedJson};
use std::collections::BTreeMap;

struct Definitions<'a> {
    schema: &'a AvroSchema,
    /// By full name, with the names that each one uses.
    named: BTreeMap<String, (OrderedJson, Vec<String>)>,
}

impl AvroSchema {
    pub fn identity(&self, is_rounded: bool) -> String {
        let (mut all, mut pending) = (Definitions { schema: self, named: BTreeMap::new() }, vec![]);
        let mut text = String::new();
        for mut json in self.files.iter().cloned() {
            pending.clear();
            all.extract(&mut json, "", &mut pending);
            text = json.identity(is_rounded);
        }
        while let Some(name) = pending.pop() {
            if let Some((json, used)) = all.named.remove(&name) {
                text += &json.identity(is_rounded);
                pending.extend(used);
            }
        }
        text
    }
}

impl Definitions<'_> {
    /// Replaces each named type with its full name.
    fn extract(&mut self, json: &mut OrderedJson, namespace: &str, used: &mut Vec<String>) {
        let name = match json {
            OrderedJson::Array(branches) => {
                return branches.iter_mut().for_each(|it| self.extract(it, namespace, used));
            }
            OrderedJson::Object(members) if members.contains_key("name") => {
                self.define(std::mem::take(members), namespace)
            }
            OrderedJson::Object(members) => {
                let inner = members.iter_mut().filter(|(key, _)| ["items", "values"].contains(&key.as_str()));
                return inner.for_each(|(_, it)| self.extract(it, namespace, used));
            }
            _ => {
                let name = json.scalar().as_str().unwrap_or_default();
                if PRIMITIVES.iter().any(|(known, _)| *known == name) {
                    return;
                }
                let full = Some(full_name(name, namespace));
                full.filter(|it| self.schema.named.contains_key(it)).unwrap_or_else(|| name.into())
            }
        };
        *json = name.as_str().into();
        used.push(name);
    }

    fn define(&mut self, mut members: JsonMembers, outer: &str) -> String {
        let namespace = members.swap_remove("namespace");
        let namespace = namespace.as_ref().and_then(|it| it.scalar().as_str()).unwrap_or(outer);
        let (name, mut used) =
            (full_name(members["name"].scalar().as_str().unwrap_or_default(), namespace), vec![]);
        if let Some(OrderedJson::Array(fields)) = members.get_mut("fields") {
            for field in fields {
                if let OrderedJson::Object(field) = field {
                    self.extract(&mut field["type"], split_name(&name).0, &mut used);
                }
            }
        }
        self.named.insert(name.clone(), (OrderedJson::Object(members), used));
        name
    }
}
