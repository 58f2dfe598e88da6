//! The messages of `drave backup`: JSON in [`super::tagged::BACKUP`]. Times are in milliseconds since the epoch.

use common::types::{Offset, Uuid};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::{Not, Range};

/// Accompanies each erasure in a bucket with versioning.
pub const VERSIONS_REMAIN: &str = "the bucket has versioning, so deleted objects remain in it until a lifecycle rule \
                                   expires their noncurrent versions";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupRequest {
    Start(BackupOperation),
    Poll {
        job: Uuid,
    },
    /// Asks which broker should run jobs.
    FindBroker,
    /// The response is a [`BackupOverview`], or null without a store or the permission.
    Overview,
}

/// The state of the backups, as a broker knows it without reading the object store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupOverview {
    /// Another broker takes the backups, and knows more.
    pub ask_broker: Option<i32>,
    pub last_complete: Option<i64>,
    pub verified_at: Option<i64>,
    pub keeps_deleted_records: bool,
    /// As of the last complete backup.
    pub backup_only_bytes: Option<u64>,
    /// The topics that are not uploaded, or were not at the last complete backup.
    pub uncovered_topics: Vec<String>,
    /// Further such topics, which the user may not describe.
    pub hidden_topics: usize,
    /// Backups contain untiered topics too, unless those opt out.
    pub covers_all_topics: bool,
    /// The bucket keeps deleted objects as noncurrent versions.
    pub is_versioned: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupOperation {
    /// The latest backup of each cluster.
    List,
    Create,
    Restore(RestoreOptions),
    TakeOver,
    ListAll,
    Verify(BackupVerifyOptions),
    /// Deletes a backup of this cluster.
    Delete {
        backup: u64,
        is_dry_run: bool,
    },
    Erase(EraseOptions),
    /// Like `List` or `ListAll`, for one cluster or another store.
    ListFrom {
        from: String,
        is_all: bool,
    },
    /// Deletes the directory of another cluster, which has stopped.
    DeleteCluster {
        store_id: String,
        is_dry_run: bool,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct BackupVerifyOptions {
    /// The store id of the cluster, or a URL.
    pub from: Option<String>,
    /// `None` for the latest one.
    pub backup: Option<u64>,
    /// Reads all records, not only the footers.
    pub is_deep: bool,
    /// Verifies every backup of the cluster.
    pub is_all: bool,
}

/// Removes records from the existing backups of this cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EraseOptions {
    /// Includes the deleted topics of this name. With `before`, only the latest topic is meant.
    pub topic: String,
    /// In each partition. `None` for all records.
    pub before: Option<Offset>,
    pub is_dry_run: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RestoreOptions {
    /// The store id of the source cluster, or a URL.
    pub from: Option<String>,
    /// `None` for the whole cluster.
    pub topic: Option<String>,
    pub new_name: Option<String>,
    pub replicas: Option<i16>,
    pub configs: Vec<(String, String)>,
    pub omits_credentials: bool,
    pub is_dry_run: bool,
    /// Restores exactly the backup with this number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<u64>,
    /// Restores exactly the last backup up to this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<i64>,
    /// Takes the records that the store has now, instead of those of the backup.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub is_live: bool,
    /// Restores the rest of a partition that lacks backed-up records.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub accepts_loss: bool,
    /// From the report of the dry run that the user has confirmed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<RestorePlan>,
}

/// The choices of a dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestorePlan {
    pub store_id: Uuid,
    pub backup: u64,
    /// By topic and partition: the end of the later uploads that continue the backup.
    pub later_ends: BTreeMap<String, BTreeMap<i32, Offset>>,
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
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub verified: Vec<VerifiedTopic>,
    /// The result of a restore's dry run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<RestorePlan>,
}

/// The report's failures describe the faults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VerifiedTopic {
    pub topic: String,
    pub partitions: usize,
    pub objects: usize,
    pub bytes: u64,
    pub faults: usize,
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
    pub details: BackupDetails,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupDetails {
    pub number: u64,
    /// It keeps its records when they are deleted from their topics.
    pub is_pinned: bool,
    /// A restore splits no transaction. `None` if that is unknown, as for a release before 0.8.0.
    pub has_instant: Option<bool>,
    /// The size of its records, most of which backups share. A backup in format 1 does not know it.
    pub bytes: Option<u64>,
    /// The size of the records that only backups kept when it was taken.
    pub backup_only_bytes: Option<u64>,
    /// `None` until a later backup replaces it, and for other clusters.
    pub expires_at: Option<i64>,
    pub verified_at: Option<i64>,
    /// The topics whose records it lacks because they are not uploaded.
    pub uncovered_topics: Vec<String>,
    /// It contains untiered topics too, unless those have opted out.
    pub covers_all_topics: bool,
    /// The topics whose records were erased from it, wholly or in part. Only in lists.
    pub erased_topics: Vec<String>,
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
