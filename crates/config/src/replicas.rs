//! The number of a partition's replicas, and of those that must be in sync.

use crate::check::InvalidSetting;
use crate::read::ConfigReader;
use crate::settings::SettingType;

/// A default replication factor. Unless set explicitly, it is limited by the number of brokers, so that a single node
/// works without configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicationFactor {
    pub wanted: i16,
    pub explicit: bool,
}

impl ReplicationFactor {
    /// The replication factor for a cluster with this number of brokers, including those that are expected to register.
    pub fn with_brokers(self, brokers: usize) -> i16 {
        if self.explicit {
            self.wanted
        } else {
            self.wanted.min(i16::try_from(brokers).unwrap_or(i16::MAX)).max(1)
        }
    }
}

impl SettingType for ReplicationFactor {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<ReplicationFactor, InvalidSetting> {
        let wanted = read.int(name).clamp(i16::MIN.into(), i16::MAX.into()) as i16;
        Ok(ReplicationFactor { wanted, explicit: read.is_set(name) })
    }
}

/// `min.insync.replicas` of a topic. Unless it is set, it depends on the replicas of each partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MinInsync {
    /// For partitions with one or two replicas.
    of_few: usize,
    of_three_or_more: usize,
}

impl MinInsync {
    /// A second copy of each acknowledged record, if one replica can still fail without stopping writes.
    pub const DEFAULT: MinInsync = MinInsync { of_few: 1, of_three_or_more: 2 };

    pub fn fixed(minimum: usize) -> MinInsync {
        MinInsync { of_few: minimum, of_three_or_more: minimum }
    }

    /// `replicas` leaves out those that a reassignment adds. A fixed minimum can exceed them.
    pub fn for_replicas(self, replicas: usize) -> usize {
        if replicas < 3 { self.of_few } else { self.of_three_or_more }
    }

    /// The higher minimum for each number of replicas.
    pub fn stricter(self, other: MinInsync) -> MinInsync {
        MinInsync {
            of_few: self.of_few.max(other.of_few),
            of_three_or_more: self.of_three_or_more.max(other.of_three_or_more),
        }
    }
}

/// A node's file does not count: leaders and the controller must use the same minimum, and files may differ.
impl SettingType for MinInsync {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<MinInsync, InvalidSetting> {
        let own = read.own.and_then(|(_, own)| own.get(name));
        let stored = own.or(read.layers.default.get(name)).and_then(|value| value.trim().parse().ok());
        Ok(stored.map_or(MinInsync::DEFAULT, MinInsync::fixed))
    }
}

#[cfg(test)]
mod tests {
    use crate::{Layers, MIN_INSYNC_REPLICAS, Overrides, TopicConfig};

    #[test]
    fn only_the_topic_and_the_cluster_can_replace_the_default_minimum() {
        let set = |value: &str| Overrides::from([(MIN_INSYNC_REPLICAS.into(), value.into())]);
        let minimums = |layers: &Layers, own: &Overrides| {
            let minimum = TopicConfig::inherit(layers, own).min_insync_replicas;
            [1, 2, 3, 5].map(|replicas| minimum.for_replicas(replicas))
        };
        let in_file = Layers { fixed: set("3"), ..Layers::default() };
        let in_cluster = Layers { default: set("1"), ..in_file.clone() };
        assert_eq!(minimums(&in_file, &Overrides::new()), [1, 1, 2, 2]);
        assert_eq!(minimums(&in_cluster, &Overrides::new()), [1; 4]);
        assert_eq!(minimums(&in_cluster, &set("2")), [2; 4]);
    }
}
