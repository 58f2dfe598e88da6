//! The columns of a Protobuf schema, and the steps that fill them.

use super::{ProtobufSchema, names};
use crate::typed::{ScalarType, StructMember, TypeNode, TypeTree};
use prost_reflect::{EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor};
use std::collections::BTreeMap;
use std::sync::Arc;

const OTHER_MESSAGES: &str = "other_messages";
const WRAPPERS: [&str; 9] =
    ["Double", "Float", "Int64", "UInt64", "Int32", "UInt32", "Bool", "String", "Bytes"];

pub(crate) struct ProtobufPlan {
    /// By message index, with the node of [`OTHER_MESSAGES`] if the message is a member of it.
    pub(super) messages: BTreeMap<Vec<u8>, (Option<usize>, WirePlan)>,
}

pub(super) struct WirePlan {
    pub node: usize,
    pub step: WireStep,
}

pub(super) enum WireStep {
    Bool,
    Int32,
    Int64,
    Uint32,
    Uint64,
    Sint32,
    Sint64,
    Fixed32,
    Fixed64,
    Sfixed32,
    Sfixed64,
    Float,
    Double,
    Text,
    Bytes,
    Enum(Arc<BTreeMap<i32, String>>),
    Timestamp,
    Json(MessageDescriptor),
    /// A message without fields.
    Empty,
    Struct(MessagePlan),
    /// A message whose fields belong to the parent of its node: a wrapper, or the entry of a map.
    Inline(MessagePlan),
}

pub(super) struct MessagePlan {
    /// Sorted by number.
    pub fields: Vec<FieldPlan>,
    /// The nodes of each `oneof` with several fields.
    pub oneofs: Vec<Vec<usize>>,
}

pub(super) struct FieldPlan {
    pub number: u32,
    pub name: String,
    pub is_group: bool,
    pub presence: FieldPresence,
    /// The node of the list or the map, or else that of `value`.
    pub node: usize,
    pub value: WirePlan,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum FieldPresence {
    /// An absent field is null.
    Explicit,
    /// An absent field has its type's default.
    Implicit,
    List,
    Map,
}

struct Planner<'a> {
    tree: &'a mut TypeTree,
    /// The enclosing messages.
    open: Vec<MessageDescriptor>,
    enums: BTreeMap<String, Arc<BTreeMap<i32, String>>>,
}

impl ProtobufPlan {
    /// A schema does not say which of its messages a topic uses. The two likely ones get top-level columns: the first
    /// that is no part of another, and the very first. The others share one column, to keep the table readable.
    pub fn new(schema: &ProtobufSchema, tree: &mut TypeTree) -> ProtobufPlan {
        let mut planner = Planner { tree, open: vec![], enums: BTreeMap::new() };
        let mut messages = BTreeMap::new();
        let likely = [schema.record_types().first().map(|it| it.full_name()), None];
        for (index, kind) in likely.into_iter().filter_map(|name| schema.message(name).ok()) {
            messages.entry(index).or_insert_with(|| {
                let plan = planner.message(&kind, 0);
                planner.tree.add_root(plan.node);
                (None, plan)
            });
        }
        let nested = schema.record_types().iter().filter(|it| it.parent_message().is_some()).cloned();
        let others = schema.linked.messages().chain(nested).take(TypeTree::MAX_COLUMNS);
        let others = others.filter_map(|it| schema.message(Some(it.full_name())).ok());
        let others = others.filter(|(index, _)| !messages.contains_key(index));
        let others = Vec::from_iter(others.take_while(|_| planner.tree.split_column(2, 1)));
        let plans = Vec::from_iter(others.iter().map(|(_, kind)| planner.message(kind, 2)));
        if !plans.is_empty() {
            let members = others.iter().zip(&plans).map(|((_, kind), plan)| {
                let name = kind.full_name().strip_prefix(kind.package_name()).unwrap_or(kind.full_name());
                StructMember::named(name.trim_start_matches('.'), plan.node)
            });
            let group = tree.structure("", members.collect());
            let root = tree.structure("", vec![StructMember::named(OTHER_MESSAGES, group)]);
            tree.add_root(root);
            messages
                .extend(others.into_iter().zip(plans).map(|((index, _), plan)| (index, (Some(group), plan))));
        }
        ProtobufPlan { messages }
    }
}

impl Planner<'_> {
    fn scalar(&mut self, kind: ScalarType, step: WireStep) -> WirePlan {
        WirePlan { node: self.tree.scalar(kind), step }
    }

    fn value(&mut self, kind: Kind, level: usize) -> WirePlan {
        const UNSIGNED: ScalarType = ScalarType::Decimal { precision: 20, scale: 0 };
        let (kind, step) = match kind {
            Kind::Bool => (ScalarType::Boolean, WireStep::Bool),
            Kind::Int32 => (ScalarType::Int, WireStep::Int32),
            Kind::Sint32 => (ScalarType::Int, WireStep::Sint32),
            Kind::Sfixed32 => (ScalarType::Int, WireStep::Sfixed32),
            Kind::Int64 => (ScalarType::Long, WireStep::Int64),
            Kind::Sint64 => (ScalarType::Long, WireStep::Sint64),
            Kind::Sfixed64 => (ScalarType::Long, WireStep::Sfixed64),
            Kind::Uint32 => (ScalarType::Long, WireStep::Uint32),
            Kind::Fixed32 => (ScalarType::Long, WireStep::Fixed32),
            Kind::Uint64 => (UNSIGNED, WireStep::Uint64),
            Kind::Fixed64 => (UNSIGNED, WireStep::Fixed64),
            Kind::Float => (ScalarType::Float, WireStep::Float),
            Kind::Double => (ScalarType::Double, WireStep::Double),
            Kind::String => (ScalarType::String, WireStep::Text),
            Kind::Bytes => (ScalarType::Binary, WireStep::Bytes),
            Kind::Enum(kind) => (ScalarType::String, WireStep::Enum(self.symbols(&kind))),
            Kind::Message(kind) => return self.message(&kind, level),
        };
        self.scalar(kind, step)
    }

    /// Of several names for one number, the first counts.
    fn symbols(&mut self, kind: &EnumDescriptor) -> Arc<BTreeMap<i32, String>> {
        let symbols = self.enums.entry(kind.full_name().into()).or_insert_with(|| {
            let values = kind.enum_descriptor_proto().value.iter().rev();
            Arc::new(values.map(|it| (it.number(), names::original(it.name()).into())).collect())
        });
        symbols.clone()
    }

    fn message(&mut self, kind: &MessageDescriptor, level: usize) -> WirePlan {
        let known = kind.full_name().strip_prefix("google.protobuf.").unwrap_or_default();
        if known == "Timestamp" {
            return self.scalar(ScalarType::Timestamptz, WireStep::Timestamp);
        }
        if known.strip_suffix("Value").is_some_and(|it| WRAPPERS.contains(&it))
            && let Some(field) = kind.get_field(1)
        {
            let field = self.field(&field, level);
            return WirePlan { node: field.node, step: inline(vec![field]) };
        }
        // A list or a map cannot become JSON by itself, so the message needs room for them.
        let columns = kind.fields().map(|it| 1 + usize::from(it.is_map())).sum();
        let has_entries = kind.fields().any(|it| it.is_list() || it.is_map());
        if matches!(known, "Struct" | "Value" | "ListValue")
            || self.open.contains(kind)
            || !self.tree.split_column(columns, level + usize::from(has_entries))
        {
            return self.scalar(ScalarType::Json, WireStep::Json(kind.clone()));
        }
        self.open.push(kind.clone());
        let mut fields = Vec::from_iter(kind.fields().map(|it| self.field(&it, level + 1)));
        self.open.pop();
        fields.sort_by_key(|it| it.number);
        let members = fields
            .iter()
            .map(|it| StructMember { number: it.number, ..StructMember::named(&it.name, it.node) });
        let node = self.tree.structure(kind.full_name(), members.collect());
        let node_of =
            |field: FieldDescriptor| Some(fields.iter().find(|it| it.number == field.number())?.node);
        let oneofs = kind.oneofs().map(|it| Vec::from_iter(it.fields().filter_map(node_of)));
        let oneofs = oneofs.filter(|nodes| nodes.len() > 1).collect();
        let step = if fields.is_empty() {
            WireStep::Empty
        } else {
            WireStep::Struct(MessagePlan { fields, oneofs })
        };
        WirePlan { node, step }
    }

    fn field(&mut self, field: &FieldDescriptor, level: usize) -> FieldPlan {
        let (presence, node, value) = match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                let parts = [entry.map_entry_key_field(), entry.map_entry_value_field()];
                let parts = parts
                    .map(|it| FieldPlan { presence: FieldPresence::Implicit, ..self.field(&it, level + 1) });
                let node = self.tree.add(TypeNode::Map(parts[0].node, parts[1].node));
                (FieldPresence::Map, node, WirePlan { node, step: inline(parts.into()) })
            }
            kind if field.is_list() => {
                let item = self.value(kind, level + 1);
                (FieldPresence::List, self.tree.add(TypeNode::List(item.node)), item)
            }
            kind => {
                let value = self.value(kind, level);
                let presence =
                    if field.supports_presence() { FieldPresence::Explicit } else { FieldPresence::Implicit };
                (presence, value.node, value)
            }
        };
        let name = names::original(field.name()).into();
        FieldPlan { number: field.number(), name, is_group: field.is_group(), presence, node, value }
    }
}

fn inline(fields: Vec<FieldPlan>) -> WireStep {
    WireStep::Inline(MessagePlan { fields, oneofs: vec![] })
}
