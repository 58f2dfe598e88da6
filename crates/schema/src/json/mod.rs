//! JSON Schema, from draft 4 to 2020-12. A `$ref` resolves only within the schema and its references.

mod compatibility;
mod containers;
mod effort;
mod patterns;
mod plan;
mod shape;
mod visit;

use crate::ordered_json::OrderedJson;
use crate::parsed::TextForm;
use crate::{EncodedValue, SchemaResult, TypedEncoder, invalid};
use percent_encoding::percent_decode_str;
pub(crate) use plan::JsonPlan;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use shape::Subschema;
use std::collections::BTreeMap;
use url::Url;

/// The base of relative names. Nothing is ever loaded from a URL.
const BASE: &str = "schema:///";
/// A schema that accepts the same values. Below `not`, the validator stops at the first error, and does not locate it.
const VERDICT: &str = "verdict:///";
const TYPES: [&str; 7] = ["null", "boolean", "integer", "number", "string", "array", "object"];
/// The JSON pointer of a subschema, or a URL.
const MAX_LOCATION_BYTES: usize = 2000;

pub(crate) struct JsonSchema {
    /// The first is the schema itself. The URL is the base for its references.
    documents: Vec<(Url, Value)>,
    /// The document and the JSON pointer for each reference name, `$id` and anchor.
    targets: BTreeMap<Url, (usize, String)>,
    pub written: OrderedJson,
}

/// A `$ref`.
struct Link {
    document: usize,
    written: String,
    /// Within a nested `$id`: the JSON pointer of the link, and its absolute form.
    scoped: Option<(String, Url)>,
}

impl JsonSchema {
    pub fn parse(
        text: &str,
        imports: &[(String, String)],
        form: TextForm,
    ) -> SchemaResult<(JsonSchema, String)> {
        let written = OrderedJson::parse(text)?;
        let (mut schema, mut links) =
            (JsonSchema { documents: vec![], targets: BTreeMap::new(), written }, vec![]);
        let mut base = Url::parse(BASE).map_err(invalid)?;
        for (name, text) in
            [("", text)].into_iter().chain(imports.iter().map(|(name, text)| (&**name, &**text)))
        {
            let value: Value =
                serde_json::from_str(text).map_err(|it| invalid(format!("reference {name}: {it}")))?;
            let url =
                joined(&base, name).ok_or_else(|| invalid(format!("reference {name} is not a valid URI")))?;
            let own = id_of(&value).and_then(|id| joined(&url, id)).filter(|id| !id.cannot_be_a_base());
            let own = own.unwrap_or(url.clone());
            schema.targets.insert(url, (schema.documents.len(), String::new()));
            schema.index(&value, [&own; 2], "", &mut links)?;
            schema.documents.push((own, value));
            base.clone_from(&schema.documents[0].0);
        }
        links.into_iter().try_for_each(|link| schema.bind(link))?;
        if form == TextForm::Normalized {
            schema.written.sort_keys();
        }
        let text = schema.written.to_string();
        Ok((schema, text))
    }

    /// Many generated schemas have nested ids, but links that are relative to the document. Those resolve too.
    fn bind(&mut self, Link { document, written, scoped }: Link) -> SchemaResult<()> {
        if let Some((at, url)) = scoped.filter(|(_, url)| self.resolve(document, url.as_str()).is_some())
            && let Some(link) = self.documents[document].1.pointer_mut(&at)
        {
            *link = url.as_str().into();
        } else if self.resolve(document, &written).is_none() {
            return Err(invalid(format!(
                "cannot resolve $ref {written}: define it, or add a reference with that name"
            )));
        }
        Ok(())
    }

    /// Checks the keywords of a subschema, and collects its ids and links. `scope` is the nearest enclosing `$id`.
    fn index(
        &mut self,
        value: &Value,
        [base, scope]: [&Url; 2],
        at: &str,
        links: &mut Vec<Link>,
    ) -> SchemaResult<()> {
        let (keywords, document) = match value {
            _ if at.len() > MAX_LOCATION_BYTES => {
                return Err(invalid(format!("the path is too long: #{at}")));
            }
            Value::Object(keywords) => (keywords, self.documents.len()),
            Value::Bool(_) => return Ok(()),
            _ => return Err(invalid(format!("#{at} must be an object or a boolean"))),
        };
        let anchors = ["$anchor", "$dynamicAnchor"].map(|key| Some(format!("#{}", value[key].as_str()?)));
        let own = id_of(value).filter(|_| !at.is_empty()).and_then(|id| joined(scope, id));
        let own = own.filter(|url| url.fragment().is_none());
        let scope = own.as_ref().unwrap_or(scope);
        let scoped = anchors.iter().flatten().filter_map(|it| joined(scope, it)).chain(own.clone());
        let names = anchors.iter().flatten().map(|it| &**it).chain(id_of(value));
        for url in scoped.chain(names.filter_map(|it| joined(base, it))) {
            self.targets.entry(url).or_insert((document, at.into()));
        }
        if let Some(link) = value["$ref"].as_str() {
            let url = (scope != base).then(|| joined(scope, link)).flatten();
            links.push(Link {
                document,
                written: link.into(),
                scoped: url.map(|url| (format!("{at}/$ref"), url)),
            });
        }
        for (keyword, value) in keywords {
            if !is_valid(keyword, value) {
                return Err(invalid(format!("#{at}/{keyword} cannot be {value} in JSON Schema")));
            }
            for (path, child) in children(keyword, value) {
                self.index(child, [base, scope], &format!("{at}/{keyword}{path}"), links)?;
            }
        }
        Ok(())
    }

    fn root(&self) -> Subschema<'_> {
        Subschema { schema: self, document: 0, value: &self.documents[0].1 }
    }

    fn resolve(&self, from: usize, link: &str) -> Option<Subschema<'_>> {
        let (name, pointer) = link.find("#/").map_or((link, ""), |at| (&link[..at], &link[at + 1..]));
        let target = |base: usize| self.targets.get(&joined(&self.documents[base].0, name)?);
        let own = (from, String::new());
        let (document, at) =
            if matches!(name, "" | "#") { &own } else { target(from).or_else(|| target(0))? };
        let pointer = percent_decode_str(pointer).decode_utf8().ok()?;
        let value = self.documents[*document].1.pointer(at)?.pointer(&pointer)?;
        Some(Subschema { schema: self, document: *document, value })
    }

    pub fn has_field(&self, name: &str) -> bool {
        self.root().value["properties"].get(name).is_some()
    }

    /// One line, like the other formats. JSON has line breaks only between tokens.
    pub fn decode(content: &[u8]) -> SchemaResult<String> {
        let json: &RawValue =
            serde_json::from_slice(content).map_err(|it| invalid(format!("malformed JSON: {it}")))?;
        Ok(json.get().replace(['\n', '\r'], ""))
    }

    pub fn into_encoder(mut self) -> SchemaResult<TypedEncoder> {
        self.check_chains()?;
        self.guard_alternatives();
        self.documents.iter_mut().for_each(|(_, document)| adapt_to_validator(document));
        let (mut compiler, mut compiled) = (boon::Compiler::new(), boon::Schemas::new());
        compiler.set_default_draft(boon::Draft::V7);
        // The default loader reads files.
        compiler.use_loader(Box::new(boon::SchemeUrlLoader::new()));
        for (url, (document, _)) in self.targets.iter().filter(|(_, (_, pointer))| pointer.is_empty()) {
            compiler.add_resource(url.as_str(), self.documents[*document].1.clone()).map_err(invalid)?;
        }
        let root = compiler.compile(BASE, &mut compiled).map_err(|error| invalid(format!("{error:#}")))?;
        compiler.add_resource(VERDICT, json!({"not": {"not": {"$ref": BASE}}})).map_err(invalid)?;
        let verdict = compiler.compile(VERDICT, &mut compiled).map_err(invalid)?;
        Ok(Box::new(move |json, _| {
            let value =
                serde_json::from_str(json).map_err(|error| invalid(format!("malformed JSON: {error}")))?;
            if compiled.validate(&value, verdict).is_err()
                && let Err(error) = compiled.validate(&value, root)
            {
                let error = effort::without_guards(error);
                return Err(invalid(error.causes.first().unwrap_or(&error)));
            }
            Ok(EncodedValue { content: json.trim().into(), ..EncodedValue::default() })
        }))
    }
}

fn adapt_to_validator(schema: &mut Value) {
    match schema {
        Value::Array(items) => items.iter_mut().for_each(adapt_to_validator),
        Value::Object(members) => {
            patterns::split_look_ahead(members);
            // The validator divides binary fractions, by which 19.99 is no multiple of 0.01.
            members.retain(|keyword, value| keyword != "multipleOf" || !value.is_f64());
            members.values_mut().for_each(adapt_to_validator);
        }
        _ => {}
    }
}

fn id_of(schema: &Value) -> Option<&str> {
    schema["$id"].as_str().or(schema["id"].as_str())
}

fn joined(base: &Url, name: &str) -> Option<Url> {
    base.join(name.trim_end_matches('#')).ok().filter(|url| url.as_str().len() <= MAX_LOCATION_BYTES)
}

fn is_valid(keyword: &str, value: &Value) -> bool {
    let is_type = |name: &Value| TYPES.iter().any(|known| name == known);
    match keyword {
        "type" => value
            .as_array()
            .map_or(is_type(value), |names| names.len() <= TYPES.len() && names.iter().all(is_type)),
        "$ref" => value.as_str().is_some_and(|link| link.len() <= MAX_LOCATION_BYTES),
        "pattern" => value.is_string(),
        "properties" | "patternProperties" | "dependencies" => value.is_object(),
        "enum" | "allOf" | "anyOf" | "oneOf" => value.is_array(),
        "minimum" | "maximum" | "multipleOf" | "minLength" | "maxLength" | "minItems" | "maxItems" => {
            value.is_number()
        }
        // Draft 3 puts a boolean into the property.
        "required" => {
            value.is_boolean() || value.as_array().is_some_and(|names| names.iter().all(Value::is_string))
        }
        _ => true,
    }
}

/// The subschemas of a keyword, with the rest of their JSON pointers.
fn children<'a>(keyword: &str, value: &'a Value) -> Vec<(String, &'a Value)> {
    match (keyword, value) {
        ("allOf" | "anyOf" | "oneOf" | "items" | "prefixItems", Value::Array(items)) => {
            items.iter().enumerate().map(|(nth, item)| (format!("/{nth}"), item)).collect()
        }
        (
            "properties" | "patternProperties" | "definitions" | "$defs" | "dependentSchemas"
            | "dependencies",
            Value::Object(members),
        ) => {
            let schemas =
                members.iter().filter(|(_, member)| keyword != "dependencies" || !member.is_array());
            schemas
                .map(|(name, member)| (format!("/{}", name.replace('~', "~0").replace('/', "~1")), member))
                .collect()
        }
        (
            "items"
            | "additionalItems"
            | "additionalProperties"
            | "contains"
            | "propertyNames"
            | "not"
            | "if"
            | "then"
            | "else",
            _,
        ) => {
            vec![(String::new(), value)]
        }
        _ => vec![],
    }
}
