//! Committed offsets that follow a mirror's source, each with its last copy.

use super::backup::{SavedOffset, saved_in};
use super::command::CommitReply;
use super::machine::{GroupMachine, GroupOutput};
use super::offsets::topic_of;
use super::records::{GroupEvent, OffsetCommit, OffsetKey};
use crate::machine::{StepOutput, Ticket};
use crate::mirrored::{LastCopy, StoredPosition};
use common::types::{ErrorCode, Now, TopicPartition, Uuid};

impl GroupMachine {
    /// The positions in the topics whose id is wanted.
    pub(crate) fn stored_positions_where(&self, is_wanted: impl Fn(Uuid) -> bool) -> Vec<StoredPosition> {
        let (image, mut found) = ((self.metadata)(), vec![]);
        for (group, topics) in self.offsets.all() {
            for (at, commit) in saved_in(topics, &image).filter(|(at, _)| is_wanted(at.topic)) {
                // An offset of a deleted topic has neither a last copy nor a time.
                let current = self.commit_at(group, at).map(|(_, current)| current);
                found.push(StoredPosition {
                    group: group.clone(),
                    at,
                    offset: commit.offset,
                    metadata: commit.metadata.clone(),
                    last_copy: current.and_then(|current| current.last_copy),
                    changed_at: current.map_or(0, |current| current.committed_at.unix_ms()),
                });
            }
        }
        found
    }

    /// Commits the offsets as their own last copies. Fails if the group has members.
    pub fn copy_offsets(
        &mut self,
        group: &str,
        offsets: Vec<SavedOffset>,
        ticket: Ticket<CommitReply>,
        now: Now,
    ) -> GroupOutput {
        let mut output = self.commit_saved(group, offsets, ticket, now);
        for event in &mut output.events {
            // The displaced offset of a deleted topic is no copy.
            if let GroupEvent::Offset { key, value: Some(commit) } = event
                && *key.topic == *topic_of(&key.topic)
            {
                commit.last_copy = Some(LastCopy::Copied(commit.offset));
            }
        }
        output
    }

    /// Changes only the last copies, also while the group has members.
    ///
    /// The new record would override the offset of an open transaction. Such a partition is skipped, unless its
    /// progress is superseded: the transaction's offset is then dropped.
    pub fn remember_copies(
        &self,
        group: &str,
        copies: Vec<(TopicPartition, Option<LastCopy>)>,
        ticket: Ticket<()>,
    ) -> GroupOutput {
        let mut events = vec![];
        for (at, last_copy) in copies {
            let Some((key, commit)) = self.commit_at(group, at) else { continue };
            if self.offsets.is_pending(group, &key.topic, key.partition) {
                let Some(LastCopy::Superseded(_)) = last_copy else { continue };
                events.push(GroupEvent::Offset { key: key.clone(), value: None });
            }
            events
                .push(GroupEvent::Offset { key, value: Some(OffsetCommit { last_copy, ..commit.clone() }) });
        }
        StepOutput { events, ..StepOutput::reply(ticket, ()) }
    }

    /// Deletes the offsets that no client has moved since their last copy. Fails if the group has members.
    pub fn remove_copies(
        &self,
        group: &str,
        partitions: Vec<TopicPartition>,
        ticket: Ticket<Result<(), ErrorCode>>,
    ) -> GroupOutput {
        if self.has_members(group) {
            return StepOutput::reply(ticket, Err(ErrorCode::NonEmptyGroup));
        }
        let is_unused = |(key, commit): &(OffsetKey, &OffsetCommit)| match commit.last_copy {
            Some(LastCopy::Copied(offset)) => {
                offset == commit.offset && !self.offsets.is_pending(group, &key.topic, key.partition)
            }
            Some(LastCopy::Superseded(_)) => true,
            None => false,
        };
        let unused = partitions.into_iter().filter_map(|at| self.commit_at(group, at)).filter(is_unused);
        let events = unused.map(|(key, _)| GroupEvent::Offset { key, value: None }).collect();
        StepOutput { events, ..StepOutput::reply(ticket, Ok(())) }
    }

    pub(super) fn last_copy(&self, group: &str, at: TopicPartition) -> Option<LastCopy> {
        self.commit_at(group, at)?.1.last_copy
    }

    fn commit_at(&self, group: &str, at: TopicPartition) -> Option<(OffsetKey, &OffsetCommit)> {
        let topic = (self.metadata)().topics.by_id(at.topic)?.name.clone();
        let commit = self.offsets.get(group, &topic, at.partition)?;
        // The first release stored no topic id, and neither does a commit with its own expiry.
        (commit.topic_id == at.topic || commit.topic_id.is_nil()).then(|| {
            (OffsetKey { group: group.into(), topic: topic.into(), partition: at.partition }, commit)
        })
    }
}
