//! Parses a schema, and rewrites it with the attributes in the order of Java's `Schema.toString()`.

use super::{AvroSchema, AvroType, Definition, Field, LogicalType, NamedType, PRIMITIVES, split_name};
use crate::ordered_json::{JsonMembers, OrderedJson};
use crate::parsed::TextForm;
use crate::{SchemaResult, invalid};
use indexmap::{IndexMap, IndexSet};

/// A namespace is repeated in the full name of each type within it.
const MAX_NAME_BYTES: usize = 500;
/// Java drops these attributes from the types that do not use them.
const RESERVED: [&str; 10] =
    ["type", "name", "namespace", "doc", "fields", "symbols", "items", "values", "size", "aliases"];

struct Parser {
    schema: AvroSchema,
    form: TextForm,
    /// The number of named types from earlier files.
    imported: usize,
}

/// Moves the members of an object to its canonical form.
struct Attributes {
    unread: JsonMembers,
    written: JsonMembers,
}

impl AvroSchema {
    pub fn parse(
        text: &str,
        imports: &[(String, String)],
        form: TextForm,
    ) -> SchemaResult<(AvroSchema, String)> {
        let schema = AvroSchema { root: AvroType::Null, named: IndexMap::new(), files: vec![], flaw: None };
        let mut parser = Parser { schema, form, imported: 0 };
        for (name, text) in imports {
            let parsed = OrderedJson::parse_commented(text).and_then(|json| parser.read(json, ""));
            let (_, json) = parsed.map_err(|error| invalid(format!("reference {name}: {error}")))?;
            parser.schema.files.push(json);
            parser.imported = parser.schema.named.len();
        }
        parser.schema.flaw = None;
        let (root, json) = parser.read(OrderedJson::parse_commented(text)?, "")?;
        let text = json.to_string();
        parser.schema.files.push(json);
        Ok((AvroSchema { root, ..parser.schema }, text))
    }
}

impl Parser {
    fn read(&mut self, json: OrderedJson, namespace: &str) -> SchemaResult<(AvroType, OrderedJson)> {
        match json {
            OrderedJson::Object(_) => self.complex(Attributes::of(json)?, namespace),
            OrderedJson::Array(branches) => self.union(branches, namespace),
            name => {
                let text = name.scalar().as_str();
                self.by_name(text.ok_or_else(|| invalid(format!("{name} is not a type")))?, namespace)
            }
        }
    }

    fn by_name(&self, name: &str, namespace: &str) -> SchemaResult<(AvroType, OrderedJson)> {
        if let Some((_, kind)) = PRIMITIVES.iter().find(|(known, _)| *known == name) {
            return Ok((kind.clone(), name.into()));
        }
        let named = &self.schema.named;
        let found = named.get_full(&full_name(name, namespace)).or_else(|| named.get_full(name));
        let (place, name, _) = found
            .ok_or_else(|| invalid(format!("unknown type {name}: define it first, or add a reference")))?;
        Ok((AvroType::Named(place), relative_name(name, namespace).into()))
    }

    fn union(
        &mut self,
        branches: Vec<OrderedJson>,
        namespace: &str,
    ) -> SchemaResult<(AvroType, OrderedJson)> {
        let (kinds, json): (Vec<_>, _) =
            branches.into_iter().map(|it| self.read(it, namespace)).collect::<SchemaResult<_>>()?;
        let mut names = IndexSet::new();
        for kind in &kinds {
            if matches!(kind, AvroType::Union(_)) || !names.insert(self.schema.name_of(kind)) {
                return Err(invalid(format!("a union cannot contain another {}", self.schema.name_of(kind))));
            }
        }
        Ok((AvroType::Union(kinds), OrderedJson::Array(json)))
    }

    fn complex(&mut self, mut object: Attributes, namespace: &str) -> SchemaResult<(AvroType, OrderedJson)> {
        let name = object.text("type")?;
        let kind = match &*name {
            "record" | "error" | "enum" | "fixed" => return self.named(&name, object, namespace),
            "array" => AvroType::Array(self.member(&mut object, "items", namespace)?.into()),
            "map" => AvroType::Map(self.member(&mut object, "values", namespace)?.into()),
            _ => {
                let (kind, json) = self.by_name(&name, namespace)?;
                if matches!(kind, AvroType::Named(_))
                    || object.unread.keys().all(|key| RESERVED.contains(&&**key))
                {
                    return Ok((kind, json));
                }
                LogicalType::of(&object.unread).map_or(kind.clone(), |it| AvroType::Logical(it, kind.into()))
            }
        };
        object.keep_properties(&RESERVED, self.form);
        Ok((kind, OrderedJson::Object(object.written)))
    }

    fn member(&mut self, object: &mut Attributes, key: &str, namespace: &str) -> SchemaResult<AvroType> {
        let (kind, json) = self.read(object.take(key)?, namespace)?;
        object.write(key, json);
        Ok(kind)
    }

    fn named(
        &mut self,
        kind: &str,
        mut object: Attributes,
        outer: &str,
    ) -> SchemaResult<(AvroType, OrderedJson)> {
        let name = object.text("name")?;
        let name = full_name(
            &name,
            object.unread.get("namespace").and_then(|it| it.scalar().as_str()).unwrap_or(outer),
        );
        let (namespace, simple) = split_name(&name);
        if name.len() > MAX_NAME_BYTES || PRIMITIVES.iter().any(|(known, _)| *known == name) {
            return Err(invalid(format!(
                "a name is reserved, or longer than {MAX_NAME_BYTES} bytes: {name}"
            )));
        }
        object.write("name", self.checked_name(simple)?.into());
        if namespace != outer {
            object.write("namespace", namespace.into());
        }
        object.keep_doc();
        let aliases: IndexSet<_> =
            self.aliases(&mut object)?.iter().map(|it| full_name(it, namespace)).collect();
        // Its own fields can refer to it.
        let placeholder = NamedType { aliases: aliases.clone(), definition: Definition::Fixed(0, None) };
        let (place, earlier) = self.schema.named.insert_full(name.clone(), placeholder);
        if earlier.is_some() && place >= self.imported {
            return Err(invalid(format!(
                "type {name} is defined twice: refer to it by name the second time"
            )));
        }
        self.schema.named[place].definition = match kind {
            "enum" => self.enumeration(&mut object)?,
            "fixed" => fixed(&mut object)?,
            _ => self.record(&mut object, namespace)?,
        };
        object.keep_properties(&RESERVED, self.form);
        object.write_aliases(aliases.iter().map(|alias| relative_name(alias, namespace)));
        Ok((AvroType::Named(place), OrderedJson::Object(object.written)))
    }

    fn record(&mut self, object: &mut Attributes, namespace: &str) -> SchemaResult<Definition> {
        let (mut fields, mut written) = (IndexMap::new(), vec![]);
        for json in object.list("fields")? {
            let mut object = Attributes::of(json)?;
            let name = object.text("name")?;
            let field = self.field(&mut object, namespace).map_err(|error| error.in_field(&name))?;
            if fields.insert(self.checked_name(&name)?.to_owned(), field).is_some() {
                return Err(invalid("it is defined twice").in_field(&name));
            }
            written.push(OrderedJson::Object(object.written));
        }
        object.write("fields", OrderedJson::Array(written));
        Ok(Definition::Record(fields))
    }

    fn field(&mut self, object: &mut Attributes, namespace: &str) -> SchemaResult<Field> {
        let kind = self.member(object, "type", namespace)?;
        object.keep_doc();
        let default = object.keep("default").ok().map(ToString::to_string);
        match object
            .take("order")
            .map(|it| it.scalar().as_str().unwrap_or_default().to_lowercase())
            .as_deref()
        {
            Err(_) | Ok("ascending") => {}
            Ok(order @ ("descending" | "ignore")) => object.write("order", order.into()),
            Ok(_) => return Err(invalid("the order must be ascending, descending or ignore")),
        }
        let aliases = self.aliases(object)?;
        object.write_aliases(aliases.iter().map(String::as_str));
        object.keep_properties(&[], self.form);
        Ok(Field { kind, aliases, default })
    }

    fn aliases(&self, object: &mut Attributes) -> SchemaResult<IndexSet<String>> {
        if !object.unread.contains_key("aliases") {
            return Ok(IndexSet::new());
        }
        let mut aliases = texts(&object.list("aliases")?)?;
        if self.form == TextForm::Normalized {
            aliases.sort_unstable();
        }
        Ok(aliases)
    }

    fn checked_name<'a>(&mut self, name: &'a str) -> SchemaResult<&'a str> {
        if name.starts_with(|c: char| !c.is_numeric())
            && name.chars().all(|c| c == '_' || c.is_alphanumeric())
            && name.len() <= MAX_NAME_BYTES
        {
            return Ok(name);
        }
        let flaw = invalid(format!(
            "invalid name {name:?}: use letters, digits and underscores, and do not begin with a digit"
        ));
        if name.len() > MAX_NAME_BYTES {
            return Err(flaw);
        }
        self.schema.flaw.get_or_insert(flaw);
        Ok(name)
    }

    fn enumeration(&mut self, object: &mut Attributes) -> SchemaResult<Definition> {
        let list = object.list("symbols")?;
        let symbols = texts(&list)?;
        symbols.iter().try_for_each(|symbol| self.checked_name(symbol).map(drop))?;
        if symbols.len() < list.len() {
            return Err(invalid("an enum lists a symbol twice"));
        }
        object.write("symbols", OrderedJson::Array(list));
        match object.text("default") {
            Ok(default) if !symbols.contains(&default) => {
                Err(invalid(format!("the default {default} is not a symbol")))
            }
            default => Ok(Definition::Enum { symbols, has_default: default.is_ok() }),
        }
    }
}

fn fixed(object: &mut Attributes) -> SchemaResult<Definition> {
    let size = object.keep("size")?.scalar().as_u64().filter(|size| *size <= i32::MAX as u64);
    let size = size.ok_or_else(|| invalid("the size must be a number of bytes"))?;
    Ok(Definition::Fixed(size as usize, LogicalType::of(&object.unread)))
}

impl Attributes {
    fn of(json: OrderedJson) -> SchemaResult<Attributes> {
        let OrderedJson::Object(unread) = json else {
            return Err(invalid(format!("expected an object: {json}")));
        };
        Ok(Attributes { unread, written: JsonMembers::new() })
    }

    fn take(&mut self, key: &str) -> SchemaResult<OrderedJson> {
        self.unread.shift_remove(key).ok_or_else(|| invalid(format!("the attribute {key} is missing")))
    }

    fn write(&mut self, key: &str, value: OrderedJson) {
        self.written.insert(key.into(), value);
    }

    fn keep(&mut self, key: &str) -> SchemaResult<&OrderedJson> {
        let value = self.take(key)?;
        Ok(self.written.entry(key.into()).or_insert(value))
    }

    fn text(&mut self, key: &str) -> SchemaResult<String> {
        let text = self.keep(key)?.scalar().as_str().map(str::to_owned);
        text.ok_or_else(|| invalid(format!("the attribute {key} must be a string")))
    }

    fn list(&mut self, key: &str) -> SchemaResult<Vec<OrderedJson>> {
        match self.take(key)? {
            OrderedJson::Array(items) => Ok(items),
            _ => Err(invalid(format!("the attribute {key} must be an array"))),
        }
    }

    fn keep_doc(&mut self) {
        self.written
            .extend(self.unread.shift_remove_entry("doc").filter(|(_, doc)| doc.scalar().is_string()));
    }

    fn keep_properties(&mut self, reserved: &[&str], form: TextForm) {
        if form == TextForm::Normalized {
            self.unread.sort_unstable_keys();
        }
        self.written.extend(self.unread.drain(..).filter(|(key, _)| !reserved.contains(&&**key)));
    }

    fn write_aliases<'a>(&mut self, aliases: impl ExactSizeIterator<Item = &'a str>) {
        if aliases.len() > 0 {
            self.write("aliases", OrderedJson::Array(aliases.map(Into::into).collect()));
        }
    }
}

fn texts(items: &[OrderedJson]) -> SchemaResult<IndexSet<String>> {
    let text = |it: &OrderedJson| {
        it.scalar().as_str().map(Into::into).ok_or_else(|| invalid(format!("{it} is not a name")))
    };
    items.iter().map(text).collect()
}

pub(super) fn full_name(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        name.trim_start_matches('.').to_owned()
    } else {
        format!("{namespace}.{name}")
    }
}

fn relative_name<'a>(name: &'a str, namespace: &str) -> &'a str {
    let (own, simple) = split_name(name);
    if own == namespace && PRIMITIVES.iter().all(|(known, _)| *known != simple) { simple } else { name }
}
