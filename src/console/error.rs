//! The reasons for which the console refuses a request.

use crate::http::{HttpBodyError, HttpLoginError, SignInError};
use cli::CommandError;
use client::ClientError;
use hyper::StatusCode;
use thiserror::Error;

#[derive(Debug, Error)]
pub enum ConsoleError {
    #[error("the console is disabled by drave.console.enable")]
    Disabled,
    #[error(
        "the console only accepts connections from this node's own machine: use a tunnel such as `ssh -L \
         9404:localhost:9404`, or set drave.console.enable=true"
    )]
    OtherMachine,
    #[error(
        "{0:?} is not a host name of this node: use its address, or add the name to \
         drave.console.host.names"
    )]
    UnknownHost(String),
    #[error("the request did not originate from this console")]
    ForeignPage,
    #[error("log in first")]
    LoggedOut,
    #[error(transparent)]
    Login(#[from] HttpLoginError),
    #[error(transparent)]
    SignIn(#[from] SignInError),
    #[error("the node is starting")]
    Starting,
    #[error("this is a controller-only node: open the console on a broker")]
    NoBroker,
    #[error("the request timed out: a node is not responding, or a quota is throttling your requests")]
    Slow,
    #[error("the change timed out, and may be partly applied: check the result before you retry")]
    Unfinished,
    #[error(
        "the reassignment has started, but too many are in progress for this node to follow: elect the \
         preferred leaders when it is complete"
    )]
    UnfollowedReassignment,
    #[error("the console is busy with other requests: try again")]
    Busy,
    #[error("the request exceeds {0} KiB: use the command line for larger input")]
    TooLarge(usize),
    #[error(transparent)]
    ForwardedFor(#[from] crate::http::MalformedForwardedFor),
    #[error("{0}")]
    Missing(String),
    #[error("page not found")]
    NotFound,
    #[error("this method is not supported here")]
    Method,
    #[error("malformed request")]
    Malformed,
    #[error("cannot read a record batch: {0}")]
    Unreadable(String),
    #[error(transparent)]
    Command(#[from] CommandError),
    #[error("the request failed because of a bug; see the node's log")]
    Bug,
}

impl From<ClientError> for ConsoleError {
    fn from(error: ClientError) -> ConsoleError {
        CommandError::from(error).into()
    }
}

impl From<HttpBodyError> for ConsoleError {
    fn from(error: HttpBodyError) -> ConsoleError {
        match error {
            HttpBodyError::TooLarge(limit) => ConsoleError::TooLarge(limit),
            HttpBodyError::Malformed => ConsoleError::Malformed,
        }
    }
}

impl ConsoleError {
    /// Whether a cluster without a quorum causes such errors.
    pub fn may_be_outage(&self) -> bool {
        matches!(self, ConsoleError::Slow | ConsoleError::Unfinished)
            || matches!(self, ConsoleError::Command(error) if error.may_be_outage())
    }

    pub fn status(&self) -> StatusCode {
        match self {
            ConsoleError::Disabled
            | ConsoleError::OtherMachine
            | ConsoleError::UnknownHost(_)
            | ConsoleError::ForeignPage => StatusCode::FORBIDDEN,
            ConsoleError::LoggedOut => StatusCode::UNAUTHORIZED,
            ConsoleError::Login(error) => error.status(),
            ConsoleError::SignIn(SignInError::Disabled) => StatusCode::BAD_REQUEST,
            ConsoleError::SignIn(_) => StatusCode::BAD_GATEWAY,
            ConsoleError::Starting
            | ConsoleError::NoBroker
            | ConsoleError::Slow
            | ConsoleError::Unfinished
            | ConsoleError::UnfollowedReassignment
            | ConsoleError::Busy => StatusCode::SERVICE_UNAVAILABLE,
            ConsoleError::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
            ConsoleError::NotFound | ConsoleError::Missing(_) => StatusCode::NOT_FOUND,
            ConsoleError::Method => StatusCode::METHOD_NOT_ALLOWED,
            ConsoleError::Malformed | ConsoleError::ForwardedFor(_) => StatusCode::BAD_REQUEST,
            ConsoleError::Unreadable(_) | ConsoleError::Bug => StatusCode::INTERNAL_SERVER_ERROR,
            ConsoleError::Command(error) => status_of(error),
        }
    }
}

/// By the exit codes of commands.
fn status_of(error: &CommandError) -> StatusCode {
    match error.exit_code() {
        2 => StatusCode::BAD_REQUEST,
        3 => StatusCode::NOT_FOUND,
        4 => StatusCode::SERVICE_UNAVAILABLE,
        5 => StatusCode::FORBIDDEN,
        _ => StatusCode::CONFLICT,
    }
}
