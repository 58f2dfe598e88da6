//! The steps of the state machine on share groups.

use super::ShareProtocolGroup;
use super::command::*;
use super::draft::ShareDraft;
use super::records::ShareGroupChange;
use super::states::ShareGroupStates;
use crate::group::any::{AnyGroup, Group};
use crate::group::consumer::{JOIN_EPOCH, LEAVE_EPOCH};
use crate::group::machine::{GroupMachine, GroupOutput, answer};
use crate::group::records::{GroupEvent, check_lengths};
use crate::group::timers::{MemberTimer, heartbeat_interval};
use crate::machine::{StepOutput, Ticket};
use common::types::{ErrorCode, Now, Uuid};
use config::ShareGroupSettings;
use metadata::MetadataImage;
use metadata::image::ConfigResource;
use std::sync::Arc;

impl GroupMachine {
    pub(in crate::group) fn share(&self, group: &str) -> Option<&ShareProtocolGroup> {
        match self.group(group)? {
            AnyGroup::Share(found) => Some(found),
            AnyGroup::Classic(_) | AnyGroup::Consumer(_) | AnyGroup::Streams(_) => None,
        }
    }

    /// The share group of a request that may create it. Groups of other types are never converted, not even empty ones.
    pub(super) fn share_or_new(&self, group: &str) -> Result<ShareProtocolGroup, ErrorCode> {
        match self.group(group) {
            None => Ok(ShareProtocolGroup::default()),
            Some(_) => self.share(group).cloned().ok_or(ErrorCode::GroupIdNotFound),
        }
    }

    pub fn share_heartbeat(
        &mut self,
        heartbeat: &ShareHeartbeat,
        ticket: Ticket<ShareHeartbeatReply>,
        now: Now,
    ) -> GroupOutput {
        answer(ticket, self.accept_share_heartbeat(heartbeat, now))
    }

    fn accept_share_heartbeat(
        &mut self,
        heartbeat: &ShareHeartbeat,
        now: Now,
    ) -> Result<(ShareHeartbeatAccepted, GroupOutput), ErrorCode> {
        heartbeat.check_string_lengths()?;
        if heartbeat.epoch != JOIN_EPOCH && self.share(&heartbeat.group).is_none() {
            return Err(ErrorCode::GroupIdNotFound);
        }
        let found = self.share_or_new(&heartbeat.group)?;
        let image = (self.metadata)();
        let settings = self.share_settings(&heartbeat.group, &image);
        let before = found.memory();
        let mut draft = self.share_draft(&heartbeat.group, found, &image, now);
        let (epoch, assignment) = if heartbeat.epoch == LEAVE_EPOCH {
            draft.leave(&heartbeat.member)?;
            (LEAVE_EPOCH, None)
        } else {
            let assignment = draft.heartbeat(heartbeat, self.config.share.max_size)?;
            (draft.group.current(&heartbeat.member).epoch, assignment)
        };
        self.check_memory(&heartbeat.group, before, draft.group.memory(), now.mono)?;
        if heartbeat.epoch != LEAVE_EPOCH {
            let session = MemberTimer::session(&heartbeat.group, &heartbeat.member);
            self.member_timers.set(session, now.mono.plus(settings.session_timeout));
        }
        let waits = !draft.group.is_settled();
        let interval = heartbeat_interval(settings.heartbeat_interval, waits, draft.group.member_count());
        let events = self.finish_share(&heartbeat.group, draft);
        let accepted = ShareHeartbeatAccepted { epoch, interval, assignment };
        Ok((accepted, StepOutput { events, ..StepOutput::default() }))
    }

    fn share_settings(&self, group: &str, image: &MetadataImage) -> ShareGroupSettings {
        image.share_group(group, &self.config.share)
    }

    pub(super) fn share_draft<'a>(
        &mut self,
        id: &str,
        group: ShareProtocolGroup,
        image: &'a MetadataImage,
        now: Now,
    ) -> ShareDraft<'a> {
        self.share_work.fail_refused();
        let values = |resource| image.configs.of(&resource).map(|values| &**values);
        let (own, all) = (values(ConfigResource::group(id)), values(ConfigResource::all_brokers()));
        let assignment_interval = self.config.share.assignment_interval(own, all);
        let settings = self.share_settings(id, image);
        ShareDraft {
            group,
            changes: Vec::new(),
            image,
            now: now.mono,
            assignment_interval,
            settings,
            grown: Vec::new(),
        }
    }

    /// The events of a draft.
    pub(super) fn finish_share(&mut self, group: &str, draft: ShareDraft<'_>) -> Vec<GroupEvent> {
        for topic in &draft.grown {
            tracing::warn!(
                group,
                topic,
                "partitions were added to a topic of an ordered share group; keys that moved can be out of order"
            );
        }
        if let Some(AnyGroup::Share(found)) = self.groups.get_mut(group).map(|entry| &mut entry.group) {
            found.assigned_at = draft.group.assigned_at;
            found.subscribed.keep_hash(&draft.group.subscribed);
        }
        let event = |change| GroupEvent::Share { group: group.to_owned(), change };
        draft.changes.into_iter().map(event).collect()
    }

    /// Starts full sessions after loading.
    pub(in crate::group) fn start_share_sessions(&mut self, group: &str, now: Now) {
        let Some(found) = self.share(group).cloned() else { return };
        let timeout = self.share_settings(group, &(self.metadata)()).session_timeout;
        for member in found.members.keys() {
            self.member_timers.set(MemberTimer::session(group, member), now.mono.plus(timeout));
        }
    }

    pub(in crate::group) fn expire_share_member(
        &mut self,
        group: &str,
        found: ShareProtocolGroup,
        member: &str,
        now: Now,
    ) -> Vec<GroupEvent> {
        let image = (self.metadata)();
        let mut draft = self.share_draft(group, found, &image, now);
        draft.remove(member);
        // A member that leaves keeps its records: clients do that when a job outlasts max.poll.interval.ms.
        if draft.settings.record_lock_duration > draft.settings.session_timeout {
            self.share_work.member_expired(group, member);
        }
        self.finish_share(group, draft)
    }

    /// ShareGroupDescribe.
    pub fn describe_share_group(&self, group: &str) -> DescribeShareGroupReply {
        self.share(group).map(ShareProtocolGroup::describe).ok_or(ErrorCode::GroupIdNotFound)
    }

    /// The share groups with states for a topic for which `is_meant` is true.
    pub(in crate::group) fn share_groups_with(&self, is_meant: impl Fn(Uuid) -> bool) -> Vec<String> {
        let has_any = |id: &&String| {
            let topics = self.share(id).map(|found| found.states.topics());
            topics.into_iter().flatten().any(&is_meant)
        };
        self.groups.keys().filter(has_any).cloned().collect()
    }

    /// The change that removes deleted topics from a share group, if it has any.
    pub(in crate::group) fn share_states_without(
        &self,
        group: &str,
        deleted: impl Iterator<Item = Uuid>,
    ) -> Option<GroupEvent> {
        let found = self.share(group)?;
        let mut states = (*found.states).clone();
        deleted.for_each(|topic| states.forget(topic));
        let change = ShareGroupChange::States(Some(&states).filter(|states| !states.is_empty()).cloned());
        (states != *found.states).then(|| GroupEvent::Share { group: group.to_owned(), change })
    }

    /// The partitions of a share group for which the share coordinators have states.
    pub fn share_group_states(&self, group: &str) -> Result<Arc<ShareGroupStates>, ErrorCode> {
        self.share(group).map(|found| found.states.clone()).ok_or(ErrorCode::GroupIdNotFound)
    }
}

impl ShareHeartbeat {
    fn check_string_lengths(&self) -> Result<(), ErrorCode> {
        let strings = [&self.group, &self.member, &self.client_id, &self.client_host].into_iter();
        let others = self.rack.iter().chain(self.topics.iter().flatten());
        check_lengths(strings.chain(others))
    }
}
