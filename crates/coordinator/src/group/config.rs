//! The configuration of the group coordinator.

use super::consumer::Assignor;
use common::config::{
    BrokerConfig, ClassicGroupSettings, ConsumerGroupSettings, OffsetSettings, ShareGroupDefaults,
    StreamsGroupDefaults,
};

/// Limit for the memory that the members of one shard use: their protocols, assignments and ids. A broker has one shard
/// for each partition of `__consumer_offsets` that it leads. A generation must fit into one record anyway, so this
/// suffices for dozens of groups of the largest possible size.
const MEMBER_MEMORY_MAX_BYTES: usize = 64 << 20;

#[derive(Clone, Debug)]
pub struct GroupConfig {
    pub classic: ClassicGroupSettings,
    pub consumer: ConsumerGroupSettings,
    /// The assignors that `consumer` names.
    pub assignors: Vec<Assignor>,
    pub share: ShareGroupDefaults,
    pub streams: StreamsGroupDefaults,
    pub offsets: OffsetSettings,
    /// Limit for the memory of all members of a shard. Not configurable.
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
            member_memory_max_bytes: MEMBER_MEMORY_MAX_BYTES,
        }
    }
}
