//! Whether a reader accepts every value that a writer may produce. Like Confluent's, these rules compare keywords, so
//! they refuse some changes that are harmless.

use super::shape::{Shape, Subschema};
use super::{JsonSchema, containers};
use crate::comparison::SchemaComparison;
use serde_json::Value;
use std::cmp::Ordering::{self, Greater, Less};
use std::collections::{BTreeMap, BTreeSet};

/// The type, the keyword, its name in findings, and the direction in which it becomes stricter.
const BOUNDS: [(&str, &str, &str, Ordering); 12] = [
    ("string", "minLength", "MIN_LENGTH", Greater),
    ("string", "maxLength", "MAX_LENGTH", Less),
    ("number", "minimum", "MINIMUM", Greater),
    ("number", "maximum", "MAXIMUM", Less),
    ("number", "exclusiveMinimum", "EXCLUSIVE_MINIMUM", Greater),
    ("number", "exclusiveMaximum", "EXCLUSIVE_MAXIMUM", Less),
    ("array", "minItems", "MIN_ITEMS", Greater),
    ("array", "maxItems", "MAX_ITEMS", Less),
    ("array", "minContains", "MIN_CONTAINS", Greater),
    ("array", "maxContains", "MAX_CONTAINS", Less),
    ("object", "minProperties", "MIN_PROPERTIES", Greater),
    ("object", "maxProperties", "MAX_PROPERTIES", Less),
];

impl JsonSchema {
    pub(crate) fn check_reads(&self, writer: &JsonSchema, cx: &mut SchemaComparison) {
        compare(self.root(), writer.root(), cx);
    }
}

pub(super) fn compare(reader: Subschema<'_>, writer: Subschema<'_>, cx: &mut SchemaComparison) {
    cx.once((reader.address(), writer.address()), |cx| shapes(&split(reader, cx), &split(writer, cx), cx));
}

fn split<'a>(whole: Subschema<'a>, cx: &mut SchemaComparison) -> Shape<'a> {
    let shape = whole.shape();
    cx.spend(shape.steps() + whole.value["$ref"].as_str().map_or(0, str::len) / 16);
    shape
}

fn shapes(reader: &Shape<'_>, writer: &Shape<'_>, cx: &mut SchemaComparison) {
    use Shape::{Anything, Combined, Conditional, Not, Nothing, Typed, Values, Whole};
    let mut reads = |reader, writer| cx.passes(|cx| shapes(reader, writer, cx));
    match (reader, writer) {
        (Anything, _) | (_, Nothing) | (Conditional, Conditional) => {}
        (Whole(reader), Whole(writer)) => compare(*reader, *writer, cx),
        (Whole(reader), _) => cx.within("", |cx| shapes(&split(*reader, cx), writer, cx)),
        (_, Whole(writer)) => cx.within("", |cx| shapes(reader, &split(*writer, cx), cx)),
        (Combined(read, readers), Combined(written, writers)) => {
            combined((read, readers), (written, writers), [reader, writer], cx)
        }
        (Combined(how, parts), _)
            if (parts.len() == 1 || *how != "allOf") && parts.iter().any(|it| reads(it, writer)) => {}
        (_, Combined(how, parts))
            if (parts.len() == 1 || *how == "allOf") && parts.iter().any(|it| reads(reader, it)) => {}
        (Values(reader), Values(writer)) => values(reader, writer, cx),
        (Not(reader), Not(writer)) => {
            if !cx.passes(|cx| compare(*writer, *reader, cx)) {
                cx.report(
                    "NOT_TYPE_EXTENDED",
                    format_args!("the reader excludes more values; keep the keyword not as it was"),
                );
            }
        }
        (Typed("number" | "integer", reader), Typed("integer", writer)) => {
            typed("number", *reader, *writer, cx)
        }
        (Typed(read, reader), Typed(written, writer)) if read == written => typed(read, *reader, *writer, cx),
        _ => {
            let (read, written) = (reader.name(), writer.name());
            cx.report(
                "TYPE_CHANGED",
                format_args!("{read} cannot read {written}; keep the type, and add a new property instead"),
            );
        }
    }
}

fn values(reader: &[Value], writer: &[Value], cx: &mut SchemaComparison) {
    let [read, written] = [reader, writer].map(|all| BTreeSet::from_iter(all.iter().map(Value::to_string)));
    cx.spend(read.iter().chain(&written).map(|text| 1 + text.len() / 64).sum());
    if let Some(value) = written.difference(&read).next() {
        cx.report("ENUM_ARRAY_NARROWED", format_args!("the reader rejects {value}; keep the same values"));
    }
}

fn typed(name: &str, reader: Subschema<'_>, writer: Subschema<'_>, cx: &mut SchemaComparison) {
    let both = |keyword| (&reader.value[keyword], &writer.value[keyword]);
    let mut refuse = |keyword, kind: &str, change: &str| {
        let change = if both(keyword).1.is_null() { "ADDED" } else { change };
        cx.report(
            &format!("{kind}_{change}"),
            format_args!("the reader's {keyword} is stricter; keep it as it was"),
        );
    };
    for (_, keyword, kind, stricter) in BOUNDS.into_iter().filter(|bound| bound.0 == name) {
        let (read, written) = both(keyword);
        // The same digits can differ in their last bits if one version was stored rounded.
        let tolerance = if read.is_f64() && written.is_f64() { 4.0 * f64::EPSILON } else { 0.0 };
        let is_stricter =
            |read: f64, it: f64| read.total_cmp(&it) == stricter && (read - it).abs() > it.abs() * tolerance;
        if read.as_f64().is_some_and(|read| written.as_f64().is_none_or(|it| is_stricter(read, it))) {
            refuse(keyword, kind, if stricter == Less { "DECREASED" } else { "INCREASED" });
        }
    }
    match name {
        "string" if matches!(both("pattern"), (read, written) if !read.is_null() && read != written) => {
            refuse("pattern", "PATTERN", "CHANGED");
        }
        "number" if !divides(both("multipleOf")) => refuse("multipleOf", "MULTIPLE_OF", "CHANGED"),
        "array" if matches!(both("uniqueItems"), (read, written) if read == true && written != true) => {
            refuse("uniqueItems", "UNIQUE_ITEMS", "ADDED");
        }
        "array" => containers::arrays(reader, writer, cx),
        "object" => containers::objects(reader, writer, cx),
        _ => {}
    }
}

/// Tolerates the rounding of decimal fractions.
fn divides((read, written): (&Value, &Value)) -> bool {
    let quotient = written.as_f64().zip(read.as_f64()).map(|(written, read)| written / read);
    read.is_null() || read == written || quotient.is_some_and(|it| (it - it.round()).abs() < it * 1e-12)
}

fn combined(
    (read, reader): (&str, &[Shape<'_>]),
    (written, writer): (&str, &[Shape<'_>]),
    wholes: [&Shape<'_>; 2],
    cx: &mut SchemaComparison,
) {
    let refuse_keyword = |kind, cx: &mut SchemaComparison| {
        let [read, written] = wholes.map(Shape::name);
        cx.report(
            kind,
            format_args!(
                "{read} cannot read {written}, because only keywords are compared; add a new property instead"
            ),
        );
    };
    let is_wider = read == written
        || read == "anyOf"
        || writer.len() == 1 && (reader.len() == 1 || read == "oneOf")
        || reader.len() == 1 && written == "allOf";
    if !is_wider {
        refuse_keyword("COMBINED_TYPE_CHANGED", cx);
    } else if read == "allOf" && reader.len() > writer.len() {
        if reader.iter().all(|read| writer.iter().any(|written| cx.passes(|cx| shapes(read, written, cx)))) {
            return;
        }
        cx.report(
            "PRODUCT_TYPE_EXTENDED",
            format_args!("the reader has more conditions; keep them as they were"),
        );
    } else if written != "allOf" && reader.len() < writer.len() {
        cx.report(
            "SUM_TYPE_NARROWED",
            format_args!("the reader has fewer alternatives; keep them as they were"),
        );
    } else if count_pairs(reader, writer, cx) < reader.len().min(writer.len()) {
        if read != written && written == "allOf" {
            return refuse_keyword("COMBINED_TYPE_SUBSCHEMAS_CHANGED", cx);
        }
        cx.report(
            "COMBINED_TYPE_SUBSCHEMAS_CHANGED",
            format_args!("a part has no compatible counterpart; keep it as it was"),
        );
        if reader.len() == writer.len() {
            reader
                .iter()
                .zip(writer)
                .for_each(|(read, written)| cx.within("", |cx| shapes(read, written, cx)));
        }
    }
}

/// A bipartite matching between the parts of a writer and those of a reader.
struct Pairing<'a> {
    reader: &'a [Shape<'a>],
    writer: &'a [Shape<'a>],
    /// The readers of each part of the writer, once they are needed.
    edges: Vec<Option<Vec<usize>>>,
    /// The part of the writer for each part of the reader.
    partners: Vec<Option<usize>>,
}

/// Most parts have a counterpart with the same text or in the same position, which spares comparing all pairs.
fn count_pairs(reader: &[Shape<'_>], writer: &[Shape<'_>], cx: &mut SchemaComparison) -> usize {
    let text = |part: &Shape<'_>, cx: &mut SchemaComparison| match part {
        Shape::Whole(part) if cx.spend(1) => {
            Some(part.value.to_string()).filter(|it| cx.spend(it.len() / 64))
        }
        _ => None,
    };
    let by_text =
        BTreeMap::from_iter(reader.iter().zip(0..).filter_map(|(it, nth)| Some((text(it, cx)?, nth))));
    let mut pairing =
        Pairing { reader, writer, edges: vec![None; writer.len()], partners: vec![None; reader.len()] };
    let mut unpaired = vec![];
    for (nth, written) in writer.iter().enumerate() {
        let likely = text(written, cx).and_then(|text| by_text.get(&text).copied()).unwrap_or(nth);
        if pairing.partners.get(likely) == Some(&None) && cx.passes(|cx| shapes(&reader[likely], written, cx))
        {
            pairing.partners[likely] = Some(nth);
        } else {
            unpaired.push(nth);
        }
    }
    for part in unpaired {
        if cx.spend(reader.len()) {
            pairing.pair(part, &mut vec![false; reader.len()], cx);
        }
    }
    pairing.partners.iter().flatten().count()
}

impl Pairing<'_> {
    /// Finds a reader for one part of the writer, along an augmenting path.
    fn pair(&mut self, part: usize, tried: &mut [bool], cx: &mut SchemaComparison) -> bool {
        let (reader, written) = (self.reader, &self.writer[part]);
        if !cx.spend(reader.len()) {
            return false;
        }
        let readers =
            || (0..reader.len()).filter(|it| cx.passes(|cx| shapes(&reader[*it], written, cx))).collect();
        let edges = self.edges[part].get_or_insert_with(readers).clone();
        let free = edges.iter().copied().find(|reader| self.partners[*reader].is_none());
        let found = free.into_iter().chain(edges).find(|&reader| {
            !std::mem::replace(&mut tried[reader], true)
                && self.partners[reader].is_none_or(|it| self.pair(it, tried, cx))
        });
        found.map(|reader| self.partners[reader] = Some(part)).is_some()
    }
}
