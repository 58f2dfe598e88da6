//! JSON that keeps the order of its members, which is part of a schema's canonical text. The feature `preserve_order`
//! of `serde_json` would change the output of every other package.

use crate::{SchemaResult, invalid};
use indexmap::IndexMap;
use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use std::fmt;

pub(crate) type JsonMembers = IndexMap<String, OrderedJson>;

#[derive(Clone, Debug)]
pub(crate) enum OrderedJson {
    Object(JsonMembers),
    Array(Vec<OrderedJson>),
    Scalar(Value),
}

impl OrderedJson {
    /// `serde_json` limits the depth.
    pub fn parse(text: &str) -> SchemaResult<OrderedJson> {
        serde_json::from_str(text).map_err(|error| invalid(format!("malformed JSON: {error}")))
    }

    pub fn scalar(&self) -> &Value {
        if let OrderedJson::Scalar(value) = self { value } else { &Value::Null }
    }

    pub fn pretty(&self) -> String {
        serde_json::to_string_pretty(self).unwrap_or_default()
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
        }
    }
}

impl<'de> Deserialize<'de> for OrderedJson {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<OrderedJson, D::Error> {
        from.deserialize_any(Builder)
    }
}

struct Builder;

macro_rules! scalars {
    ($($method:ident: $type:ty),*) => {$(
        fn $method<E>(self, value: $type) -> Result<OrderedJson, E> {
            Ok(OrderedJson::Scalar(value.into()))
        }
    )*};
}

impl<'de> Visitor<'de> for Builder {
    type Value = OrderedJson;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    scalars!(visit_bool: bool, visit_i64: i64, visit_u64: u64, visit_f64: f64, visit_str: &str);

    fn visit_unit<E>(self) -> Result<OrderedJson, E> {
        Ok(OrderedJson::Scalar(Value::Null))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<OrderedJson, A::Error> {
        std::iter::from_fn(|| items.next_element().transpose())
            .collect::<Result<_, _>>()
            .map(OrderedJson::Array)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<OrderedJson, A::Error> {
        std::iter::from_fn(|| members.next_entry().transpose())
            .collect::<Result<_, _>>()
            .map(OrderedJson::Object)
    }
}
