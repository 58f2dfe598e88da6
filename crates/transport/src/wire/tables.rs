//! The messages by which commands list and drop the Iceberg tables of topics. Structures are JSON.

use common::types::{Offset, Uuid};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The catalog's namespace whose tables have all committed records of their topics.
pub const CURRENT_NAMESPACE: &str = "topics";
/// The namespace that serves the last snapshot at once.
pub const SNAPSHOT_NAMESPACE: &str = "snapshots";
/// The path of the catalog on the listeners of the schema registry.
pub const CATALOG_PATH: &str = "/iceberg";

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableRequest {
    /// The tables that the client may describe. With a name, only those of that table or topic.
    List {
        name: Option<String>,
        with_progress: bool,
    },
    Drop {
        id: Uuid,
    },
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TableListing {
    pub tables: Vec<TableReport>,
    /// The URL of the catalog on the answering broker. `None` if it has no listener for the schema registry.
    pub catalog: Option<String>,
    /// The catalog asks for a login.
    pub needs_login: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TableReport {
    /// The name in the catalog: the topic's, with the table's id after the topic is deleted.
    pub name: String,
    pub topic: String,
    /// `None` until the table is created.
    pub id: Option<Uuid>,
    pub phase: TablePhase,
    /// `drave.table.value`
    pub value: Option<String>,
    pub location: Option<String>,
    pub progress: Option<TableProgress>,
    /// The reason why the table's work has stopped, or why its progress is unknown.
    pub failure: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TablePhase {
    On,
    /// The topic no longer adds records.
    Off,
    TopicDeleted,
    /// Its files are being deleted.
    Dropping,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TableProgress {
    pub rows: u64,
    /// The rows that keep their value in `kafka_raw_value`.
    pub undecoded_rows: u64,
    /// The data files of the current snapshot. While the table is dropped, all files that are left.
    pub files: u64,
    pub bytes: u64,
    /// The offsets up to the last stable ones that the table lacks.
    pub lag: Option<u64>,
    /// Names and types.
    pub columns: Vec<(String, String)>,
    /// The latest ones, oldest first.
    pub gaps: Vec<TableGap>,
}

/// Offsets at which a table differs from what a consumer has seen. It is stored in the table's properties.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableGap {
    pub partition: i32,
    pub offsets: Range<Offset>,
    pub cause: GapCause,
    /// When it was found, in milliseconds since the epoch.
    pub at: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GapCause {
    /// By DeleteRecords.
    Deleted,
    Expired,
    Compacted,
    Unreadable,
    /// The table keeps rows that the log has lost, and their offsets occur again.
    Diverged,
}

impl TableReport {
    /// Whether it is dropped, and has no files left.
    pub fn is_gone(&self) -> bool {
        self.phase == TablePhase::Dropping
            && self.progress.as_ref().is_some_and(|progress| progress.files == 0)
    }
}

impl TableGap {
    pub fn describe(&self) -> String {
        let effect = match self.cause {
            GapCause::Deleted => "were deleted before the table had them",
            GapCause::Expired => "were removed by retention before the table had them",
            GapCause::Compacted => "were compacted before the table had them",
            GapCause::Unreadable => "cannot be decoded",
            GapCause::Diverged => "have rows that the log has since lost, and can occur twice",
        };
        let Range { start, end } = self.offsets;
        format!("offsets {start} to {} of partition {} {effect}", end - 1, self.partition)
    }
}
