//! The messages between `drave mirror` and a broker, and between brokers. They travel as JSON.

use super::{MirrorDifference, MirrorOptions, MirrorSource, TopicMirror};
use crate::types::{LeaderEpoch, Offset, Uuid};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorRequest {
    /// All mirrors and all topics that were ever mirrored, from the metadata alone.
    Describe,
    /// The same with positions and problems, for one mirror or all.
    Show(Option<String>),
    Change {
        name: String,
        /// The field's name is part of the JSON format.
        order: Box<MirrorChangeRequest>,
    },
    /// Compares a mirror with its source, and changes nothing.
    Verify(String),
    /// Compares a bounded number of records.
    CompareRecords { name: String, from: RecordPosition },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorChangeRequest {
    Create(MirrorCreation),
    /// The source is replaced as a whole, so that nobody can send the stored credentials to another address.
    Set {
        source: Option<MirrorSource>,
        options: MirrorOptions,
    },
    Pause,
    Resume,
    Promote(MirrorPromotion),
    Delete,
    /// Describes the effect of `Set` with these options, and changes nothing.
    PlanSet(MirrorOptions),
    Rejoin(MirrorRejoin),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MirrorRejoin {
    /// Patterns. Empty for all topics.
    pub topics: Vec<String>,
    /// The number of records that the user has agreed to discard. `None` requests only the plan.
    pub confirmed: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RecordPosition {
    pub topic: String,
    pub partition: i32,
    pub offset: Offset,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MirrorCreation {
    pub source: MirrorSource,
    pub options: MirrorOptions,
    pub is_failback: bool,
    /// The number of records that the user has agreed to discard. `None` requests only the plan.
    pub confirmed: Option<i64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MirrorPromotion {
    /// Patterns. Empty for all topics.
    pub topics: Vec<String>,
    pub is_failover: bool,
    pub is_confirmed: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorReport {
    pub mirrors: Vec<MirrorSummary>,
    pub topics: Vec<MirroredTopic>,
    pub plan: Vec<PlannedCopy>,
    pub notes: Vec<String>,
    /// The reasons why a request has failed.
    pub errors: Vec<String>,
    /// The worst comes first.
    pub differences: Vec<MirrorDifference>,
    /// The age of `differences` if the source did not respond, so that they come from an earlier comparison.
    pub comparison_age_ms: Option<u64>,
    /// The time since the ACLs last followed, if they no longer do.
    pub acls_age_ms: Option<u64>,
    /// The offset at which `CompareRecords` continues. `None` at the end of the partition.
    pub next_offset: Option<Offset>,
    /// The records of the source that have not arrived, by a verification.
    pub missing_records: Option<i64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MirrorSummary {
    pub name: String,
    pub bootstrap: String,
    pub options: MirrorOptions,
    pub is_paused: bool,
    pub has_ended: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MirroredTopic {
    pub name: String,
    pub id: Uuid,
    pub link: TopicMirror,
    pub partition_count: i32,
    /// Lacks the partitions whose leaders have not responded.
    pub positions: BTreeMap<i32, MirrorPosition>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorPosition {
    pub leader_epoch: LeaderEpoch,
    pub start: Offset,
    /// The high watermark.
    pub end: Offset,
    /// All in-sync replicas have the whole log.
    pub is_replicated: bool,
    /// As last seen.
    pub source_end: Option<Offset>,
    /// The time since the copy was last known to be complete.
    pub lag_ms: Option<u64>,
    pub stopped_by: Option<String>,
    pub last_marker_at: i64,
    /// Producer id and first offset.
    pub open_transactions: Vec<(i64, Offset)>,
    /// The first offset of each leader epoch.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The bytes of the log, including remote segments.
    pub size: u64,
    /// This cluster's cleaner has removed records, even if compaction is off again.
    pub is_compacted: bool,
    /// The first offset that this cluster's `retention.ms` still obliges it to keep, by the guarded clock.
    pub retained_from: Option<Offset>,
    /// No record from this offset on has made the cleaner remove another.
    pub unseen_by_cleaner: Option<Offset>,
    /// The first offset that is not only in the object store.
    pub local_start: Option<Offset>,
    /// The source has not responded lately, so `source_end` may be outdated.
    pub is_source_silent: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PlannedCopy {
    pub topic: String,
    pub partitions: usize,
    pub to_copy: i64,
    pub to_discard: i64,
}

impl MirrorPosition {
    pub fn lag(&self) -> Option<i64> {
        self.source_end.map(|source_end| (source_end - self.end).max(0))
    }
}
