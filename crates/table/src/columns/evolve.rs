//! Changes the columns so that they hold a schema, by the steps that Iceberg allows and under the rules of `binding`.

use super::ValueKind;
use super::binding::{assign, bind_tree, fits, plain_value, plain_value_id, wider};
use super::iceberg::type_name;
use super::layout::{ColumnSource, ColumnType, TableColumn, TableColumns, kafka_columns};
use schema::{ParsedSchema, ScalarType, StructMember, TypeNode, TypeTree};
use std::collections::HashSet;

/// Iceberg's metadata columns.
const RESERVED: [&str; 7] =
    ["_file", "_pos", "_partition", "_spec_id", "_deleted", "_row_id", "_last_updated_sequence_number"];
const MAX_NAME_CHARS: usize = 200;

impl TableColumns {
    /// Adds the column `value` for text or bytes, unless it exists.
    pub fn add_kind(&mut self, kind: ValueKind) {
        match kind {
            ValueKind::Schema => {}
            ValueKind::Text => self.grow(&plain_value(ScalarType::String), &[1]),
            ValueKind::Bytes => self.grow(&plain_value(ScalarType::Binary), &[1]),
        }
    }

    /// Afterwards, no writer misses columns for this schema, whatever is added later.
    pub fn add_schema(&mut self, schema: &ParsedSchema) {
        let tree = schema.type_tree();
        if self.overflow.is_some() || bind_tree(self, tree).is_some() {
            return;
        }
        if self.values.iter().map(TableColumn::width).sum::<usize>() > TypeTree::MAX_COLUMNS {
            self.grow(&plain_value(ScalarType::Json), &[1]);
            self.overflow = plain_value_id(self, ScalarType::Json);
        } else {
            self.grow(&tree.nodes, &tree.roots);
        }
    }

    fn grow(&mut self, nodes: &[TypeNode], roots: &[usize]) {
        let mut reserved = Vec::from(RESERVED.map(String::from));
        reserved.extend(kafka_columns().map(|it| it.name));
        let mut growth = Growth { last_id: &mut self.last_id, owners: &mut self.owners, nodes };
        roots.iter().for_each(|root| growth.fields(&mut self.values, *root, &reserved));
    }
}

struct Growth<'a> {
    last_id: &'a mut i32,
    owners: &'a mut Vec<String>,
    nodes: &'a [TypeNode],
}

impl Growth<'_> {
    fn fields(&mut self, columns: &mut Vec<TableColumn>, node: usize, reserved: &[String]) {
        let TypeNode::Struct { owner, members } = &self.nodes[node] else { return };
        let owner = self.owners.iter().position(|it| it == owner).unwrap_or_else(|| {
            self.owners.push(owner.clone());
            self.owners.len() - 1
        });
        let mut places = assign(columns, owner, members, self.nodes);
        // Renames come first, because they free names.
        for (nth, member) in members.iter().enumerate() {
            if places[nth].is_none()
                && let Some(place) = self.adopt(columns, &places, owner, member, was_renamed)
            {
                places[nth] = Some(place);
                columns[place].name.clear();
                columns[place].name = Names::of(columns, reserved).take(&member.name);
            }
        }
        let mut names = Names::of(columns, reserved);
        for (nth, member) in members.iter().enumerate() {
            let place = places[nth]
                .or_else(|| self.adopt(columns, &places, owner, member, has_same_name))
                .unwrap_or_else(|| self.append(columns, &mut names, owner, member));
            places[nth] = Some(place);
            self.widen(&mut columns[place], member.node);
        }
    }

    /// Makes the member a source of the first column that is `related` to it, and that no other member has.
    fn adopt(
        &self,
        columns: &mut [TableColumn],
        taken: &[Option<usize>],
        owner: usize,
        member: &StructMember,
        related: fn(&TableColumn, usize, &StructMember) -> bool,
    ) -> Option<usize> {
        let source = ColumnSource(owner, member.number, member.name.clone());
        let fitting = || columns.iter().enumerate().filter(|(_, it)| fits(it, member.node, self.nodes));
        let (place, _) =
            fitting().find(|(place, it)| related(it, owner, member) && !taken.contains(&Some(*place)))?;
        if fitting().any(|(_, it)| it.sources.contains(&source)) {
            return None;
        }
        columns[place].sources.push(source);
        Some(place)
    }

    fn append(
        &mut self,
        columns: &mut Vec<TableColumn>,
        names: &mut Names,
        owner: usize,
        member: &StructMember,
    ) -> usize {
        let mut column = self.create("", member.node);
        let is_new_type =
            columns.iter().any(|it| has_same_name(it, owner, member) && !fits(it, member.node, self.nodes));
        let suffix = if is_new_type { format!("__{}", type_name(&column.kind)) } else { String::new() };
        column.name = names.take(&format!("{}{suffix}", member.name));
        // Records with an earlier name can still follow.
        let all_names = member.aliases.iter().chain([&member.name]);
        column.sources = all_names.map(|name| ColumnSource(owner, member.number, name.clone())).collect();
        columns.push(column);
        columns.len() - 1
    }

    /// Its structs are empty until it is widened.
    fn create(&mut self, name: &str, node: usize) -> TableColumn {
        *self.last_id += 1;
        let id = *self.last_id;
        let kind = match self.nodes[node] {
            TypeNode::Scalar(kind) => ColumnType::Scalar(kind),
            TypeNode::Struct { .. } => ColumnType::Struct(vec![]),
            TypeNode::List(item) => ColumnType::List(self.create("element", item).into()),
            TypeNode::Map(key, value) => {
                ColumnType::Map([self.create("key", key), self.create("value", value)].into())
            }
        };
        TableColumn::new(id, name, kind)
    }

    fn widen(&mut self, column: &mut TableColumn, node: usize) {
        match (&mut column.kind, &self.nodes[node]) {
            (ColumnType::Scalar(has), TypeNode::Scalar(needs)) => *has = wider(*has, *needs).unwrap_or(*has),
            (ColumnType::Struct(fields), _) => self.fields(fields, node, &[]),
            (ColumnType::List(element), TypeNode::List(item)) => self.widen(element, *item),
            (ColumnType::Map(entry), TypeNode::Map(_, value)) => self.widen(&mut entry[1], *value),
            _ => {}
        }
    }
}

/// A column that another record, message or field number fills too keeps its name, which describes those values.
fn was_renamed(column: &TableColumn, owner: usize, member: &StructMember) -> bool {
    column.sources.iter().all(|it| it.0 == owner && it.1 == member.number)
        && (member.number != 0 || column.sources.iter().any(|it| member.aliases.contains(&it.2)))
}

fn has_same_name(column: &TableColumn, _: usize, member: &StructMember) -> bool {
    column.sources.last().is_some_and(|it| it.2 == member.name)
}

/// The names in one struct, in lower case: some readers ignore case, and then return the wrong column.
struct Names(HashSet<String>);

impl Names {
    fn of(columns: &[TableColumn], reserved: &[String]) -> Names {
        Names(columns.iter().map(|it| &it.name).chain(reserved).map(|it| it.to_lowercase()).collect())
    }

    /// Readers join the names of nested fields with dots, so a name has none.
    fn take(&mut self, wanted: &str) -> String {
        let safe =
            wanted.chars().take(MAX_NAME_CHARS).map(|c| if c == '.' || c.is_control() { '_' } else { c });
        let base = if wanted.is_empty() { "_".into() } else { String::from_iter(safe) };
        let (mut name, mut number) = (base.clone(), 1);
        while !self.0.insert(name.to_lowercase()) {
            number += 1;
            name = format!("{base}_{number}");
        }
        name
    }
}
