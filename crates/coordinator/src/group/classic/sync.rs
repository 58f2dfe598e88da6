//! SyncGroup and Heartbeat.

use super::{ClassicGroup, ClassicGroupState, GroupMember};
use crate::group::any::Group;
use crate::group::command::{Heartbeat, SyncGroup, SyncReply, SyncedMember};
use crate::group::step::GroupStep;
use crate::machine::Ticket;
use bytes::Bytes;
use common::types::ErrorCode;
use std::collections::HashMap;

impl ClassicGroup {
    pub fn sync(&mut self, sync: SyncGroup, ticket: Ticket<SyncReply>, step: &mut GroupStep<'_>) {
        if let Err(error) = self.check_sync(&sync, step) {
            return step.refuse_sync(ticket, error);
        }
        self.has_synced(&sync.member);
        if self.state == ClassicGroupState::Stable {
            let assignment = self.members[&sync.member].assignment.clone();
            return step.reply(ticket, Ok(self.synced(assignment)));
        }
        if let Some(member) = self.members.get_mut(&sync.member) {
            member.await_sync(ticket, step);
        }
        if self.is_leader(&sync.member) {
            self.assign(sync.assignments.into_iter().collect(), step);
        }
    }

    pub(super) fn has_synced(&mut self, member: &str) {
        self.unsynced.remove(member);
        if self.unsynced.is_empty() {
            self.sync_deadline = None;
        }
    }

    fn check_sync(&self, sync: &SyncGroup, step: &GroupStep<'_>) -> Result<(), ErrorCode> {
        if self.is_empty() {
            return Err(ErrorCode::UnknownMemberId);
        }
        self.check_generation(&sync.member, sync.instance.as_deref(), sync.generation)?;
        if differs(&sync.protocol_type, &self.protocol_type) || differs(&sync.protocol, &self.protocol) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        match self.state {
            ClassicGroupState::PreparingRebalance => Err(ErrorCode::RebalanceInProgress),
            ClassicGroupState::CompletingRebalance if !self.has_memory_for(&sync.assignments, step) => {
                Err(step.out_of_memory())
            }
            _ => Ok(()),
        }
    }

    /// Checks that the assignments fit into the shard's memory limit. They replace the previous assignments.
    fn has_memory_for(&self, assignments: &[(String, Bytes)], step: &GroupStep<'_>) -> bool {
        let size: usize = assignments.iter().map(|(_, assignment)| assignment.len()).sum();
        size <= step.free_memory || size <= self.members.assignment_bytes().saturating_add(step.free_memory)
    }

    /// Recording the generation makes the group stable. If the log refuses, all pending syncs fail and their members
    /// count as unsynced: they must rejoin or sync again before the deadline, or are removed.
    fn assign(&mut self, assignments: HashMap<String, Bytes>, step: &mut GroupStep<'_>) {
        let waiting = |(id, member): (&String, &GroupMember)| member.sync.is_some().then(|| id.clone());
        self.syncing = self.members.iter().filter_map(waiting).collect();
        self.unsynced.extend(self.syncing.iter().cloned());
        self.sync_deadline.get_or_insert(step.deadline(self.rebalance_timeout()));
        let value = self.record(&assignments, step);
        let replies: Vec<SyncReply> =
            value.members.iter().map(|member| Ok(self.synced(member.assignment.clone()))).collect();
        self.write(value, step);
        for (member, reply) in self.members.values_mut().zip(replies) {
            if let Some(ticket) = member.sync.take() {
                step.reply(ticket, reply);
                member.renew_session(step);
            }
        }
    }

    fn synced(&self, assignment: Bytes) -> SyncedMember {
        SyncedMember {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            assignment,
        }
    }

    pub fn heartbeat(&mut self, heartbeat: &Heartbeat, step: &mut GroupStep<'_>) -> Result<(), ErrorCode> {
        self.check_generation(&heartbeat.member, heartbeat.instance.as_deref(), heartbeat.generation)?;
        if self.is_empty() {
            return Err(ErrorCode::UnknownMemberId);
        }
        self.renew_session(&heartbeat.member, step);
        match self.state {
            ClassicGroupState::PreparingRebalance => Err(ErrorCode::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    /// Heartbeats and commits renew a session. Commits are refused while the assignment is awaited.
    pub fn renew_session(&mut self, member: &str, step: &mut GroupStep<'_>) {
        if let Some(member) = self.members.get_mut(member) {
            member.renew_session(step);
        }
    }
}

/// Request versions without the field match any value.
fn differs(requested: &Option<String>, current: &Option<String>) -> bool {
    matches!((requested, current), (Some(requested), Some(current)) if requested != current)
}
