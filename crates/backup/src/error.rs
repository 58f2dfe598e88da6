//! Errors of backups and restores.

use common::types::ErrorCode;
use host::steps::{MayPass, StepError};
use metadata::controller::ApiError;
use tiered::TierError;

#[derive(Clone, Debug, thiserror::Error)]
pub enum BackupError {
    #[error(transparent)]
    Store(#[from] TierError),
    #[error(transparent)]
    Step(#[from] StepError),
    #[error("{0}")]
    Refused(String),
}

pub type BackupResult<T> = Result<T, BackupError>;

pub(super) fn refuse<T>(why: impl Into<String>) -> BackupResult<T> {
    Err(BackupError::Refused(why.into()))
}

impl From<ErrorCode> for BackupError {
    fn from(code: ErrorCode) -> BackupError {
        BackupError::Step(code.into())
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

impl MayPass for BackupError {
    fn may_pass(&self) -> bool {
        match self {
            BackupError::Store(error) => error.may_pass(),
            BackupError::Step(error) => error.may_pass(),
            BackupError::Refused(_) => false,
        }
    }
}
