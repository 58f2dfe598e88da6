//! A table in the object store: its files, their commit, and their deletion. Nothing here knows a broker.

mod avro;
mod cleaner;
mod commit;
mod contents;
mod manifest;
mod metadata;
mod names;
#[cfg(test)]
mod tests;

pub(crate) use cleaner::{clean, delete_all};
pub(crate) use commit::{TableLog, Version, VersionDraft, read_latest};
pub(crate) use contents::{FileMerge, Span, WrittenFile};
pub(crate) use metadata::{SnapshotHistory, StoredProgress, TablePosition};
pub(crate) use names::data_file;
