//! Records as rows of Parquet files. `docs/reference/table-columns.md` describes the mapping.

mod binding;
mod buffers;
mod encode;
mod evolve;
mod iceberg;
mod layout;
#[cfg(test)]
mod tests;
mod writer;

pub use layout::{OFFSET_ID, PARTITION_ID, TIMESTAMP_ID, TableColumns};
pub use writer::{FileStats, FileWriter, PushError};

use serde::{Deserialize, Serialize};

/// How a table reads the values of its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ValueKind {
    Schema,
    Text,
    Bytes,
}
