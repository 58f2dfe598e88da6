//! JoinGroup, SyncGroup, Heartbeat and LeaveGroup for groups of the consumer protocol, and the way back to the classic
//! one.

use super::ConsumerProtocolGroup;
use super::draft::GroupDraft;
use crate::group::any::{AnyGroup, Group};
use crate::group::command::*;
use crate::group::machine::{GroupMachine, GroupOutput};
use crate::group::membership::MemberRules;
use crate::group::records::{GroupEvent, GroupMetadata};
use crate::group::subscription::CONSUMER;
use crate::group::timers::{MemberTimer, MemberTimerKind};
use crate::machine::{StepOutput, Ticket};
use common::types::{ErrorCode, Now, millis};
use config::GroupMigration;

impl GroupMachine {
    /// `new_member` is the id to assign if the request has none.
    pub(in crate::group) fn join_consumer_group(
        &mut self,
        join: JoinGroup,
        new_member: String,
        ticket: Ticket<JoinReply>,
        now: Now,
    ) -> GroupOutput {
        let refuse = |error, member: String| StepOutput::reply(ticket, Err(JoinRefused { error, member }));
        let Some(found) = self.consumer(&join.group).cloned() else { return StepOutput::default() };
        let is_new = join.member.is_empty();
        if found.is_empty() {
            return if is_new {
                self.make_way(found.tombstones(&join.group), join, new_member, ticket, now)
            } else {
                refuse(ErrorCode::UnknownMemberId, join.member)
            };
        }
        if self.config.consumer.migration == GroupMigration::DISABLED {
            return refuse(ErrorCode::InconsistentGroupProtocol, join.member);
        }
        let id = if is_new { new_member } else { join.member.clone() };
        if is_new && join.needs_member_id && join.instance.is_none() {
            return refuse(ErrorCode::MemberIdRequired, id);
        }
        let image = (self.metadata)();
        let config = self.config.clone();
        let limit = found.memory().saturating_add(self.free_memory(&join.group));
        // Checked before the metadata is parsed, which takes several times its size.
        if join.heap_size() > limit {
            return refuse(self.refusals.refuse(&join.group, now.mono), join.member);
        }
        let mut draft = GroupDraft::new(found, &image, &config.assignors, now);
        let joined = match draft.join(&join, &id, config.consumer.max_size) {
            Ok(_) if draft.group.memory() > limit => {
                return refuse(self.refusals.refuse(&join.group, now.mono), join.member);
            }
            Ok(joined) => joined,
            Err(error) => return refuse(error, join.member),
        };
        self.start_timers(&join.group, &id, &draft.group, &image, now);
        self.member_timers.cancel(&MemberTimer::new(&join.group, &id, MemberTimerKind::Join));
        let sync = now.mono.plus(join.rebalance_timeout);
        self.member_timers.set(MemberTimer::new(&join.group, &id, MemberTimerKind::Sync), sync);
        let events = self.finished(&join.group, draft, now, || join.reason_to_join());
        StepOutput { events, ..StepOutput::reply(ticket, Ok(joined)) }
    }

    /// Removes an empty group. The join then creates a classic one.
    pub(in crate::group) fn make_way(
        &mut self,
        mut events: Vec<GroupEvent>,
        join: JoinGroup,
        new_member: String,
        ticket: Ticket<JoinReply>,
        now: Now,
    ) -> GroupOutput {
        // Without a record of the group, retention would count from the commits until the join is complete.
        if self.offsets.of(&join.group).is_some() {
            let protocol_type = CONSUMER.to_owned();
            let empty = GroupMetadata { protocol_type, since: Some(now.wall), ..GroupMetadata::default() };
            events.push(GroupEvent::Group { group: join.group.clone(), value: Some(empty) });
        }
        self.deferred.push_back((join, new_member, ticket));
        StepOutput { events, ..StepOutput::default() }
    }

    pub(in crate::group) fn sync_in_consumer_group(
        &mut self,
        sync: &SyncGroup,
        ticket: Ticket<SyncReply>,
        now: Now,
    ) -> GroupOutput {
        let image = (self.metadata)();
        let Some(found) = self.consumer(&sync.group).cloned() else { return StepOutput::default() };
        let reply = found.sync(sync, &image);
        match &reply {
            Ok(_) => {
                self.member_timers.cancel(&MemberTimer::new(
                    &sync.group,
                    &sync.member,
                    MemberTimerKind::Sync,
                ));
                self.start_timers(&sync.group, &sync.member, &found, &image, now);
            }
            Err(ErrorCode::RebalanceInProgress) => self.expect_join(&sync.group, &sync.member, &found, now),
            Err(_) => {}
        }
        StepOutput::reply(ticket, reply)
    }

    pub(in crate::group) fn heartbeat_in_consumer_group(
        &mut self,
        heartbeat: &Heartbeat,
        now: Now,
    ) -> HeartbeatReply {
        let Heartbeat { group, member, .. } = heartbeat;
        let found = self.consumer(group).cloned().ok_or(ErrorCode::UnknownMemberId)?;
        let reply = found.classic_heartbeat(heartbeat, now.mono);
        if matches!(reply, Ok(()) | Err(ErrorCode::RebalanceInProgress)) {
            let image = (self.metadata)();
            self.start_timers(group, member, &found, &image, now);
        }
        if reply.is_err_and(|error| error == ErrorCode::RebalanceInProgress) {
            self.expect_join(group, member, &found, now);
        }
        reply
    }

    /// Limits the time in which the member must join again.
    fn expect_join(&mut self, group: &str, member: &str, found: &ConsumerProtocolGroup, now: Now) {
        let timeout = millis(found.members.get(member).map_or(0, |member| member.rebalance_timeout_ms));
        self.member_timers
            .start(MemberTimer::new(group, member, MemberTimerKind::Join), now.mono.plus(timeout));
    }

    pub(in crate::group) fn leave_consumer_group(
        &mut self,
        leave: LeaveGroup,
        ticket: Ticket<LeaveReply>,
        now: Now,
    ) -> GroupOutput {
        let image = (self.metadata)();
        let config = self.config.clone();
        let Some(found) = self.consumer(&leave.group).cloned() else { return StepOutput::default() };
        let mut draft = GroupDraft::new(found, &image, &config.assignors, now);
        let mut leaving = Vec::new();
        let mut results = Vec::with_capacity(leave.members.len());
        for LeavingMember { member, instance, .. } in leave.members {
            let error = match draft.group.holder(&member, instance.as_ref()) {
                None => Some(ErrorCode::UnknownMemberId),
                // Administrators name only the instance id.
                Some(holder) if holder != member && !member.is_empty() => Some(ErrorCode::FencedInstanceId),
                Some(holder) => {
                    leaving.push(holder);
                    None
                }
            };
            results.push(LeaveResult { member, instance, error });
        }
        leaving.sort();
        leaving.dedup();
        if !leaving.is_empty() {
            draft.remove(&leaving);
        }
        let events = self.finished(&leave.group, draft, now, || "members left".into());
        StepOutput { events, ..StepOutput::reply(ticket, Ok(results)) }
    }

    /// Converts a group whose last member of the consumer protocol has left. The log gets the classic group with its
    /// first generation.
    pub(in crate::group) fn convert_to_classic(&mut self, group: &str, now: Now) -> GroupOutput {
        self.conversions.remove(group);
        let found = self.consumer(group);
        let Some(classic) = found.and_then(|found| found.as_classic(group, &(self.metadata)())) else {
            return StepOutput::default();
        };
        tracing::info!(group, "converting the group to the classic protocol");
        classic.members.keys().for_each(|member| self.member_timers.cancel_all(group, member));
        self.change_group(group, |found| *found = AnyGroup::Classic(Box::new(classic)));
        let rebalance = self.with_group(group, now, |classic, step| classic.begin_after_return(step));
        rebalance.map(|((), output)| output).unwrap_or_default()
    }
}
