//! The state machine of one `__consumer_offsets` partition: its groups and their offsets.

use super::any::AnyGroup;
use super::classic::ClassicGroup;
use super::cleanup::Cleanup;
use super::command::*;
use super::config::GroupConfig;
use super::consumer::ConsumerProtocolGroup;
use super::history::RebalanceHistory;
use super::memory::MemoryRefusals;
use super::offsets::GroupOffsets;
use super::reading_start::GroupStarts;
use super::records::{GroupEvent, GroupMetadata, RemovedState};
use super::share::ShareWorkQueue;
use super::step::GroupStep;
use super::streams::reported::StateReports;
use super::timers::{MemberTimer, MemberTimerKind, MemberTimers};
use crate::connection_order::NewestConnection;
use crate::machine::{BatchKind, CoordinatorMachine, CoordinatorRecord, Replayed, StepOutput, Ticket};
use common::types::{ErrorCode, Mono, Now, Uuid};
use metadata::MetadataImage;
use metadata::image::TopicImage;
use replication::partition::replica::TransactionMarker;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// The outcome of one step.
pub type GroupOutput = StepOutput<GroupEvent>;

/// Returns the newest metadata.
pub type MetadataSource = Arc<dyn Fn() -> Arc<MetadataImage> + Send + Sync>;

pub struct GroupMachine {
    pub(super) config: Arc<GroupConfig>,
    pub(super) metadata: MetadataSource,
    pub(super) groups: HashMap<String, GroupEntry>,
    pub(super) offsets: GroupOffsets,
    /// Of the TxnOffsetCommit requests of each producer id.
    pub(super) connections: HashMap<i64, NewestConnection>,
    pub(super) cleanup: Cleanup,
    /// Approximate memory of the members of all groups, in bytes.
    pub(super) member_memory: usize,
    pub(super) refusals: Arc<MemoryRefusals>,
    /// The timers of all groups but classic ones.
    pub(super) member_timers: MemberTimers,
    pub(super) share_work: ShareWorkQueue,
    /// Groups of the consumer protocol whose members all use the classic one.
    pub(super) conversions: BTreeSet<String>,
    /// Joins that wait until an empty group of the consumer protocol has been removed, each with the id for a new
    /// member.
    pub(super) deferred: VecDeque<(JoinGroup, String, Ticket<JoinReply>)>,
    /// The report of the first member of a streams group, until the group's first record is applied.
    pub(super) first_report: Option<(String, StateReports)>,
    /// The time of the next check of each group. An entry may be early or stale, but is never later than the group's
    /// deadline.
    timers: BTreeSet<(Mono, String)>,
}

#[derive(Debug, Default)]
pub(super) struct GroupEntry {
    pub(super) group: AnyGroup,
    /// Its entry in `GroupMachine::timers`.
    timer: Option<Mono>,
    pub(super) rebalances: RebalanceHistory,
    /// By id, for the topics that have grown while the group read them.
    pub(super) partitions_before_growth: BTreeMap<Uuid, i32>,
}

impl GroupMachine {
    pub fn new(config: Arc<GroupConfig>, metadata: MetadataSource) -> Self {
        GroupMachine {
            config,
            metadata,
            groups: HashMap::new(),
            offsets: GroupOffsets::default(),
            connections: HashMap::new(),
            cleanup: Cleanup::default(),
            member_memory: 0,
            refusals: Arc::default(),
            member_timers: MemberTimers::default(),
            share_work: ShareWorkQueue::default(),
            conversions: BTreeSet::new(),
            deferred: VecDeque::new(),
            first_report: None,
            timers: BTreeSet::new(),
        }
    }

    pub(super) fn group(&self, group: &str) -> Option<&AnyGroup> {
        self.groups.get(group).map(|entry| &entry.group)
    }

    pub(super) fn starts<'a>(&'a self, group: &'a str) -> GroupStarts<'a> {
        let partitions_before_growth = self.groups.get(group).map(|entry| &entry.partitions_before_growth);
        GroupStarts { group, offsets: &self.offsets, partitions_before_growth }
    }

    /// `grown` has each topic with its previous partition count.
    pub(super) fn topics_grown(&mut self, grown: &[(Arc<TopicImage>, i32)]) {
        for (group, entry) in &mut self.groups {
            for (topic, before) in grown {
                let has_offsets = self.offsets.of(group).is_some_and(|all| all.contains_key(&topic.name));
                if has_offsets || !entry.group.is_empty() && entry.group.is_subscribed_to(&topic.name) {
                    entry.partitions_before_growth.entry(topic.id).or_insert(*before);
                }
            }
        }
    }

    pub(super) fn classic(&self, group: &str) -> Option<&ClassicGroup> {
        self.groups.get(group)?.classic()
    }

    pub(super) fn consumer(&self, group: &str) -> Option<&ConsumerProtocolGroup> {
        match self.group(group)? {
            AnyGroup::Consumer(found) => Some(found),
            AnyGroup::Classic(_) | AnyGroup::Share(_) | AnyGroup::Streams(_) => None,
        }
    }

    /// Runs `work` on an existing classic group, then updates the group's memory and its timer. Removes the group if
    /// nothing is left.
    pub(super) fn with_group<T>(
        &mut self,
        group: &str,
        now: Now,
        work: impl FnOnce(&mut ClassicGroup, &mut GroupStep<'_>) -> T,
    ) -> Option<(T, GroupOutput)> {
        let free_memory = self.free_memory(group);
        let entry = self.groups.get_mut(group)?;
        let memory = entry.memory(group);
        let AnyGroup::Classic(classic) = &mut entry.group else { return None };
        let mut step = GroupStep::new(group, &self.config, now, free_memory, &self.refusals);
        let result = work(classic, &mut step);
        let is_removable = classic.is_removable();
        self.member_memory = self.member_memory - memory + entry.memory(group);
        let GroupStep { next_deadline: deadline, out, rebalance, .. } = step;
        if let Some(reason) = rebalance {
            entry.rebalances.add(now.wall, &reason);
        }
        let is_unused = is_removable && self.offsets.of(group).is_none();
        match deadline {
            _ if is_unused && !self.offsets.in_transaction(group) => drop(self.groups.remove(group)),
            Some(deadline) => self.set_timer(group, deadline),
            None => {}
        }
        Some((result, out))
    }

    /// Changes a group, which may be new, and updates its memory.
    pub(super) fn change_group(&mut self, id: &str, change: impl FnOnce(&mut AnyGroup)) {
        let entry = self.groups.entry(id.to_owned()).or_default();
        let memory = entry.memory(id);
        change(&mut entry.group);
        self.member_memory = self.member_memory - memory + entry.memory(id);
    }

    /// Schedules a check of the group no later than `at`.
    fn set_timer(&mut self, group: &str, at: Mono) {
        let Some(entry) = self.groups.get_mut(group) else { return };
        if entry.timer.is_some_and(|timer| timer <= at) {
            return;
        }
        if let Some(previous) = entry.timer.replace(at) {
            self.timers.remove(&(previous, group.to_owned()));
        }
        self.timers.insert((at, group.to_owned()));
    }

    /// JoinGroup. `new_member` is the id to assign if the member is new.
    pub fn join(
        &mut self,
        join: JoinGroup,
        new_member: String,
        ticket: Ticket<JoinReply>,
        now: Now,
    ) -> GroupOutput {
        if let Err(error) = self.check_join(&join) {
            return StepOutput::reply(ticket, Err(JoinRefused { error, member: join.member }));
        }
        let group = join.group.clone();
        let join = join.with_unique_protocols();
        if self.consumer(&group).is_some() {
            return self.join_consumer_group(join, new_member, ticket, now);
        }
        if self.share(&group).is_some() {
            return StepOutput::reply(ticket, Err(ErrorCode::InconsistentGroupProtocol.into()));
        }
        if self.streams(&group).is_some() {
            return self.join_instead_of_streams(join, new_member, ticket, now);
        }
        self.groups.entry(group.clone()).or_default();
        let outcome =
            self.with_group(&group, now, |classic, step| classic.join(join, new_member, ticket, step));
        outcome.map(|((), out)| out).unwrap_or_default()
    }

    /// A member with an id must join an existing group. Only members without one create a group.
    fn check_join(&self, join: &JoinGroup) -> Result<(), ErrorCode> {
        join.check_string_lengths()?;
        join.check_protocols()?;
        if join.session_timeout < self.config.classic.min_session_timeout
            || join.session_timeout > self.config.classic.max_session_timeout
        {
            return Err(ErrorCode::InvalidSessionTimeout);
        }
        if !join.member.is_empty() && !self.groups.contains_key(&join.group) {
            return Err(ErrorCode::UnknownMemberId);
        }
        Ok(())
    }

    pub fn sync(&mut self, sync: SyncGroup, ticket: Ticket<SyncReply>, now: Now) -> GroupOutput {
        let group = sync.group.clone();
        if self.consumer(&group).is_some() {
            return self.sync_in_consumer_group(&sync, ticket, now);
        }
        if self.share(&group).is_some() || self.streams(&group).is_some() {
            return StepOutput::reply(ticket, Err(ErrorCode::InconsistentGroupProtocol));
        }
        let outcome = self.with_group(&group, now, |classic, step| classic.sync(sync, ticket, step));
        let unknown = || StepOutput::reply(ticket, Err(ErrorCode::UnknownMemberId));
        outcome.map_or_else(unknown, |((), out)| out)
    }

    pub fn heartbeat(&mut self, heartbeat: &Heartbeat, now: Now) -> HeartbeatReply {
        if self.consumer(&heartbeat.group).is_some() {
            return self.heartbeat_in_consumer_group(heartbeat, now);
        }
        let outcome =
            self.with_group(&heartbeat.group, now, |classic, step| classic.heartbeat(heartbeat, step));
        outcome.map_or(Err(ErrorCode::UnknownMemberId), |(reply, _)| reply)
    }

    pub fn leave(&mut self, leave: LeaveGroup, ticket: Ticket<LeaveReply>, now: Now) -> GroupOutput {
        if self.consumer(&leave.group).is_some() {
            return self.leave_consumer_group(leave, ticket, now);
        }
        let LeaveGroup { group, members } = leave;
        if self.classic(&group).is_none() {
            let unknown = members.into_iter().map(|leaving| LeaveResult {
                member: leaving.member,
                instance: leaving.instance,
                error: Some(ErrorCode::UnknownMemberId),
            });
            return StepOutput::reply(ticket, Ok(unknown.collect()));
        }
        let outcome = self.with_group(&group, now, |classic, step| {
            let left = classic.leave(members, step);
            step.reply(ticket, Ok(left));
        });
        outcome.map(|((), out)| out).unwrap_or_default()
    }

    /// A commit renews the session, except while an assignment is awaited.
    pub(super) fn renew_session(&mut self, group: &str, member: &str, now: Now) {
        self.with_group(group, now, |classic, step| classic.renew_session(member, step));
    }

    /// Expires the deadlines of the first group that is due.
    fn run_due_group(&mut self, now: Now) -> GroupOutput {
        let Some((at, group)) = self.timers.pop_first() else { return StepOutput::default() };
        let Some(entry) = self.groups.get_mut(&group).filter(|entry| entry.timer == Some(at)) else {
            return StepOutput::default();
        };
        entry.timer = None;
        let outcome = self.with_group(&group, now, |classic, step| {
            classic.expire(step);
            classic.deadline()
        });
        let Some((deadline, out)) = outcome else { return StepOutput::default() };
        if let Some(deadline) = deadline {
            self.set_timer(&group, deadline);
        }
        out
    }

    /// Runs the first timer of a consumer, share or streams group, if it is due.
    fn run_member_timer(&mut self, now: Now) -> GroupOutput {
        let Some(timer) = self.member_timers.expired(now.mono) else { return StepOutput::default() };
        let events = if timer.kind == MemberTimerKind::FirstAssignment {
            self.member_timers.cancel(&timer);
            self.assign_first_tasks(timer.group(), now)
        } else {
            self.expire_member(&timer, now)
        };
        StepOutput { events, ..StepOutput::default() }
    }

    /// Removes a member that missed its session or rebalance timeout. The timer is cancelled when the log has the
    /// removal.
    fn expire_member(&mut self, timer: &MemberTimer, now: Now) -> Vec<GroupEvent> {
        let group = timer.group();
        let member = timer.member();
        let Some(found) = self.group(group).filter(|found| found.is_late(member, &timer.kind)) else {
            self.member_timers.cancel(timer);
            return vec![];
        };
        tracing::info!(group, member, timer = ?timer.kind, "a member did not respond in time: removing it");
        match found {
            AnyGroup::Classic(_) => vec![],
            AnyGroup::Consumer(found) => self.expire_consumer_member(group, (**found).clone(), member, now),
            AnyGroup::Share(found) => self.expire_share_member(group, (**found).clone(), member, now),
            AnyGroup::Streams(found) => self.expire_streams_member(group, (**found).clone(), member, now),
        }
    }

    /// Ends a transaction of a producer in this partition. Its pending offsets then take effect or are dropped.
    pub fn end_transaction(&mut self, marker: TransactionMarker, ticket: Ticket<()>) -> GroupOutput {
        let TransactionMarker { producer, committed, .. } = marker;
        let ended = GroupEvent::TransactionEnded { producer_id: producer.id, committed };
        StepOutput { events: vec![ended], batch: BatchKind::Marker(marker), ..StepOutput::reply(ticket, ()) }
    }

    pub fn has_group(&self, group: &str) -> bool {
        self.groups.contains_key(group)
    }

    /// The type of a group in ListGroups. `None` if it does not exist.
    pub fn kind_of(&self, group: &str) -> Option<&'static str> {
        self.group(group).map(|found| found.kind())
    }

    /// ConsumerGroupDescribe.
    pub fn describe_consumer_group(&self, group: &str) -> DescribeConsumerGroupReply {
        let found = self.consumer(group).ok_or(ErrorCode::GroupIdNotFound)?;
        Ok(found.describe(&self.config.assignors))
    }

    /// Checks the memory counter against the groups.
    #[cfg(test)]
    pub(crate) fn check_member_memory(&self) {
        let expected: usize = self.groups.iter().map(|(group, entry)| entry.memory(group)).sum();
        assert_eq!(self.member_memory, expected);
    }

    fn apply_group(&mut self, group: &str, value: Option<&GroupMetadata>) {
        let Some(value) = value else { return self.forget_group(group) };
        self.change_group(group, |found| {
            if !matches!(found, AnyGroup::Classic(_)) {
                *found = AnyGroup::default();
            }
            if let AnyGroup::Classic(classic) = found {
                classic.apply(value);
            }
        });
    }

    /// Applies a record of a consumer, share or streams group. `new_group` makes the group for its first record.
    fn apply_change(
        &mut self,
        group: &str,
        event: &GroupEvent,
        removed: Option<RemovedState<'_>>,
        new_group: impl FnOnce(&mut Self) -> AnyGroup,
    ) {
        let exists = self.group(group).is_some_and(|found| found.is_changed_by(event));
        if !exists {
            // A group of another protocol has replaced this one, or compaction has left only its tombstones.
            if removed.is_some() {
                return;
            }
            let new = new_group(self);
            self.change_group(group, |found| *found = new);
        }
        self.change_group(group, |found| found.apply_change(event));
        match removed {
            Some(RemovedState::Member(member)) => self.member_timers.cancel_all(group, member),
            Some(RemovedState::Group) => self.forget_group(group),
            Some(RemovedState::Part) | None => {}
        }
    }

    /// Remaining offsets still belong to a group, now without members.
    pub(super) fn forget_group(&mut self, group: &str) {
        let removed = self.groups.remove(group);
        self.member_memory -= removed.map_or(0, |entry| entry.memory(group));
        if self.offsets.of(group).is_some() {
            self.groups.entry(group.to_owned()).or_default();
        }
    }
}

/// Answers a request that is either accepted, with the output of its step, or refused without any.
pub(super) fn answer<T: Send + 'static>(
    ticket: Ticket<Result<T, ErrorCode>>,
    outcome: Result<(T, GroupOutput), ErrorCode>,
) -> GroupOutput {
    match outcome {
        Ok((accepted, mut output)) => {
            output.replies.push(ticket.answer(Ok(accepted)));
            output
        }
        Err(error) => StepOutput::reply(ticket, Err(error)),
    }
}

impl GroupEntry {
    pub(super) fn classic(&self) -> Option<&ClassicGroup> {
        match &self.group {
            AnyGroup::Classic(classic) => Some(classic),
            AnyGroup::Consumer(_) | AnyGroup::Share(_) | AnyGroup::Streams(_) => None,
        }
    }

    /// Includes the group id, which the timers contain too.
    pub(super) fn memory(&self, group: &str) -> usize {
        match self.group.memory() {
            0 => 0,
            memory => memory + 2 * group.len(),
        }
    }
}

impl CoordinatorMachine for GroupMachine {
    type Event = GroupEvent;

    fn tick(&mut self, now: Now) -> GroupOutput {
        if let Some((join, new_member, ticket)) = self.deferred.pop_front() {
            return self.join(join, new_member, ticket, now);
        }
        if let Some(group) = self.conversions.first().cloned() {
            return self.convert_to_classic(&group, now);
        }
        let is_due = |at: Option<Mono>| at.is_some_and(|at| at <= now.mono);
        if is_due(self.timers.first().map(|(at, _)| *at)) {
            self.run_due_group(now)
        } else if is_due(self.member_timers.next_visit()) {
            self.run_member_timer(now)
        } else if is_due(self.share_work.deadline()) {
            self.offer_share_work(now)
        } else {
            self.clean_up(now)
        }
    }

    fn apply(&mut self, event: &GroupEvent) {
        match event {
            GroupEvent::Group { group, value } => self.apply_group(group, value.as_ref()),
            GroupEvent::Offset { key, value: Some(value) } => {
                if !self.groups.contains_key(&*key.group) {
                    self.groups.entry(key.group.to_string()).or_default();
                }
                self.offsets.put(key, value.clone());
            }
            GroupEvent::Offset { key, value: None } => self.offsets.remove(key),
            GroupEvent::PendingOffset { producer_id, key, value } => {
                self.groups.entry(key.group.to_string()).or_default();
                self.offsets.put_pending(*producer_id, key, value.clone());
            }
            GroupEvent::TransactionEnded { producer_id, committed } => {
                self.offsets.end_transaction(*producer_id, *committed);
            }
            GroupEvent::Consumer { group, change } => {
                self.apply_change(group, event, change.removed(), |_| AnyGroup::Consumer(Box::default()));
            }
            GroupEvent::Share { group, change } => {
                self.share_work.follow(group, change);
                self.apply_change(group, event, change.removed(), |_| AnyGroup::Share(Box::default()));
            }
            GroupEvent::Streams { group, change } => {
                self.apply_change(group, event, change.removed(), |machine| machine.new_streams_group(group));
            }
        }
    }

    /// Ends the session of a member whose join has failed. Only members have sessions, so a renewal looks none up.
    fn refused(&mut self, event: &GroupEvent) {
        if let Some((group, member)) = event.written_member()
            && !self.group(group).is_some_and(|found| found.has_member_record(member))
        {
            self.member_timers.cancel_all(group, member);
        }
    }

    fn next_deadline(&self) -> Option<Mono> {
        if !self.deferred.is_empty() || !self.conversions.is_empty() {
            return Some(Mono::MIN);
        }
        let timer = self.timers.first().map(|(at, _)| *at);
        let member_timer = self.member_timers.next_visit();
        let deadlines = [timer, member_timer, self.share_work.deadline(), self.cleanup.deadline()];
        deadlines.into_iter().flatten().min()
    }

    fn loaded(&mut self, now: Now) {
        let groups: Vec<String> = self.groups.keys().cloned().collect();
        for group in &groups {
            self.with_group(group, now, ClassicGroup::start_sessions);
            self.start_consumer_sessions(group, now);
            self.start_share_sessions(group, now);
            self.start_streams_sessions(group, now);
        }
        let image = (self.metadata)();
        for entry in self.groups.values_mut() {
            // The members have not noticed the partitions beyond their assignment yet.
            let has_grown = |id: &Uuid, count: &mut i32| {
                image.topics.by_id(*id).is_some_and(|topic| topic.partition_count() > *count)
            };
            entry.partitions_before_growth = entry.group.assigned_counts(&image);
            entry.partitions_before_growth.retain(has_grown);
        }
        self.cleanup.begin(now, &self.config);
    }

    fn set_expiry_lag(&mut self, lag: Duration) {
        self.cleanup.expiry_lag = lag;
    }

    /// Deletes the offsets of topics that no longer exist.
    fn reconcile(&mut self, now: Now) {
        let topics = (self.metadata)().topics.clone();
        self.reconcile_topics(&topics, now);
    }

    fn encode(event: &GroupEvent) -> CoordinatorRecord {
        event.encode()
    }

    fn decode(replayed: Replayed) -> Option<GroupEvent> {
        GroupEvent::decode(replayed)
    }
}
