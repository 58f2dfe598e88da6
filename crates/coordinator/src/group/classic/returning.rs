//! The way back from the consumer protocol, once all members of a group use the classic one again.
//!
//! ```text
//!   group of the consumer protocol ────► PreparingRebalance ────► CompletingRebalance ────► Stable
//!   (in the log)                                                                            (in the log, in its place)
//! ```
//! The log keeps the group of the consumer protocol until the first generation is recorded. So a coordinator that takes
//! over before knows the epoch and the partitions of each member, and begins the rebalance again.

use super::{ClassicGroup, ClassicGroupState, GroupMember};
use crate::group::records::GroupEvent;
use crate::group::step::GroupStep;
use crate::group::subscription::CONSUMER;

/// A member that has used the classic protocol in a group of the consumer protocol.
pub struct ReturningMember {
    pub id: String,
    /// Its generation, as the client knows it.
    pub epoch: i32,
    pub member: GroupMember,
}

impl ClassicGroup {
    /// `generation` is at least the epoch of each member. `replaced` removes the records of the consumer protocol.
    /// `None` if the members have no protocol in common.
    pub fn returning(
        generation: i32,
        members: Vec<ReturningMember>,
        replaced: Vec<GroupEvent>,
    ) -> Option<Self> {
        let mut group = ClassicGroup {
            state: ClassicGroupState::Stable,
            generation,
            protocol_type: Some(CONSUMER.to_owned()),
            recorded: true,
            replaced,
            ..ClassicGroup::default()
        };
        for ReturningMember { id, epoch, member } in members {
            group.epochs.insert(id.clone(), epoch);
            group.members.insert(id, member);
        }
        group.protocol = Some(super::rebalance::select_protocol(group.members.values())?);
        group.leader = group.members.keys().next().cloned();
        group.update_subscription();
        Some(group)
    }

    /// Asks the members to join. They keep their partitions until then, and may commit offsets.
    pub(crate) fn begin_after_return(&mut self, step: &mut GroupStep<'_>) {
        self.start_sessions(step);
        self.rebalance(step, "the last member using the consumer protocol left");
    }
}
