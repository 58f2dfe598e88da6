//! A group of the consumer protocol (KIP-848): the coordinator assigns partitions, and members send only heartbeats.
//!
//! ```text
//!   members, topics ──► group epoch ──► target assignment ──► current assignment of each member
//! ```
//! A change of the members or topics starts an epoch, for which the coordinator computes the target assignment. Each
//! member then moves towards its target on its own heartbeats: it first revokes partitions, then gets those that no
//! other member holds any more. No member waits for all others, as it would in the classic protocol.
//!
//! The log contains all of this state, one record for each entry of the maps below.

pub(super) mod assignor;
mod classic_members;
mod classic_requests;
mod convert;
mod describe;
mod draft;
mod heartbeat;
mod machine;
pub(super) mod reconcile;
pub mod records;

use super::any::Group;
use super::membership::{
    ByMember, MemberChange, MemberRecord, MemberRules, Roster, member_size, put, was_just_assigned,
};
use super::records::GroupEvent;
use super::subscribed::{NameCounts, SubscribedTopics, count};
use super::subscription;
pub use assignor::Assignor;
pub(super) use classic_members::with_ids;
use common::types::{Mono, TopicPartition, Wall};
use records::*;
use rpds::RedBlackTreeMapSync;
use std::sync::Arc;
use std::time::Duration;

/// The epoch in a heartbeat that joins the group.
pub const JOIN_EPOCH: i32 = 0;
/// The epoch in the last heartbeat of a member.
pub const LEAVE_EPOCH: i32 = -1;
/// The epoch in the last heartbeat of a static member that will return. It keeps its partitions until its session ends.
pub const PAUSE_EPOCH: i32 = -2;

/// Groups with more members get a new target assignment at most once per `ASSIGNMENT_INTERVAL`: it takes as long as the
/// group is large.
const LARGE_GROUP: usize = 100;
const ASSIGNMENT_INTERVAL: Duration = Duration::from_secs(1);

/// Its clones share all entries, so that a step can work on a copy.
#[derive(Clone, Debug, Default)]
pub struct ConsumerProtocolGroup {
    pub epoch: GroupEpoch,
    /// The group epoch for which the target assignment was computed.
    pub target_epoch: i32,
    pub members: RedBlackTreeMapSync<String, Arc<ConsumerMember>>,
    roster: Roster<TopicPartition>,
    regexes: RedBlackTreeMapSync<String, Arc<ResolvedRegex>>,
    /// The number of members that may read each partition: it is assigned, or not revoked yet. Above 1 only while a
    /// compacted log is loaded, or if several members of a converted classic group have claimed the partition.
    owners: RedBlackTreeMapSync<TopicPartition, usize>,
    /// The topics that members or regular expressions name.
    subscribed: SubscribedTopics,
    /// The number of members with each regular expression.
    regex_members: NameCounts,
    /// The number of members that prefer each assignor.
    assignor_votes: NameCounts,
    /// How many members are classic consumers.
    classic_members: usize,
    /// The number of current assignments that have not reached `target_epoch`.
    unreconciled: usize,
    memory: usize,
    /// When the last target assignment was computed. Lost with the coordinator.
    assigned_at: Option<Mono>,
    /// When the regular expressions were last resolved, and for which metadata entry. Lost with the coordinator.
    refreshed: Option<(Mono, u64)>,
}

impl Group for ConsumerProtocolGroup {
    fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    fn is_subscribed_to(&self, topic: &str) -> bool {
        self.subscribed.contains(topic)
    }

    fn is_consumer(&self) -> bool {
        true
    }

    /// Includes regular expressions.
    fn memory(&self) -> usize {
        self.memory + self.subscribed.memory()
    }

    fn max_poll_interval(&self) -> std::time::Duration {
        common::types::millis(
            self.members.values().map(|member| member.rebalance_timeout_ms).max().unwrap_or(0),
        )
    }

    fn member_count(&self) -> usize {
        self.members.size()
    }

    /// Also in ConsumerGroupDescribe.
    fn state(&self) -> &'static str {
        if self.is_empty() {
            "Empty"
        } else if self.epoch.epoch > self.target_epoch {
            "Assigning"
        } else if self.has_all_reconciled() || self.have_all_reached(self.target_epoch) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    fn kind(&self) -> &'static str {
        "consumer"
    }

    fn protocol_type(&self) -> String {
        subscription::CONSUMER.to_owned()
    }

    fn retained_from(&self, committed_at: Wall) -> Option<Wall> {
        Some(committed_at).max(self.epoch.empty_since)
    }

    fn tombstones(&self, group: &str) -> Vec<GroupEvent> {
        let regexes = self.regexes.keys().map(|regex| ConsumerGroupChange::Regex(regex.clone(), None));
        let epochs = [ConsumerGroupChange::TargetEpoch(None), ConsumerGroupChange::Epoch(None)];
        let changes = self.member_tombstones().map(Into::into).chain(regexes).chain(epochs);
        changes.map(|change| GroupEvent::Consumer { group: group.to_owned(), change }).collect()
    }
}

impl MemberRecord for ConsumerMember {
    type Unit = TopicPartition;

    fn instance(&self) -> Option<&String> {
        self.instance.as_ref()
    }

    fn rebalance_timeout_ms(&self) -> i32 {
        self.rebalance_timeout_ms
    }

    fn is_classic(&self) -> bool {
        self.classic.is_some()
    }
}

impl MemberRules for ConsumerProtocolGroup {
    type Member = ConsumerMember;

    fn members(&self) -> &ByMember<ConsumerMember> {
        &self.members
    }

    fn roster(&self) -> &Roster<TopicPartition> {
        &self.roster
    }

    fn unit_of(&self, _: &str, at: TopicPartition) -> Option<TopicPartition> {
        Some(at)
    }
}

impl From<MemberChange<ConsumerMember>> for ConsumerGroupChange {
    fn from(change: MemberChange<ConsumerMember>) -> ConsumerGroupChange {
        match change {
            MemberChange::Member(id, value) => ConsumerGroupChange::Member(id, value),
            MemberChange::Target(id, value) => ConsumerGroupChange::Target(id, value),
            MemberChange::Current(id, value) => ConsumerGroupChange::Current(id, value),
        }
    }
}

impl ConsumerProtocolGroup {
    fn is_large(&self) -> bool {
        self.members.size() > LARGE_GROUP
    }

    /// The epoch of the target assignment that a member gets if it joins now.
    fn next_target_epoch(&self, now: Mono) -> i32 {
        let is_early = was_just_assigned(self.assigned_at, ASSIGNMENT_INTERVAL, now);
        if is_early && self.is_large() { self.target_epoch } else { self.epoch.epoch }
    }

    /// Adds the assignor to the 32-bit hash of the topics. So another assignor starts an epoch, whether the members or
    /// the configuration of a new coordinator have chosen it.
    fn epoch_hash(&self, topics_hash: i64, assignors: &[Assignor]) -> i64 {
        match assignor::preferred(self, assignors) {
            Assignor::Uniform => topics_hash,
            Assignor::Range => topics_hash | (1 << 32),
        }
    }

    /// Whether all members use the classic protocol, so that the group can be converted to a classic one.
    pub(crate) fn is_classic_only(&self) -> bool {
        !self.is_empty() && self.classic_members == self.members.size()
    }

    /// Whether all members have reached their target in the epoch of the group. Takes constant time.
    fn has_all_reconciled(&self) -> bool {
        self.target_epoch == self.epoch.epoch
            && self.unreconciled == 0
            && self.roster.current.size() == self.members.size()
    }

    /// The records may come in any order: compaction removes some of them.
    pub fn apply(&mut self, change: &ConsumerGroupChange) {
        match change {
            ConsumerGroupChange::Epoch(value) => self.epoch = value.unwrap_or_default(),
            ConsumerGroupChange::TargetEpoch(value) => self.set_target_epoch(value.unwrap_or_default()),
            ConsumerGroupChange::Member(id, value) => self.put_member(id, value.as_ref()),
            ConsumerGroupChange::Target(id, value) => put(&mut self.roster.target, id, value),
            ConsumerGroupChange::Current(id, value) => self.put_current(id, value),
            ConsumerGroupChange::Regex(regex, value) => self.put_regex(regex, value),
        }
    }

    fn owner_count(&self, at: &TopicPartition) -> usize {
        self.owners.get(at).copied().unwrap_or_default()
    }

    fn set_target_epoch(&mut self, epoch: i32) {
        self.target_epoch = epoch;
        self.unreconciled =
            self.roster.current.values().filter(|current| !current.has_reached(epoch)).count();
    }

    fn put_member(&mut self, id: &str, value: Option<&ConsumerMember>) {
        let previous = self.members.get(id).cloned();
        self.roster.index_instance(id, previous.as_deref(), value);
        if let Some(previous) = previous {
            self.members.remove_mut(id);
            self.memory -= heap_size(id, &previous);
            self.classic_members -= usize::from(previous.classic.is_some());
            self.subscribed.remove_member(&previous.topics);
            count(&mut self.regex_members, &previous.regex, false);
            count(&mut self.assignor_votes, previous.assignor.as_deref().unwrap_or_default(), false);
        }
        if let Some(member) = value {
            self.memory += heap_size(id, member);
            self.classic_members += usize::from(member.classic.is_some());
            let topics = self.subscribed.add_member(&member.topics);
            count(&mut self.regex_members, &member.regex, true);
            count(&mut self.assignor_votes, member.assignor.as_deref().unwrap_or_default(), true);
            self.members.insert_mut(id.to_owned(), Arc::new(ConsumerMember { topics, ..member.clone() }));
        }
    }

    fn put_current(&mut self, id: &str, value: &Option<CurrentAssignment>) {
        let previous = self.current(id);
        for at in previous.held() {
            match self.owner_count(at) {
                0 | 1 => _ = self.owners.remove_mut(at),
                owners => self.owners.insert_mut(*at, owners - 1),
            }
        }
        for at in value.iter().flat_map(CurrentAssignment::held) {
            self.owners.insert_mut(*at, self.owner_count(at) + 1);
        }
        let is_behind = |current: &CurrentAssignment| !current.has_reached(self.target_epoch);
        self.unreconciled -= usize::from(self.roster.current.contains_key(id) && is_behind(&previous));
        self.unreconciled += usize::from(value.as_ref().is_some_and(is_behind));
        put(&mut self.roster.current, id, value);
    }

    fn put_regex(&mut self, regex: &str, value: &Option<ResolvedRegex>) {
        if let Some(previous) = self.regexes.get(regex).cloned() {
            self.memory -= regex.len();
            self.subscribed.remove(&previous.topics);
        }
        if let Some(resolved) = value {
            self.memory += regex.len();
            self.subscribed.add(&resolved.topics);
        }
        put(&mut self.regexes, regex, value);
    }
}

/// Approximate memory of a member without its topics, in bytes.
fn heap_size(id: &str, member: &ConsumerMember) -> usize {
    let texts = [&member.client_id, &member.client_host, &member.regex].into_iter();
    let texts = texts.chain(&member.instance).chain(&member.rack).chain(&member.assignor);
    let protocols = member.classic.iter().flat_map(|classic| &classic.protocols);
    let protocols_size: usize = protocols.map(|(name, metadata)| name.len() + metadata.len()).sum();
    member_size(id, texts) + protocols_size
}
