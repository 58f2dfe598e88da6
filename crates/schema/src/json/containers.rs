//! The compatibility of objects and arrays. Their content model is open if they accept undeclared members.

use super::compatibility::compare;
use super::shape::Subschema;
use crate::comparison::SchemaComparison;
use regex::RegexBuilder;
use serde_json::Value;
use std::collections::BTreeSet;

const MAX_PATTERN_BYTES: usize = 1 << 20;
const PATTERN_STEPS: usize = 5000;
const LENIENT: &str = "or set the subject's compatibilityPolicy to LENIENT";

pub(super) fn objects(reader: Subschema<'_>, writer: Subschema<'_>, cx: &mut SchemaComparison) {
    let [needed, guaranteed] = [reader, writer].map(|it| names(&it.value["required"], cx));
    for (name, read) in reader.members("properties") {
        cx.within(name, |cx| {
            if needed.contains(&**name) && !guaranteed.contains(&**name) && read.value.get("default").is_none() {
                cx.report("REQUIRED_ATTRIBUTE_ADDED", format_args!("only the reader requires it; make it optional, or give it a default"));
            }
            match writer.value["properties"].get(name) {
                Some(written) => compare(read, writer.with(written), cx),
                None if cx.is_lenient || cx.passes(|cx| compare(read, undeclared(writer, name, cx), cx)) => {}
                None => cx.report(
                    "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                    format_args!("the writer allows other values under this name; declare \"additionalProperties\": false from the first version on, {LENIENT}"),
                ),
            }
        });
    }
    dependencies(reader, writer, cx);
    if !cx.skips_maps {
        maps(reader, writer, cx);
    }
    if cx.is_lenient {
        return;
    }
    for (name, written) in writer.members("properties") {
        cx.within(name, |cx| {
            if reader.value["properties"].get(name).is_none()
                && !cx.passes(|cx| compare(undeclared(reader, name, cx), written, cx))
            {
                cx.report(
                    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                    format_args!("the reader rejects it; keep the same properties, {LENIENT}"),
                );
            }
        });
    }
    let [read, written] = [reader, writer].map(other_properties);
    if !cx.passes(|cx| compare(read, written, cx)) {
        cx.report(
            "ADDITIONAL_PROPERTIES_NARROWED",
            format_args!("the reader's additionalProperties is stricter; keep it as it was"),
        );
    }
}

/// The values of a map are no undeclared properties, so they count under the lenient policy too.
fn maps(reader: Subschema<'_>, writer: Subschema<'_>, cx: &mut SchemaComparison) {
    for (pattern, read) in reader.members("patternProperties") {
        let written = writer.value["patternProperties"].get(pattern);
        cx.within(pattern, |cx| written.into_iter().for_each(|it| compare(read, writer.with(it), cx)));
    }
    let [read, written] = [reader, writer].map(other_properties);
    let has_members = |value: &Value| value.as_object().is_some_and(|members| !members.is_empty());
    let is_map =
        has_members(written.value) || has_members(read.value) && !has_members(&writer.value["properties"]);
    if cx.is_lenient && is_map {
        cx.within("*", |cx| compare(read, written, cx));
    }
}

fn other_properties(object: Subschema<'_>) -> Subschema<'_> {
    object.get_or_modern("additionalProperties", "unevaluatedProperties")
}

fn names<'a>(list: &'a Value, cx: &mut SchemaComparison) -> BTreeSet<&'a str> {
    list.as_array()
        .filter(|all| cx.spend(all.len()))
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .collect()
}

/// The schema for a property that `object` does not list.
fn undeclared<'a>(object: Subschema<'a>, name: &str, cx: &mut SchemaComparison) -> Subschema<'a> {
    let matches = |pattern| {
        RegexBuilder::new(pattern).size_limit(MAX_PATTERN_BYTES).build().is_ok_and(|it| it.is_match(name))
    };
    let mut affordable =
        object.members("patternProperties").take_while(|it| cx.spend(PATTERN_STEPS + it.0.len()));
    affordable.find(|(pattern, _)| matches(pattern)).map_or(other_properties(object), |(_, schema)| schema)
}

fn dependencies(reader: Subschema<'_>, writer: Subschema<'_>, cx: &mut SchemaComparison) {
    let keywords = ["dependencies", "dependentRequired", "dependentSchemas"];
    for (name, read) in keywords.iter().flat_map(|keyword| reader.members(keyword)) {
        let mut written = keywords.iter().filter_map(|keyword| writer.value[keyword].get(name));
        cx.within(name, |cx| match written.find(|it| it.is_array() == read.value.is_array()) {
            Some(written) if !written.is_array() => compare(read, writer.with(written), cx),
            Some(written) if names(read.value, cx).is_subset(&names(written, cx)) => {}
            _ => cx.report(
                "DEPENDENCY_ADDED",
                format_args!("the reader has more dependencies; keep them as they were"),
            ),
        });
    }
}

pub(super) fn arrays(reader: Subschema<'_>, writer: Subschema<'_>, cx: &mut SchemaComparison) {
    let [(read, read_rest), (written, written_rest)] = [reader, writer].map(items);
    for nth in 0..read.len().max(written.len()) {
        let read = read.get(nth).map_or(read_rest, |item| reader.with(item));
        let written = written.get(nth).map_or(written_rest, |item| writer.with(item));
        cx.within(&nth.to_string(), |cx| compare(read, written, cx));
    }
    cx.within("*", |cx| compare(read_rest, written_rest, cx));
}

/// The schemas of the leading items, and that of the others.
fn items(array: Subschema<'_>) -> (&[Value], Subschema<'_>) {
    match &array.value["items"] {
        Value::Array(leading) => (leading, array.get_or_modern("additionalItems", "unevaluatedItems")),
        Value::Null => {
            (array.list("prefixItems"), array.get_or_modern("additionalItems", "unevaluatedItems"))
        }
        _ => (array.list("prefixItems"), array.get("items")),
    }
}
