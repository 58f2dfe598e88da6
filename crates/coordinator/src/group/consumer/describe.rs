//! ConsumerGroupDescribe.

use super::ConsumerProtocolGroup;
use super::assignor::{Assignor, preferred};
use crate::group::any::Group;
use crate::group::command::{ConsumerGroupDescription, ConsumerMemberDescription};
use crate::group::membership::MemberRules;

impl ConsumerProtocolGroup {
    pub fn describe(&self, assignors: &[Assignor]) -> ConsumerGroupDescription {
        ConsumerGroupDescription {
            state: self.state(),
            epoch: self.epoch.epoch,
            target_epoch: self.target_epoch,
            assignor: preferred(self, assignors).name(),
            members: self.members.keys().map(|id| self.describe_member(id)).collect(),
        }
    }

    fn describe_member(&self, id: &str) -> ConsumerMemberDescription {
        ConsumerMemberDescription {
            id: id.to_owned(),
            member: self.members[id].clone(),
            epoch: self.current(id).epoch,
            assigned: self.held(id),
            target: (*self.target(id)).clone(),
        }
    }
}
