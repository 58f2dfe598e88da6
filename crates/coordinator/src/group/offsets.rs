//! The committed offsets of a shard's groups.
//!
//! A deleted topic that can be restored keeps its offsets. If a group commits offsets for a newer topic of the same
//! name, they take the place of the old ones, which get a name of their own:
//!
//! ```text
//!   orders: 7 ── a commit for the newer topic ──► orders: 2, orders@<id of the deleted topic>: 7
//! ```

use super::history::EarlierCommit;
use super::records::{GroupEvent, OffsetCommit, OffsetKey};
use common::types::{Uuid, Wall};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

/// Topic → partition → offset.
type TopicOffsets<T> = BTreeMap<String, BTreeMap<i32, T>>;
/// A node of the map has room for eleven values, and is usually half empty, so the values are boxed.
pub type CommittedTopics = TopicOffsets<Box<SequencedCommit>>;
/// The commits of open transactions, by producer id.
pub(crate) type PendingTopics = TopicOffsets<BTreeMap<i64, SequencedCommit>>;

/// The name of offsets that those of a newer topic have displaced. No topic can have it.
pub fn displaced_name(topic: &str, id: Uuid) -> String {
    format!("{topic}@{}", id.simple())
}

/// The topic to which committed offsets with this name belong.
pub fn topic_of(name: &str) -> &str {
    name.split('@').next().unwrap_or(name)
}

/// A commit and its position in the order of the log. The later of two commits for one key wins, regardless of which
/// transaction ends first.
#[derive(Clone, Debug)]
pub struct SequencedCommit {
    pub commit: OffsetCommit,
    sequence: u64,
    pub earlier: Option<EarlierCommit>,
}

impl SequencedCommit {
    /// The commit with which `next` is compared. `None` if the topic was created again meanwhile.
    fn before(&self, next: &OffsetCommit) -> Option<EarlierCommit> {
        let own = EarlierCommit { offset: self.commit.offset, at: self.commit.committed_at };
        let is_same_topic = self.commit.topic_id == next.topic_id;
        is_same_topic.then(|| EarlierCommit::before(next.committed_at, own, self.earlier))
    }
}

/// Facts about all commits of a group that this shard has applied, so that a census visits no offset.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CommitSpan {
    pub first: Wall,
    pub last: Wall,
    /// A client has chosen the retention of an offset.
    pub has_own_expiry: bool,
}

impl CommitSpan {
    fn of(commit: &OffsetCommit) -> CommitSpan {
        let at = commit.committed_at;
        let first = commit.start.map_or(at, |start| start.time().min(at));
        CommitSpan { first, last: at, has_own_expiry: commit.expires_at.is_some() }
    }

    fn extend(&mut self, other: CommitSpan) {
        (self.first, self.last) = (self.first.min(other.first), self.last.max(other.last));
        self.has_own_expiry |= other.has_own_expiry;
    }
}

#[derive(Debug, Default)]
pub struct GroupOffsets {
    committed: HashMap<String, (CommittedTopics, CommitSpan)>,
    /// Offsets that become committed if their producer's transaction commits.
    pending: HashMap<String, PendingTopics>,
    /// The keys of `pending`, by producer id.
    transactions: HashMap<i64, BTreeSet<OffsetKey>>,
    last_sequence: u64,
}

impl GroupOffsets {
    pub fn of(&self, group: &str) -> Option<&CommittedTopics> {
        self.committed.get(group).map(|(topics, _)| topics)
    }

    pub(crate) fn with_span(&self, group: &str) -> Option<&(CommittedTopics, CommitSpan)> {
        self.committed.get(group)
    }

    /// The offsets of `group` that an open transaction may still change.
    pub(crate) fn pending_of(&self, group: &str) -> Option<&PendingTopics> {
        self.pending.get(group)
    }

    /// The committed offsets, by group.
    pub fn all(&self) -> impl Iterator<Item = (&String, &CommittedTopics)> {
        self.committed.iter().map(|(group, (topics, _))| (group, topics))
    }

    /// Keys whose offset was committed for the topic with this name and id. Includes pending offsets without a
    /// committed one.
    pub fn of_topic(&self, group: &str, topic: &str, id: Uuid) -> impl Iterator<Item = OffsetKey> {
        let partitions = self.of(group).and_then(|topics| topics.get(topic)).into_iter().flatten();
        let committed = partitions.filter(move |(_, found)| found.commit.topic_id == id);
        let partitions = self.pending_of(group).and_then(|topics| topics.get(topic)).into_iter().flatten();
        let pending = partitions.filter(move |(at, commits)| {
            commits.values().any(|found| found.commit.topic_id == id)
                && self.get(group, topic, **at).is_none()
        });
        let key = move |partition| OffsetKey { group: group.into(), topic: topic.into(), partition };
        committed.map(|(at, _)| *at).chain(pending.map(|(at, _)| *at)).map(key)
    }

    pub fn get(&self, group: &str, topic: &str, partition: i32) -> Option<&OffsetCommit> {
        Some(&self.of(group)?.get(topic)?.get(&partition)?.commit)
    }

    /// The committed offsets of `group`, without their sequence numbers.
    #[cfg(test)]
    pub fn commits(&self, group: &str) -> Vec<(&String, i32, &OffsetCommit)> {
        let topics = self.of(group).into_iter().flatten();
        topics
            .flat_map(|(topic, all)| all.iter().map(move |(at, found)| (topic, *at, &found.commit)))
            .collect()
    }

    /// Whether an open transaction may still change this offset.
    pub fn is_pending(&self, group: &str, topic: &str, partition: i32) -> bool {
        let partitions = self.pending_of(group).and_then(|topics| topics.get(topic));
        partitions.is_some_and(|partitions| partitions.contains_key(&partition))
    }

    /// Whether an open transaction has offsets of `group`.
    pub fn in_transaction(&self, group: &str) -> bool {
        self.pending.contains_key(group)
    }

    pub fn put(&mut self, key: &OffsetKey, commit: OffsetCommit) {
        let commit = self.sequenced(commit);
        self.put_if_later(key, commit);
    }

    fn put_if_later(&mut self, key: &OffsetKey, mut commit: SequencedCommit) {
        let span = CommitSpan::of(&commit.commit);
        // Most commits replace an offset, and need no copy of the names.
        let (topics, all) = match self.committed.get_mut(&*key.group) {
            Some(known) => known,
            None => self.committed.entry(key.group.to_string()).or_insert((BTreeMap::new(), span)),
        };
        all.extend(span);
        let partitions = match topics.get_mut(&*key.topic) {
            Some(known) => known,
            None => topics.entry(key.topic.to_string()).or_default(),
        };
        match partitions.get_mut(&key.partition) {
            Some(previous) if previous.sequence >= commit.sequence => {}
            Some(previous) => {
                commit.earlier = previous.before(&commit.commit);
                **previous = commit;
            }
            None => _ = partitions.insert(key.partition, Box::new(commit)),
        }
    }

    fn sequenced(&mut self, commit: OffsetCommit) -> SequencedCommit {
        self.last_sequence += 1;
        SequencedCommit { commit, sequence: self.last_sequence, earlier: None }
    }

    /// Removes the committed and the pending offset.
    pub fn remove(&mut self, key: &OffsetKey) {
        for producer_id in self.take_pending(key).keys() {
            if let Some(keys) = self.transactions.get_mut(producer_id) {
                keys.remove(key);
            }
        }
        if let Some((topics, _)) = self.committed.get_mut(&*key.group) {
            take(topics, key);
            if topics.is_empty() {
                self.committed.remove(&*key.group);
            }
        }
    }

    fn take_pending(&mut self, key: &OffsetKey) -> BTreeMap<i64, SequencedCommit> {
        let Some(topics) = self.pending.get_mut(&*key.group) else { return BTreeMap::new() };
        let taken = take(topics, key);
        if topics.is_empty() {
            self.pending.remove(&*key.group);
        }
        taken.unwrap_or_default()
    }

    pub(crate) fn put_pending(&mut self, producer_id: i64, key: &OffsetKey, commit: OffsetCommit) {
        let commit = self.sequenced(commit);
        self.pending_at(key).insert(producer_id, commit);
        self.transactions.entry(producer_id).or_default().insert(key.clone());
    }

    fn pending_at(&mut self, key: &OffsetKey) -> &mut BTreeMap<i64, SequencedCommit> {
        let topics = self.pending.entry(key.group.to_string()).or_default();
        topics.entry(key.topic.to_string()).or_default().entry(key.partition).or_default()
    }

    pub fn end_transaction(&mut self, producer_id: i64, committed: bool) {
        for key in self.transactions.remove(&producer_id).unwrap_or_default() {
            let mut commits = self.take_pending(&key);
            if let Some(commit) = commits.remove(&producer_id).filter(|_| committed) {
                self.put_if_later(&key, commit);
            }
            if !commits.is_empty() {
                *self.pending_at(&key) = commits;
            }
        }
    }

    /// Tombstones for all offsets of `group`, pending ones included.
    pub fn tombstones(&self, group: &str) -> Vec<GroupEvent> {
        let committed = self.of(group).into_iter().flat_map(|topics| keys(group, topics));
        let pending = self.pending_of(group).into_iter().flat_map(|topics| keys(group, topics));
        let pending = pending.filter(|key| self.get(group, &key.topic, key.partition).is_none());
        committed.chain(pending).map(|key| GroupEvent::Offset { key, value: None }).collect()
    }

    /// Groups with a committed or pending offset for one of `topics`.
    pub(crate) fn groups_with(&self, topics: &HashSet<String>) -> Vec<String> {
        let committed = self.all().filter(|(_, committed)| has_any(committed, topics));
        let pending = self.pending.iter().filter(|(_, pending)| has_any(pending, topics));
        let committed = committed.map(|(group, _)| group.clone());
        let mut groups: Vec<String> = committed.chain(pending.map(|(group, _)| group.clone())).collect();
        groups.sort();
        groups.dedup();
        groups
    }
}

/// Removes an offset, and its topic if that has no other.
fn take<T>(topics: &mut TopicOffsets<T>, key: &OffsetKey) -> Option<T> {
    let partitions = topics.get_mut(&*key.topic)?;
    let taken = partitions.remove(&key.partition);
    if partitions.is_empty() {
        topics.remove(&*key.topic);
    }
    taken
}

fn has_any<T>(offsets: &TopicOffsets<T>, topics: &HashSet<String>) -> bool {
    if offsets.len() < topics.len() {
        offsets.keys().any(|topic| topics.contains(topic))
    } else {
        topics.iter().any(|topic| offsets.contains_key(topic))
    }
}

fn keys<'a, T>(group: &'a str, topics: &'a TopicOffsets<T>) -> impl Iterator<Item = OffsetKey> + 'a {
    topics.iter().flat_map(move |(topic, partitions)| {
        partitions.keys().map(move |&partition| OffsetKey {
            group: group.into(),
            topic: topic.as_str().into(),
            partition,
        })
    })
}
