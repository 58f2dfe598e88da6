//! Manifests and manifest lists of Iceberg's format version 2. The numbers are the field ids of its specification.

use super::avro::AvroRecords;
use super::contents::{DataFile, Manifest, TableContents, Totals};
use super::names::avro_file;
use crate::columns::{FileStats, OFFSET_ID, PARTITION_ID, TIMESTAMP_ID};
use bytes::Bytes;
use serde_json::{Value, json};

/// The branch of an optional field that has a value.
const PRESENT: i64 = 1;
const DATA_CONTENT: i64 = 0;
const UNPARTITIONED: i64 = 0;

/// The version that is being written. Its number is also the id and the sequence number of its snapshot.
pub(super) struct ManifestWriter<'a> {
    pub version: u64,
    pub location: &'a str,
    /// The table's current schema.
    pub schema: &'a Value,
}

impl ManifestWriter<'_> {
    pub fn manifest(&self, files: &[&DataFile]) -> (Manifest, Bytes) {
        let mut records = AvroRecords::default();
        files.iter().for_each(|file| self.add_entry(&mut records, file));
        let header = [
            ("schema", self.schema.to_string()),
            ("schema-id", self.schema["schema-id"].to_string()),
            ("partition-spec", "[]".into()),
            ("partition-spec-id", UNPARTITIONED.to_string()),
            ("format-version", "2".into()),
            ("content", "data".into()),
        ];
        let bytes = records.into_file(&entry_schema(), &header, &files);
        let manifest = Manifest {
            name: avro_file(self.version),
            length: bytes.len() as u64,
            version: self.version,
            totals: Totals::of(files.iter().copied()),
            added: Totals::of(files.iter().copied().filter(|file| file.version == self.version)),
            oldest_version: files.iter().map(|file| file.version).min().unwrap_or(self.version),
            oldest_commit: files.iter().map(|file| file.committed_at).min().unwrap_or(i64::MAX),
        };
        (manifest, bytes)
    }

    fn add_entry(&self, out: &mut AvroRecords, file: &DataFile) {
        out.begin_record();
        let is_added = file.version == self.version;
        out.long(is_added.into());
        for _snapshot_id_and_sequence_numbers in 0..3 {
            out.long(PRESENT);
            out.long(file.version as i64);
        }
        out.long(DATA_CONTENT);
        out.bytes(format!("{}/{}", self.location, file.name));
        out.bytes("PARQUET");
        out.long(file.stats.rows as i64);
        out.long(file.stats.bytes as i64);
        let bounds = bounds(&file.stats);
        for side in 0..2 {
            out.long(PRESENT);
            out.long(bounds.len() as i64);
            for (id, values) in &bounds {
                out.long((*id).into());
                out.bytes(&values[side]);
            }
            // A data file has a row, so the array has had a block.
            out.long(0);
        }
    }

    pub fn manifest_list(&self, contents: &TableContents, parent: Option<u64>) -> Bytes {
        let mut out = AvroRecords::default();
        for Manifest { name, length, version, totals, added, oldest_version, .. } in contents.manifests() {
            out.begin_record();
            out.bytes(format!("{}/{name}", self.location));
            out.long(*length as i64);
            out.long(UNPARTITIONED);
            out.long(DATA_CONTENT);
            let files = [added.files, totals.files - added.files, 0];
            let rows = [added.rows, totals.rows - added.rows, 0];
            [[*version, *oldest_version, *version], files, rows]
                .as_flattened()
                .iter()
                .for_each(|it| out.long(*it as i64));
        }
        let header = [
            ("snapshot-id", self.version.to_string()),
            ("parent-snapshot-id", json!(parent).to_string()),
            ("sequence-number", self.version.to_string()),
            ("format-version", "2".into()),
        ];
        out.into_file(&list_schema(), &header, contents)
    }
}

/// Wrong bounds hide rows, and readers disagree about those of strings and floats. So only these columns have any.
fn bounds(stats: &FileStats) -> Vec<(i32, [Vec<u8>; 2])> {
    let longs = |(low, high): (i64, i64)| [low, high].map(|it| it.to_le_bytes().into());
    let ints = |(low, high): (i32, i32)| [low, high].map(|it| it.to_le_bytes().into());
    let all = [
        (PARTITION_ID, stats.partitions.map(ints)),
        (OFFSET_ID, stats.offsets.map(longs)),
        (TIMESTAMP_ID, stats.timestamps.map(longs)),
    ];
    all.into_iter().filter_map(|(id, values)| Some((id, values?))).collect()
}

fn field(id: u32, name: &str, kind: impl Into<Value>) -> Value {
    json!({"name": name, "type": kind.into(), "field-id": id})
}

fn optional(id: u32, name: &str, kind: impl Into<Value>) -> Value {
    json!({"name": name, "type": ["null", kind.into()], "default": null, "field-id": id})
}

fn record(name: &str, fields: &[Value]) -> Value {
    json!({"type": "record", "name": name, "fields": fields})
}

fn entry_schema() -> Value {
    let bounds = |id: u32, name| {
        let (key, value) = (id + 1, id + 2);
        let pair =
            record(&format!("k{key}_v{value}"), &[field(key, "key", "int"), field(value, "value", "bytes")]);
        optional(id, name, json!({"type": "array", "logicalType": "map", "items": pair}))
    };
    let data_file = [
        field(134, "content", "int"),
        field(100, "file_path", "string"),
        field(101, "file_format", "string"),
        field(102, "partition", record("r102", &[])),
        field(103, "record_count", "long"),
        field(104, "file_size_in_bytes", "long"),
        bounds(125, "lower_bounds"),
        bounds(128, "upper_bounds"),
    ];
    let entry = [
        field(0, "status", "int"),
        optional(1, "snapshot_id", "long"),
        optional(3, "sequence_number", "long"),
        optional(4, "file_sequence_number", "long"),
        field(2, "data_file", record("r2", &data_file)),
    ];
    record("manifest_entry", &entry)
}

fn list_schema() -> Value {
    let fields = [
        field(500, "manifest_path", "string"),
        field(501, "manifest_length", "long"),
        field(502, "partition_spec_id", "int"),
        field(517, "content", "int"),
        field(515, "sequence_number", "long"),
        field(516, "min_sequence_number", "long"),
        field(503, "added_snapshot_id", "long"),
        field(504, "added_files_count", "int"),
        field(505, "existing_files_count", "int"),
        field(506, "deleted_files_count", "int"),
        field(512, "added_rows_count", "long"),
        field(513, "existing_rows_count", "long"),
        field(514, "deleted_rows_count", "long"),
    ];
    record("manifest_file", &fields)
}
