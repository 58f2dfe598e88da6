//! ConsumerGroupDescribe.

use common::btree::IntoBTree;

use super::ConsumerProtocolGroup;
use super::assignor::{Assignor, preferred};
use crate::group::any::Group;
use crate::group::command::{ConsumerGroupDescription, ConsumerMemberDescription};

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
        let current = self.current(id);
        // A partition that is not revoked yet is still read.
        let assigned = current.assigned.keys().chain(current.revoking.keys());
        ConsumerMemberDescription {
            id: id.to_owned(),
            member: self.members[id].clone(),
            epoch: current.epoch,
            assigned: assigned.copied().into_btree(),
            target: self.target.get(id).map(|target| (**target).clone()).unwrap_or_default(),
        }
    }
}
