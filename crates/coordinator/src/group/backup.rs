//! Committed offsets in backups and mirrors.

use super::command::{CommitOffsets, CommitPartition, CommitReply, CommitTopic};
use super::machine::{GroupMachine, GroupOutput};
use super::offsets::CommittedTopics;
use super::records::OffsetCommit;
use crate::machine::{StepOutput, Ticket};
use common::types::{ErrorCode, LeaderEpoch, Now, Offset, TopicPartition};
use metadata::MetadataImage;
use serde::{Deserialize, Serialize};

/// Backups store this type, so its fields are final.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedOffset {
    pub at: TopicPartition,
    pub offset: Offset,
    pub metadata: String,
}

/// The commits of a group that have an offset.
pub(super) fn saved_in<'a>(
    topics: &'a CommittedTopics,
    image: &'a MetadataImage,
) -> impl Iterator<Item = (TopicPartition, &'a OffsetCommit)> {
    topics.iter().flat_map(move |(name, partitions)| {
        partitions.iter().filter_map(move |(&partition, found)| {
            let commit = &found.commit;
            // The first release stored no topic id.
            let topic =
                if commit.topic_id.is_nil() { image.topics.by_name(name)?.id } else { commit.topic_id };
            (commit.offset >= 0).then_some((TopicPartition { topic, partition }, commit))
        })
    })
}

impl GroupMachine {
    /// The committed offsets, and the starts of added partitions, by group.
    pub fn saved_offsets(&self) -> Vec<(String, Vec<SavedOffset>)> {
        let image = (self.metadata)();
        let of_group = |(group, topics): (&String, &CommittedTopics)| {
            let mut saved = Vec::from_iter(saved_in(topics, &image).map(|(at, commit)| SavedOffset {
                at,
                offset: commit.offset,
                metadata: commit.metadata.clone(),
            }));
            for topic in topics.keys().filter_map(|name| image.topics.by_name(name)) {
                let is_unread = |partition: &i32| self.offsets.get(group, &topic.name, *partition).is_none();
                for partition in self.starts(group).added_partitions(topic).filter(is_unread) {
                    let at = TopicPartition { topic: topic.id, partition };
                    saved.push(SavedOffset { at, offset: 0, metadata: String::new() });
                }
            }
            saved.shrink_to_fit();
            (group.clone(), saved)
        };
        let mut all = Vec::from_iter(self.offsets.all().map(of_group));
        all.sort_by(|a, b| a.0.cmp(&b.0));
        all
    }

    pub fn has_members(&self, group: &str) -> bool {
        self.group(group).is_some_and(|found| !found.is_empty())
    }

    pub fn committed_in(&self, group: &str, at: TopicPartition) -> Option<Offset> {
        let commit =
            self.offsets.get(group, &(self.metadata)().topics.by_id(at.topic)?.name, at.partition)?;
        (commit.topic_id == at.topic).then_some(commit.offset)
    }

    /// Commits the offsets of partitions in which the group has none, so that a repeated restore undoes no progress.
    pub fn restore_offsets(
        &mut self,
        group: &str,
        mut offsets: Vec<SavedOffset>,
        ticket: Ticket<CommitReply>,
        now: Now,
    ) -> GroupOutput {
        offsets.retain(|saved| self.committed_in(group, saved.at).is_none());
        self.commit_saved(group, offsets, ticket, now)
    }

    /// Fails if the group has members. The offsets come from another cluster, so they carry no leader epochs.
    pub fn commit_saved(
        &mut self,
        group: &str,
        offsets: Vec<SavedOffset>,
        ticket: Ticket<CommitReply>,
        now: Now,
    ) -> GroupOutput {
        let (image, mut topics) = ((self.metadata)(), vec![]);
        for SavedOffset { at: TopicPartition { topic: id, partition }, offset, metadata } in offsets {
            let Some(name) = image.topics.by_id(id).map(|topic| topic.name.clone()) else {
                return StepOutput::reply(ticket, Err(ErrorCode::UnknownTopicId));
            };
            let (leader_epoch, metadata) = (LeaderEpoch::NONE, Some(metadata));
            topics.push(CommitTopic {
                name,
                id,
                partitions: vec![CommitPartition { partition, offset, leader_epoch, metadata }],
            });
        }
        if topics.is_empty() {
            return StepOutput::reply(ticket, Ok(vec![]));
        }
        let commit = CommitOffsets {
            group: group.to_owned(),
            member: String::new(),
            instance: None,
            generation: -1,
            knows_member_epoch: false,
            retention: None,
            topics,
        };
        self.commit(commit, None, ticket, now)
    }
}
