//! The names of a table's files, relative to its directory.

use common::types::Uuid;

pub(super) const HINT: &str = "metadata/version-hint.text";

pub(super) fn metadata_file(version: u64) -> String {
    format!("metadata/v{version}.metadata.json")
}

pub(crate) fn data_file(version: u64) -> String {
    format!("data/{version}-{}.parquet", Uuid::new_v4().simple())
}

pub(super) fn avro_file(version: u64) -> String {
    format!("metadata/{version}-{}.avro", Uuid::new_v4().simple())
}

/// The version that a metadata file commits.
pub(super) fn version_of(name: &str) -> Option<u64> {
    name.strip_prefix("metadata/v")?.strip_suffix(".metadata.json")?.parse().ok()
}

/// The version for which a data file, a manifest or a manifest list was written.
pub(super) fn written_for(name: &str) -> Option<u64> {
    name.split_once('/')?.1.split_once('-')?.0.parse().ok()
}
