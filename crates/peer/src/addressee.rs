//! The node for which a connection is meant. Stale DNS records and reused IP addresses can lead to another one.

use common::types::BrokerId;
use config::HostPort;
use std::io;
use std::sync::{Arc, OnceLock};
use transport::dialer::Dialer;
use transport::wire::node_identity::NodeIdentity;
use transport::wrong_addresses::WrongAddresses;

/// The state that the connections of one client share.
#[derive(Clone, Debug, Default)]
pub(super) struct Addressees {
    cluster: Arc<OnceLock<String>>,
    pub wrong: Arc<WrongAddresses>,
}

/// The default accepts any node.
#[derive(Clone, Debug, Default)]
pub(super) struct Addressee {
    node: Option<BrokerId>,
    shared: Addressees,
}

impl Addressees {
    /// All clients of a node record wrong addresses with its dialer for brokers.
    pub fn new(to_brokers: &Dialer) -> Addressees {
        Addressees { cluster: Arc::default(), wrong: to_brokers.wrong_addresses().clone() }
    }

    pub fn set_cluster(&self, id: &str) {
        self.cluster.get_or_init(|| id.to_owned());
    }

    /// `None` until this node has joined its cluster since its start.
    pub fn cluster(&self) -> Option<&String> {
        self.cluster.get()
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
        self.shared.wrong.record(address, &expected, found);
    }
}

#[cfg(test)]
mod tests;
