//! The errors of a mirror's source, and those that interrupt all partitions of a fetcher.

use client::ClientError;
use common::types::ErrorCode;

/// An error of a [`FetchingMirror`](crate::FetchingMirror).
pub type MirrorFailure = Box<dyn std::error::Error + Send + Sync>;

pub(crate) type FetcherResult<T> = Result<T, FetcherError>;

#[derive(Debug, thiserror::Error)]
pub enum SourceError {
    #[error("the source cluster: {}", .0.with_config_option("--from-config"))]
    Request(ClientError),
    #[error("the mirror's user lacks the {0} permission at the source")]
    Denied(&'static str),
    #[error("the source responds with {0}")]
    Code(ErrorCode),
    #[error("the source no longer contains it; the copy stays until you delete it or fail over")]
    OriginalDeleted,
}

impl SourceError {
    /// Names the missing permission, if that is the cause.
    pub fn of_code(code: ErrorCode, permission: &'static str) -> SourceError {
        match code {
            ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed => SourceError::Denied(permission),
            ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => SourceError::OriginalDeleted,
            _ => SourceError::Code(code),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum FetcherError {
    #[error(transparent)]
    Source(SourceError),
    #[error(transparent)]
    Mirror(#[from] MirrorFailure),
}

impl From<ClientError> for FetcherError {
    fn from(error: ClientError) -> FetcherError {
        FetcherError::Source(SourceError::Request(error))
    }
}
