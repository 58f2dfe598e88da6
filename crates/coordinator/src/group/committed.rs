//! OffsetCommit, OffsetFetch and OffsetDelete.

use super::any::{AnyGroup, MemberEpochs};
use super::classic::ClassicGroupState;
use super::command::*;
use super::machine::{GroupMachine, GroupOutput};
use super::offsets::{CommittedTopics, displaced_name, topic_of};
use super::reading_start::ReadingStart;
use super::records::{GroupEvent, OffsetCommit, OffsetKey, STRING_MAX_BYTES};
use crate::machine::{BatchKind, StepOutput, Ticket};
use common::types::{ErrorCode, LeaderEpoch, Now, TopicPartition, Uuid};
use metadata::image::TopicsImage;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// The most producers whose connections are known. Beyond that, all are forgotten.
const MAX_CONNECTIONS: usize = 10_000;

impl GroupMachine {
    /// Refuses offsets that may have been sent for an earlier transaction.
    fn check_connection(&mut self, transaction: Option<TransactionalCommit>) -> Result<(), ErrorCode> {
        let Some(TransactionalCommit { producer, connected_at: Some(connected_at), .. }) = transaction else {
            return Ok(());
        };
        if self.connections.len() >= MAX_CONNECTIONS {
            self.connections.clear();
        }
        self.connections.entry(producer.id).or_default().admit(connected_at)
    }

    /// OffsetCommit, or with `transaction` TxnOffsetCommit: the offsets take effect if the producer's transaction
    /// commits.
    pub fn commit(
        &mut self,
        commit: CommitOffsets,
        transaction: Option<TransactionalCommit>,
        ticket: Ticket<CommitReply>,
        now: Now,
    ) -> GroupOutput {
        let checked = self.check_connection(transaction);
        if let Err(error) = checked.and_then(|()| self.check_commit(&commit, transaction.is_some())) {
            return StepOutput::reply(ticket, Err(error));
        }
        self.renew_committer(&commit, now);
        let event = |key, value| match transaction {
            None => GroupEvent::Offset { key, value: Some(value) },
            Some(TransactionalCommit { producer, .. }) => {
                GroupEvent::PendingOffset { producer_id: producer.id, key, value }
            }
        };
        let image = (self.metadata)();
        let epochs = self.epochs_for(&commit, transaction.is_some());
        let CommitOffsets { group, member, generation, retention, topics, knows_member_epoch, .. } = commit;
        let (group, starts) = (Arc::<str>::from(group.as_str()), self.starts(&group));
        let queues = BTreeSet::from_iter(image.configs.queues_listing(&group));
        let may_displace = image.topics.restorable().next().is_some();
        let mut events = Vec::with_capacity(topics.iter().map(|topic| topic.partitions.len()).sum());
        let mut outcomes = Vec::with_capacity(topics.len());
        for CommitTopic { name, id, partitions } in topics {
            let mut outcome = TopicResult { name, partitions: Vec::with_capacity(partitions.len()) };
            let name = Arc::<str>::from(outcome.name.as_str());
            let topic = image.topics.by_id(id);
            let is_mirrored = topic.is_some_and(|topic| topic.mirror.is_some());
            let start = topic.and_then(|topic| starts.for_commit(topic, now.wall));
            for offset in partitions {
                let at = TopicPartition { topic: id, partition: offset.partition };
                let stale =
                    epochs.and_then(|epochs| epochs.check_commit(&member, generation, &name, at).err());
                // TxnOffsetCommit has this error only from version 6 on (KIP-1319).
                let stale = stale.map(|error| match error {
                    ErrorCode::StaleMemberEpoch if transaction.is_some() && !knows_member_epoch => {
                        ErrorCode::IllegalGeneration
                    }
                    error => error,
                });
                let error =
                    stale.or_else(|| self.metadata_error(offset.metadata.as_deref().unwrap_or_default()));
                outcome.partitions.push((offset.partition, error));
                if error.is_none() {
                    let key =
                        OffsetKey { group: group.clone(), topic: name.clone(), partition: offset.partition };
                    let displaced = may_displace.then(|| self.displaced(&key, id, &image.topics)).flatten();
                    events.extend(displaced.map(|(key, value)| event(key, value)));
                    let needs_epoch = offset.leader_epoch.known().is_none() && queues.contains(&*name);
                    let observed_epoch =
                        needs_epoch.then(|| Some(image.topics.partition(at)?.leader_epoch)).flatten();
                    let last_copy = is_mirrored.then(|| self.last_copy(&group, at)).flatten();
                    let commit = committed(offset, id, retention, start, now);
                    events.push(event(key, OffsetCommit { observed_epoch, last_copy, ..commit }));
                }
            }
            outcomes.push(outcome);
        }
        let batch = transaction.map_or(BatchKind::Ordinary, |transaction| {
            BatchKind::Transactional(transaction.producer, transaction.guard)
        });
        StepOutput { events, batch, ..StepOutput::reply(ticket, Ok(outcomes)) }
    }

    fn renew_committer(&mut self, commit: &CommitOffsets, now: Now) {
        let renews_session =
            |state| matches!(state, ClassicGroupState::Stable | ClassicGroupState::PreparingRebalance);
        if self.classic(&commit.group).is_some_and(|classic| renews_session(classic.state)) {
            self.renew_session(&commit.group, &commit.member, now);
        }
    }

    /// The offset of a deleted topic that a commit for the topic `id` replaces, under a name of its own. It is needed
    /// if the deleted topic is restored.
    fn displaced(
        &self,
        key: &OffsetKey,
        id: Uuid,
        topics: &TopicsImage,
    ) -> Option<(OffsetKey, OffsetCommit)> {
        let old = self.offsets.get(&key.group, &key.topic, key.partition)?;
        let is_needed = old.topic_id != id && topics.restorable_by_id(old.topic_id).is_some();
        let name = is_needed.then(|| displaced_name(&key.topic, old.topic_id))?;
        Some((OffsetKey { topic: name.into(), ..key.clone() }, old.clone()))
    }

    /// A commit without a member id creates a group that has only offsets.
    fn check_commit(&self, commit: &CommitOffsets, is_transactional: bool) -> Result<(), ErrorCode> {
        if commit.group.len() > STRING_MAX_BYTES {
            return Err(ErrorCode::InvalidGroupId);
        }
        match self.group(&commit.group) {
            Some(AnyGroup::Consumer(_) | AnyGroup::Streams(_)) => {
                let epochs = self.epochs_for(commit, is_transactional);
                epochs.map_or(Ok(()), |epochs| epochs.check_committer(commit, is_transactional))
            }
            Some(AnyGroup::Classic(classic)) => classic.check_commit(commit, is_transactional),
            Some(AnyGroup::Share(_)) => Err(ErrorCode::GroupIdNotFound),
            None if commit.generation < 0 => Ok(()),
            None if commit.knows_member_epoch => Err(ErrorCode::GroupIdNotFound),
            None => Err(ErrorCode::IllegalGeneration),
        }
    }

    /// The group whose epochs decide on the commit.
    fn epochs_for(&self, commit: &CommitOffsets, is_transactional: bool) -> Option<&dyn MemberEpochs> {
        self.group(&commit.group)?.epochs().filter(|_| commit.names_member() || !is_transactional)
    }

    /// The limit counts UTF-16 units, as in Kafka.
    fn metadata_error(&self, metadata: &str) -> Option<ErrorCode> {
        let fits = metadata.len() <= STRING_MAX_BYTES
            && (metadata.len() <= self.config.offsets.metadata_max_bytes
                || metadata.encode_utf16().count() <= self.config.offsets.metadata_max_bytes);
        (!fits).then_some(ErrorCode::OffsetMetadataTooLarge)
    }

    /// Partitions without a committed offset get -1, or 0 if they were added while the group read their topic.
    pub fn fetch(&self, fetch: FetchOffsets) -> Result<Vec<FetchedTopic>, ErrorCode> {
        let FetchOffsets { group, member, topics, require_stable } = fetch;
        let epochs = self.group(&group).and_then(AnyGroup::epochs);
        if let (Some(found), Some((member, epoch))) = (epochs, &member) {
            found.check_fetch(member, *epoch)?;
        }
        let committed = self.offsets.of(&group);
        let pending = self.offsets.pending_of(&group).filter(|_| require_stable);
        let image = (self.metadata)();
        let starts = self.starts(&group);
        let added = |name: &str| image.topics.by_name(name).map_or(0..0, |it| starts.added_partitions(it));
        let topics = topics
            .unwrap_or_else(|| committed.map(|all| partitions_by_topic(all, added)).unwrap_or_default());
        let fetched = topics.into_iter().map(|(name, partitions)| {
            let committed = committed.and_then(|topics| topics.get(&name));
            let pending = pending.and_then(|topics| topics.get(&name));
            let added = LazyCell::new(|| added(&name));
            let partitions = partitions.into_iter().map(|partition| {
                if pending.is_some_and(|partitions| partitions.contains_key(&partition)) {
                    without_offset(partition, Some(ErrorCode::UnstableOffsetCommit))
                } else if let Some(found) = committed.and_then(|partitions| partitions.get(&partition)) {
                    fetched(partition, &found.commit)
                } else if added.contains(&partition) {
                    FetchedOffset { offset: 0, is_start: true, ..without_offset(partition, None) }
                } else {
                    without_offset(partition, None)
                }
            });
            FetchedTopic { partitions: partitions.collect(), name }
        });
        Ok(fetched.collect())
    }

    pub fn delete_offsets(
        &mut self,
        delete: DeleteOffsets,
        ticket: Ticket<DeleteOffsetsReply>,
    ) -> GroupOutput {
        if let Err(error) = self.check_delete_offsets(&delete.group) {
            return StepOutput::reply(ticket, Err(error));
        }
        let image = (self.metadata)();
        let mut events = Vec::new();
        let mut outcomes = Vec::with_capacity(delete.topics.len());
        for (name, partitions) in delete.topics {
            let subscribed = self.group(&delete.group).is_some_and(|found| found.is_subscribed_to(&name));
            let error = subscribed.then_some(ErrorCode::GroupSubscribedToTopic);
            if !subscribed {
                if let Some((entry, topic)) =
                    self.groups.get_mut(&delete.group).zip(image.topics.by_name(&name))
                {
                    entry.partitions_before_growth.remove(&topic.id);
                }
                let displaced = image.topics.by_name(&name).map(|topic| displaced_name(&name, topic.id));
                for name in [&name].into_iter().chain(&displaced) {
                    let tombstone = |partition: &i32| self.tombstone(&delete.group, name, *partition);
                    events.extend(partitions.iter().filter_map(tombstone));
                }
            }
            let partitions = partitions.into_iter().map(|partition| (partition, error)).collect();
            outcomes.push(TopicResult { name, partitions });
        }
        StepOutput { events, ..StepOutput::reply(ticket, Ok(outcomes)) }
    }

    /// Offsets of an active group may be deleted only if it consists of consumers, whose subscriptions are known.
    fn check_delete_offsets(&self, group: &str) -> Result<(), ErrorCode> {
        let found = self.group(group).filter(|found| !matches!(found, AnyGroup::Share(_)));
        let found = found.ok_or(ErrorCode::GroupIdNotFound)?;
        if !found.is_empty() && !found.is_consumer() {
            return Err(ErrorCode::NonEmptyGroup);
        }
        Ok(())
    }

    fn tombstone(&self, group: &str, topic: &str, partition: i32) -> Option<GroupEvent> {
        let exists = self.offsets.get(group, topic, partition).is_some()
            || self.offsets.is_pending(group, topic, partition);
        let key = OffsetKey { group: group.into(), topic: topic.into(), partition };
        exists.then_some(GroupEvent::Offset { key, value: None })
    }
}

fn fetched(partition: i32, commit: &OffsetCommit) -> FetchedOffset {
    FetchedOffset {
        partition,
        offset: commit.offset,
        leader_epoch: commit.leader_epoch,
        log_epoch: commit.leader_epoch.known().or(commit.observed_epoch),
        metadata: commit.metadata.clone(),
        topic_id: commit.topic_id,
        is_start: false,
        error: None,
    }
}

fn without_offset(partition: i32, error: Option<ErrorCode>) -> FetchedOffset {
    let leader_epoch = LeaderEpoch::NONE;
    let metadata = String::new();
    let topic_id = Uuid::nil();
    FetchedOffset {
        partition,
        offset: -1,
        leader_epoch,
        log_epoch: None,
        metadata,
        topic_id,
        is_start: false,
        error,
    }
}

fn committed(
    offset: CommitPartition,
    topic_id: Uuid,
    retention: Option<Duration>,
    start: Option<ReadingStart>,
    now: Now,
) -> OffsetCommit {
    OffsetCommit {
        offset: offset.offset,
        leader_epoch: offset.leader_epoch,
        observed_epoch: None,
        metadata: offset.metadata.unwrap_or_default(),
        committed_at: now.wall,
        expires_at: retention.map(|retention| now.wall.plus(retention)),
        topic_id,
        last_copy: None,
        start: start.filter(|_| retention.is_none()),
    }
}

/// All partitions with a committed offset, and the `added` ones of their topics, in the form of a fetch request.
fn partitions_by_topic(
    topics: &CommittedTopics,
    added: impl Fn(&str) -> Range<i32>,
) -> Vec<(String, Vec<i32>)> {
    let mut found = BTreeMap::<&str, Vec<i32>>::new();
    for (name, partitions) in topics {
        found.entry(topic_of(name)).or_default().extend(partitions.keys().copied().chain(added(name)));
    }
    for partitions in found.values_mut() {
        partitions.sort();
        partitions.dedup();
    }
    found.into_iter().map(|(name, partitions)| (name.to_owned(), partitions)).collect()
}
