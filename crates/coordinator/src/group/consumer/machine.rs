//! The steps of the state machine on groups of the consumer protocol.

use super::draft::GroupDraft;
use super::records::*;
use super::{ConsumerProtocolGroup, JOIN_EPOCH, LEAVE_EPOCH, PAUSE_EPOCH};
use crate::group::any::{AnyGroup, Group};
use crate::group::command::*;
use crate::group::machine::{GroupMachine, GroupOutput, answer};
use crate::group::membership::MemberRules;
use crate::group::records::{GroupEvent, check_lengths};
use crate::group::timers::{MemberTimer, heartbeat_interval};
use crate::machine::{Reply, StepOutput, Ticket};
use common::types::{ErrorCode, Mono, Now, millis};
use metadata::MetadataImage;
use metadata::image::ConfigResource;
use std::sync::Arc;
use std::time::Duration;

/// The shortest time between two resolutions of a group's regular expressions.
const REGEX_REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(10);

impl GroupMachine {
    pub fn consumer_heartbeat(
        &mut self,
        heartbeat: &ConsumerHeartbeat,
        ticket: Ticket<ConsumerHeartbeatReply>,
        now: Now,
    ) -> GroupOutput {
        let image = (self.metadata)();
        answer(ticket, self.accept_heartbeat(heartbeat, &image, now))
    }

    /// Serves a heartbeat without news from a member of a stable group, as nearly all are. Returns the time until the
    /// next one. `None` if it needs [`GroupMachine::consumer_heartbeat`]; it has had no effect then.
    pub(crate) fn renew_consumer_session(
        &mut self,
        renewal: &SessionRenewal<'_>,
        image: &MetadataImage,
        now: Mono,
    ) -> Option<Duration> {
        self.consumer(renewal.group)
            .filter(|found| found.has_no_news_for(renewal, image, &self.config.assignors))?;
        let settings = image.configs.of(&ConfigResource::group(renewal.group)).map(|settings| &**settings);
        let session = MemberTimer::session(renewal.group, renewal.member);
        let end = now.plus(self.config.consumer.session_timeout(settings));
        self.member_timers.postpone(&session, end).then(|| self.config.consumer.heartbeat_interval(settings))
    }

    fn accept_heartbeat(
        &mut self,
        heartbeat: &ConsumerHeartbeat,
        image: &Arc<MetadataImage>,
        now: Now,
    ) -> Result<(ConsumerHeartbeatAccepted, GroupOutput), ErrorCode> {
        heartbeat.check_string_lengths()?;
        let config = self.config.clone();
        let (mut draft, replaced) = self.draft_for(heartbeat, image, &config.assignors, now)?;
        let before = draft.group.memory();
        let leaves = [LEAVE_EPOCH, PAUSE_EPOCH].contains(&heartbeat.epoch);
        let assignment = if leaves {
            draft.leave(heartbeat).map(|()| None)?
        } else {
            draft.heartbeat(heartbeat, config.consumer.max_size)?
        };
        self.check_memory(&heartbeat.group, before, draft.group.memory(), now.mono)?;
        let epoch = if leaves {
            heartbeat.epoch
        } else {
            self.start_timers(&heartbeat.group, &heartbeat.member, &draft.group, image, now)
        };
        let replies = if replaced.is_empty() {
            vec![]
        } else {
            self.begin_instead_of_classic(&heartbeat.group, &draft.group, image, now)
        };
        let interval = self.interval(heartbeat, &draft.group, image);
        let mut events = replaced;
        events.extend(self.finished(&heartbeat.group, draft, now, || heartbeat.reason()));
        let stale_regexes = self.stale_regexes(&heartbeat.group, image, now);
        let accepted = ConsumerHeartbeatAccepted { epoch, interval, assignment, stale_regexes };
        Ok((accepted, StepOutput { events, replies, ..StepOutput::default() }))
    }

    /// The time until the member's next heartbeat.
    fn interval(
        &self,
        heartbeat: &ConsumerHeartbeat,
        draft: &ConsumerProtocolGroup,
        image: &MetadataImage,
    ) -> Duration {
        let settings = image.configs.of(&ConfigResource::group(heartbeat.group.clone()));
        let interval = self.config.consumer.heartbeat_interval(settings.map(|settings| &**settings));
        let waits = draft.current(&heartbeat.member).state == ReconciliationState::Waiting;
        heartbeat_interval(interval, waits, draft.member_count())
    }

    /// A draft of the group to which the heartbeat belongs, and the events that remove a classic group in its place.
    fn draft_for<'a>(
        &self,
        heartbeat: &ConsumerHeartbeat,
        image: &'a MetadataImage,
        assignors: &'a [super::Assignor],
        now: Now,
    ) -> Result<(GroupDraft<'a>, Vec<GroupEvent>), ErrorCode> {
        let empty = || GroupDraft::new(ConsumerProtocolGroup::default(), image, assignors, now);
        match self.group(&heartbeat.group) {
            Some(AnyGroup::Consumer(found)) => {
                Ok((GroupDraft::new((**found).clone(), image, assignors, now), vec![]))
            }
            _ if heartbeat.epoch != JOIN_EPOCH => Err(ErrorCode::GroupIdNotFound),
            Some(AnyGroup::Share(_) | AnyGroup::Streams(_)) => Err(ErrorCode::GroupIdNotFound),
            None => Ok((empty(), vec![])),
            Some(found @ AnyGroup::Classic(classic)) => {
                let mut draft = empty();
                if !classic.is_empty() {
                    let may_convert = self.config.consumer.migration.upgrade
                        && classic.members.len() <= self.config.consumer.max_size;
                    let taken_over = if may_convert { draft.take_over(classic) } else { None };
                    taken_over.ok_or(ErrorCode::GroupIdNotFound)?;
                    tracing::info!(group = heartbeat.group, "converting the group to the consumer protocol");
                }
                Ok((draft, found.removal(&heartbeat.group)))
            }
        }
    }

    /// Starts the sessions of the members that the group takes over from a classic one. Fails their requests that wait
    /// for a rebalance, so that they join again.
    fn begin_instead_of_classic(
        &mut self,
        group: &str,
        draft: &ConsumerProtocolGroup,
        image: &MetadataImage,
        now: Now,
    ) -> Vec<Reply> {
        for id in draft.members.keys() {
            self.start_timers(group, id, draft, image, now);
        }
        let refused = self.with_group(group, now, |classic, step| classic.refuse_waiting(step));
        refused.map(|((), output)| output.replies).unwrap_or_default()
    }

    /// Renews the session of the member, and limits the time in which it must revoke partitions. Returns its epoch.
    pub(super) fn start_timers(
        &mut self,
        group: &str,
        id: &str,
        draft: &ConsumerProtocolGroup,
        image: &MetadataImage,
        now: Now,
    ) -> i32 {
        let Some(member) = draft.members.get(id) else { return 0 };
        let session = self.session_timeout(group, member, image);
        draft.renew_timers(&mut self.member_timers, group, id, session, now.mono);
        draft.current(id).epoch
    }

    /// Members of the classic protocol choose their own session timeout.
    fn session_timeout(&self, group: &str, member: &ConsumerMember, image: &MetadataImage) -> Duration {
        match &member.classic {
            Some(classic) => millis(classic.session_timeout_ms),
            None => {
                let settings = image.configs.of(&ConfigResource::group(group));
                self.config.consumer.session_timeout(settings.map(|settings| &**settings))
            }
        }
    }

    /// The events of a draft. Notes whether the group has become one that the classic protocol can serve, and the
    /// reason for a new epoch.
    pub(super) fn finished(
        &mut self,
        group: &str,
        draft: GroupDraft<'_>,
        now: Now,
        reason: impl FnOnce() -> String,
    ) -> Vec<GroupEvent> {
        if !draft.changes.is_empty() {
            self.note_conversion(group, &draft.group);
        }
        if let Some(entry) = self.groups.get_mut(group)
            && let AnyGroup::Consumer(found) = &mut entry.group
        {
            found.assigned_at = draft.group.assigned_at;
            found.subscribed.keep_hash(&draft.group.subscribed);
            if found.epoch.epoch != draft.group.epoch.epoch {
                entry.rebalances.add(now.wall, &reason());
            }
        }
        let event = |change| GroupEvent::Consumer { group: group.to_owned(), change };
        draft.changes.into_iter().map(event).collect()
    }

    fn note_conversion(&mut self, group: &str, found: &ConsumerProtocolGroup) {
        let fits = found.members.size() <= self.config.classic.max_size;
        if fits && self.config.consumer.migration.downgrade && found.is_classic_only() {
            self.conversions.insert(group.to_owned());
        }
    }

    /// The regular expressions of the group, if they are due: after new metadata, and regularly for changed rights.
    fn stale_regexes(&mut self, group: &str, image: &MetadataImage, now: Now) -> Vec<String> {
        let interval = self.config.consumer.regex_refresh_interval;
        let Some(entry) = self.groups.get_mut(group) else { return vec![] };
        let AnyGroup::Consumer(found) = &mut entry.group else { return vec![] };
        let is_due = found.refreshed.is_none_or(|(at, seen)| {
            let least = if seen == image.last_entry { interval } else { REGEX_REFRESH_INTERVAL_MIN };
            now.mono >= at.plus(least)
        });
        if found.regexes.is_empty() || !is_due {
            return vec![];
        }
        found.refreshed = Some((now.mono, image.last_entry));
        found.regexes.keys().cloned().collect()
    }

    pub fn regexes_resolved(
        &mut self,
        resolved: RegexesResolved,
        ticket: Ticket<()>,
        now: Now,
    ) -> GroupOutput {
        let done = StepOutput::reply(ticket, ());
        let image = (self.metadata)();
        let config = self.config.clone();
        let Some(found) = self.consumer(&resolved.group) else { return done };
        let mut draft = GroupDraft::new(found.clone(), &image, &config.assignors, now);
        let mut has_changed = false;
        for (regex, resolved) in resolved.regexes {
            let previous = draft.group.regexes.get(&regex);
            if previous.is_some_and(|previous| previous.topics != resolved.topics) {
                draft.change(ConsumerGroupChange::Regex(regex, Some(resolved)));
                has_changed = true;
            }
        }
        draft.start_epoch(has_changed);
        let reason = || "the topics matching a member's subscription pattern have changed".to_owned();
        StepOutput { events: self.finished(&resolved.group, draft, now, reason), ..done }
    }

    /// Starts full sessions after loading.
    pub(in crate::group) fn start_consumer_sessions(&mut self, group: &str, now: Now) {
        let Some(found) = self.consumer(group).cloned() else { return };
        let image = (self.metadata)();
        for id in found.members.keys() {
            self.start_timers(group, id, &found, &image, now);
        }
        self.note_conversion(group, &found);
    }

    pub(in crate::group) fn expire_consumer_member(
        &mut self,
        group: &str,
        found: ConsumerProtocolGroup,
        member: &str,
        now: Now,
    ) -> Vec<GroupEvent> {
        let image = (self.metadata)();
        let config = self.config.clone();
        let mut draft = GroupDraft::new(found, &image, &config.assignors, now);
        draft.remove(&[member.to_owned()]);
        self.finished(group, draft, now, || format!("{member} timed out"))
    }
}

impl ConsumerHeartbeat {
    /// The reason for a new epoch of the group, for administrators.
    fn reason(&self) -> String {
        match self.epoch {
            JOIN_EPOCH => format!("{} joined", self.client_id),
            LEAVE_EPOCH => format!("{} left", self.client_id),
            _ => "the subscribed topics or the assignor have changed".into(),
        }
    }

    fn check_string_lengths(&self) -> Result<(), ErrorCode> {
        let optional = self.instance.iter().chain(&self.rack).chain(&self.regex).chain(&self.assignor);
        let strings = [&self.group, &self.member, &self.client_id, &self.client_host].into_iter();
        check_lengths(strings.chain(optional).chain(self.topics.iter().flatten()))
    }
}
