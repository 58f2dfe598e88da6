//! The reasons for which a connection closes.

use std::io;
use std::sync::Arc;

use thiserror::Error;

use super::login::LOGIN_TIMEOUT;
use super::reader::ReceiveError;
use transport::messages::apis::name_or_key;
use transport::tls::HandshakeError;
use transport::wire::RequestHeader;
use transport::wire::header::HeaderError;

/// The reason for which a connection closes.
#[derive(Debug, Error)]
pub(super) enum CloseReason {
    #[error(transparent)]
    Read(#[from] ReceiveError),
    #[error(
        "{}; a node must be in super.users or have the ClusterAction permission on the cluster, and must use the \
         inter-broker or controller listener. The principal is {principal:?}",
        ReceiveError::ForPeers(*.key)
    )]
    NoNode { key: i16, principal: Arc<str> },
    #[error("sending failed: {0}")]
    Send(io::Error),
    #[error(transparent)]
    Header(#[from] HeaderError),
    #[error("{api} version {version}: {reason}")]
    Service { api: String, version: i16, reason: &'static str },
    #[error("invalid request length on a replication stream")]
    StreamFrameLength,
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
    #[error("the client did not authenticate within {} s", LOGIN_TIMEOUT.as_secs())]
    NoLogin,
    #[error("the open file limit allows no more connections; `drave status` shows the busiest address")]
    NoDescriptor,
    #[error("no complete request within connections.max.idle.ms")]
    Idle,
    #[error("responses not received within connections.max.idle.ms")]
    Stalled,
    #[error("the server is shutting down")]
    Stopped,
}

impl CloseReason {
    /// Whether to log it as a warning.
    pub(crate) fn is_fault(&self) -> bool {
        match self {
            CloseReason::Read(ReceiveError::Eof | ReceiveError::Io(_))
            | CloseReason::Handshake(
                HandshakeError::Closed | HandshakeError::HealthCheck | HandshakeError::Io(_),
            )
            | CloseReason::Idle
            | CloseReason::Stopped => false,
            // The client disconnected, unless a file ended early.
            CloseReason::Send(e) => e.kind() == io::ErrorKind::UnexpectedEof,
            CloseReason::Read(_)
            | CloseReason::NoNode { .. }
            | CloseReason::Header(_)
            | CloseReason::Service { .. }
            | CloseReason::StreamFrameLength
            | CloseReason::Handshake(_)
            | CloseReason::NoLogin
            | CloseReason::NoDescriptor
            | CloseReason::Stalled => true,
        }
    }
}

/// Adds the API of a request to the reason for which its handler closes the connection.
pub(super) fn refusal_of(header: &RequestHeader) -> impl FnOnce(&'static str) -> CloseReason + use<> {
    let RequestHeader { api_key, version, .. } = *header;
    move |reason| CloseReason::Service { api: name_or_key(api_key), version, reason }
}
