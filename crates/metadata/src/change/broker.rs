//! A broker's registration, as the metadata log stores it.

use common::types::{BrokerEpoch, BrokerId, Uuid};
use serde::{Deserialize, Serialize};

/// One broker's registration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerRegistration {
    pub id: BrokerId,
    /// Chosen at each start of the process.
    pub incarnation: Uuid,
    /// Grows with each registration in the cluster.
    pub epoch: BrokerEpoch,
    pub listeners: Vec<BrokerEndpoint>,
    pub rack: Option<String>,
    /// Ids of its usable log directories (KIP-858).
    pub directories: Vec<Uuid>,
    pub features: Vec<SupportedFeature>,
    /// A fenced broker leads no partition. It stays in an ISR only as the last member.
    pub fenced: bool,
    /// In controlled shutdown: it takes no new leadership.
    pub shutting_down: bool,
    /// The kernel's boot id, for diagnosis only. `RegisterBroker::start` reports directories that a crash left
    /// incomplete.
    pub boot_id: String,
    /// Ids of log directories that failed since the registration. They stay unusable until the next one.
    pub failed: Vec<Uuid>,
}

/// An advertised address, for clients or brokers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerEndpoint {
    pub name: String,
    pub host: String,
    pub port: u16,
    /// Kafka's number of the security protocol: 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
    pub protocol: i16,
}

/// The range of levels of one feature that a broker supports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SupportedFeature {
    pub name: String,
    pub min: i16,
    pub max: i16,
}

impl BrokerRegistration {
    /// An active broker without listeners or log directories.
    #[cfg(any(test, feature = "testing"))]
    pub fn example(id: i32) -> BrokerRegistration {
        BrokerRegistration {
            id: BrokerId(id),
            incarnation: Uuid::nil(),
            epoch: BrokerEpoch(1),
            listeners: vec![],
            rack: None,
            directories: vec![],
            features: vec![],
            fenced: false,
            shutting_down: false,
            boot_id: String::new(),
            failed: vec![],
        }
    }

    /// Whether it may lead partitions and get new replicas.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.shutting_down
    }

    /// Whether the broker has yet to register since the quorum resumed from outdated metadata.
    pub fn is_revoked(&self) -> bool {
        self.incarnation == Uuid::max()
    }

    /// No process has this incarnation.
    pub(crate) fn revoked(&self) -> BrokerRegistration {
        BrokerRegistration { incarnation: Uuid::max(), fenced: true, shutting_down: false, ..self.clone() }
    }

    /// Whether replicas in this directory are usable. The nil directory belongs to a replica that is not placed yet.
    pub fn can_use(&self, directory: Uuid) -> bool {
        directory.is_nil() || self.directories.contains(&directory)
    }

    /// Whether the broker started without this directory. It then opened no replica there, so no fetch can be in flight
    /// that reports an offset from there. After a failure at runtime, such a fetch may still arrive, and a leader would
    /// take it for one from the replica's new directory.
    pub fn has_lost(&self, directory: Uuid) -> bool {
        let is_known = self.directories.contains(&directory) || self.failed.contains(&directory);
        !self.directories.is_empty() && !is_known
    }

    /// The endpoint of the listener `name`.
    pub fn listener(&self, name: &str) -> Option<&BrokerEndpoint> {
        self.listeners.iter().find(|listener| listener.name == name)
    }
}
