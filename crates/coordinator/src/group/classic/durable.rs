//! Conversion between a classic group and its record.

use super::{ClassicGroup, ClassicGroupState, GroupMember};
use crate::group::any::Group;
use crate::group::records::{GroupEvent, GroupMetadata};
use crate::group::step::GroupStep;
use bytes::Bytes;
use std::collections::HashMap;

impl ClassicGroup {
    /// The record of this generation with `assignments`. Members without an entry get an empty assignment.
    pub(super) fn record(&self, assignments: &HashMap<String, Bytes>, step: &GroupStep<'_>) -> GroupMetadata {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let assignment = |member: &String| assignments.get(member).cloned().unwrap_or_default();
        let members = self.members.iter().map(|(id, member)| member.record(id, protocol, assignment(id)));
        GroupMetadata {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            since: Some(step.now.wall),
            members: members.collect(),
        }
    }

    /// Records that the group has no members from the next generation on.
    pub(super) fn record_empty(&self, step: &mut GroupStep<'_>) {
        let value = GroupMetadata {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.next_generation(),
            since: Some(step.now.wall),
            ..GroupMetadata::default()
        };
        self.write(value, step);
    }

    /// Writes a record of the group, in the place of all that the log has of it.
    pub(super) fn write(&self, value: GroupMetadata, step: &mut GroupStep<'_>) {
        step.out.events.extend(self.replaced.iter().cloned());
        step.out.events.push(GroupEvent::Group { group: step.group.to_owned(), value: Some(value) });
    }

    /// The record of the group in its current state.
    #[cfg(test)]
    pub fn durable(&self) -> GroupMetadata {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let record =
            |(id, member): (&String, &GroupMember)| member.record(id, protocol, member.assignment.clone());
        GroupMetadata {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            since: self.since,
            members: self.members.iter().map(record).collect(),
        }
    }

    /// Replaces the state with the record's. Members that match the record keep their timers and their other protocols.
    pub fn apply(&mut self, value: &GroupMetadata) {
        let mut previous = std::mem::take(&mut self.members).into_map();
        previous.extend(self.replacement.take());
        let protocol = value.protocol.as_deref().unwrap_or_default();
        for metadata in &value.members {
            let as_recorded = |live: &GroupMember| {
                live.record(&metadata.member, protocol, metadata.assignment.clone()) == *metadata
            };
            let live = previous.remove(&metadata.member).filter(as_recorded);
            let mut member = live.unwrap_or_else(|| GroupMember::recorded(metadata, protocol));
            member.assignment = metadata.assignment.clone();
            self.members.insert(metadata.member.clone(), member);
        }
        self.state =
            if value.members.is_empty() { ClassicGroupState::Empty } else { ClassicGroupState::Stable };
        self.generation = value.generation;
        self.protocol_type = Some(value.protocol_type.clone()).filter(|name| !name.is_empty());
        self.protocol.clone_from(&value.protocol);
        self.leader.clone_from(&value.leader);
        self.since = value.since;
        self.recorded = true;
        self.replaced.clear();
        self.epochs.clear();
        self.join_timer = None;
        std::mem::take(&mut self.syncing).iter().for_each(|member| self.has_synced(member));
        if self.is_empty() {
            self.unsynced.clear();
            self.sync_deadline = None;
        }
        self.update_subscription();
    }

    /// Starts a full session for each member after loading.
    pub fn start_sessions(&mut self, step: &mut GroupStep<'_>) {
        self.members.values_mut().for_each(|member| member.renew_session(step));
        if self.members.len() > step.config.classic.max_size {
            self.prepare_rebalance(step, "the group has more members than group.max.size");
        }
    }
}
