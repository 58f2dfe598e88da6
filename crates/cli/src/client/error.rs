//! Errors of a client.

use common::types::ErrorCode;
use storage::batch::BuildError;
use thiserror::Error;

const TRANSIENT: &[ErrorCode] = &[
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::NotCoordinator,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::UnknownLeaderEpoch,
];

#[derive(Debug, Error)]
pub enum ClientError {
    #[error("cannot reach {address}: {why}")]
    Unreachable { address: String, why: String },
    #[error("cannot reach {address}: nothing listens there")]
    NotListening { address: String },
    #[error("{address} closed the connection; a listener with TLS or SASL needs a --command-config")]
    Closed { address: String },
    /// TLS or SASL failed.
    #[error("cannot log in at {address}: {why}")]
    Login { address: String, why: String },
    #[error("{address} does not support {api}")]
    Unsupported { address: String, api: String },
    #[error("{address} sent a malformed response to {api}: {why}")]
    Malformed { address: String, api: String, why: String },
    /// The broker responded with an error.
    #[error("{subject}: {why}")]
    Refused { subject: String, code: ErrorCode, why: String },
}

impl ClientError {
    /// An error code with the message of the broker, about a subject such as `topic orders`.
    pub fn check(subject: &str, code: i16, message: Option<&str>) -> Result<(), ClientError> {
        let Some(code) = ErrorCode::from_code(code) else { return Ok(()) };
        let why = match (code, message) {
            (
                ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId | ErrorCode::GroupIdNotFound,
                _,
            ) => "does not exist".to_owned(),
            (_, Some(message)) if !message.is_empty() => message.to_owned(),
            _ => code.to_string(),
        };
        Err(ClientError::Refused { subject: subject.to_owned(), code, why })
    }

    /// The error of a batch that is too large, for example.
    pub fn unwritable(error: BuildError) -> ClientError {
        ClientError::Malformed { address: "the input".into(), api: "Produce".into(), why: error.to_string() }
    }

    /// The broker cannot be reached, or closed the connection.
    pub fn is_outage(&self) -> bool {
        matches!(
            self,
            ClientError::Unreachable { .. } | ClientError::NotListening { .. } | ClientError::Closed { .. }
        )
    }

    /// Whether the request had no effect because a leader or coordinator is moving: another attempt can succeed.
    pub fn is_transient(&self) -> bool {
        self.code().is_some_and(|code| TRANSIENT.contains(&code))
    }

    /// The error without its subject.
    pub fn reason(&self) -> String {
        match self {
            ClientError::Refused { why, .. } => why.clone(),
            _ => self.to_string(),
        }
    }

    /// The error code of the broker, if it responded with one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ClientError::Refused { code, .. } => Some(*code),
            _ => None,
        }
    }
}
