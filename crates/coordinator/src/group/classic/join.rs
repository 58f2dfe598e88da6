//! JoinGroup.

use super::member::NEW_MEMBER_TIMEOUT;
use super::{ClassicGroup, ClassicGroupState, GroupMember};
use crate::group::any::Group;
use crate::group::command::{JoinGroup, JoinReply, JoinedGroup, JoinedMember};
use crate::group::records::{GroupMetadata, MemberMetadata};
use crate::group::step::GroupStep;
use crate::machine::Ticket;
use common::types::ErrorCode;

/// Limit of assigned but unused member ids per group.
const PENDING_MEMBER_IDS_MAX: usize = 10_000;

impl ClassicGroup {
    /// `new_member` is the id to assign if the request has none.
    pub fn join(
        &mut self,
        join: JoinGroup,
        new_member: String,
        ticket: Ticket<JoinReply>,
        step: &mut GroupStep<'_>,
    ) {
        if !self.has_place(&join.member, step) {
            self.remove_member(&join.member, ErrorCode::GroupMaxSizeReached, step);
            step.refuse_join(ticket, ErrorCode::GroupMaxSizeReached, "");
            return self.maybe_complete_join(step);
        }
        if !self.has_memory(&join, step) {
            return step.refuse_join(ticket, step.out_of_memory(), &join.member);
        }
        if !self.supports(&join) {
            return step.refuse_join(ticket, ErrorCode::InconsistentGroupProtocol, &join.member);
        }
        if join.member.is_empty() {
            self.join_new(join, new_member, ticket, step)
        } else {
            self.join_known(join, ticket, step)
        }
    }

    /// Checks `group.max.size`. During a join phase only members that have joined count, otherwise all members.
    fn has_place(&self, member: &str, step: &GroupStep<'_>) -> bool {
        let max = step.config.classic.max_size;
        let known = self.members.get(member);
        match self.state {
            ClassicGroupState::Empty => true,
            ClassicGroupState::PreparingRebalance => {
                known.is_some_and(|member| member.join.is_some()) || self.members.joining() < max
            }
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                known.is_some() || self.members.len() < max
            }
        }
    }

    /// Checks that the member's metadata fits into the shard's memory limit.
    fn has_memory(&self, join: &JoinGroup, step: &GroupStep<'_>) -> bool {
        let replaced = join.instance.as_deref().and_then(|instance| self.static_member(instance));
        let previous = self.members.get(replaced.unwrap_or(&join.member));
        join.heap_size() <= previous.map_or(0, GroupMember::heap_size).saturating_add(step.free_memory)
    }

    /// The request must have the group's protocol type and at least one protocol that all members support.
    fn supports(&self, join: &JoinGroup) -> bool {
        if self.is_empty() {
            return !join.protocol_type.is_empty() && !join.protocols.is_empty();
        }
        self.protocol_type.as_deref() == Some(&join.protocol_type)
            && join.protocols.iter().any(|(name, _)| self.members.all_support(name))
    }

    fn join_new(
        &mut self,
        join: JoinGroup,
        new_member: String,
        ticket: Ticket<JoinReply>,
        step: &mut GroupStep<'_>,
    ) {
        let static_member = join.instance.as_deref().map(|instance| self.static_member(instance));
        match static_member {
            Some(Some(current)) => {
                let current = current.to_owned();
                self.replace_static_member(&current, join, new_member, ticket, step);
            }
            Some(None) => self.add_member(join, new_member, ticket, step),
            None if join.needs_member_id => self.assign_member_id(&join, new_member, ticket, step),
            None => self.add_member(join, new_member, ticket, step),
        }
    }

    /// A member that must rejoin with its id cannot leave a ghost member behind if it gives up while it waits
    /// (KIP-394).
    fn assign_member_id(
        &mut self,
        join: &JoinGroup,
        new_member: String,
        ticket: Ticket<JoinReply>,
        step: &mut GroupStep<'_>,
    ) {
        if self.pending.len() >= PENDING_MEMBER_IDS_MAX {
            // The ids are used or expire soon. Clients retry after this error, with a backoff.
            return step.refuse_join(ticket, ErrorCode::CoordinatorLoadInProgress, "");
        }
        step.refuse_join(ticket, ErrorCode::MemberIdRequired, &new_member);
        let deadline = step.deadline(join.session_timeout);
        self.pending.insert(new_member, deadline);
    }

    fn join_known(&mut self, join: JoinGroup, ticket: Ticket<JoinReply>, step: &mut GroupStep<'_>) {
        let id = join.member.clone();
        if self.pending.contains(&id) && join.instance.is_none() {
            return self.add_member(join, id, ticket, step);
        }
        if let Err(error) = self.check_member(&id, join.instance.as_deref()) {
            return step.refuse_join(ticket, error, &id);
        }
        let unchanged = self.members[&id].protocols == join.protocols;
        let is_follower = !self.is_leader(&id);
        match self.state {
            ClassicGroupState::Empty => step.refuse_join(ticket, ErrorCode::UnknownMemberId, &id),
            // The member may have missed the response.
            ClassicGroupState::CompletingRebalance if unchanged => step.joined(ticket, self.joined(&id)),
            ClassicGroupState::Stable if unchanged && is_follower => step.joined(ticket, self.joined(&id)),
            // A leader rejoins to request a new assignment, even without a change of its own.
            _ => self.rejoin(join, ticket, step),
        }
    }

    fn rejoin(&mut self, join: JoinGroup, ticket: Ticket<JoinReply>, step: &mut GroupStep<'_>) {
        let reason = join.reason_to_join();
        self.members.rejoin(&join, ticket, step);
        self.rebalance(step, &reason);
    }

    fn add_member(
        &mut self,
        join: JoinGroup,
        id: String,
        ticket: Ticket<JoinReply>,
        step: &mut GroupStep<'_>,
    ) {
        let reason = join.reason_to_join();
        if self.members.is_empty() {
            self.protocol_type = Some(join.protocol_type.clone());
        }
        if self.state == ClassicGroupState::PreparingRebalance && self.is_initial_rebalance {
            self.has_new_members = true;
        }
        let mut member = GroupMember::new(join);
        member.join = Some(ticket);
        member.session = Some(step.deadline(NEW_MEMBER_TIMEOUT));
        self.leader.get_or_insert_with(|| id.clone());
        self.pending.remove(&id);
        self.members.insert(id, member);
        self.rebalance(step, &reason);
    }

    /// A static member has restarted and gets a new id, which fences the old one.
    fn replace_static_member(
        &mut self,
        old: &str,
        join: JoinGroup,
        new: String,
        ticket: Ticket<JoinReply>,
        step: &mut GroupStep<'_>,
    ) {
        let mut member = self.members[old].clone();
        member.update(&join);
        member.renew_session(step);
        if self.state == ClassicGroupState::Stable && self.keeps_selected_protocol(old, &member) {
            return self.replace_without_rebalance(old, member, new, join.can_skip_assignment, ticket, step);
        }
        if let Some(mut replaced) = self.members.remove(old) {
            replaced.fail_requests(ErrorCode::FencedInstanceId, old, step);
        }
        if self.is_leader(old) {
            self.leader = Some(new.clone());
        }
        (member.join, member.sync) = (Some(ticket), None);
        // The instance id identifies the client, so that this member may wait longer than its session.
        member.is_new = false;
        self.members.insert(new, member);
        self.rebalance(step, &join.reason_to_join());
    }

    /// Whether the group would select the same protocol with `member` in the place of `old`.
    fn keeps_selected_protocol(&self, old: &str, member: &GroupMember) -> bool {
        let others = self.members.iter().filter(|(id, _)| *id != old).map(|(_, other)| other);
        self.protocol == super::rebalance::select_protocol(others.chain([member]))
    }

    /// The assignment is still valid: the generation continues, and only the record gets the new id.
    fn replace_without_rebalance(
        &mut self,
        old: &str,
        member: GroupMember,
        new: String,
        can_skip: bool,
        ticket: Ticket<JoinReply>,
        step: &mut GroupStep<'_>,
    ) {
        let value = self.record_replacement(old, &member, &new, step);
        let skip_assignment = can_skip && self.is_leader(old);
        let joined = JoinedGroup {
            member: new.clone(),
            // Clients without `skip_assignment` are told that the old id still leads, so that none of them assigns.
            leader: if can_skip { value.leader.clone() } else { self.leader.clone() }.unwrap_or_default(),
            skip_assignment,
            members: if skip_assignment { value.members.iter().map(recorded).collect() } else { Vec::new() },
            ..self.joined(old)
        };
        step.joined(ticket, joined);
        self.unsynced.remove(old);
        self.replacement = Some((new, member));
        self.write(value, step);
    }

    /// The record of this generation with `member` in the place of `old`.
    fn record_replacement(
        &self,
        old: &str,
        member: &GroupMember,
        new: &str,
        step: &GroupStep<'_>,
    ) -> GroupMetadata {
        let assignments = self.members.iter().map(|(id, member)| (id.clone(), member.assignment.clone()));
        let mut value = self.record(&assignments.collect(), step);
        let protocol = self.protocol.as_deref().unwrap_or_default();
        value.members.retain(|metadata| metadata.member != old);
        value.members.push(member.record(new, protocol, member.assignment.clone()));
        if self.is_leader(old) {
            value.leader = Some(new.to_owned());
        }
        value
    }

    /// The JoinGroup response for `member`. Only a leader that must assign gets the list of members.
    pub(super) fn joined(&self, member: &str) -> JoinedGroup {
        let must_assign = self.is_leader(member) && self.state == ClassicGroupState::CompletingRebalance;
        JoinedGroup {
            member: member.to_owned(),
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            skip_assignment: false,
            members: if must_assign { self.joined_members() } else { Vec::new() },
        }
    }

    fn joined_members(&self) -> Vec<JoinedMember> {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let joined = |(id, member): (&String, &GroupMember)| JoinedMember {
            member: id.clone(),
            instance: member.instance.clone(),
            metadata: member.metadata(protocol),
        };
        self.members.iter().map(joined).collect()
    }
}

fn recorded(metadata: &MemberMetadata) -> JoinedMember {
    JoinedMember {
        member: metadata.member.clone(),
        instance: metadata.instance.clone(),
        metadata: metadata.subscription.clone(),
    }
}
