//! The metadata file of a version, and Drave's properties in it.

use super::contents::Totals;
use super::names::metadata_file;
use crate::columns::{TableColumns, ValueKind};
use common::types::{LeaderEpoch, Offset, Uuid};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use transport::wire::tables::{GapCause, TableGap};

/// The format of Drave's properties, and of its values in the headers of manifests.
const FORMAT: (&str, &str) = ("drave.format", "1");
const PROGRESS: &str = "drave.progress";
const COLUMNS: &str = "drave.columns";
/// Repeats [`StoredProgress::complete_at`] for the table's readers.
const COMPLETE_AT: &str = "drave.complete.at.ms";

const MAX_SNAPSHOTS: usize = 100;
/// For how long a snapshot stays after the next one.
pub(super) const SNAPSHOT_LIFETIME_MS: i64 = 3_600_000;
const MAX_GAPS: usize = 100;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct TableMetadata {
    pub table_uuid: Uuid,
    pub location: String,
    pub last_updated_ms: i64,
    last_column_id: i32,
    /// The last one is current.
    schemas: Vec<Value>,
    properties: BTreeMap<String, String>,
    /// Oldest first.
    pub snapshots: Vec<Snapshot>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Snapshot {
    pub snapshot_id: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    parent_snapshot_id: Option<u64>,
    sequence_number: u64,
    timestamp_ms: i64,
    manifest_list: String,
    summary: BTreeMap<String, String>,
    schema_id: usize,
}

/// The times from which the snapshots are said to have been current.
#[derive(Clone, Copy)]
pub(crate) enum SnapshotHistory {
    Real,
    /// DuckDB reads the snapshot that was current when its query began, by its own clock. It would skip the commit
    /// that the query has caused.
    AlwaysCurrent,
}

/// How far a table has got in its topic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct StoredProgress {
    /// The kind of the rows in open files.
    pub kind: Option<ValueKind>,
    /// By partition. Later partitions begin at 0.
    positions: Vec<TablePosition>,
    pub gaps: Vec<TableGap>,
    /// The table has all records that were committed at this time, in milliseconds since the epoch.
    pub complete_at: Option<i64>,
    /// The decompressed bytes per offset in the last round.
    pub offset_bytes: Option<u64>,
}

/// The offset at which a table continues, and the leader epoch of the record before it.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct TablePosition(pub Offset, pub LeaderEpoch);

impl TablePosition {
    pub fn at(offset: Offset) -> TablePosition {
        TablePosition(offset, LeaderEpoch::NONE)
    }
}

impl StoredProgress {
    pub fn starting_at(offsets: &[Range<Offset>]) -> StoredProgress {
        StoredProgress {
            positions: offsets.iter().map(|it| TablePosition::at(it.start)).collect(),
            ..StoredProgress::default()
        }
    }

    pub fn positions(&self) -> &[TablePosition] {
        &self.positions
    }

    pub fn position(&self, partition: i32) -> TablePosition {
        self.positions.get(partition as usize).copied().unwrap_or(TablePosition::at(0))
    }

    pub fn set_position(&mut self, partition: i32, position: TablePosition) {
        let count = self.positions.len().max(partition as usize + 1);
        self.positions.resize(count, TablePosition::at(0));
        self.positions[partition as usize] = position;
    }

    /// Does nothing without offsets. Extends a gap that ends where this one begins.
    pub fn add_gap(&mut self, partition: i32, mut offsets: Range<Offset>, cause: GapCause, at: i64) {
        if offsets.is_empty() {
            return;
        }
        let is_before =
            |gap: &TableGap| (gap.partition, gap.offsets.end, gap.cause) == (partition, offsets.start, cause);
        if let Some(nth) = self.gaps.iter().position(is_before) {
            offsets.start = self.gaps.remove(nth).offsets.start;
        }
        self.gaps.push(TableGap { partition, offsets, cause, at });
        self.gaps.drain(..self.gaps.len().saturating_sub(MAX_GAPS));
    }
}

impl Snapshot {
    /// Relative to the table's directory, which may have moved.
    pub fn list_name(&self) -> String {
        format!("metadata/{}", self.manifest_list.rsplit('/').next().unwrap_or_default())
    }
}

impl TableMetadata {
    pub fn new(table_uuid: Uuid) -> TableMetadata {
        TableMetadata { table_uuid, ..TableMetadata::default() }
    }

    /// `None` if a later release has written them.
    pub fn own_properties(&self) -> Option<(StoredProgress, Arc<TableColumns>)> {
        self.properties.get(FORMAT.0).filter(|format| *format == FORMAT.1)?;
        let progress = serde_json::from_str(self.properties.get(PROGRESS)?).ok()?;
        Some((progress, serde_json::from_str(self.properties.get(COLUMNS)?).ok()?))
    }

    /// Returns the current schema.
    pub fn set_own_properties(&mut self, progress: &StoredProgress, columns: &TableColumns) -> Value {
        let own = [
            (FORMAT.0, Some(FORMAT.1.into())),
            (PROGRESS, serde_json::to_string(progress).ok()),
            (COLUMNS, serde_json::to_string(columns).ok()),
            (COMPLETE_AT, progress.complete_at.map(|time| time.to_string())),
        ];
        self.properties = own.into_iter().filter_map(|(key, value)| Some((key.into(), value?))).collect();
        self.last_column_id = columns.last_id();
        let fields = columns.iceberg_fields();
        if self.schemas.last().is_none_or(|schema| schema["fields"] != fields) {
            self.schemas.push(json!({"type": "struct", "schema-id": self.schemas.len(), "fields": fields}));
        }
        self.schemas[self.schemas.len() - 1].clone()
    }

    pub fn add_snapshot(&mut self, version: u64, list_name: &str, operation: &str, totals: Totals) {
        let counts = [
            ("total-records", totals.rows),
            ("total-data-files", totals.files),
            ("total-files-size", totals.bytes),
            ("total-delete-files", 0),
            ("total-position-deletes", 0),
            ("total-equality-deletes", 0),
        ];
        let mut summary = BTreeMap::from(counts.map(|(key, count)| (key.to_owned(), count.to_string())));
        summary.insert("operation".into(), operation.into());
        self.snapshots.push(Snapshot {
            snapshot_id: version,
            parent_snapshot_id: self.snapshots.last().map(|parent| parent.snapshot_id),
            sequence_number: version,
            timestamp_ms: self.last_updated_ms,
            manifest_list: format!("{}/{list_name}", self.location),
            summary,
            schema_id: self.schemas.len() - 1,
        });
    }

    /// The number of the oldest snapshots that are no longer kept.
    pub fn expired_snapshots(&self, now: i64) -> usize {
        let successors = self.snapshots.iter().skip(1);
        let by_age = successors.take_while(|next| next.timestamp_ms + SNAPSHOT_LIFETIME_MS < now).count();
        by_age.max(self.snapshots.len().saturating_sub(MAX_SNAPSHOTS))
    }

    /// Adds the fields that follow from the others.
    pub fn to_json(&self, history: SnapshotHistory) -> String {
        let current = self.snapshots.last().map(|snapshot| snapshot.snapshot_id);
        let logged = |id: u64, time: i64| json!({"snapshot-id": id, "timestamp-ms": time});
        let log: Vec<_> = match history {
            SnapshotHistory::Real => {
                self.snapshots.iter().map(|it| logged(it.snapshot_id, it.timestamp_ms)).collect()
            }
            SnapshotHistory::AlwaysCurrent => current.map(|id| logged(id, 1)).into_iter().collect(),
        };
        let derived = json!({
            "format-version": 2,
            "last-sequence-number": current.unwrap_or(0),
            "current-schema-id": self.schemas.len() - 1,
            "current-snapshot-id": current,
            "refs": current.map_or(json!({}), |id| json!({"main": {"snapshot-id": id, "type": "branch"}})),
            "snapshot-log": log,
            "metadata-log": [],
            "partition-specs": [{"spec-id": 0, "fields": []}],
            "default-spec-id": 0,
            "last-partition-id": 999,
            "sort-orders": [{"order-id": 0, "fields": []}],
            "default-sort-order-id": 0,
        });
        #[derive(Serialize)]
        struct Whole<'a> {
            #[serde(flatten)]
            derived: Value,
            #[serde(flatten)]
            stored: &'a TableMetadata,
        }
        serde_json::to_string(&Whole { derived, stored: self }).unwrap_or_default()
    }

    pub fn file_location(&self, version: u64) -> String {
        format!("{}/{}", self.location, metadata_file(version))
    }
}
