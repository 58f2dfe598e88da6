//! Resources of dynamic configuration.

use common::types::BrokerId;
use config::Scope;
use serde::{Deserialize, Serialize};

/// The target of a dynamic value. For brokers and groups, an empty name means the cluster-wide default.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ConfigResource {
    pub kind: ResourceKind,
    pub name: String,
}

/// Kinds of configurable resources. The previous release reads no others: a new kind needs a change of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ResourceKind {
    Topic,
    Broker,
    Group,
    ClientMetrics,
}

impl ResourceKind {
    pub fn scope(self) -> Scope {
        match self {
            ResourceKind::Topic => Scope::Topic,
            ResourceKind::Broker => Scope::Broker,
            ResourceKind::Group => Scope::Group,
            ResourceKind::ClientMetrics => Scope::ClientMetrics,
        }
    }
}

impl ConfigResource {
    pub fn topic(name: impl Into<String>) -> Self {
        ConfigResource { kind: ResourceKind::Topic, name: name.into() }
    }

    /// The values of broker `id` alone.
    pub fn broker(id: BrokerId) -> Self {
        ConfigResource { kind: ResourceKind::Broker, name: id.to_string() }
    }

    /// The default for every broker without a value of its own.
    pub fn all_brokers() -> Self {
        ConfigResource { kind: ResourceKind::Broker, name: String::new() }
    }

    pub fn group(name: impl Into<String>) -> Self {
        ConfigResource { kind: ResourceKind::Group, name: name.into() }
    }
}
