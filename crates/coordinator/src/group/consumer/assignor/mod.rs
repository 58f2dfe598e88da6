//! The assignors: which member of a group gets which partition.

mod range;
#[cfg(test)]
mod tests;
pub(in crate::group) mod uniform;

use super::ConsumerProtocolGroup;
use super::records::PartitionSet;
use common::types::Uuid;
use metadata::MetadataImage;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    /// Every member has as many partitions as the others, plus or minus one, and keeps most of those that it had.
    Uniform,
    /// Every member gets a contiguous range of each topic, so that topics with the same number of partitions can be
    /// joined.
    Range,
}

impl Assignor {
    pub fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    /// The assignor with this name, or with the name of its class in Kafka.
    pub fn from_name(name: &str) -> Option<Assignor> {
        let class = name.strip_prefix("org.apache.kafka.coordinator.group.assignor.");
        match class.unwrap_or(name) {
            "uniform" | "UniformAssignor" => Some(Assignor::Uniform),
            "range" | "RangeAssignor" => Some(Assignor::Range),
            _ => None,
        }
    }
}

/// A member as the assignors see it.
pub(in crate::group) struct Subscriber<'a> {
    pub id: &'a str,
    pub instance: Option<&'a str>,
    /// The existing topics to which it subscribes. Members with the same subscription share them.
    pub topics: Arc<BTreeSet<Uuid>>,
    /// Its previous target assignment.
    pub previous: Option<&'a PartitionSet>,
}

/// Whether the members share one set of topics, as those with the same subscription do.
pub(in crate::group) fn have_equal_topics(subscribers: &[Subscriber<'_>]) -> bool {
    subscribers.windows(2).all(|pair| Arc::ptr_eq(&pair[0].topics, &pair[1].topics))
}

/// The number of partitions of each subscribed topic.
pub(super) type PartitionCounts = BTreeMap<Uuid, i32>;

/// The target assignment of each member.
pub(super) fn assign(
    group: &ConsumerProtocolGroup,
    image: &MetadataImage,
    assignors: &[Assignor],
) -> Vec<(String, PartitionSet)> {
    let mut by_subscription: HashMap<_, Arc<BTreeSet<Uuid>>> = HashMap::new();
    let mut subscribers = Vec::with_capacity(group.members.size());
    for (id, member) in group.members.iter() {
        let topics = by_subscription.entry((member.topics.identity(), &member.regex));
        let topics = topics.or_insert_with(|| Arc::new(group.topics_of(id, image))).clone();
        let previous = group.roster.target.get(id).map(|target| &**target);
        subscribers.push(Subscriber { id, instance: member.instance.as_deref(), topics, previous });
    }
    let topics = by_subscription.values().flat_map(|topics| topics.iter());
    let counts = topics.filter_map(|id| Some((*id, image.topics.by_id(*id)?.partition_count()))).collect();
    let targets = match preferred(group, assignors) {
        Assignor::Uniform => uniform::assign(&subscribers, &counts),
        Assignor::Range => range::assign(&subscribers, &counts),
    };
    subscribers.iter().map(|subscriber| subscriber.id.to_owned()).zip(targets).collect()
}

/// The assignor that most members prefer, otherwise the first one of the configuration.
pub(super) fn preferred(group: &ConsumerProtocolGroup, assignors: &[Assignor]) -> Assignor {
    let votes = |assignor: &Assignor| group.assignor_votes.get(assignor.name());
    // Of several maxima, `max_by_key` returns the last.
    assignors.iter().rev().copied().max_by_key(votes).unwrap_or(Assignor::Uniform)
}
