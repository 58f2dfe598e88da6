//! The messages of `drave backup`: JSON in [`super::tagged::BACKUP`]. Times are in milliseconds since the epoch.

use common::types::{Offset, Uuid};
use serde::{Deserialize, Serialize};
use std::ops::Range;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupRequest {
    Start(BackupOperation),
    Poll {
        job: Uuid,
    },
    /// Asks which broker should run jobs. Release 0.4.0 rejects it.
    FindBroker,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupOperation {
    List,
    Create,
    Restore(RestoreOptions),
    TakeOver,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RestoreOptions {
    /// The store id of the source cluster.
    pub from: Option<String>,
    /// `None` for the whole cluster.
    pub topic: Option<String>,
    pub new_name: Option<String>,
    pub replicas: Option<i16>,
    pub configs: Vec<(String, String)>,
    pub omits_credentials: bool,
    pub is_dry_run: bool,
}

/// Only the first three fields are set until the job is done.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupReport {
    pub job: Uuid,
    pub is_done: bool,
    pub progress: String,
    pub backups: Vec<BackupSummary>,
    pub partitions: Vec<RestoredPartition>,
    pub warnings: Vec<String>,
    /// The parts of the job that have failed.
    pub failures: Vec<String>,
    /// The reason why the job has ended early.
    pub error: Option<String>,
    /// The response to [`BackupRequest::FindBroker`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub broker: Option<i32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSummary {
    pub store_id: String,
    pub cluster_id: String,
    pub is_own: bool,
    pub time: i64,
    pub topics: usize,
    pub groups: usize,
    pub is_complete: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredPartition {
    pub topic: String,
    pub partition: usize,
    pub offsets: Range<Offset>,
    pub bytes: u64,
    /// It contains all records that were acknowledged before this time.
    pub complete_until: Option<i64>,
    pub last_record: Option<i64>,
}
