//! The messages of `drave check`, `drave partition accept-loss`, `drave partition resolve-conflict`,
//! `drave node confirm-clock` and `drave node confirm-settings`: JSON in [`super::tagged::INTEGRITY`].

use bytes::Bytes;
use common::types::{Offset, Uuid};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::path::Path;
use storage::dirs::PartitionName;
use storage::log::Finding;

const MAX_REQUEST_BYTES: usize = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IntegrityRequest {
    /// Checks the node's replicas of a topic, or all its files.
    StartCheck { topic: Option<String> },
    /// Reads the progress of a check, and keeps it running.
    PollCheck { id: Uuid },
    /// Asks the leader for its damage. With `accept`, it also gives up those offsets.
    Loss { topic: Uuid, partition: i32, accept: Option<LossConsent> },
    /// Ends the hold on deletions.
    ConfirmClock,
    /// Ends the hold after a restore of the controllers, in the whole cluster.
    ConfirmSettings,
    /// If this follower refuses to truncate its log, it has the controller replace the leader.
    ResolveConflict { topic: Uuid, partition: i32 },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LossConsent {
    pub ranges: Vec<Range<Offset>>,
    /// Also if a replica that cannot be asked may have the records.
    pub force: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IntegrityResponse {
    Check(CheckReport),
    /// `None` if the leader knows of no damage.
    Loss(Option<UnrepairedDamage>),
    /// `false` if the node is outvoted.
    ClockConfirmed(bool),
    /// `false` if no deletions were held back.
    SettingsConfirmed(bool),
    /// The new leader. `None` unless the follower is eligible and in conflict.
    ConflictResolved(Option<i32>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckReport {
    pub id: Uuid,
    pub node: i32,
    pub is_done: bool,
    pub checked_replicas: u64,
    pub checked_bytes: u64,
    /// The size of the logs when the check began.
    pub total_bytes: u64,
    /// The replicas for whose repair the check waits.
    pub repairing: u64,
    /// Empty until the check is done.
    pub rows: Vec<CheckRow>,
    /// Rows beyond the limit of a response. Those of repaired files are omitted first.
    pub omitted_rows: u64,
}

/// A file or directory that is or was damaged, or that could not be checked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckRow {
    pub partition: Option<(String, i32)>,
    pub path: Option<String>,
    pub offsets: Option<Range<Offset>>,
    pub state: CheckState,
    pub detail: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnrepairedDamage {
    pub ranges: Vec<Range<Offset>>,
    pub state: CheckState,
    pub detail: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CheckState {
    Repaired,
    Repairing,
    /// A replica that cannot be asked may have the records.
    Waiting,
    /// No replica has the records.
    Lost,
    Unchecked,
    /// The repair has failed, or the node is stopped. Also stands for the states of later releases.
    #[serde(other)]
    Damaged,
}

impl IntegrityRequest {
    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    pub fn decode(bytes: &[u8]) -> Option<IntegrityRequest> {
        if bytes.len() > MAX_REQUEST_BYTES { None } else { serde_json::from_slice(bytes).ok() }
    }
}

impl IntegrityResponse {
    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    pub fn decode(bytes: &[u8]) -> Option<IntegrityResponse> {
        serde_json::from_slice(bytes).ok()
    }
}

impl CheckRow {
    pub fn new(state: CheckState, detail: String) -> CheckRow {
        CheckRow { partition: None, path: None, offsets: None, state, detail }
    }

    /// The rows for a check of the files in `dir`: its findings in `state`, or its error.
    pub fn of_outcome(dir: &Path, outcome: Result<Vec<Finding>, String>, state: CheckState) -> Vec<CheckRow> {
        let row = |Finding { file, offsets, cause }| CheckRow {
            offsets,
            ..CheckRow::new(state, cause).at(&dir.join(file))
        };
        match outcome {
            Ok(findings) => findings.into_iter().map(row).collect(),
            Err(error) => vec![CheckRow::new(CheckState::Unchecked, error).at(dir)],
        }
    }

    pub fn at(self, path: &Path) -> CheckRow {
        CheckRow { path: Some(path.display().to_string()), ..self }
    }

    pub fn in_partition(self, name: &PartitionName) -> CheckRow {
        CheckRow { partition: Some((name.topic.clone(), name.partition)), ..self }
    }
}

impl UnrepairedDamage {
    /// The reason why the loss cannot be accepted now.
    pub fn objection(&self, consent: &LossConsent) -> Option<String> {
        match self.state {
            CheckState::Waiting if !consent.force => {
                Some(format!("{}. To give up the records anyway, pass --force", self.detail))
            }
            CheckState::Lost | CheckState::Waiting if consent.ranges.is_empty() => {
                Some("no records are lost".into())
            }
            CheckState::Lost | CheckState::Waiting if ranges_cover(&self.ranges, &consent.ranges) => None,
            CheckState::Lost | CheckState::Waiting => {
                Some("the damaged offsets have changed: run the command again".into())
            }
            _ => Some(format!("the records may still be repaired: {}", self.detail)),
        }
    }
}

/// Whether each of `inner` is a non-empty part of one of `outer`.
pub fn ranges_cover(outer: &[Range<Offset>], inner: &[Range<Offset>]) -> bool {
    inner.iter().all(|part| {
        !part.is_empty() && outer.iter().any(|range| range.start <= part.start && part.end <= range.end)
    })
}

pub fn ranges_overlap(a: &Range<Offset>, b: &Range<Offset>) -> bool {
    a.start < b.end && b.start < a.end
}

#[cfg(test)]
mod tests {
    use super::CheckState::*;
    use super::*;

    #[test]
    fn only_offsets_that_no_repair_can_restore_are_given_up() {
        for (state, range, force, is_accepted) in [
            (Lost, 10..20, false, true),
            (Lost, 12..15, false, true),
            (Lost, 10..40, true, false),
            (Lost, 12..12, true, false),
            (Waiting, 10..20, false, false),
            (Waiting, 10..20, true, true),
            (Repairing, 10..20, true, false),
            (Damaged, 10..20, true, false),
        ] {
            let damage = UnrepairedDamage { ranges: vec![10..20, 30..40], state, detail: String::new() };
            let consent = LossConsent { ranges: vec![range], force };
            assert_eq!(damage.objection(&consent).is_none(), is_accepted, "{state:?}, {consent:?}");
        }
    }

    #[test]
    fn malformed_and_oversized_requests_are_refused() {
        let start = |bytes| IntegrityRequest::StartCheck { topic: Some("t".repeat(bytes)) };
        assert_eq!(IntegrityRequest::decode(br#"{"start_check":{"topic":"t","later":1}}"#), Some(start(1)));
        assert_eq!(IntegrityRequest::decode(&start(MAX_REQUEST_BYTES).encode()), None);
        assert_eq!(IntegrityRequest::decode(b""), None);
    }
}
