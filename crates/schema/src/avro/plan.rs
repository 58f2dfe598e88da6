//! The columns of an Avro schema, and the steps that fill them.

use super::{AvroSchema, AvroType, Definition, Field, LogicalType, split_name};
use crate::typed::{ScalarType, StructMember, TypeNode, TypeTree};
use indexmap::IndexMap;

const MAX_PRECISION: u64 = 38;
/// Of one field. A table stores them.
const MAX_ALIASES: usize = 16;

pub(crate) struct AvroPlan {
    pub(super) node: usize,
    pub(super) step: AvroStep,
}

/// An `Option<usize>` is the size of a `fixed`.
pub(super) enum AvroStep {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Text,
    Bytes(Option<usize>),
    Uuid,
    /// `limit` is ten to the power of the precision.
    Decimal {
        size: Option<usize>,
        limit: u128,
    },
    Time {
        per_second: i64,
    },
    Timestamp {
        per_second: i64,
    },
    /// The place of the named type.
    Enum(usize),
    Json(AvroType),
    Record(Vec<(String, AvroPlan)>),
    /// Null branches have no plan. Several others are the members of a struct.
    Union {
        branches: Vec<Option<AvroPlan>>,
        is_struct: bool,
    },
    Array(Box<AvroPlan>),
    Map {
        key: usize,
        value: Box<AvroPlan>,
    },
}

struct Planner<'a> {
    schema: &'a AvroSchema,
    tree: &'a mut TypeTree,
    /// The places of the enclosing records.
    open: Vec<usize>,
}

impl AvroPlan {
    pub fn new(schema: &AvroSchema, tree: &mut TypeTree) -> AvroPlan {
        let plan = Planner { schema, tree, open: vec![] }.plan(&schema.root, 0);
        tree.add_root(plan.node);
        plan
    }
}

impl Planner<'_> {
    fn plan(&mut self, kind: &AvroType, level: usize) -> AvroPlan {
        self.typed(kind, level)
            .unwrap_or_else(|| self.scalar((ScalarType::Json, AvroStep::Json(kind.clone()))))
    }

    fn scalar(&mut self, (kind, step): (ScalarType, AvroStep)) -> AvroPlan {
        AvroPlan { node: self.tree.scalar(kind), step }
    }

    fn typed(&mut self, kind: &AvroType, level: usize) -> Option<AvroPlan> {
        let scalar = match kind {
            AvroType::Null => (ScalarType::Boolean, AvroStep::Null),
            AvroType::Boolean => (ScalarType::Boolean, AvroStep::Boolean),
            AvroType::Int => (ScalarType::Int, AvroStep::Int),
            AvroType::Long => (ScalarType::Long, AvroStep::Long),
            AvroType::Float => (ScalarType::Float, AvroStep::Float),
            AvroType::Double => (ScalarType::Double, AvroStep::Double),
            AvroType::Text => (ScalarType::String, AvroStep::Text),
            AvroType::Bytes => of_bytes(None, None)?,
            AvroType::Logical(logical, stored) if **stored == AvroType::Bytes => {
                of_bytes(None, Some(*logical))?
            }
            AvroType::Logical(logical, stored) => match of_number(*logical, stored) {
                Some(scalar) => scalar,
                None => return self.typed(stored, level),
            },
            AvroType::Array(items) => return self.array(items, level),
            AvroType::Map(values) => return self.map(values, level),
            AvroType::Union(branches) => return self.union(branches, level),
            AvroType::Named(place) => match &self.schema.named[*place].definition {
                Definition::Record(fields) => return self.record(*place, fields, level),
                Definition::Enum { .. } => (ScalarType::String, AvroStep::Enum(*place)),
                Definition::Fixed(size, logical) => of_bytes(Some(*size), *logical)?,
            },
        };
        Some(self.scalar(scalar))
    }

    fn array(&mut self, items: &AvroType, level: usize) -> Option<AvroPlan> {
        let item = self.tree.split_column(1, level).then(|| self.plan(items, level + 1))?;
        Some(AvroPlan { node: self.tree.add(TypeNode::List(item.node)), step: AvroStep::Array(item.into()) })
    }

    fn map(&mut self, values: &AvroType, level: usize) -> Option<AvroPlan> {
        let value = self.tree.split_column(2, level).then(|| self.plan(values, level + 1))?;
        let key = self.tree.scalar(ScalarType::String);
        let node = self.tree.add(TypeNode::Map(key, value.node));
        Some(AvroPlan { node, step: AvroStep::Map { key, value: value.into() } })
    }

    fn record(&mut self, place: usize, fields: &IndexMap<String, Field>, level: usize) -> Option<AvroPlan> {
        if self.open.contains(&place) || !self.tree.split_column(fields.len(), level) {
            return None;
        }
        self.open.push(place);
        let (mut members, mut plans) = (vec![], vec![]);
        for (name, field) in fields {
            let plan = self.plan(&field.kind, level + 1);
            let aliases = field.aliases.iter().take(MAX_ALIASES).cloned().collect();
            members.push(StructMember { aliases, ..StructMember::named(name, plan.node) });
            plans.push((name.clone(), plan));
        }
        self.open.pop();
        let node = self.tree.structure(self.schema.name_of(&AvroType::Named(place)), members);
        Some(AvroPlan { node, step: AvroStep::Record(plans) })
    }

    fn union(&mut self, kinds: &[AvroType], level: usize) -> Option<AvroPlan> {
        let schema = self.schema;
        let names =
            Vec::from_iter(kinds.iter().filter(|it| **it != AvroType::Null).map(|it| schema.name_of(it)));
        let is_struct = names.len() > 1;
        if is_struct && !self.tree.split_column(names.len(), level) {
            return None;
        }
        let level = level + usize::from(is_struct);
        let branches =
            Vec::from_iter(kinds.iter().map(|it| (*it != AvroType::Null).then(|| self.plan(it, level))));
        let members = Vec::from_iter(names.iter().zip(branches.iter().flatten()).map(|(name, plan)| {
            let simple = split_name(name).1;
            let is_unique = names.iter().filter(|other| split_name(other).1 == simple).count() == 1;
            StructMember::named(if is_unique { simple } else { name }, plan.node)
        }));
        let node = if let [only] = &members[..] { only.node } else { self.tree.structure("", members) };
        Some(AvroPlan { node, step: AvroStep::Union { branches, is_struct } })
    }
}

/// `None` for a decimal with too many digits. An invalid logical type is ignored, as the specification requires.
fn of_bytes(size: Option<usize>, logical: Option<LogicalType>) -> Option<(ScalarType, AvroStep)> {
    match logical {
        Some(LogicalType::Uuid) if size == Some(16) => Some((ScalarType::String, AvroStep::Uuid)),
        Some(LogicalType::Decimal { precision, scale })
            if (scale.max(1) as u64..u64::MAX).contains(&precision) =>
        {
            (precision <= MAX_PRECISION).then(|| {
                let kind = ScalarType::Decimal { precision: precision as u8, scale: scale as u8 };
                (kind, AvroStep::Decimal { size, limit: 10_u128.pow(precision as u32) })
            })
        }
        _ => Some((ScalarType::Binary, AvroStep::Bytes(size))),
    }
}

fn of_number(logical: LogicalType, stored: &AvroType) -> Option<(ScalarType, AvroStep)> {
    match (logical, stored) {
        (LogicalType::Date, AvroType::Int) => Some((ScalarType::Date, AvroStep::Int)),
        (LogicalType::Time { per_second }, AvroType::Int | AvroType::Long) => {
            Some((ScalarType::Time, AvroStep::Time { per_second }))
        }
        (LogicalType::Timestamp { per_second, is_local }, AvroType::Long) => {
            let kind = if is_local { ScalarType::Timestamp } else { ScalarType::Timestamptz };
            Some((kind, AvroStep::Timestamp { per_second }))
        }
        _ => None,
    }
}
