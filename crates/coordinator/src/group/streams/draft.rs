//! A copy of a streams group on which one step works.

use super::StreamsProtocolGroup;
use super::assignor::{TaskOwner, assign};
use super::command::{StreamsHeartbeat, StreamsStatus, StreamsStatusCode};
use super::plan::TopologyPlan;
use super::records::*;
use super::tasks::{Task, TaskSet};
use super::topology::StreamsTopology;
use crate::group::consumer::reconcile::Reconciliation;
use crate::group::consumer::records::{FIRST_EPOCH, ReconciliationState, next_epoch};
use crate::group::consumer::{JOIN_EPOCH, PAUSE_EPOCH};
use crate::group::membership::{
    HeartbeatMember, MemberChange, MemberRules, changed_targets, was_just_assigned,
};
use common::types::{ErrorCode, Now};
use config::StreamsGroupSettings;
use metadata::MetadataImage;
use std::sync::Arc;

/// The copy, and the changes that lead from the group to it.
pub(super) struct StreamsDraft<'a> {
    pub group: StreamsProtocolGroup,
    pub changes: Vec<StreamsGroupChange>,
    pub image: &'a MetadataImage,
    pub settings: StreamsGroupSettings,
    pub now: Now,
    /// The first assignment waits for more members.
    pub is_delayed: bool,
}

impl StreamsDraft<'_> {
    pub fn change(&mut self, change: StreamsGroupChange) {
        self.group.apply(&change);
        self.changes.push(change);
    }

    fn change_members(&mut self, changes: Vec<MemberChange<StreamsMember>>) {
        for change in changes {
            self.change(change.into());
        }
    }

    /// A heartbeat of a member that stays. `max_size` limits the members of the group. Returns the tasks if the client
    /// must know them.
    pub fn heartbeat(
        &mut self,
        heartbeat: &StreamsHeartbeat,
        max_size: usize,
    ) -> Result<Option<TaskSet>, ErrorCode> {
        let id = &heartbeat.member;
        let before = self.group.current(id);
        self.change_members(self.group.admit(sender(heartbeat), heartbeat.owned.as_ref(), max_size)?);
        self.initialize(heartbeat.topology.as_ref())?;
        let has_changed = self.update(heartbeat);
        self.group.volatile.reports.update(heartbeat);
        if self.plan().is_invalid {
            return Err(ErrorCode::StreamsInvalidTopology);
        }
        self.check_owned(heartbeat, &before)?;
        self.start_epoch(has_changed);
        self.assign();
        self.reconcile(id, heartbeat.owned.as_ref())?;
        let current = self.group.current(id);
        let assigned = || current.assigned.keys();
        // A client with an earlier epoch or with other tasks has missed the last response.
        let runs_others = heartbeat.owned.as_ref().is_some_and(|owned| !owned.iter().eq(assigned()));
        let has_news = heartbeat.epoch != before.epoch
            || heartbeat.epoch == JOIN_EPOCH
            || runs_others
            || !assigned().eq(before.assigned.keys());
        Ok(has_news.then(|| assigned().cloned().collect()))
    }

    /// Refuses tasks that the topology does not have, unless the member got them before its topics changed.
    fn check_owned(&mut self, heartbeat: &StreamsHeartbeat, current: &CurrentTasks) -> Result<(), ErrorCode> {
        let plan = self.plan();
        let is_known = |task: &Task| {
            let planned = plan.subtopologies.get(&task.id.subtopology);
            planned.is_some_and(|planned| (0..planned.tasks).contains(&task.id.partition))
                || current.holds(task)
        };
        let is_valid = !plan.is_ready() || heartbeat.owned.iter().flatten().all(is_known);
        if is_valid { Ok(()) } else { Err(ErrorCode::InvalidRequest) }
    }

    /// The first member decides on the topology of the group.
    fn initialize(&mut self, topology: Option<&StreamsTopology>) -> Result<(), ErrorCode> {
        match (&self.group.topology, topology) {
            // The member must join again, with its topology.
            (None, None) => Err(ErrorCode::FencedMemberEpoch),
            (None, Some(topology)) => {
                self.change(StreamsGroupChange::Topology(Some(topology.clone())));
                Ok(())
            }
            (Some(known), Some(topology)) if topology.epoch >= known.epoch && *topology != **known => {
                Err(ErrorCode::InvalidRequest)
            }
            (Some(_), _) => Ok(()),
        }
    }

    /// Adds or updates a member. Returns whether it is new, or differs in a way that an assignor may depend on.
    fn update(&mut self, heartbeat: &StreamsHeartbeat) -> bool {
        let previous = self.group.members.get(&heartbeat.member).cloned();
        let mut known = previous.as_deref().cloned().unwrap_or_default();
        // A join is complete: a static member inherits no endpoint from its previous process.
        if heartbeat.epoch == JOIN_EPOCH {
            known = StreamsMember {
                instance: known.instance,
                process: known.process,
                ..StreamsMember::default()
            };
        }
        let topology = heartbeat.topology.as_ref();
        let member = StreamsMember {
            instance: heartbeat.instance.clone().or(known.instance),
            rack: heartbeat.rack.clone().or(known.rack),
            client_id: heartbeat.client_id.clone(),
            client_host: heartbeat.client_host.clone(),
            rebalance_timeout_ms: heartbeat.rebalance_timeout_ms.unwrap_or(known.rebalance_timeout_ms),
            topology_epoch: topology.map_or(known.topology_epoch, |topology| topology.epoch),
            process: heartbeat.process.clone().unwrap_or(known.process),
            endpoint: heartbeat.endpoint.clone().or(known.endpoint),
            tags: heartbeat.tags.clone().unwrap_or(known.tags),
        };
        if previous.as_deref() == Some(&member) {
            return false;
        }
        let has_moved = previous.is_none_or(|it| {
            (&it.process, &it.rack, &it.tags, it.topology_epoch)
                != (&member.process, &member.rack, &member.tags, member.topology_epoch)
        });
        self.change(StreamsGroupChange::Member(heartbeat.member.clone(), Some(member)));
        has_moved
    }

    /// The last heartbeat of a member.
    pub fn leave(&mut self, heartbeat: &StreamsHeartbeat) -> Result<(), ErrorCode> {
        let id = &heartbeat.member;
        self.group.check_leave(sender(heartbeat))?;
        if heartbeat.epoch == PAUSE_EPOCH {
            let mut current = CurrentTasks { state: ReconciliationState::Stable, ..self.group.paused(id) };
            current.assigned.values_mut().for_each(|since| *since = 0);
            self.change(StreamsGroupChange::Current(id.clone(), Some(current)));
            self.end_shutdown();
        } else {
            self.remove(id);
        }
        Ok(())
    }

    /// Removes a member. The others get its tasks with their next heartbeats.
    pub fn remove(&mut self, id: &str) {
        self.change_members(self.group.removal(id));
        self.end_shutdown();
        self.start_epoch(true);
    }

    /// Once no member runs, a request to stop the application is fulfilled. It must not stop the next start too.
    fn end_shutdown(&mut self) {
        let group = &mut self.group;
        if group.volatile.stopped_by.is_some() && group.members.keys().all(|id| group.is_paused(id)) {
            group.volatile.stopped_by = None;
        }
    }

    /// The plan for the newest topics.
    pub fn plan(&mut self) -> Arc<TopologyPlan> {
        let entry = self.image.last_entry;
        if let Some((seen, plan)) = &self.group.volatile.plan
            && *seen == entry
        {
            return plan.clone();
        }
        let topology = self.group.topology.clone().unwrap_or_default();
        let plan = Arc::new(TopologyPlan::of(&topology, self.image));
        self.group.volatile.plan = Some((entry, plan.clone()));
        plan
    }

    /// Starts the next group epoch if the members, the topics or the settings have changed.
    fn start_epoch(&mut self, has_changed: bool) {
        let plan = self.plan();
        let epoch = self.group.topology.as_ref().map(|topology| topology.epoch);
        let known = self.group.epoch;
        let newest = StreamsGroupEpoch {
            epoch: known.epoch,
            topics_hash: plan.topics_hash,
            validated_topology: epoch.filter(|_| plan.is_ready()),
            standby_replicas: Some(self.settings.standby_replicas),
            empty_since: self.group.members.is_empty().then_some(self.now.wall),
        };
        if has_changed || newest != known {
            let epoch = next_epoch(known.epoch);
            self.change(StreamsGroupChange::Epoch(Some(StreamsGroupEpoch { epoch, ..newest })));
        }
    }

    /// Computes the target assignment for a new epoch.
    pub fn assign(&mut self) {
        let interval = self.settings.assignment_interval;
        let is_alone = self.group.members.size() == 1;
        let last = self.group.volatile.assigned_at;
        let is_early = !is_alone && was_just_assigned(last, interval, self.now.mono);
        let epoch = self.group.epoch.epoch;
        if epoch == self.group.target_epoch || is_early || self.is_delayed {
            return;
        }
        let plan = self.plan();
        // The first tasks must not wait because there were none before.
        self.group.volatile.assigned_at = plan.is_ready().then_some(self.now.mono);
        for (id, target) in changed_targets(&self.group.roster.target, self.targets(&plan)) {
            self.change(StreamsGroupChange::Target(id, Some(target)));
        }
        self.change(StreamsGroupChange::TargetEpoch(Some(epoch)));
    }

    /// The next target assignment of each member.
    fn targets(&self, plan: &TopologyPlan) -> Vec<(String, TaskSet)> {
        let members = self.group.members.iter();
        let owners = members.map(|(id, member)| TaskOwner {
            process: &member.process,
            previous: self.group.roster.target.get(id).map(|target| &**target),
            offsets: self.group.volatile.reports.of(id).map(|report| &*report.offsets),
            is_starting: self.group.volatile.reports.of(id).is_some_and(|report| report.is_first),
        });
        let owners: Vec<TaskOwner<'_>> = owners.collect();
        let standby_replicas = usize::try_from(self.settings.standby_replicas).unwrap_or_default();
        let targets = assign(&owners, &plan.subtopologies, standby_replicas);
        self.group.members.keys().cloned().zip(targets).collect()
    }

    /// Moves a member towards its target.
    fn reconcile(&mut self, id: &str, owned: Option<&TaskSet>) -> Result<(), ErrorCode> {
        let current = self.group.current(id);
        // Epoch 0 would ask the member to join again.
        let target_epoch = self.group.target_epoch.max(FIRST_EPOCH);
        if current.has_reached(target_epoch) {
            return Ok(());
        }
        let target = self.group.target(id);
        let is_free = |task: &Task| self.group.is_free(task, id);
        let reconciliation = Reconciliation {
            current: &current,
            target_epoch,
            target: &target,
            is_subscribed: &|_| true,
            owned,
            is_free: &is_free,
        };
        let next = reconciliation.next(false)?;
        if next != *current {
            self.change(StreamsGroupChange::Current(id.to_owned(), Some(next)));
        }
        Ok(())
    }

    /// The statuses that a member has to know.
    pub fn statuses(&mut self, id: &str) -> Vec<StreamsStatus> {
        let plan = self.plan();
        let own = self.group.members.get(id).map_or(0, |member| member.topology_epoch);
        let newest = self.group.topology.as_ref().map_or(0, |topology| topology.epoch);
        let stale = (own < newest).then(|| StreamsStatus {
            code: StreamsStatusCode::StaleTopology,
            detail: format!("The member's topology epoch is {own}, but the group's is {newest}."),
        });
        // The client pauses while it has this status, so members that have a target are spared.
        let is_new = !self.group.roster.target.contains_key(id);
        let reason = if self.is_delayed {
            "The initial assignment is delayed to let more members join."
        } else {
            "The next assignment is delayed until the assignment interval has elapsed."
        };
        let is_waiting = (self.is_delayed || is_new) && self.group.epoch.epoch > self.group.target_epoch;
        let delayed = is_waiting
            .then(|| StreamsStatus { code: StreamsStatusCode::AssignmentDelayed, detail: reason.to_owned() });
        let stopped = self.group.volatile.stopped_by.as_ref().map(|member| StreamsStatus {
            code: StreamsStatusCode::ShutdownApplication,
            detail: format!("Member {member} has stopped the application."),
        });
        [stale, delayed, plan.problem.clone(), stopped].into_iter().flatten().collect()
    }
}

fn sender(heartbeat: &StreamsHeartbeat) -> HeartbeatMember<'_> {
    HeartbeatMember {
        member: &heartbeat.member,
        instance: heartbeat.instance.as_ref(),
        epoch: heartbeat.epoch,
    }
}
