//! Expiry of member ids, sessions and rebalance phases.

use super::{ClassicGroup, ClassicGroupState};
use crate::group::step::GroupStep;
use common::types::{ErrorCode, Mono};

impl ClassicGroup {
    /// Handles the timers that are due, up to the first one that produces an event.
    pub fn expire(&mut self, step: &mut GroupStep<'_>) {
        self.expire_pending(step);
        self.expire_sessions(step);
        if step.out.events.is_empty() {
            self.expire_join_timer(step);
        }
        if step.out.events.is_empty() {
            self.expire_unsynced(step);
        }
    }

    fn expire_pending(&mut self, step: &mut GroupStep<'_>) {
        if self.pending.expire(step.now.mono)
            && self.state == ClassicGroupState::PreparingRebalance
            && self.all_joined()
        {
            self.complete_join(step);
        }
    }

    fn expire_sessions(&mut self, step: &mut GroupStep<'_>) {
        let mut expired = Vec::new();
        for (id, member) in self.members.iter_mut() {
            if !member.is_expired(step) {
                continue;
            }
            if member.is_alive_by_request() { member.session = None } else { expired.push(id.clone()) }
        }
        if expired.is_empty() {
            return;
        }
        tracing::info!(group = step.group, members = ?expired, "sessions expired: removing members");
        expired.iter().for_each(|id| self.remove_member(id, ErrorCode::UnknownMemberId, step));
        let reason = format!("heartbeat timed out for {}", expired.join(", "));
        match self.state {
            ClassicGroupState::PreparingRebalance if self.all_joined() => self.complete_join(step),
            ClassicGroupState::PreparingRebalance | ClassicGroupState::Empty => {}
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                self.prepare_rebalance(step, &reason)
            }
        }
    }

    fn expire_join_timer(&mut self, step: &mut GroupStep<'_>) {
        let Some(timer) = self.join_timer.filter(|timer| timer.at <= step.now.mono) else { return };
        if self.is_initial_rebalance {
            self.end_initial_delay(timer.delay, timer.extension, step)
        } else {
            self.complete_join(step)
        }
    }

    /// Removes members that joined this generation but did not sync in time.
    fn expire_unsynced(&mut self, step: &mut GroupStep<'_>) {
        if !is_due(self.sync_deadline, step.now.mono) {
            return;
        }
        self.sync_deadline = None;
        let expired = std::mem::take(&mut self.unsynced);
        if expired.is_empty() {
            return;
        }
        tracing::info!(group = step.group, members = ?expired, "SyncGroup timed out: removing members");
        expired.iter().for_each(|id| self.remove_member(id, ErrorCode::UnknownMemberId, step));
        let members = expired.into_iter().collect::<Vec<_>>().join(", ");
        self.prepare_rebalance(step, &format!("SyncGroup timed out for {members}"));
    }
}

fn is_due(deadline: Option<Mono>, now: Mono) -> bool {
    deadline.is_some_and(|deadline| deadline <= now)
}
