//! Requests of administrators for share groups without members, and the first offsets of a group in its queues.
//!
//! Each starts a group epoch, because the share coordinators replace only states of earlier epochs (KAFKA-20910), and
//! waits until they have done so.

use super::ShareProtocolGroup;
use super::command::*;
use super::states::ShareGroupStates;
use super::work::AdminChange;
use crate::group::any::Group;
use crate::group::command::DeleteGroupReply;
use crate::group::machine::{GroupMachine, GroupOutput};
use crate::machine::{StepOutput, Ticket};
use common::types::{ErrorCode, Now, Uuid};
use std::collections::BTreeSet;
use std::sync::Arc;

impl GroupMachine {
    /// AlterShareGroupOffsets. Creates the group if it does not exist.
    pub fn alter_share_offsets(
        &mut self,
        alter: AlterShareOffsets,
        ticket: Ticket<AlterShareOffsetsReply>,
        now: Now,
    ) -> GroupOutput {
        match self.share_or_new(&alter.group).and_then(ShareProtocolGroup::without_members) {
            Ok(found) => self.set_share_offsets(found, alter, ticket, now),
            Err(error) => StepOutput::reply(ticket, Err(error)),
        }
    }

    /// The same for the partitions that have no state. No member reads these, so the group may have members.
    pub fn add_share_offsets(
        &mut self,
        mut alter: AlterShareOffsets,
        ticket: Ticket<AlterShareOffsetsReply>,
        now: Now,
    ) -> GroupOutput {
        match self.share_or_new(&alter.group) {
            Ok(found) => {
                alter.start_offsets.retain(|at, _| !found.states.contains(*at));
                self.set_share_offsets(found, alter, ticket, now)
            }
            Err(error) => StepOutput::reply(ticket, Err(error)),
        }
    }

    /// `None` if there is no group with this id. Fails if it has another type.
    pub fn share_states_if_any(&self, group: &str) -> Result<Option<Arc<ShareGroupStates>>, ErrorCode> {
        self.group(group).map(|_| self.share_group_states(group)).transpose()
    }

    fn set_share_offsets(
        &mut self,
        found: ShareProtocolGroup,
        alter: AlterShareOffsets,
        ticket: Ticket<AlterShareOffsetsReply>,
        now: Now,
    ) -> GroupOutput {
        if alter.start_offsets.is_empty() {
            return StepOutput::reply(ticket, Ok(()));
        }
        let image = (self.metadata)();
        let mut states = (*found.states).clone();
        let topics: BTreeSet<Uuid> = alter.start_offsets.keys().map(|at| at.topic).collect();
        let existing = topics.iter().filter_map(|topic| image.topics.by_id(*topic));
        existing.for_each(|topic| states.initialize(topic));
        let answer = Box::new(move |outcome| ticket.answer(outcome));
        let change = AdminChange { start_offsets: alter.start_offsets, ..AdminChange::new(answer) };
        self.change_share_states(&alter.group, found, states, change, now)
    }

    /// DeleteShareGroupOffsets.
    pub fn delete_share_offsets(
        &mut self,
        delete: DeleteShareOffsets,
        ticket: Ticket<DeleteShareOffsetsReply>,
        now: Now,
    ) -> GroupOutput {
        let found = self.share(&delete.group).cloned().ok_or(ErrorCode::GroupIdNotFound);
        let found = match found.and_then(ShareProtocolGroup::without_members) {
            Ok(found) => found,
            Err(error) => return StepOutput::reply(ticket, Err(error)),
        };
        let topics: BTreeSet<Uuid> = delete.topics.intersection(&found.states.topics()).copied().collect();
        if topics.is_empty() {
            return StepOutput::reply(ticket, Ok(topics));
        }
        let deleted = topics.clone();
        let answer = Box::new(move |outcome: Result<(), _>| ticket.answer(outcome.map(|()| deleted)));
        self.delete_share_states(&delete.group, found, &topics, AdminChange::new(answer), now)
    }

    /// DeleteGroups. The group stays until the share coordinators have deleted its states: without it, nobody would
    /// know of them (KAFKA-19695).
    pub(in crate::group) fn delete_share_group(
        &mut self,
        group: &str,
        found: ShareProtocolGroup,
        ticket: Ticket<DeleteGroupReply>,
        now: Now,
    ) -> GroupOutput {
        let topics = found.states.topics();
        if topics.is_empty() {
            return StepOutput { events: self.group_tombstones(group), ..StepOutput::reply(ticket, Ok(())) };
        }
        let answer = Box::new(move |outcome| ticket.answer(outcome));
        let change = AdminChange { deletes_group: true, ..AdminChange::new(answer) };
        self.delete_share_states(group, found, &topics, change, now)
    }

    fn delete_share_states(
        &mut self,
        group: &str,
        found: ShareProtocolGroup,
        topics: &BTreeSet<Uuid>,
        change: AdminChange,
        now: Now,
    ) -> GroupOutput {
        let delete = topics.iter().flat_map(|topic| found.states.partitions_of(*topic)).collect();
        let mut states = (*found.states).clone();
        topics.iter().for_each(|topic| states.delete(*topic));
        self.change_share_states(group, found, states, AdminChange { delete, ..change }, now)
    }

    fn change_share_states(
        &mut self,
        group: &str,
        found: ShareProtocolGroup,
        states: ShareGroupStates,
        change: AdminChange,
        now: Now,
    ) -> GroupOutput {
        if self.share_work.has_admin(group) {
            // Clients try again.
            let replies = vec![(change.answer)(Err(ErrorCode::CoordinatorLoadInProgress))];
            return StepOutput { replies, ..StepOutput::default() };
        }
        let image = (self.metadata)();
        let mut draft = self.share_draft(group, found, &image, now);
        draft.start_epoch(true);
        draft.set_states(states);
        self.share_work.wait(group, draft.group.epoch.epoch, change, now);
        StepOutput { events: self.finish_share(group, draft), ..StepOutput::default() }
    }
}

impl ShareProtocolGroup {
    fn without_members(self) -> Result<Self, ErrorCode> {
        if self.is_empty() { Ok(self) } else { Err(ErrorCode::NonEmptyGroup) }
    }
}
