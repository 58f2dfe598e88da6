//! A share group (KIP-932): its members share partitions, and receive single records of them.
//!
//! ```text
//!   members, topics ──► group epoch ──► target assignment ──► each member, on its next heartbeat
//!          │                ▲
//!          └──► states at the share coordinators
//! ```
//! As several members may read a partition, none waits until another one has revoked it. But a partition is assigned
//! only once the share coordinator has a state for it.
//!
//! The log contains all of this, one record for each entry of the maps below.

mod admin;
mod assignor;
pub mod command;
mod draft;
mod machine;
pub mod records;
pub mod states;
mod work;

use super::any::Group;
use super::consumer::records::GroupEpoch;
use super::fields::PartitionSet;
use super::membership::{member_size, put};
use super::records::GroupEvent;
use super::subscribed::SubscribedTopics;
pub use assignor::SIMPLE;
use command::{ShareGroupDescription, ShareMemberDescription};
use common::types::{Mono, Wall};
use records::*;
use rpds::RedBlackTreeMapSync;
use states::ShareGroupStates;
use std::sync::Arc;
pub use work::ShareWorkQueue;

/// The protocol type and the group type.
pub const SHARE: &str = "share";

/// Its clones share all entries, so that a step can work on a copy.
#[derive(Clone, Debug, Default)]
pub(crate) struct ShareProtocolGroup {
    epoch: GroupEpoch,
    /// The group epoch for which the target assignment was computed.
    target_epoch: i32,
    pub(super) members: RedBlackTreeMapSync<String, Arc<ShareGroupMember>>,
    target: RedBlackTreeMapSync<String, Arc<PartitionSet>>,
    current: RedBlackTreeMapSync<String, Arc<ShareMemberAssignment>>,
    states: Arc<ShareGroupStates>,
    subscribed: SubscribedTopics,
    memory: usize,
    /// When the last target assignment was computed. Lost with the coordinator.
    assigned_at: Option<Mono>,
}

impl Group for ShareProtocolGroup {
    fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// A share group stays until it is deleted: it may have offsets at the share coordinators.
    fn is_abandoned(&self) -> bool {
        false
    }

    fn is_subscribed_to(&self, topic: &str) -> bool {
        self.subscribed.contains(topic)
    }

    fn is_consumer(&self) -> bool {
        false
    }

    fn memory(&self) -> usize {
        self.memory + self.subscribed.memory()
    }

    fn member_count(&self) -> usize {
        self.members.size()
    }

    /// Also in ShareGroupDescribe.
    fn state(&self) -> &'static str {
        if self.is_empty() { "Empty" } else { "Stable" }
    }

    fn kind(&self) -> &'static str {
        SHARE
    }

    fn protocol_type(&self) -> String {
        SHARE.to_owned()
    }

    /// Offsets of an earlier group with the same id expire.
    fn retained_from(&self, committed_at: Wall) -> Option<Wall> {
        Some(committed_at)
    }

    fn tombstones(&self, group: &str) -> Vec<GroupEvent> {
        let current = self.current.keys().map(|id| ShareGroupChange::Current(id.clone(), None));
        let target = self.target.keys().map(|id| ShareGroupChange::Target(id.clone(), None));
        let members = self.members.keys().map(|id| ShareGroupChange::Member(id.clone(), None));
        let of_group = [
            ShareGroupChange::TargetEpoch(None),
            ShareGroupChange::States(None),
            ShareGroupChange::Epoch(None),
        ];
        let changes = current.chain(target).chain(members).chain(of_group);
        changes.map(|change| GroupEvent::Share { group: group.to_owned(), change }).collect()
    }
}

impl ShareProtocolGroup {
    /// The records may come in any order: compaction removes some of them.
    pub(super) fn apply(&mut self, change: &ShareGroupChange) {
        match change {
            ShareGroupChange::Epoch(value) => self.epoch = value.unwrap_or_default(),
            ShareGroupChange::TargetEpoch(value) => self.target_epoch = value.unwrap_or_default(),
            ShareGroupChange::Member(id, value) => self.put_member(id, value),
            ShareGroupChange::Target(id, value) => put(&mut self.target, id, value),
            ShareGroupChange::Current(id, value) => put(&mut self.current, id, value),
            ShareGroupChange::States(value) => self.states = Arc::new(value.clone().unwrap_or_default()),
        }
    }

    fn put_member(&mut self, id: &str, value: &Option<ShareGroupMember>) {
        if let Some(previous) = self.members.get(id) {
            self.memory -= heap_size(id, previous);
            self.subscribed.remove_member(&previous.topics);
        }
        let mut value = value.clone();
        if let Some(member) = &mut value {
            self.memory += heap_size(id, member);
            member.topics = self.subscribed.add_member(&member.topics);
        }
        put(&mut self.members, id, &value);
    }

    fn current(&self, member: &str) -> Arc<ShareMemberAssignment> {
        self.current.get(member).cloned().unwrap_or_default()
    }

    /// Whether the members have all partitions to which they subscribe.
    fn is_settled(&self) -> bool {
        self.epoch.epoch == self.target_epoch && self.states.initializing.is_empty()
    }

    pub fn describe(&self) -> ShareGroupDescription {
        let members = self.members.iter().map(|(id, member)| {
            let current = self.current(id);
            ShareMemberDescription {
                id: id.clone(),
                member: member.clone(),
                epoch: current.epoch,
                assigned: current.assigned.clone(),
            }
        });
        ShareGroupDescription {
            state: self.state(),
            epoch: self.epoch.epoch,
            target_epoch: self.target_epoch,
            members: members.collect(),
        }
    }
}

/// Approximate memory of a member without its topics, in bytes.
fn heap_size(id: &str, member: &ShareGroupMember) -> usize {
    member_size(id, [&member.client_id, &member.client_host].into_iter().chain(&member.rack))
}
