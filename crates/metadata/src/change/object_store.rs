//! The cluster's place in the object store, and topics that were restored from it.

use common::types::{BrokerId, Offset, Uuid};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The token with which a broker recognises that no copy of the cluster has written to the store.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StoreToken {
    /// Names the cluster's directory in the store. Unlike the cluster id, nobody can choose it.
    pub store_id: Uuid,
    pub broker: BrokerId,
    pub current: Uuid,
    /// The store contains this one until the broker has replaced it.
    pub previous: Option<Uuid>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TopicOrigin {
    pub topic: Uuid,
    /// The id of the topic in the backup.
    pub source: Uuid,
    /// The restored records of each partition. Without a [`TopicLoad`], they are only in the object store.
    pub offsets: Vec<Range<Offset>>,
    /// In milliseconds since the epoch.
    pub backup_time: i64,
}

/// The state of a restore that writes a topic's records to the disks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TopicLoad {
    /// Only the restore may append. It has read all objects before, and follows the rules of `drave.version` 8.
    Running,
    Complete,
    /// The user has accepted the loss of some backed-up records.
    Partial,
    /// Like `Running`, for a restore that verifies the objects as it writes them.
    Verifying,
    /// Follows `Verifying` if the restore avoids damaged objects, so it may have skipped their records.
    Salvaging,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TopicLoadSet {
    pub topic: Uuid,
    pub load: TopicLoad,
}

/// The times in which the cluster was down, in milliseconds since the epoch and in ascending order. Backups do not age
/// in them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BackupPauses(pub Vec<Range<i64>>);

impl TopicOrigin {
    pub fn offsets_of(&self, partition: i32) -> Option<&Range<Offset>> {
        self.offsets.get(usize::try_from(partition).ok()?)
    }
}
