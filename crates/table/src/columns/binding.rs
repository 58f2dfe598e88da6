//! Finds the column for each node of a schema's types.
//!
//! A schema keeps its columns whatever the table gains later, so converting a record again fills the same ones:
//! - Columns are only appended, and the earliest that fits wins.
//! - Promotions and new fields do not change whether a type [fits].
//! - An existing column gains only sources that no column of a fitting type has.

use super::layout::{ColumnSource, ColumnType, TableColumn, TableColumns};
use schema::{ScalarType, StructMember, TypeNode, TypeTree};
use std::collections::HashMap;

/// The field id for each node, where 0 is the row. `None` if the table has to change first.
pub(super) fn bind(columns: &TableColumns, nodes: &[TypeNode], roots: &[usize]) -> Option<Vec<i32>> {
    let mut binder = Binder { owners: &columns.owners, nodes, ids: vec![0; nodes.len()] };
    roots.iter().try_for_each(|root| binder.fields(&columns.values, *root))?;
    Some(binder.ids)
}

pub(super) fn bind_tree(columns: &TableColumns, tree: &TypeTree) -> Option<Vec<i32>> {
    bind(columns, &tree.nodes, &tree.roots)
}

/// The types of a value that fills only the column `value`: the scalar, and then the root.
pub(super) fn plain_value(kind: ScalarType) -> [TypeNode; 2] {
    let member = StructMember { name: "value".into(), number: 0, aliases: vec![], node: 0 };
    [TypeNode::Scalar(kind), TypeNode::Struct { owner: String::new(), members: vec![member] }]
}

pub(super) fn plain_value_id(columns: &TableColumns, kind: ScalarType) -> Option<i32> {
    bind(columns, &plain_value(kind), &[1]).map(|ids| ids[0])
}

struct Binder<'a> {
    owners: &'a [String],
    nodes: &'a [TypeNode],
    ids: Vec<i32>,
}

impl Binder<'_> {
    fn fields(&mut self, columns: &[TableColumn], node: usize) -> Option<()> {
        let TypeNode::Struct { owner, members } = &self.nodes[node] else { return None };
        let owner = self.owners.iter().position(|it| it == owner)?;
        let places = assign(columns, owner, members, self.nodes);
        members.iter().zip(places).try_for_each(|(member, place)| self.column(&columns[place?], member.node))
    }

    fn column(&mut self, column: &TableColumn, node: usize) -> Option<()> {
        self.ids[node] = column.id;
        match (&column.kind, &self.nodes[node]) {
            (ColumnType::Scalar(has), TypeNode::Scalar(needs)) => {
                (wider(*has, *needs)? == *has).then_some(())
            }
            (ColumnType::List(element), TypeNode::List(item)) => self.column(element, *item),
            (ColumnType::Map(entry), TypeNode::Map(key, value)) => {
                self.column(&entry[0], *key)?;
                self.column(&entry[1], *value)
            }
            _ => self.fields(column.children(), node),
        }
    }
}

/// The position of each member's column. If a struct has several sources of one column, the latest gets it.
pub(super) fn assign(
    columns: &[TableColumn],
    owner: usize,
    members: &[StructMember],
    nodes: &[TypeNode],
) -> Vec<Option<usize>> {
    let by_source: HashMap<_, _> =
        members.iter().enumerate().map(|(nth, it)| ((owner, it.number, it.name.as_str()), nth)).collect();
    let mut places = vec![None; members.len()];
    for (place, column) in columns.iter().enumerate() {
        let sources = column.sources.iter().rev();
        let mut found = sources.filter_map(|ColumnSource(owner, number, name)| {
            by_source.get(&(*owner, *number, name.as_str())).copied()
        });
        if let Some(nth) = found.find(|nth| places[*nth].is_none() && fits(column, members[*nth].node, nodes))
        {
            places[nth] = Some(place);
        }
    }
    places
}

/// Whether promotions and new fields can make the column hold the node's values.
pub(super) fn fits(column: &TableColumn, node: usize, nodes: &[TypeNode]) -> bool {
    match (&column.kind, &nodes[node]) {
        (ColumnType::Scalar(has), TypeNode::Scalar(needs)) => wider(*has, *needs).is_some(),
        (ColumnType::Struct(_), TypeNode::Struct { .. }) => true,
        (ColumnType::List(element), TypeNode::List(item)) => fits(element, *item, nodes),
        // Iceberg's libraries refuse to promote a key.
        (ColumnType::Map(entry), TypeNode::Map(key, value)) => {
            matches!(nodes[*key], TypeNode::Scalar(key) if entry[0].kind == ColumnType::Scalar(key))
                && fits(&entry[1], *value, nodes)
        }
        _ => false,
    }
}

/// The type to which Iceberg can promote the other.
pub(super) fn wider(one: ScalarType, other: ScalarType) -> Option<ScalarType> {
    use ScalarType::{Decimal, Double, Float, Int, Long};
    match (one, other) {
        (Int, Long) | (Long, Int) => Some(Long),
        (Float, Double) | (Double, Float) => Some(Double),
        (Decimal { precision, scale }, Decimal { precision: digits, scale: same }) if scale == same => {
            Some(Decimal { precision: precision.max(digits), scale })
        }
        _ => (one == other).then_some(one),
    }
}
