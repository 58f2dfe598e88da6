//! The topics of an open transaction. If one of them is deleted, the transaction has lost records and cannot commit.
//! Names do not show that: the topic may have been created again or restored.

use super::record::NamedPartition;
use crate::codec::{SchemaReader, SchemaWrite};
use bytes::{BufMut, Bytes, BytesMut};
use common::types::{LeaderEpoch, Uuid};
use metadata::MetadataImage;
use metadata::controller::RecordMissedCommit;
use std::collections::{BTreeMap, BTreeSet};

/// A topic from its creation or restore until its deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Incarnation {
    id: Uuid,
    /// The leader epoch of partition 0 after the restore, or `NONE`.
    restored_in: LeaderEpoch,
}

impl Incarnation {
    fn of(name: &str, image: &MetadataImage) -> Option<Incarnation> {
        let topic = image.topics.by_name(name)?;
        Some(Incarnation { id: topic.id, restored_in: topic.restored_in(0).unwrap_or(LeaderEpoch::NONE) })
    }
}

/// Each topic as it was when its first partition was added to the transaction. Empty in the records of Kafka, and in
/// those from below `drave.version` 6.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionTopics {
    by_name: BTreeMap<String, Incarnation>,
}

impl TransactionTopics {
    pub(super) fn add(&mut self, partitions: &BTreeSet<NamedPartition>, image: &MetadataImage) {
        for (name, _) in partitions {
            if !self.by_name.contains_key(name) {
                self.by_name.extend(Incarnation::of(name, image).map(|topic| (name.clone(), topic)));
            }
        }
    }

    /// A topic that was deleted after it had been added.
    pub(super) fn deleted(&self, image: &MetadataImage) -> Option<&str> {
        let found = self.by_name.iter().find(|(name, added)| Incarnation::of(name, image) != Some(**added));
        found.map(|(name, _)| name.as_str())
    }

    /// The reports about a committed transaction's topics that were deleted.
    pub fn missed_commits(&self, producer_id: i64, image: &MetadataImage) -> Vec<RecordMissedCommit> {
        let deleted =
            self.by_name.iter().filter(|(name, added)| Incarnation::of(name, image) != Some(**added));
        deleted
            .map(|(_, added)| RecordMissedCommit {
                topic: added.id,
                restored_in: added.restored_in,
                producer_id,
            })
            .collect()
    }

    /// The value of the tagged field, if there is one.
    pub(super) fn encode(&self) -> Option<Bytes> {
        if self.by_name.is_empty() {
            return None;
        }
        let mut out = BytesMut::new();
        out.put_i32(self.by_name.len() as i32);
        for (name, topic) in &self.by_name {
            out.string(name);
            out.put_slice(topic.id.as_bytes());
            out.put_i32(topic.restored_in.0);
        }
        Some(out.freeze())
    }

    pub(super) fn decode(field: Bytes) -> Option<TransactionTopics> {
        let mut field = SchemaReader::new(field);
        let mut by_name = BTreeMap::new();
        for _ in 0..field.array()? {
            by_name.insert(
                field.string()?,
                Incarnation { id: field.uuid()?, restored_in: LeaderEpoch(field.i32()?) },
            );
        }
        Some(TransactionTopics { by_name })
    }
}
