//! Random values, and random orders of schemas.

use super::scenarios::{FILES, load};
use super::*;
use crate::columns::binding::bind_tree;
use crate::columns::layout::TableColumn;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use std::collections::BTreeSet;
use std::sync::LazyLock;

static TABLES: LazyLock<Vec<(Topic, Vec<Vec<u8>>)>> =
    LazyLock::new(|| FILES.iter().flat_map(|(_, text)| text.split("\n\n")).map(load).collect());

fn mutated(value: &[u8], edits: &[(Index, u8, u8)]) -> Vec<u8> {
    let mut value = value.to_vec();
    for (at, action, byte) in edits {
        let at = 5 + at.index(value.len() - 4);
        match action % 8 {
            0 => value.truncate(at),
            1 | 2 => value.insert(at, *byte),
            _ if at == value.len() => value.push(*byte),
            3 => drop(value.remove(at)),
            4 => value[at] = *byte,
            _ => value[at] ^= 1 << (byte % 8),
        }
    }
    value
}

/// Records and messages with few names, which collide, change their types and are renamed.
fn schemas() -> impl Strategy<Value = (SchemaType, String)> {
    let names = || Just(vec!["a", "b", "c", "B"]).prop_shuffle();
    let inner = |name| json!({"type": "record", "name": "?", "fields": [{"name": name, "type": "int"}]});
    let types = vec![
        json!("int"),
        json!("long"),
        json!("string"),
        inner("x"),
        inner("y"),
        json!({"type": "array", "items": "int"}),
    ];
    let fields = prop::collection::vec((select(types), prop::option::of(select(vec!["a", "b", "c"]))), 0..4);
    let avro = (select(vec!["R", "S"]), names(), fields).prop_map(|(record, names, fields)| {
        let fields = names.iter().zip(fields).map(|(name, (mut kind, alias))| {
            if kind["name"] == "?" {
                kind["name"] = format!("Of{name}").into();
            }
            json!({"name": name, "type": kind, "aliases": Vec::from_iter(alias)})
        });
        (
            SchemaType::Avro,
            json!({"type": "record", "name": record, "fields": Value::from_iter(fields)}).to_string(),
        )
    });
    let types = prop::collection::vec(
        select(vec!["optional int32", "optional int64", "optional S", "repeated int64"]),
        0..4,
    );
    let protobuf = (names(), types).prop_map(|(names, types)| {
        let fields = names
            .iter()
            .zip(types)
            .zip(1..)
            .map(|((name, kind), number)| format!("{kind} {name} = {number};"));
        let fields = String::from_iter(fields);
        (SchemaType::Protobuf, format!("message R {{ {fields} }} message S {{ {fields} }}"))
    });
    prop_oneof![avro, protobuf]
}

/// Checks that ids and names are unique.
fn collect_ids(columns: &[TableColumn], ids: &mut BTreeSet<i32>) {
    assert_eq!(BTreeSet::from_iter(columns.iter().map(|it| it.name.to_lowercase())).len(), columns.len());
    for column in columns {
        assert!(ids.insert(column.id));
        collect_ids(column.children(), ids);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..Default::default() })]

    #[test]
    fn any_value_is_one_row_and_leaves_the_others_alone(
        table: Index,
        changes in prop::collection::vec((any::<Index>(), prop::collection::vec(any::<(Index, u8, u8)>(), 1..5)), 1..20),
    ) {
        let (topic, values) = table.get(&TABLES);
        let expected = topic.convert(values);
        let mixed = changes.iter().flat_map(|(nth, edits)| [mutated(nth.get(values), edits), nth.get(values).clone()]);
        let rows = topic.convert(&Vec::from_iter(mixed));
        for ((nth, _), pair) in changes.iter().zip(rows.chunks(2)) {
            prop_assert_eq!(&pair[1], nth.get(&expected));
        }
    }

    #[test]
    fn a_schema_keeps_its_own_columns_whatever_follows(schemas in prop::collection::vec(schemas(), 1..10)) {
        let (mut columns, mut bound) = (TableColumns::new(), vec![]);
        for (kind, text) in schemas {
            let schema = parse(kind, &text);
            columns.add_schema(&schema);
            bound.push((bind_tree(&columns, schema.type_tree()).unwrap(), schema));
            let (before, mut ids) = (columns.clone(), BTreeSet::new());
            for (ids, schema) in &bound {
                columns.add_schema(schema);
                prop_assert_eq!(&bind_tree(&columns, schema.type_tree()).unwrap(), ids);
            }
            prop_assert_eq!(&columns, &before);
            collect_ids(&columns.values, &mut ids);
            prop_assert!(ids.into_iter().eq(TableColumns::new().last_id() + 1..=columns.last_id()));
        }
    }
}
