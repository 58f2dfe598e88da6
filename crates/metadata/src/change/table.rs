//! The Iceberg tables of topics. Their contents and their progress are in the object store.

use common::types::{Offset, Uuid};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// A table, which outlives its topic and the topic's setting. It needs `drave.version` 11.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TableDefinition {
    /// Random, so that a table that is built again shares no file with a writer of the dropped one.
    pub id: Uuid,
    pub topic: Uuid,
    pub topic_name: String,
    /// The offsets of each partition when the table was created. Later partitions begin at 0.
    pub first_offsets: Vec<Range<Offset>>,
    /// Its files are being deleted.
    pub is_dropped: bool,
    /// It has had a commit, so a store without its files has lost them.
    pub is_written: bool,
}

/// The files of a dropped table are gone.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TableRemoved {
    pub id: Uuid,
}
