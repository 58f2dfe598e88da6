//! Splits a subschema into the parts that the compatibility rules compare.

use super::JsonSchema;
use serde_json::Value;

/// Without `type`, these keywords imply one.
const IMPLIED_TYPES: [(&str, &[&str]); 4] = [
    (
        "array",
        &["items", "prefixItems", "additionalItems", "minItems", "maxItems", "uniqueItems", "contains"],
    ),
    (
        "object",
        &[
            "properties",
            "required",
            "minProperties",
            "maxProperties",
            "dependencies",
            "dependentRequired",
            "dependentSchemas",
            "patternProperties",
            "additionalProperties",
            "propertyNames",
        ],
    ),
    ("number", &["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"]),
    ("string", &["minLength", "maxLength", "pattern", "format"]),
];

#[derive(Clone, Copy)]
pub(super) struct Subschema<'a> {
    pub schema: &'a JsonSchema,
    pub document: usize,
    /// Null if it is absent, which accepts anything.
    pub value: &'a Value,
}

pub(super) enum Shape<'a> {
    Anything,
    Nothing,
    /// Not split yet, because schemas can be recursive.
    Whole(Subschema<'a>),
    Typed(&'a str, Subschema<'a>),
    Values(&'a [Value]),
    Not(Subschema<'a>),
    /// Confluent's rules do not look into `if`, `then` and `else`.
    Conditional,
    /// With the keyword: `allOf`, `anyOf` or `oneOf`.
    Combined(&'static str, Vec<Shape<'a>>),
}

impl<'a> Subschema<'a> {
    pub fn with(self, value: &'a Value) -> Subschema<'a> {
        Subschema { value, ..self }
    }

    pub fn get(self, keyword: &str) -> Subschema<'a> {
        self.with(&self.value[keyword])
    }

    /// Older drafts ignore the keyword `fallback`.
    pub(crate) fn get_or_modern(self, keyword: &str, fallback: &str) -> Subschema<'a> {
        self.get(if self.value[keyword].is_null() && self.is_modern() { fallback } else { keyword })
    }

    pub fn list(self, keyword: &str) -> &'a [Value] {
        self.value[keyword].as_array().map_or(&[], Vec::as_slice)
    }

    pub fn members(self, keyword: &str) -> impl Iterator<Item = (&'a String, Subschema<'a>)> {
        self.value[keyword]
            .as_object()
            .into_iter()
            .flatten()
            .map(move |(name, value)| (name, self.with(value)))
    }

    pub fn address(self) -> usize {
        std::ptr::from_ref(self.value).addr()
    }

    /// Draft 2019-09 or later. The default is draft 7.
    fn is_modern(self) -> bool {
        let draft = self.schema.documents[self.document].1["$schema"].as_str();
        draft.is_some_and(|url| url.starts_with("https://json-schema.org/draft/20"))
    }

    pub fn shape(self) -> Shape<'a> {
        let target = self.value["$ref"].as_str().and_then(|link| self.schema.resolve(self.document, link));
        let mut parts = Vec::from_iter(target.map(Shape::Whole));
        if parts.is_empty() || self.is_modern() {
            self.add_parts(&mut parts);
        }
        if parts.len() > 1 { Shape::Combined("allOf", parts) } else { parts.pop().unwrap_or(Shape::Anything) }
    }

    fn add_parts(self, parts: &mut Vec<Shape<'a>>) {
        let has = |keyword: &&str| self.value.get(keyword).is_some();
        parts.extend((self.value == false).then_some(Shape::Nothing));
        parts.extend(has(&"enum").then(|| Shape::Values(self.list("enum"))));
        parts.extend(self.value.get("const").map(|value| Shape::Values(std::slice::from_ref(value))));
        for keyword in ["allOf", "anyOf", "oneOf"].into_iter().filter(has) {
            parts.push(Shape::Combined(
                keyword,
                self.list(keyword).iter().map(|it| Shape::Whole(self.with(it))).collect(),
            ));
        }
        parts.extend(has(&"not").then(|| Shape::Not(self.get("not"))));
        parts.extend(["if", "then", "else"].iter().any(has).then_some(Shape::Conditional));
        let typed = |name| Shape::Typed(name, self);
        match &self.value["type"] {
            Value::String(name) => parts.push(typed(name)),
            Value::Array(names) => parts
                .push(Shape::Combined("anyOf", names.iter().filter_map(Value::as_str).map(typed).collect())),
            _ => parts.extend(
                IMPLIED_TYPES.iter().filter(|(_, keywords)| keywords.iter().any(has)).map(|it| typed(it.0)),
            ),
        }
    }
}

impl Shape<'_> {
    /// In the schema's own keywords.
    pub fn name(&self) -> String {
        let name = match self {
            Shape::Anything => "any value",
            Shape::Whole(_) => "$ref",
            Shape::Nothing => "false",
            Shape::Values(_) => "enum",
            Shape::Not(_) => "not",
            Shape::Conditional => "if",
            Shape::Typed(name, _) => name,
            Shape::Combined(name, parts) if parts.iter().all(|it| matches!(it, Shape::Whole(_))) => name,
            Shape::Combined(name, parts) => {
                let names = Vec::from_iter(parts.iter().map(Shape::name));
                return names.join(if *name == "allOf" { " and " } else { " or " });
            }
        };
        name.into()
    }

    /// The work to split it.
    pub fn steps(&self) -> usize {
        if let Shape::Combined(_, parts) = self { parts.iter().map(Shape::steps).sum() } else { 2 }
    }
}
