//! LeaveGroup.

use super::{ClassicGroup, ClassicGroupState};
use crate::group::command::{LeaveResult, LeavingMember};
use crate::group::step::GroupStep;
use common::types::ErrorCode;

impl ClassicGroup {
    pub fn leave(&mut self, members: Vec<LeavingMember>, step: &mut GroupStep<'_>) -> Vec<LeaveResult> {
        let reason = members.iter().find_map(|member| member.reason.clone());
        let left: Vec<LeaveResult> = members.into_iter().map(|member| self.leave_one(member, step)).collect();
        if left.iter().any(|left| left.error.is_none()) && self.state != ClassicGroupState::Empty {
            self.rebalance(step, reason.as_deref().unwrap_or("members left"));
        }
        left
    }

    fn leave_one(&mut self, leaving: LeavingMember, step: &mut GroupStep<'_>) -> LeaveResult {
        let LeavingMember { member, instance, .. } = leaving;
        let found = self.find_leaving(&member, instance.as_deref());
        let error = match found {
            Ok(id) => {
                self.remove_member(&id, ErrorCode::UnknownMemberId, step);
                None
            }
            Err(error) => Some(error),
        };
        LeaveResult { member, instance, error }
    }

    /// Administrators identify static members by their instance id alone.
    fn find_leaving(&self, member: &str, instance: Option<&str>) -> Result<String, ErrorCode> {
        if member.is_empty() {
            let current = instance.and_then(|instance| self.static_member(instance));
            return current.map(str::to_owned).ok_or(ErrorCode::UnknownMemberId);
        }
        if !self.pending.contains(member) {
            self.check_member(member, instance)?;
        }
        Ok(member.to_owned())
    }
}
