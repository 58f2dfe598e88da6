//! Mirrors and their topics.

use super::AclBinding;
use crate::principals::ConfigRequester;
use common::mirror::{MirrorComparison, MirrorOptions, MirrorSource, PartitionMirror, TopicMirror};
use common::types::{TopicPartition, Uuid};
use config::Overrides;
use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MirrorDefinition {
    pub source: MirrorSource,
    pub source_cluster: String,
    pub options: MirrorOptions,
    /// The mirror acts with the permissions of this principal.
    pub owner: ConfigRequester,
    pub is_paused: bool,
    /// All topics were promoted, so it copies nothing any more.
    pub has_ended: bool,
    /// Never mirrored again, even if they are deleted here.
    pub promoted_topics: BTreeSet<String>,
    /// The last copy of the ACLs. The mirror removes them when the source does.
    pub copied_acls: BTreeSet<AclBinding>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MirrorSet {
    pub name: String,
    /// An empty source keeps the present one, so that its credentials are logged only once.
    pub definition: Option<Box<MirrorDefinition>>,
}

/// The state that a mirror has learnt from its source. It is removed with the mirror.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MirrorMemory {
    /// The source's brokers, as `host:port`.
    pub brokers: Vec<String>,
    pub comparison: Option<MirrorComparison>,
    /// In milliseconds since the epoch. `None` unless the ACLs fail to follow.
    pub acls_followed_at: Option<i64>,
    /// The last copy of each group's settings, unless it is empty.
    pub groups: RedBlackTreeMapSync<String, GroupCopy>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GroupCopy {
    /// With the principals.
    pub settings: Overrides,
    /// A failback took them from this cluster, so the group may have nothing to do with the mirror's topics.
    pub is_adopted: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MirrorMemorySet {
    pub name: String,
    pub fact: MirrorFact,
}

/// One part of a [`MirrorMemory`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum MirrorFact {
    Brokers(Vec<String>),
    Comparison(Option<MirrorComparison>),
    AclsFollowedAt(Option<i64>),
    Group(String, Option<GroupCopy>),
}

impl MirrorMemory {
    pub(crate) fn set(&mut self, fact: MirrorFact) {
        match fact {
            MirrorFact::Brokers(brokers) => self.brokers = brokers,
            MirrorFact::Comparison(comparison) => self.comparison = comparison,
            MirrorFact::AclsFollowedAt(time) => self.acls_followed_at = time,
            MirrorFact::Group(name, Some(copy)) => self.groups.insert_mut(name, copy),
            MirrorFact::Group(name, None) => _ = self.groups.remove_mut(&name),
        }
    }

    /// The facts from an empty memory to this one.
    pub(crate) fn facts(&self) -> impl Iterator<Item = MirrorFact> + '_ {
        let MirrorMemory { brokers, comparison, acls_followed_at, groups } = self;
        let singles = [
            MirrorFact::Brokers(brokers.clone()),
            MirrorFact::Comparison(comparison.clone()),
            MirrorFact::AclsFollowedAt(*acls_followed_at),
        ];
        let groups = groups.iter().map(|(name, copy)| MirrorFact::Group(name.clone(), Some(copy.clone())));
        singles.into_iter().chain(groups)
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TopicMirrorSet {
    pub topic: Uuid,
    pub link: Option<TopicMirror>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PartitionMirrorSet {
    pub at: TopicPartition,
    pub state: PartitionMirror,
}
