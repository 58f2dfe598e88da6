//! Mirrors and their topics. Both need `drave.version` 6.

use super::AclBinding;
use crate::principals::ConfigRequester;
use common::mirror::{MirrorOptions, MirrorSource, PartitionMirror, TopicMirror};
use common::types::{TopicPartition, Uuid};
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
    /// The ACLs that the mirror has added, and removes when the source does.
    pub copied_acls: BTreeSet<AclBinding>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MirrorSet {
    pub name: String,
    pub definition: Option<Box<MirrorDefinition>>,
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
