//! The moment at which a group began to read a topic. A partition that is added later has no committed offset, and
//! `auto.offset.reset` would by default skip its first records. So the group receives its start.
//!
//! Each commit passes the fact on to the next. A group that has members but no commits has it only in memory: it may
//! never commit, and must not replay the partition at each restart for ever. A new coordinator finds the partitions
//! that such a group has not been assigned yet.

use super::offsets::GroupOffsets;
use super::records::{GroupEvent, OffsetCommit, OffsetKey};
use crate::codec::SchemaReader;
use bytes::Bytes;
use common::types::{Uuid, Wall};
use metadata::MetadataImage;
use metadata::image::TopicImage;
use std::collections::BTreeMap;
use std::num::NonZeroI32;
use std::ops::Range;

/// Every committed offset has one, so it is small.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadingStart {
    /// The partition count of the topic at that moment.
    partitions: NonZeroI32,
    /// The group's first commit for the topic, in seconds since the epoch.
    second: u32,
}

/// The reading starts of one group.
pub(super) struct GroupStarts<'a> {
    pub group: &'a str,
    pub offsets: &'a GroupOffsets,
    /// See [`GroupEntry`](super::machine::GroupEntry). `None` for an unknown group.
    pub partitions_before_growth: Option<&'a BTreeMap<Uuid, i32>>,
}

impl ReadingStart {
    /// The tag in the record of a commit. Kafka ignores it.
    pub(super) const TAG: u32 = 10_002;

    /// The value is the partition count (i32) and the second (u32).
    pub(super) fn encode(self) -> (u32, Bytes) {
        (ReadingStart::TAG, [self.partitions.get().to_be_bytes(), self.second.to_be_bytes()].concat().into())
    }

    pub(super) fn decode(value: &Bytes) -> Option<ReadingStart> {
        let mut value = SchemaReader::new(value.clone());
        Some(ReadingStart { partitions: NonZeroI32::new(value.i32()?)?, second: value.i32()? as u32 })
    }

    /// The first commit, rounded up to a second.
    pub(super) fn time(self) -> Wall {
        Wall::from_unix_ms(i64::from(self.second) * 1_000)
    }
}

impl GroupStarts<'_> {
    /// The start that a commit at the time `at` passes on.
    pub fn for_commit(&self, topic: &TopicImage, at: Wall) -> Option<ReadingStart> {
        self.stored(topic).or_else(|| {
            let partitions = NonZeroI32::new(self.before_growth(topic).unwrap_or(topic.partition_count()))?;
            let second = u32::try_from(at.unix_ms().unsigned_abs().div_ceil(1_000)).unwrap_or(u32::MAX);
            Some(ReadingStart { partitions, second })
        })
    }

    /// The partitions that were added while the group read the topic.
    pub fn added_partitions(&self, topic: &TopicImage) -> Range<i32> {
        let stored = self.stored(topic).map(|start| start.partitions.get());
        let count = topic.partition_count();
        stored.or_else(|| self.before_growth(topic)).unwrap_or(count)..count
    }

    /// Adds the start to one commit of each topic that has none, as after an upgrade. The group may be stopped.
    pub fn missing(&self, image: &MetadataImage) -> Vec<GroupEvent> {
        let topics = self.offsets.of(self.group).into_iter().flatten();
        let rewritten = topics.filter_map(|(name, partitions)| {
            let topic = image.topics.by_name(name).filter(|topic| self.stored(topic).is_none())?;
            // The record with an expiry has no tags, and a later record would replace the offset of a transaction.
            let (&partition, found) = partitions.iter().find(|(partition, found)| {
                is_for(&found.commit, topic)
                    && found.commit.expires_at.is_none()
                    && !self.offsets.is_pending(self.group, name, **partition)
            })?;
            let start = self.for_commit(topic, found.commit.committed_at)?;
            let key = OffsetKey { group: self.group.into(), topic: name.as_str().into(), partition };
            let value = OffsetCommit { start: Some(start), ..found.commit.clone() };
            Some(GroupEvent::Offset { key, value: Some(value) })
        });
        rewritten.collect()
    }

    fn stored(&self, topic: &TopicImage) -> Option<ReadingStart> {
        let commits = self.offsets.of(self.group)?.get(&topic.name)?.values().map(|found| &found.commit);
        commits.filter(|commit| is_for(commit, topic)).find_map(|commit| commit.start)
    }

    fn before_growth(&self, topic: &TopicImage) -> Option<i32> {
        self.partitions_before_growth?.get(&topic.id).copied()
    }
}

/// The first release stored no topic id.
fn is_for(commit: &OffsetCommit, topic: &TopicImage) -> bool {
    commit.topic_id == topic.id || commit.topic_id.is_nil()
}
