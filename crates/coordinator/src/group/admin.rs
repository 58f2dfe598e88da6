//! DescribeGroups, ListGroups and DeleteGroups.

use super::any::AnyGroup;
use super::classic::ClassicGroupState;
use super::command::{
    DeleteGroupReply, GroupDescription, GroupSummary, ListGroups, ListedGroup, SummarizedOffset,
};
use super::machine::{GroupMachine, GroupOutput};
use super::records::GroupEvent;
use crate::machine::{StepOutput, Ticket};
use common::types::{ErrorCode, Now};
use std::collections::HashMap;

impl GroupMachine {
    /// Only for classic groups. Protocol metadata is included only while the group is stable.
    pub fn describe(&self, group: &str) -> Result<GroupDescription, ErrorCode> {
        let classic = self.classic(group).ok_or(ErrorCode::GroupIdNotFound)?;
        let protocol = classic.protocol.as_deref().filter(|_| classic.state == ClassicGroupState::Stable);
        let members = classic.members.iter().map(|(id, member)| member.describe(id, protocol)).collect();
        Ok(GroupDescription {
            state: classic.state.name(),
            protocol_type: classic.protocol_type.clone().unwrap_or_default(),
            protocol: protocol.unwrap_or_default().to_owned(),
            members,
        })
    }

    pub fn list(&self, filter: &ListGroups) -> Vec<ListedGroup> {
        let passes = |filter: &[String], name: &str| {
            filter.is_empty() || filter.iter().any(|wanted| wanted.trim().eq_ignore_ascii_case(name))
        };
        // Groups have few states and types, but a client may name any number.
        let mut known = HashMap::new();
        let is_selected = |group: &ListedGroup| {
            let ListedGroup { state, kind, .. } = *group;
            *known
                .entry((state, kind))
                .or_insert_with(|| passes(&filter.states, state) && passes(&filter.types, kind))
        };
        let groups = self.groups.iter().map(|(name, entry)| listed(name, &entry.group));
        groups.filter(is_selected).collect()
    }

    pub fn summaries(&self) -> Vec<GroupSummary> {
        self.groups.iter().map(|(name, entry)| self.summary(name, &entry.group)).collect()
    }

    pub fn subscribers(&self, topic: &str) -> Vec<String> {
        let active = self.groups.iter().filter(|(_, entry)| !entry.group.is_empty());
        active
            .filter(|(_, entry)| entry.group.is_subscribed_to(topic))
            .map(|(name, _)| name.to_string())
            .collect()
    }

    fn summary(&self, name: &str, group: &AnyGroup) -> GroupSummary {
        let topics = self.offsets.of(name).into_iter().flatten();
        let offsets = topics.flat_map(|(topic, partitions)| {
            partitions.iter().map(|(partition, found)| SummarizedOffset {
                topic: topic.clone(),
                partition: *partition,
                offset: found.commit.offset,
            })
        });
        GroupSummary {
            group: name.to_owned(),
            state: group.state(),
            members: group.member_count(),
            offsets: offsets.collect(),
        }
    }

    pub fn delete_group(&mut self, group: &str, ticket: Ticket<DeleteGroupReply>, now: Now) -> GroupOutput {
        let reply = |outcome| StepOutput::reply(ticket, outcome);
        match self.group(group) {
            None => reply(Err(ErrorCode::GroupIdNotFound)),
            Some(found) if !found.is_empty() => reply(Err(ErrorCode::NonEmptyGroup)),
            Some(AnyGroup::Share(found)) => self.delete_share_group(group, (**found).clone(), ticket, now),
            Some(_) => StepOutput { events: self.group_tombstones(group), ..reply(Ok(())) },
        }
    }

    /// Removes all records of a group.
    pub(super) fn group_tombstones(&self, group: &str) -> Vec<GroupEvent> {
        let mut events = self.offsets.tombstones(group);
        events.extend(self.group(group).into_iter().flat_map(|found| found.tombstones(group)));
        events
    }
}

fn listed(name: &str, group: &AnyGroup) -> ListedGroup {
    ListedGroup {
        group: name.to_owned(),
        protocol_type: group.protocol_type(),
        state: group.state(),
        kind: group.kind(),
    }
}
