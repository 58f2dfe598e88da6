//! The members of a group, with counters that let a join succeed without a scan of all members.

use super::GroupMember;
use super::member::NAME_COPIES;
use crate::group::command::{JoinGroup, JoinReply};
use crate::group::step::GroupStep;
use crate::machine::Ticket;
use bytes::Bytes;
use std::collections::{BTreeMap, HashMap, btree_map};
use std::ops::Deref;

/// The counted fields of a member change only here. Its timers and its sync ticket may change anywhere.
#[derive(Debug, Default)]
pub struct GroupMembers {
    by_id: BTreeMap<String, GroupMember>,
    /// The number of members that support each protocol.
    supporters: HashMap<String, usize>,
    /// Member id by instance id.
    instances: HashMap<String, String>,
    /// The number of members that wait for the join phase to end.
    joining: usize,
    memory: usize,
}

impl Deref for GroupMembers {
    type Target = BTreeMap<String, GroupMember>;

    fn deref(&self) -> &Self::Target {
        &self.by_id
    }
}

impl GroupMembers {
    /// Approximate memory of all members, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.memory
    }

    pub(super) fn assignment_bytes(&self) -> usize {
        self.values().map(|member| member.assignment.len()).sum()
    }

    pub(super) fn all_support(&self, protocol: &str) -> bool {
        self.supporters.get(protocol).copied().unwrap_or_default() == self.len()
    }

    pub(super) fn with_instance(&self, instance: &str) -> Option<&str> {
        self.instances.get(instance).map(String::as_str)
    }

    pub(super) fn joining(&self) -> usize {
        self.joining
    }

    pub(super) fn insert(&mut self, id: String, member: GroupMember) {
        self.remove(&id);
        self.memory += heap_size(&id, &member);
        self.joining += usize::from(member.join.is_some());
        if let Some(instance) = &member.instance {
            self.instances.insert(instance.clone(), id.clone());
        }
        for name in member.protocol_names() {
            *self.supporters.entry(name.to_owned()).or_default() += 1;
        }
        self.by_id.insert(id, member);
    }

    pub(super) fn remove(&mut self, id: &str) -> Option<GroupMember> {
        let member = self.by_id.remove(id)?;
        self.memory -= heap_size(id, &member);
        self.joining -= usize::from(member.join.is_some());
        if let Some(instance) = &member.instance
            && self.with_instance(instance) == Some(id)
        {
            self.instances.remove(instance);
        }
        for name in member.protocol_names() {
            let Some(count) = self.supporters.get_mut(name) else { continue };
            *count -= 1;
            if *count == 0 {
                self.supporters.remove(name);
            }
        }
        Some(member)
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&GroupMember) -> bool) {
        let removed: Vec<String> =
            self.iter().filter(|(_, member)| !is_kept(member)).map(|(id, _)| id.clone()).collect();
        removed.iter().for_each(|id| drop(self.remove(id)));
    }

    /// Updates a member from its new request to join.
    pub(super) fn rejoin(&mut self, join: &JoinGroup, ticket: Ticket<JoinReply>, step: &mut GroupStep<'_>) {
        if let Some(mut member) = self.remove(&join.member) {
            member.update(join);
            member.await_join(ticket, step);
            self.insert(join.member.clone(), member);
        }
    }

    pub(super) fn clear_assignments(&mut self) {
        self.memory -= self.assignment_bytes();
        self.values_mut().for_each(|member| member.assignment = Bytes::new());
    }

    /// Ends the join phase. Returns each member with the ticket of its join, if it waits for one.
    pub(super) fn take_joins(
        &mut self,
    ) -> impl Iterator<Item = (&mut GroupMember, Option<Ticket<JoinReply>>)> {
        self.joining = 0;
        self.by_id.values_mut().map(|member| {
            let ticket = member.join.take();
            (member, ticket)
        })
    }

    pub(super) fn get_mut(&mut self, id: &str) -> Option<&mut GroupMember> {
        self.by_id.get_mut(id)
    }

    pub(super) fn iter_mut(&mut self) -> btree_map::IterMut<'_, String, GroupMember> {
        self.by_id.iter_mut()
    }

    pub(super) fn values_mut(&mut self) -> btree_map::ValuesMut<'_, String, GroupMember> {
        self.by_id.values_mut()
    }

    pub(super) fn into_map(self) -> BTreeMap<String, GroupMember> {
        self.by_id
    }

    /// Whether the counters match the members.
    #[cfg(test)]
    pub(crate) fn has_valid_counters(&self) -> bool {
        let mut expected = GroupMembers::default();
        self.iter().for_each(|(id, member)| expected.insert(id.clone(), member.clone()));
        let counted = |members: &GroupMembers| (members.memory, members.joining, members.instances.clone());
        expected.supporters == self.supporters && counted(&expected) == counted(self)
    }
}

fn heap_size(id: &str, member: &GroupMember) -> usize {
    NAME_COPIES * id.len() + member.heap_size() + member.assignment.len()
}
