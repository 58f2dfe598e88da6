//! The columns of a JSON schema. They hold whatever any of its alternatives declares, and validate nothing else.

use super::JsonSchema;
use super::shape::{Shape, Subschema};
use crate::ordered_json::OrderedJson;
use crate::typed::{ScalarType, StructMember, TypeNode, TypeTree};
use indexmap::IndexMap;
use serde_json::Value;
use std::collections::HashMap;

/// Sets of JSON types. Null is in none, because every column allows it.
pub(super) const BOOLEAN: u8 = 1;
const INTEGER: u8 = 2;
pub(super) const NUMBER: u8 = INTEGER | 4;
pub(super) const STRING: u8 = 8;
pub(super) const ARRAY: u8 = 16;
pub(super) const OBJECT: u8 = 32;
const ANY: u8 = 63;
const BRANCHES: [(&str, u8); 5] =
    [("boolean", BOOLEAN), ("number", NUMBER), ("string", STRING), ("array", ARRAY), ("object", OBJECT)];

const ADDITIONAL_PROPERTIES: &str = "additional_properties";
/// References can form cycles, or multiply the subschemas. Beyond these limits, a value becomes JSON text.
const MAX_STEPS: usize = 200_000;
const MAX_NESTED_SHAPES: usize = 64;

pub(crate) struct JsonPlan {
    pub(super) node: usize,
    pub(super) step: JsonStep,
}

pub(super) enum JsonStep {
    Boolean,
    Integer,
    Number,
    Text,
    Json,
    Array(Box<JsonPlan>),
    Map(JsonMapPlan),
    /// `rest` takes the undeclared properties.
    Object {
        properties: IndexMap<String, JsonPlan>,
        rest: Option<JsonMapPlan>,
    },
    /// By set of types.
    Union(Vec<(u8, JsonPlan)>),
}

pub(super) struct JsonMapPlan {
    pub node: usize,
    pub key: usize,
    pub value: Box<JsonPlan>,
}

struct Planner<'a> {
    tree: &'a mut TypeTree,
    /// The position of each member in its object as written, by address.
    positions: HashMap<usize, usize>,
    /// The addresses of the subschemas that describe each enclosing array or object.
    open: Vec<Vec<usize>>,
    steps: usize,
}

impl JsonPlan {
    pub fn new(schema: &JsonSchema, tree: &mut TypeTree) -> JsonPlan {
        let mut planner = Planner { tree, positions: HashMap::new(), open: vec![], steps: 0 };
        planner.note_positions(&schema.written, schema.root());
        let plan = planner.plan(&[schema.root()], 0);
        tree.add_root(plan.node);
        plan
    }
}

impl Planner<'_> {
    fn note_positions(&mut self, written: &OrderedJson, parsed: Subschema<'_>) {
        match written {
            OrderedJson::Object(members) => {
                for (position, (name, member)) in members.iter().enumerate() {
                    self.positions.insert(parsed.get(name).address(), position);
                    self.note_positions(member, parsed.get(name));
                }
            }
            OrderedJson::Array(items) => {
                for (position, item) in items.iter().enumerate() {
                    self.note_positions(item, parsed.with(&parsed.value[position]));
                }
            }
            _ => {}
        }
    }

    fn scalar(&mut self, kind: ScalarType, step: JsonStep) -> JsonPlan {
        JsonPlan { node: self.tree.scalar(kind), step }
    }

    fn json(&mut self) -> JsonPlan {
        self.scalar(ScalarType::Json, JsonStep::Json)
    }

    fn spend(&mut self, steps: usize) -> Option<()> {
        self.steps += steps;
        (self.steps <= MAX_STEPS).then_some(())
    }

    /// Several subschemas describe a value if several alternatives declare its property.
    fn plan(&mut self, schemas: &[Subschema<'_>], level: usize) -> JsonPlan {
        self.typed(schemas, level).unwrap_or_else(|| self.json())
    }

    fn typed(&mut self, schemas: &[Subschema<'_>], level: usize) -> Option<JsonPlan> {
        let (mut types, mut containers) = (0, vec![]);
        for schema in schemas {
            // One without a type usually only annotates another.
            types |= Some(self.types(Shape::Whole(*schema), &mut containers, 0)?)
                .filter(|it| *it != ANY)
                .unwrap_or(0);
        }
        let addresses = Vec::from_iter(containers.iter().map(|it| it.address()));
        if types == 0 || types == ANY || !addresses.is_empty() && self.open.contains(&addresses) {
            return None;
        }
        let branches = Vec::from_iter(BRANCHES.into_iter().filter(|(_, set)| types & set != 0));
        if branches.len() > 1 && !self.tree.split_column(branches.len(), level) {
            return None;
        }
        self.open.push(addresses);
        let plan = if branches.len() == 1 {
            self.branch(types, &containers, level)
        } else {
            let plans =
                branches.iter().map(|(_, set)| (*set, self.branch(types & set, &containers, level + 1)));
            let plans = Vec::from_iter(plans);
            let members =
                branches.iter().zip(&plans).map(|((name, _), (_, it))| StructMember::named(name, it.node));
            JsonPlan { node: self.tree.structure("", members.collect()), step: JsonStep::Union(plans) }
        };
        self.open.pop();
        Some(plan)
    }

    /// The types that `shape` allows. Collects the subschemas that describe arrays and objects.
    fn types<'s>(
        &mut self,
        shape: Shape<'s>,
        containers: &mut Vec<Subschema<'s>>,
        depth: usize,
    ) -> Option<u8> {
        self.spend(1).filter(|()| depth < MAX_NESTED_SHAPES)?;
        Some(match shape {
            Shape::Anything | Shape::Not(_) | Shape::Conditional => ANY,
            Shape::Nothing => 0,
            Shape::Whole(schema) => {
                let types = self.types(schema.shape(), containers, depth + 1)?;
                for branch in
                    ["then", "else"].map(|it| schema.get(it)).into_iter().filter(|it| it.value.is_object())
                {
                    self.types(Shape::Whole(branch), containers, depth + 1)?;
                }
                types
            }
            Shape::Typed(name, schema) => {
                containers.extend(matches!(name, "array" | "object").then_some(schema));
                let named = BRANCHES.iter().chain(&[("integer", INTEGER)]).find(|(known, _)| *known == name);
                named.map_or(0, |(_, set)| *set)
            }
            Shape::Values(values) => {
                self.spend(values.len() / 64)?;
                values.iter().fold(0, |types, value| types | type_of(value))
            }
            Shape::Combined("allOf", parts) => parts
                .into_iter()
                .try_fold(ANY, |all, it| Some(all & self.types(it, containers, depth + 1)?))?,
            Shape::Combined(_, parts) => {
                parts.into_iter().try_fold(0, |any, it| Some(any | self.types(it, containers, depth + 1)?))?
            }
        })
    }

    fn branch(&mut self, types: u8, containers: &[Subschema<'_>], level: usize) -> JsonPlan {
        match types {
            BOOLEAN => self.scalar(ScalarType::Boolean, JsonStep::Boolean),
            INTEGER => self.scalar(ScalarType::Long, JsonStep::Integer),
            STRING => self.scalar(ScalarType::String, JsonStep::Text),
            ARRAY => self.array(containers, level).unwrap_or_else(|| self.json()),
            OBJECT => self.object(containers, level).unwrap_or_else(|| self.json()),
            _ => self.scalar(ScalarType::Double, JsonStep::Number),
        }
    }

    fn array(&mut self, schemas: &[Subschema<'_>], level: usize) -> Option<JsonPlan> {
        let is_tuple =
            schemas.iter().any(|it| it.value["items"].is_array() || it.value["prefixItems"].is_array());
        if is_tuple || !self.tree.split_column(1, level) {
            return None;
        }
        let item = self.plan(&Vec::from_iter(schemas.iter().map(|it| it.get("items"))), level + 1);
        Some(JsonPlan { node: self.tree.add(TypeNode::List(item.node)), step: JsonStep::Array(item.into()) })
    }

    fn object(&mut self, schemas: &[Subschema<'_>], level: usize) -> Option<JsonPlan> {
        let (mut declared, mut others) = (IndexMap::<&String, Vec<_>>::new(), vec![]);
        for schema in schemas {
            let mut properties = Vec::from_iter(schema.members("properties"));
            others.extend(schema.members("patternProperties").map(|(_, it)| it));
            others.extend(Some(schema.get("additionalProperties")).filter(|it| it.value.is_object()));
            self.spend(properties.len() + others.len())?;
            properties.sort_by_key(|(_, it)| self.positions.get(&it.address()));
            properties.into_iter().for_each(|(name, it)| declared.entry(name).or_default().push(it));
        }
        if declared.is_empty() && !others.is_empty() {
            let map = self.tree.split_column(2, level).then(|| self.map(&others, level))?;
            return Some(JsonPlan { node: map.node, step: JsonStep::Map(map) });
        }
        let is_closed =
            !schemas.is_empty() && schemas.iter().all(|it| it.value["additionalProperties"] == false);
        let maps = usize::from(!others.is_empty());
        if declared.is_empty() && !is_closed
            || !self.tree.split_column(declared.len() + 2 * maps, level + maps)
        {
            return None;
        }
        let properties =
            declared.into_iter().map(|(name, schemas)| (name.clone(), self.plan(&schemas, level + 1)));
        let properties = IndexMap::from_iter(properties);
        let rest = (maps > 0).then(|| self.map(&others, level + 1));
        let mut members =
            Vec::from_iter(properties.iter().map(|(name, it)| StructMember::named(name, it.node)));
        // The number tells it from a property with its name.
        members.extend(
            rest.iter()
                .map(|it| StructMember { number: 1, ..StructMember::named(ADDITIONAL_PROPERTIES, it.node) }),
        );
        Some(JsonPlan { node: self.tree.structure("", members), step: JsonStep::Object { properties, rest } })
    }

    fn map(&mut self, values: &[Subschema<'_>], level: usize) -> JsonMapPlan {
        let (key, value) = (self.tree.scalar(ScalarType::String), self.plan(values, level + 1));
        JsonMapPlan { node: self.tree.add(TypeNode::Map(key, value.node)), key, value: value.into() }
    }
}

fn type_of(value: &Value) -> u8 {
    match value {
        Value::Null => 0,
        Value::Bool(_) => BOOLEAN,
        Value::Number(number) if number.is_i64() => INTEGER,
        Value::Number(_) => NUMBER,
        Value::String(_) => STRING,
        Value::Array(_) => ARRAY,
        Value::Object(_) => OBJECT,
    }
}
