//! The node for which a connection is meant. Stale DNS records and reused IP addresses can lead to another one.

use common::config::HostPort;
use common::types::BrokerId;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::Instant;
use transport::wire::node_identity::NodeIdentity;

/// Between two warnings about the address of one node.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// The state that the connections of one client share.
#[derive(Clone, Debug, Default)]
pub(super) struct Addressees {
    cluster: Arc<OnceLock<String>>,
    warned_at: Arc<Mutex<BTreeMap<Option<BrokerId>, Instant>>>,
}

/// The default accepts any node.
#[derive(Clone, Debug, Default)]
pub(super) struct Addressee {
    node: Option<BrokerId>,
    shared: Addressees,
}

impl Addressees {
    pub fn set_cluster(&self, id: &str) {
        self.cluster.get_or_init(|| id.to_owned());
    }

    /// `node` is [`BrokerId::NONE`] for a bootstrap server.
    pub fn get(&self, node: BrokerId) -> Addressee {
        Addressee { node: (node != BrokerId::NONE).then_some(node), shared: self.clone() }
    }
}

impl Addressee {
    pub fn identity(&self) -> Option<NodeIdentity> {
        Some(NodeIdentity::new(self.node?, self.shared.cluster.get().map(String::as_str)))
    }

    /// Fails if `response`, which includes its header, is the refusal of another node.
    pub fn verify(&self, address: &HostPort, response: &[u8]) -> io::Result<()> {
        let Some(found) = NodeIdentity::in_refusal(response) else { return Ok(()) };
        self.warn(address, &found);
        Err(io::Error::other(format!("{found} answers at this address")))
    }

    pub fn warn(&self, address: &HostPort, found: &NodeIdentity) {
        let Some(expected) = self.identity() else { return };
        let mut warned_at = self.shared.warned_at.lock();
        if warned_at.get(&self.node).is_none_or(|time| time.elapsed() >= WARNING_INTERVAL) {
            warned_at.insert(self.node, Instant::now());
            tracing::warn!(
                "{found} answered at {address} instead of {expected}; reconnecting. If this persists, check \
                 DNS, advertised.listeners and controller.quorum.voters"
            );
        }
    }
}

#[cfg(test)]
mod tests;
