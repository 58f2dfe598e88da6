//! The configuration of the group coordinator.

use super::consumer::Assignor;
use config::{
    BrokerConfig, ClassicGroupSettings, ConsumerGroupSettings, Layers, OffsetSettings, Overrides,
    ShareGroupDefaults, StreamsGroupDefaults,
};

#[derive(Clone, Debug)]
pub struct GroupConfig {
    pub classic: ClassicGroupSettings,
    pub consumer: ConsumerGroupSettings,
    /// The assignors that `consumer` names.
    pub assignors: Vec<Assignor>,
    pub share: ShareGroupDefaults,
    pub streams: StreamsGroupDefaults,
    pub offsets: OffsetSettings,
    /// The static settings of the broker, from which topics inherit their retention.
    pub broker: Layers,
    /// Limit for the memory of all members of a shard: their ids, subscriptions and classic assignments.
    pub member_memory_max_bytes: usize,
}

impl From<&BrokerConfig> for GroupConfig {
    fn from(config: &BrokerConfig) -> Self {
        // The configuration has only names of assignors that exist.
        let assignors = config.consumer_groups.assignors.iter();
        GroupConfig {
            classic: config.classic_groups.clone(),
            consumer: config.consumer_groups.clone(),
            assignors: assignors.filter_map(|name| Assignor::from_name(name)).collect(),
            share: config.share_groups.clone(),
            streams: config.streams_groups.clone(),
            offsets: config.offsets.clone(),
            broker: config.layers_with(&Overrides::new(), &Overrides::new()),
            member_memory_max_bytes: config.group_coordinator.member_memory_bytes,
        }
    }
}
