//! DescribeGroups, ListGroups and DeleteGroups, and the use of groups for metrics.

use super::any::AnyGroup;
use super::census::GroupUsage;
use super::classic::ClassicGroupState;
use super::command::{
    DeleteGroupReply, GroupDescription, GroupSummary, ListGroups, ListedGroup, SummarizedOffset,
};
use super::machine::{GroupMachine, GroupOutput};
use super::records::GroupEvent;
use crate::machine::{StepOutput, Ticket};
use common::types::{ErrorCode, Now, Wall};
use metadata::MetadataImage;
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

    pub(crate) fn summaries_where(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<GroupSummary> {
        let wanted = self.groups.iter().filter(|(name, _)| is_wanted(name));
        wanted.map(|(name, entry)| self.summary(name, &entry.group)).collect()
    }

    /// Visits the topics of each group, but none of its offsets.
    pub(super) fn usages(&self) -> impl Iterator<Item = GroupUsage<'_>> {
        let image = (self.metadata)();
        self.groups.iter().map(move |(name, entry)| self.usage(name, &entry.group, &image))
    }

    pub(super) fn usage<'a>(
        &self,
        name: &'a str,
        group: &'a AnyGroup,
        image: &MetadataImage,
    ) -> GroupUsage<'a> {
        let committed = self.offsets.with_span(name);
        let commits = committed.map(|(_, span)| *span).unwrap_or_default();
        let (mut topics, mut offsets) = (0, 0);
        let (mut is_queue_group, mut is_mirrored) = (matches!(group, AnyGroup::Share(_)), false);
        for (topic, partitions) in committed.into_iter().flat_map(|(topics, _)| topics) {
            // A deleted topic keeps its offsets as long as it can be restored.
            let Some(found) = image.topics.by_name(topic) else { continue };
            (topics, offsets) = (topics + 1, offsets + partitions.len());
            is_queue_group |= image.configs.is_queue_of(topic, name);
            is_mirrored |= found.is_read_only();
        }
        let is_needed =
            is_queue_group || is_mirrored || commits.has_own_expiry || self.offsets.in_transaction(name);
        GroupUsage {
            name,
            group,
            topics,
            offsets,
            commits,
            used_at: group.retained_from(commits.last).unwrap_or(commits.last),
            is_queue_group,
            is_prunable: offsets > 0 && group.is_abandoned() && !is_needed,
        }
    }

    /// Deletes a group that [`GroupCoordinator::unused`](super::groups::GroupCoordinator::unused) would list, unless it
    /// was used after `cutoff`.
    pub(super) fn prune(
        &mut self,
        group: &str,
        cutoff: Wall,
        ticket: Ticket<DeleteGroupReply>,
        now: Now,
    ) -> GroupOutput {
        let usage = self.group(group).map(|found| self.usage(group, found, &(self.metadata)()));
        if usage.is_some_and(|usage| !usage.is_prunable || usage.used_at > cutoff) {
            return StepOutput::reply(ticket, Err(ErrorCode::NonEmptyGroup));
        }
        self.delete_group(group, ticket, now)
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
