//! Errors of tiered storage.

use common::seam::PLEASE_REPORT;
use common::seam::bucket::BucketError;
use common::types::{BrokerId, ErrorCode, LeaderEpoch, Offset};
use std::ops::Range;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::Instant;

/// Shorter failures are normal for an object store, and during a leader change.
pub(crate) const TOLERATED: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TierError {
    #[error("{0}")]
    Setting(String),
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error("the object store did not respond within {} s", .0.as_secs())]
    Timeout(Duration),
    #[error("the object {0} is corrupt, or was written by a later release")]
    Corrupt(String),
    #[error("the object store ignores conditional writes")]
    IgnoresConditions,
    #[error("a copy of this cluster, or a later state of it, has written the object {0}")]
    OtherCluster(String),
    #[error("its log directories are copied or new, and no broker with the lease is running")]
    CopiedDirectories,
    #[error("the lease of an earlier process, or of another cluster, expires in {} s", .0.as_secs() + 1)]
    AwaitsLease(Duration),
    #[error("the controller is unavailable: {0}")]
    Controller(ErrorCode),
    #[error("{0}")]
    Compaction(String),
    #[error("broker {0} does not use the same object store, or has no access to it")]
    NotShared(BrokerId),
    #[error("the broker lacks the lease on the object store, or has not checked the store yet")]
    Unchecked,
    #[error("it lacks the records that this broker has uploaded")]
    OtherStore,
    #[error("this follower needs the object store, which the leader has not reached")]
    Unclaimed,
    #[error("the object store has seen the later leader epoch {0}")]
    Fenced(LeaderEpoch),
    #[error("another restore has taken over the partial copy, or it has expired")]
    CopySuperseded,
    #[error("the replica's role has changed")]
    RoleChanged,
    #[error("offsets {} to {} are neither on disk nor in the object store", .0.start, .0.end - 1)]
    Gap(Range<Offset>),
    #[error("the object store has another record at offset {0} than this replica")]
    Diverged(Offset),
    #[error("from offset {0} on, the object store has the records of another copy of this cluster")]
    Replaced(Offset),
    #[error("the local log is unavailable: {0}")]
    Local(String),
    #[error("refused to delete the object {0}: this is a bug; {advice}", advice = PLEASE_REPORT)]
    NotDeletable(String),
}

impl TierError {
    pub fn is_lost_object(&self) -> bool {
        matches!(
            self,
            TierError::Corrupt(_) | TierError::Bucket(BucketError::NotFound(_) | BucketError::Archived(_))
        )
    }
}

/// The reason why a read of remote records has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemoteMiss {
    /// Repeat the read after [`crate::Downloads::progress`].
    Pending,
    /// The [`crate::RemoteLog`] reports the cause.
    Failed,
}

/// The latest error of an operation that is retried, and the time of the first one.
#[derive(Debug, Default)]
pub struct TierFailure(Mutex<Option<(TierError, Instant)>>);

impl TierFailure {
    pub fn record(&self, outcome: &Result<(), TierError>) {
        let mut failure = self.0.lock();
        let since = failure.as_ref().map_or_else(Instant::now, |(_, since)| *since);
        *failure = outcome.clone().err().map(|error| (error, since));
    }

    /// The error and its duration, unless it may still be transient.
    pub fn lasting(&self) -> Option<(TierError, Duration)> {
        self.0
            .lock()
            .clone()
            .map(|(error, since)| (error, since.elapsed()))
            .filter(|(_, time)| *time >= TOLERATED)
    }
}
