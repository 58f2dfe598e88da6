//! Errors of a client.

use common::types::ErrorCode;
use config::HostPort;
use std::time::Duration;
use storage::batch::BuildError;
use thiserror::Error;

/// A node that is starting holds a request for longer than this. A wrong security protocol fails at once.
const STARTUP_HOLD: Duration = Duration::from_secs(4);

const TRANSIENT: &[ErrorCode] = &[
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::NotCoordinator,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::OffsetNotAvailable,
    ErrorCode::UnknownLeaderEpoch,
];

/// The option with which most commands take client settings.
const CONFIG_OPTION: &str = "--command-config";

#[derive(Clone, Debug, Error)]
pub enum ClientError {
    #[error("cannot reach {address}: {why}")]
    Unreachable { address: String, why: String },
    #[error("cannot reach {address}: nothing is listening on that port")]
    NotListening { address: String },
    #[error("cannot reach {address}: {}", TlsRequired::advice(CONFIG_OPTION))]
    NeedsTls { address: String },
    #[error("{address} closed the connection; {cause}")]
    Closed { address: String, cause: CloseCause },
    /// See [`ClusterClient::lane`](crate::ClusterClient::lane).
    #[error("{address} has not responded to an earlier request")]
    Blocked { address: String },
    /// TLS or SASL failed.
    #[error("cannot authenticate to {address}: {why}")]
    Login { address: String, why: String },
    #[error("{address} does not support {api}")]
    Unsupported { address: String, api: String },
    #[error("{address} sent a malformed response to {api}: {why}")]
    Malformed { address: String, api: String, why: String },
    /// The broker responded with an error.
    #[error("{subject}: {why}")]
    Refused { subject: String, code: ErrorCode, why: String },
}

/// The likely reason why a broker closed a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("{}", self.advice(CONFIG_OPTION))]
pub enum CloseCause {
    Starting,
    NoResponse,
    LoginRequired,
    Stopped,
}

/// A listener has answered a plain request with a TLS alert.
#[derive(Debug, Error)]
#[error("{}", TlsRequired::advice(CONFIG_OPTION))]
pub(crate) struct TlsRequired;

impl TlsRequired {
    fn advice(option: &str) -> String {
        format!("it expects TLS; set security.protocol to SSL or SASL_SSL in the {option} file")
    }
}

impl CloseCause {
    fn advice(self, option: &str) -> String {
        match self {
            CloseCause::Starting => {
                "the node is starting, or is waiting for the controller quorum: start the \
                                     other nodes, and check its log"
                    .into()
            }
            CloseCause::NoResponse => format!(
                "the node may be starting or stopping: check its log. If the listener uses TLS, pass {option}"
            ),
            CloseCause::LoginRequired => {
                format!("if the listener requires SASL, pass {option}; otherwise check the node's log")
            }
            CloseCause::Stopped => "the node may have stopped or restarted: check its log, and retry".into(),
        }
    }

    /// `request` counts the requests of the connection from 1; the last one was pending for `waited`.
    pub(super) fn of(request: i32, waited: Duration) -> CloseCause {
        match request {
            ..=1 if waited >= STARTUP_HOLD => CloseCause::Starting,
            ..=1 => CloseCause::NoResponse,
            // A SASL listener answers ApiVersions before the login, and rejects the next request at once.
            2 if waited < STARTUP_HOLD => CloseCause::LoginRequired,
            _ => CloseCause::Stopped,
        }
    }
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
            (ErrorCode::KafkaStorageError, _) => {
                format!(
                    "{code} (damaged records, a full or failed disk, or the object store: see drave status)"
                )
            }
            _ => code.to_string(),
        };
        Err(ClientError::Refused { subject: subject.to_owned(), code, why })
    }

    /// The error of a batch that is too large, for example.
    pub fn unwritable(error: BuildError) -> ClientError {
        ClientError::Malformed { address: "the input".into(), api: "Produce".into(), why: error.to_string() }
    }

    /// Says where an unreachable address came from, since the user gave another one.
    pub(super) fn advertised_by(mut self, broker: i32, bootstrap: &HostPort) -> ClientError {
        if let ClientError::Unreachable { address, .. }
        | ClientError::NotListening { address }
        | ClientError::NeedsTls { address } = &mut self
        {
            *address = format!("{address} (broker {broker} advertises it to clients of {bootstrap})");
        }
        self
    }

    /// The broker cannot be reached, or closed the connection.
    pub fn is_outage(&self) -> bool {
        matches!(
            self,
            ClientError::Unreachable { .. }
                | ClientError::NotListening { .. }
                | ClientError::NeedsTls { .. }
                | ClientError::Closed { .. }
        )
    }

    /// Whether another attempt can succeed and does no harm, as while a leader or coordinator is moving.
    pub fn is_transient(&self) -> bool {
        matches!(self, ClientError::Blocked { .. })
            || self.code().is_some_and(|code| TRANSIENT.contains(&code))
    }

    /// The message for a command that takes the client settings with another `option` than `--command-config`.
    pub fn with_config_option(&self, option: &str) -> String {
        match self {
            ClientError::NeedsTls { address } => {
                format!("cannot reach {address}: {}", TlsRequired::advice(option))
            }
            ClientError::Closed { address, cause } => {
                format!("{address} closed the connection; {}", cause.advice(option))
            }
            _ => self.to_string(),
        }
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

#[cfg(test)]
mod tests {
    use super::CloseCause::{self, *};
    use std::time::Duration;

    #[test]
    fn only_a_prompt_close_of_a_new_connection_points_to_security_settings() {
        let cases = [(1, 5), (1, 0), (2, 0), (2, 5), (3, 0)];
        let causes = cases.map(|(request, seconds)| CloseCause::of(request, Duration::from_secs(seconds)));
        assert_eq!(causes, [Starting, NoResponse, LoginRequired, Stopped, Stopped]);
    }
}
