//! The columns as an Iceberg schema.

use super::layout::{ColumnType, TableColumn, TableColumns, kafka_columns};
use schema::ScalarType;
use serde_json::{Value, json};

impl TableColumns {
    /// The `fields` of a schema in format version 2.
    pub fn iceberg_fields(&self) -> Value {
        kafka_columns().iter().chain(&self.values).map(field).collect()
    }

    /// The names and the types of the top-level columns, for people.
    pub fn outline(&self) -> Vec<(String, String)> {
        let named = |column: &TableColumn| (column.name.clone(), type_name(&column.kind).into());
        kafka_columns().iter().chain(&self.values).map(named).collect()
    }
}

fn field(column: &TableColumn) -> Value {
    json!({"id": column.id, "name": column.name, "required": false, "type": type_of(column)})
}

fn type_of(column: &TableColumn) -> Value {
    match &column.kind {
        ColumnType::Struct(fields) => {
            json!({"type": "struct", "fields": Value::from_iter(fields.iter().map(field))})
        }
        ColumnType::List(element) => {
            json!({"type": "list", "element-id": element.id, "element-required": false, "element": type_of(element)})
        }
        ColumnType::Map(entry) => {
            let [key, value] = &**entry;
            json!({
                "type": "map", "key-id": key.id, "key": type_of(key),
                "value-id": value.id, "value-required": false, "value": type_of(value),
            })
        }
        ColumnType::Scalar(ScalarType::Decimal { precision, scale }) => {
            format!("decimal({precision}, {scale})").into()
        }
        ColumnType::Scalar(ScalarType::Json) => "string".into(),
        other => type_name(other).into(),
    }
}

/// Iceberg's name for a type without its parameters, or `json`.
pub(super) fn type_name(kind: &ColumnType) -> &'static str {
    match kind {
        ColumnType::Struct(_) => "struct",
        ColumnType::List(_) => "list",
        ColumnType::Map(_) => "map",
        ColumnType::Scalar(scalar) => match scalar {
            ScalarType::Boolean => "boolean",
            ScalarType::Int => "int",
            ScalarType::Long => "long",
            ScalarType::Float => "float",
            ScalarType::Double => "double",
            ScalarType::Decimal { .. } => "decimal",
            ScalarType::Date => "date",
            ScalarType::Time => "time",
            ScalarType::Timestamp => "timestamp",
            ScalarType::Timestamptz => "timestamptz",
            ScalarType::String => "string",
            ScalarType::Json => "json",
            ScalarType::Binary => "binary",
        },
    }
}
