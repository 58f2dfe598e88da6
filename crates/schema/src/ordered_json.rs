//! JSON that keeps the order of its members and the digits of its numbers, which are part of a schema's canonical text.
//! The features `preserve_order` and `arbitrary_precision` of `serde_json` would affect every other package.

use crate::decimal::Decimal;
use crate::{SchemaResult, invalid};
use indexmap::IndexMap;
use regex::{Captures, Matches, Regex};
use serde::de::{DeserializeSeed, MapAccess, SeqAccess, Visitor};
use serde::{Deserializer, Serialize, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;

/// Strings, comments and numbers.
static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"(?s)"(?:[^"\\]|\\.)*"?|//[^\r\n]*|/\*.*?(?:\*/|$)|-?[0-9][-+.eE0-9]*"#)
        .expect("a valid pattern")
});

pub(crate) type JsonMembers = IndexMap<String, OrderedJson>;

#[derive(Clone, Debug)]
pub(crate) enum OrderedJson {
    Object(JsonMembers),
    Array(Vec<OrderedJson>),
    Scalar(Value),
    /// A number that `serde_json` would change. The others take its spelling, on which stored GUIDs depend.
    LongNumber {
        written: Box<RawValue>,
        rounded: Value,
    },
}

impl OrderedJson {
    /// `serde_json` limits the depth.
    pub fn parse(text: &str) -> SchemaResult<OrderedJson> {
        let mut from = serde_json::Deserializer::from_str(text);
        let json = Builder { tokens: TOKEN.find_iter(text), integers: 0 }.deserialize(&mut from);
        json.and_then(|json| from.end().map(|()| json))
            .map_err(|error| invalid(format!("malformed JSON: {error}")))
    }

    /// Comments become spaces, so that errors keep their positions.
    pub(crate) fn parse_commented(text: &str) -> SchemaResult<OrderedJson> {
        OrderedJson::parse(&TOKEN.replace_all(text, |found: &Captures<'_>| {
            let token = &found[0];
            if token.starts_with("//") || token.starts_with("/*") && token.ends_with("*/") {
                token.replace(|c| c != '\n', " ")
            } else {
                token.into()
            }
        }))
    }

    pub(crate) fn scalar(&self) -> &Value {
        match self {
            OrderedJson::Scalar(value) | OrderedJson::LongNumber { rounded: value, .. } => value,
            _ => &Value::Null,
        }
    }

    /// With the nearest double for each number, which the parser of `serde_json` can miss.
    pub(crate) fn into_value(self) -> Value {
        match self {
            OrderedJson::Object(members) => {
                members.into_iter().map(|(key, it)| (key, it.into_value())).collect()
            }
            OrderedJson::Array(items) => items.into_iter().map(OrderedJson::into_value).collect(),
            OrderedJson::Scalar(value) => value,
            OrderedJson::LongNumber { written, rounded } => {
                written.get().parse::<f64>().map_or(rounded, Value::from)
            }
        }
    }

    /// Fails if `stored` has another number in the place of one of these numbers, or only of these integers.
    pub fn check_numbers(&self, stored: &OrderedJson, only_integers: bool) -> SchemaResult<()> {
        match (self, stored) {
            (OrderedJson::Object(given), OrderedJson::Object(stored)) => {
                given.iter().try_for_each(|(key, it)| {
                    stored.get(key).map_or(Ok(()), |stored| {
                        it.check_numbers(stored, only_integers).map_err(|why| why.in_field(key))
                    })
                })
            }
            (OrderedJson::Array(given), OrderedJson::Array(stored)) => {
                given.iter().zip(stored).try_for_each(|(it, stored)| it.check_numbers(stored, only_integers))
            }
            _ if only_integers && self.scalar().is_f64() => Ok(()),
            _ if self.scalar().is_number() && stored.scalar().is_number() => {
                // Zero has no sign.
                let [given, kept] = [self, stored]
                    .map(|it| Decimal::parse(&it.to_string()).filter(|it| !it.digits.is_empty()));
                if given == kept {
                    Ok(())
                } else {
                    Err(invalid(format!("{self} would be rounded to {stored}")))
                }
            }
            _ => Ok(()),
        }
    }

    pub fn pretty(&self) -> String {
        serde_json::to_string_pretty(self).unwrap_or_default()
    }

    pub(crate) fn sort_keys(&mut self) {
        match self {
            OrderedJson::Object(members) => {
                members.sort_unstable_keys();
                members.values_mut().for_each(OrderedJson::sort_keys);
            }
            OrderedJson::Array(items) => items.iter_mut().for_each(OrderedJson::sort_keys),
            _ => {}
        }
    }

    /// A text that depends neither on the order of keys nor on the spelling of numbers.
    pub fn identity(&self, is_rounded: bool) -> String {
        let number = |text: &str| Decimal::parse(text).map_or_else(|| text.into(), |it| format!("{it:?}"));
        match self {
            OrderedJson::Object(members) => {
                let sorted = BTreeMap::from_iter(members).into_iter();
                let members = sorted.map(|(key, it)| format!("{key:?}:{},", it.identity(is_rounded)));
                format!("{{{}}}", String::from_iter(members))
            }
            OrderedJson::Array(items) => {
                format!("[{}]", String::from_iter(items.iter().map(|it| it.identity(is_rounded) + ",")))
            }
            OrderedJson::LongNumber { written, .. } if !is_rounded => number(written.get()),
            _ if self.scalar().is_f64() => number(&self.scalar().to_string()),
            _ => self.scalar().to_string(),
        }
    }
}

impl From<&str> for OrderedJson {
    fn from(text: &str) -> OrderedJson {
        OrderedJson::Scalar(text.into())
    }
}

impl fmt::Display for OrderedJson {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&serde_json::to_string(self).unwrap_or_default())
    }
}

impl Serialize for OrderedJson {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            OrderedJson::Object(members) => to.collect_map(members),
            OrderedJson::Array(items) => to.collect_seq(items),
            OrderedJson::Scalar(value) => value.serialize(to),
            OrderedJson::LongNumber { written, .. } => written.serialize(to),
        }
    }
}

/// Follows the deserializer through the text, because that passes on only the rounded value of a number.
struct Builder<'a> {
    tokens: Matches<'static, 'a>,
    /// The integers since the last other number. They are exact, so their text is not looked for.
    integers: usize,
}

impl Builder<'_> {
    fn number(&mut self, rounded: Value) -> OrderedJson {
        if !rounded.is_f64() {
            self.integers += 1;
            return OrderedJson::Scalar(rounded);
        }
        let mut numbers =
            self.tokens.by_ref().map(|token| token.as_str()).filter(|token| !token.starts_with('"'));
        let written = numbers.nth(std::mem::take(&mut self.integers)).unwrap_or_default();
        let is_exact = written.contains(['.', 'e', 'E'])
            && Decimal::parse(written) == Decimal::parse(&rounded.to_string());
        match (!is_exact).then(|| RawValue::from_string(written.into())) {
            Some(Ok(written)) => OrderedJson::LongNumber { written, rounded },
            _ => OrderedJson::Scalar(rounded),
        }
    }
}

impl<'de> DeserializeSeed<'de> for &mut Builder<'_> {
    type Value = OrderedJson;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<OrderedJson, D::Error> {
        from.deserialize_any(self)
    }
}

macro_rules! numbers {
    ($($method:ident: $type:ty),*) => {$(
        fn $method<E>(self, value: $type) -> Result<OrderedJson, E> {
            Ok(self.number(value.into()))
        }
    )*};
}

impl<'de> Visitor<'de> for &mut Builder<'_> {
    type Value = OrderedJson;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    numbers!(visit_i64: i64, visit_u64: u64, visit_f64: f64);

    fn visit_bool<E>(self, value: bool) -> Result<OrderedJson, E> {
        Ok(OrderedJson::Scalar(value.into()))
    }

    fn visit_str<E>(self, text: &str) -> Result<OrderedJson, E> {
        Ok(text.into())
    }

    fn visit_unit<E>(self) -> Result<OrderedJson, E> {
        Ok(OrderedJson::Scalar(Value::Null))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<OrderedJson, A::Error> {
        std::iter::from_fn(|| items.next_element_seed(&mut *self).transpose())
            .collect::<Result<_, _>>()
            .map(OrderedJson::Array)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<OrderedJson, A::Error> {
        let mut object = JsonMembers::new();
        while let Some(key) = members.next_key()? {
            object.insert(key, members.next_value_seed(&mut *self)?);
        }
        Ok(OrderedJson::Object(object))
    }
}
