//! Decides which partitions a backup lacks, and why. No I/O or clock.

use common::problems::abridged;
use host::steps::{FAILOVER_TIME, StepError, StepResult, UploadProgress};
use std::time::Duration;

/// The default `transaction.timeout.ms`, and the time until the coordinator notices it. Untiered logs wait only for
/// replication.
const TRANSACTION_TIME: Duration = Duration::from_secs(75);
/// For one segment. Uploads that hang fail much earlier.
const UPLOAD_TIME: Duration = Duration::from_secs(600);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum GapReason {
    #[error(transparent)]
    Unavailable(StepError),
    /// The partition's leader has reported this error of the object store.
    #[error("{0}")]
    UploadFailed(String),
    #[error("a transaction is open, or too few replicas are in sync")]
    Uncommitted,
    #[error("the upload is too slow")]
    SlowUpload,
    #[error("uploads or backups of a topic were disabled during the backup")]
    UploadsDisabled,
    #[error("the object store has lost records that the leader cannot upload again")]
    LostObjects,
    #[error("the object store had lost objects; the next backup includes their replacements")]
    ReplacedObjects,
    #[error("records were deleted before the backup could include them")]
    DeletedRecords,
}

/// The names of the incomplete partitions, by reason, in the order in which they are printed.
#[derive(Debug, Default)]
pub(super) struct BackupGaps(Vec<(GapReason, Vec<String>)>);

impl BackupGaps {
    pub fn add(&mut self, partition: String, reason: GapReason) {
        match self.0.binary_search_by_key(&reason.to_string(), |(known, _)| known.to_string()) {
            Ok(at) => self.0[at].1.push(partition),
            Err(at) => self.0.insert(at, (reason, vec![partition])),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The lines that the backup stores, and that its command prints.
    pub fn describe(&self) -> Vec<String> {
        self.0.iter().map(|(reason, partitions)| format!("{}: {reason}", abridged(partitions))).collect()
    }

    /// The summary for `drave status`. It names no partition, because its readers may not describe every topic.
    pub fn problem(&self) -> Option<String> {
        self.0.first().map(|(reason, _)| format!("the last backup is incomplete: {reason}"))
    }
}

/// `waited` is the time since any partition has made progress.
pub(super) fn reason_to_give_up(outcome: &StepResult<UploadProgress>, waited: Duration) -> Option<GapReason> {
    let (limit, reason) = match outcome {
        Err(error) => (FAILOVER_TIME, GapReason::Unavailable(error.clone())),
        Ok(UploadProgress { failure: Some(why), .. }) => {
            (FAILOVER_TIME, GapReason::UploadFailed(why.clone()))
        }
        Ok(UploadProgress { awaits_commit: true, .. }) => (TRANSACTION_TIME, GapReason::Uncommitted),
        Ok(_) => (UPLOAD_TIME, GapReason::SlowUpload),
    };
    (waited >= limit).then_some(reason)
}

/// The findings about a partition whose manifest is pinned.
pub(super) struct PinnedPartition {
    /// The manifest starts above the log start offset from before the progress of groups was read.
    pub has_later_start: bool,
    pub starts_by_retention: bool,
    /// The store lacks objects of the manifest.
    pub is_lost: bool,
}

impl PinnedPartition {
    /// An unpinned backup does not promise to outlast deletions, and no backup promises to outlast retention.
    pub fn gap(&self, is_pinned_backup: bool) -> Option<GapReason> {
        let is_cut = is_pinned_backup && self.has_later_start && !self.starts_by_retention;
        if self.is_lost { Some(GapReason::LostObjects) } else { is_cut.then_some(GapReason::DeletedRecords) }
    }
}

#[cfg(test)]
mod tests {
    use super::GapReason::*;
    use super::*;
    use common::types::ErrorCode;

    #[test]
    fn a_backup_waits_as_long_as_the_cause_can_take() {
        let progress = |failure: Option<&str>, awaits_commit| {
            let failure = failure.map(String::from);
            Ok(UploadProgress { goal: 0..9, remote: 0..5, failure, awaits_commit, pinned: None })
        };
        let leaderless = StepError::Cluster(ErrorCode::LeaderNotAvailable);
        for (outcome, seconds, reason) in [
            (Err(leaderless.clone()), 15, Unavailable(leaderless)),
            (progress(Some("access denied"), true), 15, UploadFailed("access denied".into())),
            (progress(None, true), 75, Uncommitted),
            (progress(None, false), 600, SlowUpload),
        ] {
            let found = [seconds - 1, seconds].map(|it| reason_to_give_up(&outcome, Duration::from_secs(it)));
            assert_eq!(found, [None, Some(reason)]);
        }
    }

    #[test]
    fn only_a_deletion_during_a_pinned_backup_is_a_gap() {
        for (is_pinned, has_later_start, starts_by_retention, is_lost, expected) in [
            (true, false, false, false, None),
            (true, true, false, false, Some(DeletedRecords)),
            (true, true, true, false, None),
            (false, true, false, false, None),
            (false, false, true, true, Some(LostObjects)),
        ] {
            assert_eq!(
                PinnedPartition { has_later_start, starts_by_retention, is_lost }.gap(is_pinned),
                expected
            );
        }
    }

    #[test]
    fn the_problem_names_no_topic() {
        let mut gaps = BackupGaps::default();
        assert_eq!(gaps.problem(), None);
        for (partition, reason) in [("salaries-0", SlowUpload), ("t-0", UploadsDisabled), ("t-1", SlowUpload)]
        {
            gaps.add(partition.into(), reason);
        }
        assert_eq!(gaps.problem().unwrap(), "the last backup is incomplete: the upload is too slow");
        assert_eq!(gaps.describe().len(), 2);
        assert!(gaps.describe()[0].starts_with("salaries-0") && gaps.describe()[0].contains("t-1"));
    }
}
