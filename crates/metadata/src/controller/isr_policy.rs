//! The configuration of elections and of the minimum ISR. A topic's own value comes first, then the dynamic default for
//! all brokers, then the static configuration of the controller, which the minimum ISR ignores.

use super::{ElectionWait, Policy};
use crate::MetadataImage;
use crate::change::{BalancerState, Change, ConfigSet};
use crate::image::{Brokers, ConfigResource, PartitionImage};
use common::types::{BrokerId, TopicPartition, Uuid};
use config::{MIN_INSYNC_REPLICAS, MinInsync, Overrides, TopicConfig, TopicSetting};

const UNCLEAN_ELECTION: &str = TopicSetting::UNCLEAN_LEADER_ELECTION_ENABLE.name;

/// The keys that affect elections and the minimum ISR.
pub(super) const KEYS: &[&str] = &[MIN_INSYNC_REPLICAS, UNCLEAN_ELECTION];

/// The policy of topics without values of their own.
pub(super) struct DefaultIsrPolicy {
    unclean_election: bool,
}

/// The policy for the partitions of one topic.
#[derive(Clone, Copy)]
pub(super) struct IsrPolicy<'a> {
    pub brokers: &'a Brokers,
    /// See [`crate::change::RestoredMetadata`].
    pub with_logs_in_use: &'a [BrokerId],
    /// `min.insync.replicas`
    pub min_insync: MinInsync,
    /// Whether a replica that may lack acknowledged records can be elected if there is no other.
    pub unclean_election: bool,
    /// Whether even a replica can be elected that has not been in sync since it was placed. Only at an operator's
    /// request.
    pub blank_election: bool,
    /// The longest wait that an election need not observe.
    pub ended_wait: Option<ElectionWait>,
    /// With the id of the topic.
    pub balancer: Option<(&'a BalancerState, Uuid)>,
}

impl DefaultIsrPolicy {
    pub fn new(image: &MetadataImage, policy: &Policy) -> DefaultIsrPolicy {
        let fixed = TopicConfig::resolve(&policy.config, &Overrides::new());
        let all = ConfigResource::all_brokers();
        DefaultIsrPolicy { unclean_election: flag(image, &all).unwrap_or(fixed.unclean_leader_election) }
    }

    pub fn for_topic<'a>(&self, image: &'a MetadataImage, topic: &str) -> IsrPolicy<'a> {
        let own = ConfigResource::topic(topic);
        IsrPolicy {
            brokers: &image.brokers,
            with_logs_in_use: &image.restored.with_logs_in_use,
            min_insync: image.configs.effective_min_insync(topic),
            unclean_election: flag(image, &own).unwrap_or(self.unclean_election),
            blank_election: false,
            ended_wait: None,
            balancer: image.topics.by_name(topic).map(|topic| (&*image.balancer, topic.id)),
        }
    }
}

/// Records the controller's `min.insync.replicas` in the log, so that all nodes use one value from the cluster's first
/// entry on. If a leader acknowledged records with a smaller ISR than the controller assumes, replicas without them
/// would become eligible.
pub(super) fn default_min_insync(policy: &Policy) -> Option<Change> {
    let fixed = policy.config.configured_min_insync()?;
    let resource = ConfigResource::all_brokers();
    let key = MIN_INSYNC_REPLICAS.into();
    Some(Change::ConfigSet(ConfigSet { resource, key, value: fixed.to_string() }))
}

impl IsrPolicy<'_> {
    pub(crate) fn is_moved_by_balancer(&self, partition: i32) -> bool {
        self.balancer
            .is_some_and(|(state, topic)| state.moves.contains_key(&TopicPartition { topic, partition }))
    }

    /// The minimum ISR of a partition with this number of replicas.
    pub fn min_isr(&self, replicas: usize) -> usize {
        self.min_insync.for_replicas(replicas).min(replicas).max(1)
    }

    /// The ISR with which the leader acknowledges records.
    pub fn required_isr(&self, partition: &PartitionImage) -> usize {
        partition.required_isr(self.min_insync)
    }
}

fn flag(image: &MetadataImage, resource: &ConfigResource) -> Option<bool> {
    image.configs.get(resource, UNCLEAN_ELECTION).map(|value| value.trim().eq_ignore_ascii_case("true"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use config::BrokerConfig;

    /// The image contains the values as they were sent.
    #[test]
    fn controller_and_leaders_parse_values_alike() {
        let resource = ConfigResource::topic("t");
        let mut image = MetadataImage::default();
        image.apply_all(&[set(MIN_INSYNC_REPLICAS, " 3\t"), set(UNCLEAN_ELECTION, "TRUE ")]).unwrap();
        let policy = Policy { config: BrokerConfig::default(), max_partitions_per_request: 1 };
        let resolved = DefaultIsrPolicy::new(&image, &policy).for_topic(&image, "t");
        let overrides = Overrides::clone(image.configs.of(&resource).unwrap());
        let topic = TopicConfig::resolve(&policy.config, &overrides);
        assert_eq!((resolved.min_insync, resolved.unclean_election), (MinInsync::fixed(3), true));
        assert_eq!((topic.min_insync_replicas, topic.unclean_leader_election), (MinInsync::fixed(3), true));
    }

    fn set(key: &str, value: &str) -> Change {
        let resource = ConfigResource::topic("t");
        Change::ConfigSet(ConfigSet { resource, key: key.into(), value: value.into() })
    }
}
