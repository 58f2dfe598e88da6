//! The connection between the members of a quorum.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt, ready};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerMember {
    pub id: u64,
    /// As in the membership; may be empty if the transport knows the addresses.
    pub address: String,
}

/// Sends a request to another member and returns its response.
///
/// Both are opaque and have their own version. The receiving side passes the request to [`crate::Quorum::answer`].
/// Messages may be lost, delayed or handled twice. They must not be altered, and must not reach another member than
/// `to`: the implementation checks the identity of the receiver.
pub trait Transport: Send + Sync + 'static {
    /// Returns within `limit`.
    fn call<'a>(
        &'a self,
        to: &'a PeerMember,
        request: Bytes,
        limit: Duration,
    ) -> BoxFuture<'a, Result<Bytes, Unreachable>>;

    /// Whether keep-alives may replace most of the heartbeats to a member.
    fn accepts_keep_alives(&self, _member: u64) -> bool {
        false
    }
}

/// No response: refused, no route, unknown host name, cut off, or a timeout. Callers treat them alike.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("peer {id} cannot be reached: {why}")]
pub struct Unreachable {
    pub id: u64,
    pub why: String,
}

/// For a sole voter.
#[derive(Clone, Copy, Debug)]
pub struct NoPeers;

impl Transport for NoPeers {
    fn call<'a>(
        &'a self,
        to: &'a PeerMember,
        _: Bytes,
        _: Duration,
    ) -> BoxFuture<'a, Result<Bytes, Unreachable>> {
        ready(Err(Unreachable { id: to.id, why: "this quorum has no transport".into() })).boxed()
    }
}
