//! Conversion between classic groups and groups of the consumer protocol, while their members work
//! (`group.consumer.migration.policy`).
//!
//! The epochs continue from the generation, so that commits stay valid. The targets begin with the last assignments.
//! A cooperative member may also still read the partitions that it owned when it last joined (KIP-429). No other member
//! gets them until it rejoins without them, or is removed.

use super::ConsumerProtocolGroup;
use super::classic_members::{serialised, with_ids};
use super::draft::GroupDraft;
use super::records::*;
use crate::group::any::Group;
use crate::group::classic::{ClassicGroup, ReturningMember};
use crate::group::membership::MemberRules;
use crate::group::subscription::{self, ConsumerSubscription};
use metadata::MetadataImage;

/// No group has this hash, so an epoch starts even if a static member only changes its protocol. During a rebalance,
/// the last assignments do not cover all partitions.
const OUTDATED_HASH: i64 = -1;

impl GroupDraft<'_> {
    /// Fills an empty draft with the members of a classic group. `None` if they are not consumers, or use an assignor
    /// with data of its own.
    pub fn take_over(&mut self, classic: &ClassicGroup) -> Option<()> {
        let mut assignments = Vec::new();
        for (id, member) in classic.members.iter().filter(|_| classic.is_consumer()) {
            // Consumers have the same subscription in all their protocols.
            let (_, metadata) = member.protocols.first()?;
            let subscription = ConsumerSubscription::parse(metadata)?;
            let assigned = subscription::assigned(&member.assignment, classic.protocol.as_deref())?;
            let assigned = with_ids(&assigned, self.image);
            let revoking = &with_ids(&subscription.owned, self.image) - &assigned;
            let member = ConsumerMember::classic(member, subscription);
            self.change(ConsumerGroupChange::Member(id.clone(), Some(member)));
            assignments.push((id, assigned, revoking));
        }
        if assignments.is_empty() {
            return None;
        }
        let epoch = classic.generation;
        self.change(ConsumerGroupChange::Epoch(Some(GroupEpoch {
            epoch,
            topics_hash: OUTDATED_HASH,
            empty_since: None,
        })));
        for (id, assigned, _) in &assignments {
            self.change(ConsumerGroupChange::Target((*id).clone(), Some(assigned.clone())));
        }
        self.change(ConsumerGroupChange::TargetEpoch(Some(epoch)));
        for (id, assigned, revoking) in assignments {
            let epoch = classic.generation_of(id);
            let state =
                if revoking.is_empty() { ReconciliationState::Stable } else { ReconciliationState::Revoking };
            let [assigned, revoking] =
                [assigned, revoking].map(|set| set.into_iter().map(|at| (at, epoch)).collect());
            let current = CurrentAssignment { epoch, previous_epoch: epoch, state, assigned, revoking };
            self.change(ConsumerGroupChange::Current(id.clone(), Some(current)));
        }
        Some(())
    }
}

impl ConsumerProtocolGroup {
    /// A classic group with the same members. `None` if they have no protocol in common, or if one of them uses the
    /// consumer protocol.
    pub(crate) fn as_classic(&self, group: &str, image: &MetadataImage) -> Option<ClassicGroup> {
        let members = self.members.iter().map(|(id, member)| self.returning(id, member, image));
        ClassicGroup::returning(self.epoch.epoch, members.collect::<Option<_>>()?, self.tombstones(group))
    }

    fn returning(&self, id: &str, member: &ConsumerMember, image: &MetadataImage) -> Option<ReturningMember> {
        let (_, metadata) = member.protocol()?;
        let current = self.current(id);
        // The client reads a partition until it has revoked it.
        let read =
            current.assigned.iter().chain(&current.revoking).map(|(at, since)| (*at, *since)).collect();
        let member = member.as_classic(serialised(&read, metadata, image))?;
        Some(ReturningMember { id: id.to_owned(), epoch: current.epoch, member })
    }
}
