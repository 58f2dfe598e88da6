//! Encodes JSON as Avro. Values stay text until their type is known, so that decimals keep all their digits.

use super::{AvroSchema, AvroType, Definition, LogicalType};
use crate::json_outline::{JsonOutline, OutlinedValue};
use crate::parsed::check_numbers;
use crate::value_types::{ValuePath, simple_name};
use crate::{
    EncodedValue, MAX_VALUE_DEPTH, SchemaError, SchemaResult, TOO_DEEP, TypedEncoder, ValueTypes, invalid,
};
use std::collections::BTreeMap;
use std::str::FromStr;
use storage::varint::put_zigzag;

/// The JSON that one value may cause to be read. Defaults and the branches of unions multiply it.
const MAX_READ_BYTES: usize = 256 << 20;
const MIN_CHARGE: usize = 64;
const BYTES_FORM: &str = "a string with one character for each byte";
/// Avro promotes each of them to those after it.
const NUMBERS: [&str; 4] = ["int", "long", "float", "double"];

/// The origin of a JSON text.
#[derive(Clone, Copy)]
enum Input<'a> {
    Plain,
    Export(&'a ValueTypes),
    /// The default of a field, in which bytes have no logical type.
    Default,
}

struct Encoder<'a> {
    schema: &'a AvroSchema,
    input: Input<'a>,
    path: ValuePath,
    out: Vec<u8>,
    read_bytes: usize,
    /// Two branches that a value fits. It counts only if the enclosing unions keep their branches.
    ambiguity: Option<[&'a str; 2]>,
    change: Option<String>,
    /// A branch has failed only because of the depth, so no other error is certain.
    is_too_deep: bool,
    open_unions: usize,
    /// The outcomes of unions within unions. Each branch of the outer one can meet the same value again.
    known_unions: BTreeMap<UnionKey, SchemaResult<EncodedUnion<'a>>>,
}

/// The addresses of a union and of its JSON, and the length of the path, which shows how the JSON was reached.
type UnionKey = (usize, usize, usize);

struct EncodedUnion<'a> {
    bytes: Vec<u8>,
    ambiguity: Option<[&'a str; 2]>,
}

impl AvroSchema {
    pub fn into_encoder(self, name: Option<&str>) -> SchemaResult<TypedEncoder> {
        let chosen = name.map(|name| self.branch(self.root_types(), name, "")).transpose()?;
        Ok(Box::new(move |json, types| {
            let mut encoded = self.encode(json, chosen, types)?;
            if types.is_some() {
                encoded.change = check_numbers(json, &self.decode(&encoded.content)?)?.or(encoded.change);
            }
            Ok(encoded)
        }))
    }

    pub fn needs_types(&self, json: &str, types: &ValueTypes) -> bool {
        let content = |types| self.encode(json, None, types).map(|encoded| encoded.content);
        (matches!(self.root, AvroType::Union(_)) || !types.fields.is_empty())
            && content(None).is_ok_and(|plain| content(Some(types)) != Ok(plain))
    }

    /// `chosen` is a position in the root types.
    fn encode(
        &self,
        json: &str,
        chosen: Option<usize>,
        types: Option<&ValueTypes>,
    ) -> SchemaResult<EncodedValue> {
        let outline = JsonOutline::parse(json)?;
        let (json, roots) = (outline.root(), self.root_types());
        let exported = types.and_then(|it| it.name.as_deref());
        let exported = exported.map(|name| self.branch(roots, name, json.text)).transpose()?;
        if let Some((exported, chosen)) = exported.zip(chosen).filter(|(exported, chosen)| exported != chosen)
        {
            let [exported, chosen] = [exported, chosen].map(|it| self.name_of(&roots[it]));
            return Err(invalid(format!("its type is {exported}, not {chosen}")));
        }
        if self.root == AvroType::Bytes {
            let content = plain_bytes(json).ok_or_else(|| expected(BYTES_FORM, json))?;
            return Ok(EncodedValue { content, ..EncodedValue::default() });
        }
        let input = types.map_or(Input::Plain, Input::Export);
        let mut encoder = Encoder {
            schema: self,
            input,
            path: ValuePath::default(),
            out: vec![],
            read_bytes: 0,
            ambiguity: None,
            change: None,
            is_too_deep: false,
            open_unions: 0,
            known_unions: BTreeMap::new(),
        };
        let outcome = match exported.or(chosen).filter(|_| matches!(self.root, AvroType::Union(_))) {
            Some(index) => encoder.known_branch(roots, index, json, MAX_VALUE_DEPTH - 1),
            None => encoder.value(&self.root, json, MAX_VALUE_DEPTH),
        };
        outcome.map_err(|error| if encoder.is_too_deep { invalid(TOO_DEEP) } else { error })?;
        let ambiguity = encoder.ambiguity.map(|[first, second]| {
            format!(
                "it is ambiguous, because both {first} and {second} of a union fit; name one, as in \
                 {{\"{second}\": …}}, or import the output of drave consume --decode --output json"
            )
        });
        Ok(EncodedValue { index: vec![], content: encoder.out, ambiguity, change: encoder.change })
    }

    /// The position of the type with this name, or else of the one that Avro's rules would read it as.
    fn branch(&self, kinds: &[AvroType], wanted: &str, json: &str) -> SchemaResult<usize> {
        let rank = |name| NUMBERS.iter().position(|it| *it == name);
        let distance = |kind| match (kind, self.name_of(kind)) {
            (_, name) if name == wanted => Some(0),
            (&AvroType::Named(place), _) if self.named[place].aliases.contains(wanted) => Some(1),
            (AvroType::Named(_), name) => (simple_name(name) == simple_name(wanted)).then_some(2),
            (_, "string" | "bytes") => {
                (json.is_ascii() && ["string", "bytes"].contains(&wanted)).then_some(2)
            }
            (_, name) => rank(name)?.checked_sub(rank(wanted)?),
        };
        let mut found =
            Vec::from_iter(kinds.iter().zip(0..).filter_map(|(it, nth)| Some((distance(it)?, nth))));
        found.sort_unstable();
        match found[..] {
            [(best, nth), ref rest @ ..] if rest.iter().all(|other| other.0 > best) => Ok(nth),
            _ => {
                let names = Vec::from_iter(kinds.iter().map(|it| self.name_of(it))).join(", ");
                Err(invalid(format!("the schema has no type {wanted} here, only {names}")))
            }
        }
    }
}

impl<'a> Encoder<'a> {
    /// The type that an export gives for the current value.
    fn exported_type(&self) -> Option<&'a str> {
        let Input::Export(types) = self.input else { return None };
        if self.path.0.is_empty() {
            types.name.as_deref()
        } else {
            types.fields.get(&self.path.0).map(|it| &**it)
        }
    }

    /// Whether the exported type applies. An edit may replace a scalar, which must then fit the schema on its own.
    fn keeps_type(&mut self, exported: &str, outcome: SchemaResult<()>) -> SchemaResult<bool> {
        if outcome.is_ok() || !NUMBERS.iter().chain(&["boolean", "string"]).any(|it| *it == exported) {
            return outcome.map(|()| true);
        }
        self.change.get_or_insert_with(|| format!("{:.200} had the type {exported}", self.path.0));
        Ok(false)
    }

    fn value(&mut self, kind: &'a AvroType, json: OutlinedValue<'_>, depth: usize) -> SchemaResult<()> {
        self.read_bytes += json.own_len().max(MIN_CHARGE) + self.path.0.len();
        let Some(depth) = depth.checked_sub(1).filter(|_| self.read_bytes < MAX_READ_BYTES) else {
            self.is_too_deep = true;
            return Err(invalid(TOO_DEEP));
        };
        let logical = if let AvroType::Logical(logical, _) = kind { Some(*logical) } else { None };
        let name = self.schema.name_of(kind);
        let unfit = || expected(name, json);
        match kind.stored() {
            AvroType::Null | AvroType::Logical(..) => {
                (json.text == "null").then_some(()).ok_or_else(unfit)?
            }
            AvroType::Boolean => self.out.push(json.text.parse::<bool>().map_err(|_| unfit())?.into()),
            AvroType::Int | AvroType::Long => {
                let number = json.text.parse().ok().or_else(|| logical?.to_number(&json.string()?));
                let number =
                    number.filter(|it| *kind.stored() == AvroType::Long || i32::try_from(*it).is_ok());
                put_zigzag(
                    &mut self.out,
                    number.ok_or_else(|| expected(logical.map_or(name, |it| it.form()), json))?,
                );
            }
            AvroType::Float => self.out.extend(float::<f32>(json, name)?.to_le_bytes()),
            AvroType::Double => self.out.extend(float::<f64>(json, name)?.to_le_bytes()),
            AvroType::Bytes => self.sized(&self.bytes(json, logical, None)?),
            AvroType::Text => self.sized(json.string().ok_or_else(unfit)?.as_bytes()),
            AvroType::Array(kind) => {
                self.block(json.items().ok_or_else(unfit)?.into_iter().enumerate(), |it, (nth, item)| {
                    it.member(&nth.to_string(), kind, item, depth)
                })?;
            }
            AvroType::Map(kind) => {
                self.block(json.members().ok_or_else(unfit)?.iter(), |it, (key, value)| {
                    it.sized(key.as_bytes());
                    it.member(key, kind, *value, depth).map_err(|error| error.in_field(key))
                })?
            }
            AvroType::Union(branches) => self.union_once(branches, json, depth)?,
            AvroType::Named(place) => self.named(&self.schema.named[*place].definition, name, json, depth)?,
        }
        Ok(())
    }

    fn member(
        &mut self,
        name: &str,
        kind: &'a AvroType,
        json: OutlinedValue<'_>,
        depth: usize,
    ) -> SchemaResult<()> {
        self.path.enter(name);
        let outcome = match self.exported_type() {
            Some(exported) if !matches!(kind, AvroType::Union(_)) => {
                let found = self.schema.branch(std::slice::from_ref(kind), exported, json.text);
                self.keeps_type(exported, found.map(drop)).map(drop)
            }
            _ => Ok(()),
        };
        let outcome = outcome.and_then(|()| self.value(kind, json, depth));
        self.path.leave();
        outcome
    }

    /// Writes nothing if the branch does not fit.
    fn branch(
        &mut self,
        branches: &'a [AvroType],
        index: usize,
        json: OutlinedValue<'_>,
        depth: usize,
    ) -> SchemaResult<()> {
        let (len, ambiguity) = (self.out.len(), self.ambiguity);
        put_zigzag(&mut self.out, index as i64);
        self.value(&branches[index], json, depth).inspect_err(|_| {
            self.out.truncate(len);
            self.ambiguity = ambiguity;
        })
    }

    /// The JSON may name the branch too.
    fn known_branch(
        &mut self,
        branches: &'a [AvroType],
        index: usize,
        json: OutlinedValue<'_>,
        depth: usize,
    ) -> SchemaResult<()> {
        self.branch(branches, index, json, depth).or_else(|error| {
            let members = json.members().unwrap_or_default();
            let inner = members.get(self.schema.name_of(&branches[index])).filter(|_| members.len() == 1);
            self.branch(branches, index, *inner.ok_or(error)?, depth)
        })
    }

    /// Like [`Encoder::union`], but tries the branches only once for each object or array.
    fn union_once(
        &mut self,
        branches: &'a [AvroType],
        json: OutlinedValue<'_>,
        depth: usize,
    ) -> SchemaResult<()> {
        if !json.is_container() {
            return self.union(branches, json, depth);
        }
        let key = (branches.as_ptr().addr(), json.text.as_ptr().addr(), self.path.0.len());
        if let Some(known) = self.known_unions.get(&key) {
            let known = known.as_ref().map_err(SchemaError::clone)?;
            self.read_bytes += known.bytes.len();
            self.out.extend(&known.bytes);
            self.ambiguity = known.ambiguity.or(self.ambiguity);
            return Ok(());
        }
        let (start, earlier) = (self.out.len(), self.ambiguity.take());
        let has_choice = branches.iter().filter(|it| **it != AvroType::Null).count() > 1;
        self.open_unions += usize::from(has_choice);
        let outcome = self.union(branches, json, depth);
        self.open_unions -= usize::from(has_choice);
        if self.open_unions > 0 {
            let encoded = || EncodedUnion { bytes: self.out[start..].to_vec(), ambiguity: self.ambiguity };
            self.known_unions.insert(key, outcome.clone().map(|()| encoded()));
        }
        self.ambiguity = self.ambiguity.or(earlier);
        outcome
    }

    /// Takes the branch that an export names, or that Avro's own JSON encoding, `{"branch": value}`, selects.
    /// Otherwise it takes the first one that fits, but those that round last.
    fn union(&mut self, branches: &'a [AvroType], json: OutlinedValue<'_>, depth: usize) -> SchemaResult<()> {
        let schema = self.schema;
        // A value may have been set to null after its export.
        if let Some(name) = self.exported_type().filter(|_| json.text != "null") {
            let found = schema.branch(branches, name, json.text);
            let outcome = found.and_then(|index| self.known_branch(branches, index, json, depth));
            if self.keeps_type(name, outcome)? {
                return Ok(());
            }
        }
        let members = json.members().unwrap_or_default();
        let mut plain = Vec::from_iter((0..branches.len()).map(|nth| (nth, None)));
        let last: &[AvroType] = match self.input {
            Input::Plain => &[AvroType::Double, AvroType::Float],
            // An export names all bytes.
            Input::Export(_) => &[AvroType::Double, AvroType::Float, AvroType::Bytes],
            Input::Default => &[],
        };
        plain.sort_by_key(|(nth, _)| last.iter().position(|it| *it == branches[*nth]));
        let selected =
            branches.iter().position(|it| members.len() == 1 && members.contains_key(schema.name_of(it)));
        let selected = selected.map(|nth| (nth, Some(members[schema.name_of(&branches[nth])])));
        let at = if matches!(self.input, Input::Plain) { 0 } else { plain.len() };
        plain.splice(at..at, selected);
        let (mut candidates, mut error) = (plain.into_iter(), None);
        while let Some((nth, inner)) = candidates.next() {
            match self.branch(branches, nth, inner.unwrap_or(json), depth) {
                Ok(()) if inner.is_some() => return Ok(()),
                Ok(()) => {
                    let mut rivals = candidates.filter(|it| it.1.is_none()).map(|it| &branches[it.0]);
                    let rival =
                        rivals.find(|it| self.is_rival(&branches[nth], it, (json, members.len()), depth));
                    self.ambiguity =
                        rival.map(|it| [&branches[nth], it].map(|it| schema.name_of(it))).or(self.ambiguity);
                    return Ok(());
                }
                Err(reason) => error = error.or((branches[nth] != AvroType::Null).then_some(reason)),
            }
        }
        Err(error.unwrap_or_else(|| expected("null", json)))
    }

    /// Whether the JSON, which has `members` and fits `first`, may well be a decoded value of `other`. Plain input
    /// relies on the order of the branches, unless the choice is between two records.
    fn is_rival(
        &mut self,
        first: &AvroType,
        other: &'a AvroType,
        (json, members): (OutlinedValue<'_>, usize),
        depth: usize,
    ) -> bool {
        let fields = |kind: &AvroType| match kind {
            AvroType::Named(place) => match &self.schema.named[*place].definition {
                Definition::Record(fields) => Some(fields.len()),
                _ => None,
            },
            _ => None,
        };
        let is_possible = match (self.input, other) {
            (Input::Default, _) => false,
            (Input::Plain, _) => fields(first).is_some() && fields(other) == Some(members),
            (Input::Export(_), AvroType::Float | AvroType::Double) => json.text.parse::<i64>().is_err(),
            (Input::Export(_), _) => *other != AvroType::Bytes,
        };
        let (len, ambiguity) = (self.out.len(), self.ambiguity);
        let fits = is_possible && self.value(other, json, depth).is_ok();
        self.out.truncate(len);
        self.ambiguity = ambiguity;
        fits
    }

    fn bytes(
        &self,
        json: OutlinedValue<'_>,
        logical: Option<LogicalType>,
        len: Option<usize>,
    ) -> SchemaResult<Vec<u8>> {
        let fits = |bytes: &Vec<u8>| len.is_none_or(|len| bytes.len() == len);
        let plain = || plain_bytes(json).filter(fits);
        let is_text = json.text.starts_with('"');
        // The digits in "1.50" must not be taken for bytes.
        let is_printable = json.is_container() || json.text.is_ascii() && !json.text.contains('\\');
        let (bytes, form) = match (logical, self.input, self.exported_type()) {
            (_, Input::Default, _) if plain().is_some() => (plain(), BYTES_FORM),
            (Some(decimal @ LogicalType::Decimal { .. }), _, Some(_)) if is_text && is_printable => {
                (None, decimal.form())
            }
            (Some(decimal @ LogicalType::Decimal { .. }), ..) if is_printable => {
                (decimal.to_bytes(json.text, len), decimal.form())
            }
            (Some(uuid @ LogicalType::Uuid), ..) => {
                (uuid.to_bytes(json.text, len).or_else(plain), uuid.form())
            }
            // Avro reads a string as its bytes in UTF-8.
            (_, Input::Export(_), None | Some("string")) if is_text && !json.text.is_ascii() => {
                (None, "bytes")
            }
            _ => (plain(), BYTES_FORM),
        };
        bytes.filter(fits).ok_or_else(|| expected(form, json))
    }

    fn named(
        &mut self,
        definition: &'a Definition,
        name: &str,
        json: OutlinedValue<'_>,
        depth: usize,
    ) -> SchemaResult<()> {
        match definition {
            Definition::Fixed(len, logical) => {
                let bytes = self.bytes(json, *logical, Some(*len))?;
                self.out.extend(bytes);
            }
            Definition::Enum { symbols, .. } => {
                let index = symbols.get_index_of(&*json.string().ok_or_else(|| expected(name, json))?);
                put_zigzag(
                    &mut self.out,
                    index.ok_or_else(|| expected(&format!("a symbol of {name}"), json))? as i64,
                );
            }
            Definition::Record(fields) => {
                let members = json.members().ok_or_else(|| expected(name, json))?;
                if let Some(unknown) = members.keys().find(|key| !fields.contains_key(&***key)) {
                    return Err(invalid(format!("{name} has no such field")).in_field(unknown));
                }
                for (name, field) in fields {
                    let outcome = match (members.get(name.as_str()), &field.default) {
                        (Some(json), _) => self.member(name, &field.kind, *json, depth),
                        (None, Some(default)) => {
                            let default = JsonOutline::parse(default)?;
                            let input = std::mem::replace(&mut self.input, Input::Default);
                            let outcome = self.value(&field.kind, default.root(), depth);
                            self.input = input;
                            outcome
                        }
                        (None, None) => Err(invalid("it is missing, and has no default")),
                    };
                    outcome.map_err(|it| it.in_field(name))?;
                }
            }
        }
        Ok(())
    }

    fn block<T>(
        &mut self,
        mut items: impl ExactSizeIterator<Item = T>,
        write: impl Fn(&mut Self, T) -> SchemaResult<()>,
    ) -> SchemaResult<()> {
        if items.len() > 0 {
            put_zigzag(&mut self.out, items.len() as i64);
        }
        items.try_for_each(|item| write(self, item)).map(|()| self.out.push(0))
    }

    fn sized(&mut self, bytes: &[u8]) {
        put_zigzag(&mut self.out, bytes.len() as i64);
        self.out.extend(bytes);
    }
}

fn plain_bytes(json: OutlinedValue<'_>) -> Option<Vec<u8>> {
    json.string()?.chars().map(|c| u8::try_from(c).ok()).collect()
}

/// Only infinity and NaN are strings.
fn float<T: FromStr + Into<f64> + Copy>(json: OutlinedValue<'_>, name: &str) -> SchemaResult<T> {
    let number = json.text.trim_matches('"').parse::<T>().ok();
    number
        .filter(|it| (*it).into().is_finite() != json.text.starts_with('"'))
        .ok_or_else(|| expected(name, json))
}

fn expected(what: &str, json: OutlinedValue<'_>) -> SchemaError {
    invalid(format!("expected {what}, but found {:.60}", json.text))
}
