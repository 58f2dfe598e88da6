//! The steps of the state machine on streams groups.

use super::StreamsProtocolGroup;
use super::command::*;
use super::draft::StreamsDraft;
use super::reported::TaskOffsets;
use super::tasks::TaskSet;
use crate::group::any::{AnyGroup, Group};
use crate::group::command::{JoinGroup, JoinRefused, JoinReply};
use crate::group::consumer::records::ReconciliationState;
use crate::group::consumer::{JOIN_EPOCH, LEAVE_EPOCH, PAUSE_EPOCH};
use crate::group::machine::{GroupMachine, GroupOutput, answer};
use crate::group::membership::MemberRules;
use crate::group::records::{GroupEvent, check_lengths};
use crate::group::timers::{MemberTimer, MemberTimerKind, heartbeat_interval};
use crate::machine::{StepOutput, Ticket};
use common::types::{ErrorCode, Now};
use metadata::MetadataImage;

impl GroupMachine {
    pub(in crate::group) fn streams(&self, group: &str) -> Option<&StreamsProtocolGroup> {
        match self.group(group)? {
            AnyGroup::Streams(found) => Some(found),
            AnyGroup::Classic(_) | AnyGroup::Consumer(_) | AnyGroup::Share(_) => None,
        }
    }

    pub fn streams_heartbeat(
        &mut self,
        heartbeat: &StreamsHeartbeat,
        ticket: Ticket<StreamsHeartbeatReply>,
        now: Now,
    ) -> GroupOutput {
        answer(ticket, self.accept_streams_heartbeat(heartbeat, now))
    }

    fn accept_streams_heartbeat(
        &mut self,
        heartbeat: &StreamsHeartbeat,
        now: Now,
    ) -> Result<(StreamsHeartbeatAccepted, GroupOutput), ErrorCode> {
        heartbeat.check_string_lengths()?;
        let (found, mut events) = self.streams_or_new(heartbeat)?;
        let image = (self.metadata)();
        let StreamsHeartbeat { group, member, .. } = heartbeat;
        let before = found.memory();
        let is_first = found.is_empty();
        let mut draft = self.streams_draft(group, found, &image, now);
        // A thread that fails may leave with this request.
        if heartbeat.shuts_down {
            draft.group.volatile.stopped_by = Some(member.clone());
        }
        if [LEAVE_EPOCH, PAUSE_EPOCH].contains(&heartbeat.epoch) {
            draft.leave(heartbeat)?;
            events.extend(self.finish_streams(group, draft));
            let accepted = StreamsHeartbeatAccepted { epoch: heartbeat.epoch, ..Default::default() };
            return Ok((accepted, StepOutput { events, ..StepOutput::default() }));
        }
        let delay = draft.settings.initial_rebalance_delay;
        draft.is_delayed |= is_first && !delay.is_zero();
        let tasks = draft.heartbeat(heartbeat, self.config.streams.max_size)?;
        if let Err(error) = self.check_memory(group, before, draft.group.memory(), now.mono) {
            // A refusal stops the application, which can run without its report.
            return self.accept_streams_heartbeat(&heartbeat.without_report().ok_or(error)?, now);
        }
        if is_first && draft.is_delayed {
            self.member_timers.set(first_assignment(group), now.mono.plus(delay));
        }
        self.start_streams_timers(group, member, &draft, now);
        let accepted = accepted(heartbeat, tasks, &mut draft);
        events.extend(self.finish_streams(group, draft));
        Ok((accepted, StepOutput { events, ..StepOutput::default() }))
    }

    /// The group of a heartbeat, and the events that remove an empty classic group in its place.
    fn streams_or_new(
        &self,
        heartbeat: &StreamsHeartbeat,
    ) -> Result<(StreamsProtocolGroup, Vec<GroupEvent>), ErrorCode> {
        match self.group(&heartbeat.group) {
            Some(AnyGroup::Streams(found)) => Ok(((**found).clone(), vec![])),
            _ if heartbeat.epoch != JOIN_EPOCH => Err(ErrorCode::GroupIdNotFound),
            None => Ok((StreamsProtocolGroup::default(), vec![])),
            Some(found @ AnyGroup::Classic(classic)) if classic.is_empty() => {
                Ok((StreamsProtocolGroup::default(), found.removal(&heartbeat.group)))
            }
            Some(AnyGroup::Classic(_) | AnyGroup::Consumer(_) | AnyGroup::Share(_)) => {
                Err(ErrorCode::GroupIdNotFound)
            }
        }
    }

    fn streams_draft<'a>(
        &self,
        id: &str,
        group: StreamsProtocolGroup,
        image: &'a MetadataImage,
        now: Now,
    ) -> StreamsDraft<'a> {
        let settings = image.configs.streams_group(id, &self.config.streams);
        let is_delayed = self.member_timers.contains(&first_assignment(id));
        StreamsDraft { group, changes: Vec::new(), image, settings, now, is_delayed }
    }

    fn start_streams_timers(&mut self, group: &str, id: &str, draft: &StreamsDraft<'_>, now: Now) {
        draft.group.renew_timers(
            &mut self.member_timers,
            group,
            id,
            draft.settings.session_timeout,
            now.mono,
        );
    }

    /// The events of a draft.
    fn finish_streams(&mut self, group: &str, draft: StreamsDraft<'_>) -> Vec<GroupEvent> {
        let volatile = draft.group.volatile;
        if self.streams(group).is_none() {
            self.first_report = Some((group.to_owned(), volatile.reports));
        } else {
            self.change_group(group, |found| {
                if let AnyGroup::Streams(found) = found {
                    found.volatile = volatile;
                }
            });
        }
        let event = |change| GroupEvent::Streams { group: group.to_owned(), change };
        draft.changes.into_iter().map(event).collect()
    }

    /// A group without records, but with the report of its first member.
    pub(in crate::group) fn new_streams_group(&mut self, group: &str) -> AnyGroup {
        let mut new = Box::<StreamsProtocolGroup>::default();
        if let Some((_, reports)) = self.first_report.take_if(|(name, _)| name == group) {
            new.volatile.reports = reports;
        }
        AnyGroup::Streams(new)
    }

    /// Starts full sessions after loading.
    pub(in crate::group) fn start_streams_sessions(&mut self, group: &str, now: Now) {
        let Some(found) = self.streams(group).cloned() else { return };
        let image = (self.metadata)();
        let draft = self.streams_draft(group, found, &image, now);
        for id in draft.group.members.keys() {
            self.start_streams_timers(group, id, &draft, now);
        }
    }

    /// Ends the wait for the first members.
    pub(in crate::group) fn assign_first_tasks(&mut self, group: &str, now: Now) -> Vec<GroupEvent> {
        let Some(found) = self.streams(group).filter(|found| !found.is_empty()) else { return vec![] };
        let image = (self.metadata)();
        let mut draft = self.streams_draft(group, found.clone(), &image, now);
        draft.assign();
        self.finish_streams(group, draft)
    }

    pub(in crate::group) fn expire_streams_member(
        &mut self,
        group: &str,
        found: StreamsProtocolGroup,
        member: &str,
        now: Now,
    ) -> Vec<GroupEvent> {
        let image = (self.metadata)();
        let mut draft = self.streams_draft(group, found, &image, now);
        draft.remove(member);
        self.finish_streams(group, draft)
    }

    /// JoinGroup: a member of the classic protocol replaces a streams group without members.
    pub(in crate::group) fn join_instead_of_streams(
        &mut self,
        join: JoinGroup,
        new_member: String,
        ticket: Ticket<JoinReply>,
        now: Now,
    ) -> GroupOutput {
        let found = self.streams(&join.group).filter(|found| found.is_empty());
        let removed = found.map(|found| found.tombstones(&join.group));
        let error = match removed {
            Some(removed) if join.member.is_empty() => {
                return self.make_way(removed, join, new_member, ticket, now);
            }
            Some(_) => ErrorCode::UnknownMemberId,
            None => ErrorCode::InconsistentGroupProtocol,
        };
        StepOutput::reply(ticket, Err(JoinRefused { error, member: join.member }))
    }

    /// StreamsGroupDescribe.
    pub fn describe_streams_group(&self, group: &str) -> DescribeStreamsGroupReply {
        self.streams(group).map(StreamsProtocolGroup::describe).ok_or(ErrorCode::GroupIdNotFound)
    }
}

/// The timer that ends the wait of an empty group for more members.
fn first_assignment(group: &str) -> MemberTimer {
    MemberTimer::new(group, "", MemberTimerKind::FirstAssignment)
}

fn accepted(
    heartbeat: &StreamsHeartbeat,
    tasks: Option<TaskSet>,
    draft: &mut StreamsDraft<'_>,
) -> StreamsHeartbeatAccepted {
    let current = draft.group.current(&heartbeat.member);
    let has_new_epoch = draft.group.epoch.epoch > draft.group.target_epoch;
    let statuses = draft.statuses(&heartbeat.member);
    // Kafka Streams gives up on a missing source topic after two heartbeat intervals.
    let lacks_sources = statuses.iter().any(|status| status.code == StreamsStatusCode::MissingSourceTopics);
    let waits = !lacks_sources && (has_new_epoch || current.state == ReconciliationState::Waiting);
    let interval = heartbeat_interval(draft.settings.heartbeat_interval, waits, draft.group.member_count());
    let has_endpoints = heartbeat.endpoint_epoch == draft.group.endpoint_epoch;
    let member = draft.group.members.get(&heartbeat.member);
    let tag_keys = member.iter().flat_map(|member| member.tags.keys().cloned()).collect();
    StreamsHeartbeatAccepted {
        epoch: current.epoch,
        interval,
        tasks,
        statuses,
        tag_keys,
        missing_topics: draft.plan().missing.clone(),
        endpoint_epoch: draft.group.endpoint_epoch,
        endpoints: (!has_endpoints).then(|| draft.group.endpoints(draft.image)),
    }
}

impl StreamsHeartbeat {
    /// The same heartbeat from a member without local state. `None` if it reports no offsets.
    fn without_report(&self) -> Option<StreamsHeartbeat> {
        let has_offsets = self.task_offsets.iter().chain(&self.task_end_offsets).any(|it| !it.is_empty());
        let none = || Some(TaskOffsets::default());
        has_offsets.then(|| StreamsHeartbeat {
            task_offsets: none(),
            task_end_offsets: none(),
            ..self.clone()
        })
    }

    fn check_string_lengths(&self) -> Result<(), ErrorCode> {
        let strings = [&self.group, &self.member, &self.client_id, &self.client_host].into_iter();
        let others = self.rack.iter().chain(&self.process).chain(&self.instance);
        check_lengths(strings.chain(others))
    }
}
