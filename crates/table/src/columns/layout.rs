//! The columns of a table, as its metadata stores them.

use schema::ScalarType;
use serde::{Deserialize, Serialize};

pub const PARTITION_ID: i32 = 1;
pub const OFFSET_ID: i32 = 2;
pub const TIMESTAMP_ID: i32 = 3;
pub(super) const KEY_ID: i32 = 4;
pub(super) const HEADERS_ID: i32 = 5;
pub(super) const RAW_VALUE_ID: i32 = 6;
pub(super) const ERROR_ID: i32 = 7;
pub(super) const HEADER_ID: i32 = 8;
pub(super) const HEADER_KEY_ID: i32 = 9;
pub(super) const HEADER_VALUE_ID: i32 = 10;
pub(super) const HEADER_RAW_KEY_ID: i32 = 11;

/// The columns with their Iceberg field ids, and the fields of schemas that fill them. Its JSON is a stored format.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TableColumns {
    pub(super) last_id: i32,
    /// The full names of records and messages, to which sources refer by position.
    pub(super) owners: Vec<String>,
    /// The top-level columns after the `kafka_*` ones.
    pub(super) values: Vec<TableColumn>,
    /// Set once the table takes no more columns: the id of the one that holds the values of further schemas as JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) overflow: Option<i32>,
}

/// A field of the table or of a struct, or the element, key or value of a list or a map.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct TableColumn {
    pub id: i32,
    pub name: String,
    #[serde(rename = "type")]
    pub kind: ColumnType,
    /// In the order in which the table learned of them.
    #[serde(rename = "from", default, skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<ColumnSource>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ColumnType {
    Struct(Vec<TableColumn>),
    List(Box<TableColumn>),
    Map(Box<[TableColumn; 2]>),
    #[serde(untagged)]
    Scalar(ScalarType),
}

/// A field of a schema: the position of its owner, its number and its name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct ColumnSource(pub usize, pub u32, pub String);

impl TableColumns {
    pub fn new() -> TableColumns {
        TableColumns { last_id: HEADER_RAW_KEY_ID, owners: vec![], values: vec![], overflow: None }
    }

    /// Iceberg's `last-column-id`.
    pub fn last_id(&self) -> i32 {
        self.last_id
    }
}

impl Default for TableColumns {
    fn default() -> TableColumns {
        TableColumns::new()
    }
}

impl TableColumn {
    pub fn new(id: i32, name: &str, kind: ColumnType) -> TableColumn {
        TableColumn { id, name: name.into(), kind, sources: vec![] }
    }

    pub fn children(&self) -> &[TableColumn] {
        match &self.kind {
            ColumnType::Struct(fields) => fields,
            ColumnType::List(element) => std::slice::from_ref(element),
            ColumnType::Map(entry) => &entry[..],
            ColumnType::Scalar(_) => &[],
        }
    }

    /// The number of its Parquet columns.
    pub fn width(&self) -> usize {
        self.children().iter().map(TableColumn::width).sum::<usize>().max(1)
    }
}

/// The first columns of every table.
pub(super) fn kafka_columns() -> [TableColumn; 7] {
    let scalar = |id, name, kind| TableColumn::new(id, name, ColumnType::Scalar(kind));
    let header = ColumnType::Struct(vec![
        scalar(HEADER_KEY_ID, "key", ScalarType::String),
        scalar(HEADER_VALUE_ID, "value", ScalarType::Binary),
        scalar(HEADER_RAW_KEY_ID, "raw_key", ScalarType::Binary),
    ]);
    let headers = ColumnType::List(TableColumn::new(HEADER_ID, "element", header).into());
    [
        scalar(PARTITION_ID, "kafka_partition", ScalarType::Int),
        scalar(OFFSET_ID, "kafka_offset", ScalarType::Long),
        scalar(TIMESTAMP_ID, "kafka_timestamp", ScalarType::Timestamptz),
        scalar(KEY_ID, "kafka_key", ScalarType::Binary),
        TableColumn::new(HEADERS_ID, "kafka_headers", headers),
        scalar(RAW_VALUE_ID, "kafka_raw_value", ScalarType::Binary),
        scalar(ERROR_ID, "kafka_error", ScalarType::String),
    ]
}
