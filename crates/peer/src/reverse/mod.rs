//! Reverse connections: a node that is only a broker opens them, and a controller sends its requests over them. So a
//! controller needs neither a route to the brokers nor their security settings.
//!
//! ```text
//!   broker                                         each controller, twice: see `Lane`
//!     DESCRIBE_NODE, with an offer ─────────────►
//!     ◄──────────── the description, and `true`
//!     ◄──────────── any request of the quorum
//!     REVERSE, with the response as its body ───►
//!     the offer again, as a ping ───────────────►
//!     ◄──────────── REVERSE, which the broker answers at once
//! ```
//! Every controller has these connections before it is elected. The broker authenticates as for its own requests, and
//! replaces a connection that fails. The controller closes one that is silent, as it does with those that it opens.

mod accepted;
mod offered;
#[cfg(test)]
mod tests;

pub(super) use accepted::ReverseConnections;

use super::service::PeerService;
use common::types::Uuid;
use serde::{Deserialize, Serialize};

/// Bytes of the largest message on the connection for small ones.
const MAX_SMALL_MESSAGE: usize = 512;

/// Votes and heartbeats have a connection of their own, so that they never wait behind log entries and snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lane {
    Small,
    Large,
}

impl Lane {
    pub fn of(message: &[u8]) -> Lane {
        if message.len() <= MAX_SMALL_MESSAGE { Lane::Small } else { Lane::Large }
    }
}

/// A broker offers the connection of this request to the receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReverseOffer {
    /// Tells apart processes on copies of one directory.
    pub process: Uuid,
    pub lane: Lane,
}

/// A broker keeps its reverse connections open. Until the lift, a controller also dials brokers, to find
/// those of older releases.
pub async fn keep_reverse_connections(service: PeerService) {
    if !service.me.address.is_controller {
        return offered::run(service).await;
    }
    service.metadata.lifted().await;
    service.client.reverse.require();
}
