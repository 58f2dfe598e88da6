//! The rebalance: the join phase between two generations.

use super::{ClassicGroup, ClassicGroupState, GroupMember, JoinTimer};
use crate::group::any::Group;
use crate::group::command::JoinedGroup;
use crate::group::step::GroupStep;
use common::types::ErrorCode;
use std::collections::HashMap;
use std::time::Duration;

/// Selects the protocol with the most first preferences among those that all members support. On a tie, the first
/// member's preference decides.
pub(super) fn select_protocol<'a>(members: impl Iterator<Item = &'a GroupMember>) -> Option<String> {
    let members: Vec<&GroupMember> = members.collect();
    let supporters = counts(members.iter().flat_map(|member| member.protocol_names()));
    let is_common = |name: &&str| supporters[name] == members.len();
    let votes = counts(members.iter().filter_map(|member| member.protocol_names().find(is_common)));
    let candidates: Vec<&str> = members.first()?.protocol_names().filter(is_common).collect();
    let best = candidates.iter().rev().max_by_key(|name| votes.get(**name));
    best.map(|name| (*name).to_owned())
}

fn counts<'a>(names: impl Iterator<Item = &'a str>) -> HashMap<&'a str, usize> {
    let mut counts = HashMap::new();
    names.for_each(|name| *counts.entry(name).or_default() += 1);
    counts
}

impl ClassicGroup {
    /// Starts a rebalance, or completes the join phase if all members have joined.
    pub(super) fn rebalance(&mut self, step: &mut GroupStep<'_>, reason: &str) {
        match self.state {
            ClassicGroupState::PreparingRebalance => self.maybe_complete_join(step),
            ClassicGroupState::Empty | ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                let group = step.group;
                let generation = self.generation;
                tracing::info!(group, generation, reason, "starting a rebalance");
                self.prepare_rebalance(step, reason);
            }
        }
    }

    /// Fails all requests that wait for other members. Their clients join again.
    pub(crate) fn refuse_waiting(&mut self, step: &mut GroupStep<'_>) {
        for (member, join) in self.members.take_joins() {
            if let Some(ticket) = join {
                step.refuse_join(ticket, ErrorCode::RebalanceInProgress, "");
            }
            if let Some(ticket) = member.sync.take() {
                step.refuse_sync(ticket, ErrorCode::RebalanceInProgress);
            }
        }
    }

    pub(super) fn prepare_rebalance(&mut self, step: &mut GroupStep<'_>, reason: &str) {
        step.rebalance = Some(reason.to_owned());
        if self.state == ClassicGroupState::CompletingRebalance {
            self.clear_assignments(step);
        }
        self.unsynced.clear();
        self.syncing.clear();
        self.sync_deadline = None;
        self.is_initial_rebalance = self.is_empty();
        self.has_new_members = false;
        self.state = ClassicGroupState::PreparingRebalance;
        if self.is_initial_rebalance {
            let delay = step.config.classic.initial_rebalance_delay;
            let extension = self.rebalance_timeout().saturating_sub(delay);
            self.set_join_timer(delay, extension, step);
        } else if self.all_joined() {
            self.complete_join(step);
        } else {
            self.set_join_timer(self.rebalance_timeout(), Duration::ZERO, step);
        }
    }

    fn set_join_timer(&mut self, delay: Duration, extension: Duration, step: &mut GroupStep<'_>) {
        self.join_timer = Some(JoinTimer { at: step.deadline(delay), delay, extension });
    }

    /// Fails pending syncs of a generation that will not complete. Their members must rejoin.
    fn clear_assignments(&mut self, step: &mut GroupStep<'_>) {
        self.members.clear_assignments();
        for member in self.members.values_mut() {
            if let Some(ticket) = member.sync.take() {
                step.refuse_sync(ticket, ErrorCode::RebalanceInProgress);
                member.renew_session(step);
            }
        }
    }

    pub(super) fn all_joined(&self) -> bool {
        self.pending.is_empty() && self.members.joining() == self.members.len()
    }

    /// Completes the join phase if all members have joined. An initial rebalance always runs until its timer ends.
    pub(super) fn maybe_complete_join(&mut self, step: &mut GroupStep<'_>) {
        if self.state == ClassicGroupState::PreparingRebalance
            && !self.is_initial_rebalance
            && self.all_joined()
        {
            self.complete_join(step);
        }
    }

    /// Ends the initial delay. Extends it if members joined meanwhile, up to the longest rebalance timeout.
    pub(super) fn end_initial_delay(
        &mut self,
        timer: Duration,
        extension: Duration,
        step: &mut GroupStep<'_>,
    ) {
        if !self.has_new_members || extension.is_zero() {
            return self.complete_join(step);
        }
        self.has_new_members = false;
        let delay = step.config.classic.initial_rebalance_delay.min(extension);
        self.set_join_timer(delay, extension.saturating_sub(timer), step);
    }

    /// Starts the next generation with the members that joined. Static members stay until their session ends.
    pub(super) fn complete_join(&mut self, step: &mut GroupStep<'_>) {
        self.join_timer = None;
        self.members.retain(|member| member.join.is_some() || member.instance.is_some());
        if self.members.is_empty() {
            self.leader = None;
            // Retries if the log refuses the record. Otherwise applying the record clears the timer.
            self.set_join_timer(Duration::ZERO, Duration::ZERO, step);
            return self.record_empty(step);
        }
        if !self.elect_leader() {
            return self.set_join_timer(self.rebalance_timeout(), Duration::ZERO, step);
        }
        self.generation = self.next_generation();
        self.epochs.clear();
        self.protocol = select_protocol(self.members.values());
        self.state = ClassicGroupState::CompletingRebalance;
        self.is_initial_rebalance = false;
        self.update_subscription();
        self.unsynced = self.members.keys().cloned().collect();
        self.sync_deadline = Some(step.deadline(self.rebalance_timeout()));
        self.reply_to_joins(step);
    }

    pub(super) fn next_generation(&self) -> i32 {
        self.generation.checked_add(1).unwrap_or(1)
    }

    /// Elects a leader among the members that joined, the current one if possible. Returns `false` if none joined.
    fn elect_leader(&mut self) -> bool {
        let joined = |member: Option<&GroupMember>| member.is_some_and(|member| member.join.is_some());
        if joined(self.leader.as_ref().and_then(|leader| self.members.get(leader))) {
            return true;
        }
        let first = self.members.iter().find(|(_, member)| joined(Some(member)));
        let Some((id, _)) = first else { return false };
        self.leader = Some(id.clone());
        true
    }

    fn reply_to_joins(&mut self, step: &mut GroupStep<'_>) {
        let replies: Vec<JoinedGroup> = self.members.keys().map(|id| self.joined(id)).collect();
        for ((member, ticket), joined) in self.members.take_joins().zip(replies) {
            member.is_new = false;
            member.renew_session(step);
            if let Some(ticket) = ticket {
                step.joined(ticket, joined);
            }
        }
    }

    /// Removes the member, if it exists, and fails its pending requests.
    pub(super) fn remove_member(&mut self, id: &str, error: ErrorCode, step: &mut GroupStep<'_>) {
        self.pending.remove(id);
        self.unsynced.remove(id);
        let Some(mut member) = self.members.remove(id) else { return };
        member.fail_requests(error, "", step);
        if self.is_leader(id) {
            self.leader = self.members.keys().next().cloned();
        }
    }
}
