//! Errors of backups and restores.

use common::types::ErrorCode;
use metadata::controller::ApiError;
use peer::LeaderCallError;
use std::time::Duration;
use tiered::TierError;
use tokio::time::{Instant, sleep};

/// Covers an election, and the time in which a coordinator loads its state.
pub(super) const FAILOVER_TIME: Duration = Duration::from_secs(15);
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Clone, Debug, thiserror::Error)]
pub enum BackupError {
    #[error(transparent)]
    Store(#[from] TierError),
    #[error(transparent)]
    Call(#[from] LeaderCallError),
    #[error("{0}")]
    Cluster(ErrorCode),
    #[error("{0}")]
    Refused(String),
}

pub type BackupResult<T> = Result<T, BackupError>;

pub(super) fn refuse<T>(why: impl Into<String>) -> BackupResult<T> {
    Err(BackupError::Refused(why.into()))
}

impl From<ErrorCode> for BackupError {
    fn from(code: ErrorCode) -> BackupError {
        match code {
            ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup => {
                BackupError::Refused("it has members: stop them, and run the command again".into())
            }
            code => BackupError::Cluster(code),
        }
    }
}

impl From<ApiError> for BackupError {
    fn from(error: ApiError) -> BackupError {
        let is_too_small = error.code == ErrorCode::InvalidReplicationFactor;
        BackupError::Refused(
            error.message + if is_too_small { " Start more brokers, or use --replicas." } else { "" },
        )
    }
}

/// Retries an idempotent operation for the duration of a failover.
pub async fn patiently<T, E: Into<BackupError>, F: Future<Output = Result<T, E>>>(
    attempt: impl Fn() -> F,
) -> BackupResult<T> {
    let deadline = Instant::now() + FAILOVER_TIME;
    loop {
        match attempt().await.map_err(Into::into) {
            Err(error) if !matches!(error, BackupError::Refused(_)) && Instant::now() < deadline => {}
            outcome => return outcome,
        }
        sleep(RETRY_INTERVAL).await;
    }
}
