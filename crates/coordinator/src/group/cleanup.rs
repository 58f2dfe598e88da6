//! Background deletion of expired offsets, offsets of deleted topics, and unused groups.

use super::any::AnyGroup;
use super::command::TopicsDeleted;
use super::config::GroupConfig;
use super::machine::{GroupMachine, GroupOutput};
use super::offsets::displaced_name;
use super::records::{GroupEvent, OffsetCommit, OffsetKey};
use crate::machine::StepOutput;
use common::types::{Mono, Now, Uuid, Wall};
use config::{Layers, TopicConfig, TopicPolicy};
use metadata::MetadataImage;
use metadata::image::{ConfigResource, TopicsImage};
use std::cell::LazyCell;
use std::collections::{BTreeSet, HashSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Limit of tombstones in one append.
const TOMBSTONES_PER_APPEND: usize = 1000;

/// Pending work. A task stays at the front until it is complete, so that a refused append loses nothing.
#[derive(Debug, Default)]
pub(crate) struct Cleanup {
    queue: VecDeque<CleanupTask>,
    next_check: Option<Mono>,
    loaded_at: Option<Mono>,
    pub expiry_lag: Duration,
    /// Whether the last census of this broker has found many abandoned groups. All shards share it.
    pub is_crowded: Arc<AtomicBool>,
}

#[derive(Debug)]
enum CleanupTask {
    /// Deletes expired offsets of the group, then the group if it has none left.
    Expire { group: String },
    /// Deletes offsets of deleted topics, identified by name and by the topic id in the commit, and forgets their
    /// states in share groups.
    DeletedTopics { group: String, topics: Arc<[(String, Uuid)]> },
}

/// Time until every broker knows a new topic. An offset that was committed within this time for an unknown topic may
/// belong to a new one.
const TOPIC_PROPAGATION: Duration = Duration::from_secs(60);

impl Cleanup {
    pub fn begin(&mut self, now: Now, config: &GroupConfig) {
        self.loaded_at = Some(now.mono);
        self.schedule_check(now, config);
    }

    fn schedule_check(&mut self, now: Now, config: &GroupConfig) {
        self.next_check = Some(now.mono.plus(config.offsets.retention_check_interval));
    }

    pub fn deadline(&self) -> Option<Mono> {
        if self.queue.is_empty() { self.next_check } else { Some(Mono::MIN) }
    }
}

impl GroupMachine {
    /// Keeps offsets that were committed for a new topic with the same name.
    pub(super) fn topics_deleted(&mut self, deleted: TopicsDeleted) {
        let without_id = deleted.topics.iter().map(|(name, _)| (name.clone(), Uuid::nil()));
        let displaced = deleted.topics.iter().map(|(name, id)| (displaced_name(name, *id), *id));
        let topics: BTreeSet<_> = without_id.chain(displaced).chain(deleted.topics.iter().cloned()).collect();
        let topics: Arc<[_]> = topics.into_iter().collect();
        let names: HashSet<String> = topics.iter().map(|(name, _)| name.clone()).collect();
        let with_states = self.share_groups_with(|id| topics.iter().any(|(_, deleted)| *deleted == id));
        for group in self.offsets.groups_with(&names).into_iter().chain(with_states) {
            self.cleanup.queue.push_back(CleanupTask::DeletedTopics { group, topics: topics.clone() });
        }
    }

    /// Finds topics that were deleted while this partition had no leader. Skips recent commits, whose topic may be too
    /// new to be known. A later call checks them.
    pub(super) fn reconcile_topics(&mut self, topics: &TopicsImage, now: Now) {
        let wall = now.wall.minus(self.cleanup.expiry_lag);
        let is_old = |commit: &OffsetCommit| wall.since(commit.committed_at) > TOPIC_PROPAGATION;
        let is_kept = |name: &str| {
            topics.by_name(name).is_some() || topics.restorable().any(|deleted| deleted.topic.name == name)
        };
        let is_deleted = |name: &str, commit: &OffsetCommit| {
            if commit.topic_id.is_nil() { !is_kept(name) } else { !topics.is_kept(commit.topic_id) }
        };
        for (group, committed) in self.offsets.all() {
            let commits = committed
                .iter()
                .flat_map(|(name, partitions)| partitions.values().map(move |found| (name, &found.commit)));
            let deleted = commits.filter(|(name, commit)| is_old(commit) && is_deleted(name, commit));
            let deleted: BTreeSet<_> =
                deleted.map(|(name, commit)| (name.clone(), commit.topic_id)).collect();
            if !deleted.is_empty() {
                let topics = deleted.into_iter().collect();
                self.cleanup.queue.push_back(CleanupTask::DeletedTopics { group: group.clone(), topics });
            }
        }
        self.reconcile_share_groups(topics, now);
    }

    /// The same for share groups. Their states have no time, so that a new coordinator waits.
    fn reconcile_share_groups(&mut self, topics: &TopicsImage, now: Now) {
        if self.cleanup.loaded_at.is_none_or(|at| now.mono < at.plus(TOPIC_PROPAGATION)) {
            return;
        }
        for group in self.share_groups_with(|id| !topics.is_kept(id)) {
            let known = self.share_group_states(&group).map(|states| states.topics()).unwrap_or_default();
            let deleted = known.into_iter().filter(|id| !topics.is_kept(*id));
            let topics = deleted.map(|id| (String::new(), id)).collect();
            self.cleanup.queue.push_back(CleanupTask::DeletedTopics { group, topics });
        }
    }

    /// Works through the queue until a task produces events, or `TOMBSTONES_PER_APPEND` tasks are done.
    pub(super) fn clean_up(&mut self, now: Now) -> GroupOutput {
        if self.cleanup.next_check.is_some_and(|at| at <= now.mono) {
            self.cleanup.schedule_check(now, &self.config);
            let tasks = self.groups.keys().map(|group| CleanupTask::Expire { group: group.clone() });
            // Checks must not pile up while the log refuses appends.
            if self.cleanup.queue.is_empty() {
                self.cleanup.queue.extend(tasks);
            }
        }
        let wall = now.wall.minus(self.cleanup.expiry_lag);
        for _ in 0..TOMBSTONES_PER_APPEND {
            let Some(task) = self.cleanup.queue.front() else { break };
            let events = self.events_of(task, wall);
            if !events.is_empty() {
                return StepOutput { events, ..StepOutput::default() };
            }
            self.cleanup.queue.pop_front();
        }
        StepOutput::default()
    }

    fn events_of(&self, task: &CleanupTask, wall: Wall) -> Vec<GroupEvent> {
        match task {
            CleanupTask::DeletedTopics { group, topics } => {
                let keys = topics.iter().flat_map(|(name, id)| self.offsets.of_topic(group, name, *id));
                let tombstones = keys.map(|key| GroupEvent::Offset { key, value: None });
                let states = self.share_states_without(group, topics.iter().map(|(_, id)| *id));
                tombstones.chain(states).take(TOMBSTONES_PER_APPEND).collect()
            }
            CleanupTask::Expire { group } => {
                let image = (self.metadata)();
                let expired = self.expired(group, wall, &image);
                if expired.is_empty() { self.starts(group).missing(&image) } else { expired }
            }
        }
    }

    fn expired(&self, group: &str, wall: Wall, image: &MetadataImage) -> Vec<GroupEvent> {
        let Some(found) = self.group(group) else { return Vec::new() };
        let topics = self.offsets.of(group);
        if topics.is_none() {
            let is_unused = found.is_abandoned() && !self.offsets.in_transaction(group);
            return if is_unused { found.tombstones(group) } else { Vec::new() };
        }
        let is_brief = self.config.offsets.retention.explicit || self.is_one_of_too_many(group, found, image);
        let unsubscribed = topics.into_iter().flatten().filter(|(topic, _)| !found.is_subscribed_to(topic));
        let expired = unsubscribed.flat_map(|(topic, partitions)| {
            let extended =
                LazyCell::new(
                    move || if is_brief { Duration::ZERO } else { self.retention_of(topic, image) },
                );
            let expired = partitions
                .iter()
                .filter(move |(_, offset)| self.is_expired(found, &offset.commit, wall, || *extended));
            expired.map(move |(&partition, _)| (topic, partition))
        });
        let expired = expired.filter(|(topic, partition)| !self.offsets.is_pending(group, topic, *partition));
        let tombstone = |(topic, partition): (&String, i32)| {
            let key = OffsetKey { group: group.into(), topic: topic.as_str().into(), partition };
            GroupEvent::Offset { key, value: None }
        };
        expired.take(TOMBSTONES_PER_APPEND).map(tombstone).collect()
    }

    /// The client may have set an expiry itself. `extended` is asked only after `offsets.retention.minutes`.
    fn is_expired(
        &self,
        group: &AnyGroup,
        commit: &OffsetCommit,
        wall: Wall,
        extended: impl Fn() -> Duration,
    ) -> bool {
        match (group.retained_from(commit.committed_at), commit.expires_at) {
            (None, _) => false,
            (Some(_), Some(expires_at)) => wall >= expires_at,
            (Some(from), None) => {
                let age = wall.since(from);
                age >= self.config.offsets.retention.time && age >= extended()
            }
        }
    }

    /// Whether `drave group prune` would select the group, while such groups take much memory.
    fn is_one_of_too_many(&self, name: &str, group: &AnyGroup, image: &MetadataImage) -> bool {
        if !self.cleanup.is_crowded.load(Ordering::Relaxed) {
            return false;
        }
        let usage = self.usage(name, group, image);
        usage.is_prunable && !usage.is_long_standing()
    }

    /// The time for which a topic retains its records. Zero if it does not exist.
    fn retention_of(&self, topic: &str, image: &MetadataImage) -> Duration {
        if image.topics.by_name(topic).is_none() {
            return Duration::ZERO;
        }
        let values = |resource| image.configs.of(&resource).map(|set| (**set).clone()).unwrap_or_default();
        let broker = Layers { default: values(ConfigResource::all_brokers()), ..self.config.broker.clone() };
        let topic = TopicConfig::inherit(&broker, &values(ConfigResource::topic(topic)));
        TopicPolicy::of(&topic).retention.ms.map_or(Duration::MAX, Duration::from_millis)
    }
}
