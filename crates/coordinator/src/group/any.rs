//! A group of any protocol, as far as offsets, their expiry and administration need to know it.

use super::classic::ClassicGroup;
use super::command::CommitOffsets;
use super::consumer::{ConsumerProtocolGroup, with_ids};
use super::fields::PartitionSet;
use super::membership::MemberRules;
use super::records::GroupEvent;
use super::share::ShareProtocolGroup;
use super::streams::StreamsProtocolGroup;
use super::subscription;
use super::timers::MemberTimerKind;
use common::types::{ErrorCode, TopicPartition, Uuid, Wall};
use metadata::MetadataImage;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::time::Duration;

/// The properties that groups of all protocols have.
pub trait Group {
    fn is_empty(&self) -> bool;

    /// Whether the group has neither members nor assigned member ids.
    fn is_abandoned(&self) -> bool {
        self.is_empty()
    }

    fn is_subscribed_to(&self, topic: &str) -> bool;

    /// Whether the members are consumers, whose subscriptions are known.
    fn is_consumer(&self) -> bool;

    /// Approximate memory of the members, in bytes.
    fn memory(&self) -> usize;

    fn member_count(&self) -> usize;

    /// The longest `max.poll.interval.ms` of the members, which they send as their rebalance timeout.
    fn max_poll_interval(&self) -> Duration {
        Duration::ZERO
    }

    /// The name of the state in ListGroups.
    fn state(&self) -> &'static str;

    /// The type in ListGroups.
    fn kind(&self) -> &'static str;

    fn protocol_type(&self) -> String;

    /// The time from which the retention of an offset counts: the later of its commit and the time when the group
    /// became empty. `None` if the offset cannot expire now.
    fn retained_from(&self, committed_at: Wall) -> Option<Wall>;

    /// Removes the records of the group, but not its offsets.
    fn tombstones(&self, group: &str) -> Vec<GroupEvent>;
}

/// The checks on committed offsets in groups whose members have epochs.
pub(crate) trait MemberEpochs {
    /// Checks whether this sender may commit offsets at all.
    fn check_committer(&self, commit: &CommitOffsets, is_transactional: bool) -> Result<(), ErrorCode>;

    /// Checks whether this sender may commit an offset of `at`, a partition of `topic`.
    fn check_commit(
        &self,
        member: &str,
        epoch: i32,
        topic: &str,
        at: TopicPartition,
    ) -> Result<(), ErrorCode>;

    /// Checks whether this sender may read the committed offsets.
    fn check_fetch(&self, member: &str, epoch: i32) -> Result<(), ErrorCode>;
}

#[derive(Debug)]
pub(crate) enum AnyGroup {
    /// Also a group that has only offsets.
    Classic(Box<ClassicGroup>),
    Consumer(Box<ConsumerProtocolGroup>),
    Share(Box<ShareProtocolGroup>),
    Streams(Box<StreamsProtocolGroup>),
}

impl AnyGroup {
    /// `None` if the members of the group have no epochs.
    pub fn epochs(&self) -> Option<&dyn MemberEpochs> {
        match self {
            AnyGroup::Consumer(group) => Some(&**group),
            AnyGroup::Streams(group) => Some(&**group),
            AnyGroup::Classic(_) | AnyGroup::Share(_) => None,
        }
    }

    /// The number of partitions of each topic, by id, that the last assignment has distributed among consumers.
    pub(super) fn assigned_counts(&self, image: &MetadataImage) -> BTreeMap<Uuid, i32> {
        let assigned: PartitionSet = match self {
            AnyGroup::Classic(group) if group.is_consumer() => {
                let members = group.members.values();
                let named = members.filter_map(|member| {
                    subscription::assigned(&member.assignment, group.protocol.as_deref())
                });
                named.flat_map(|named| with_ids(&named, image)).collect()
            }
            AnyGroup::Consumer(group) => {
                group.roster().target.values().flat_map(|own| own.iter().copied()).collect()
            }
            _ => PartitionSet::new(),
        };
        // The set is in order, so the highest partition of a topic comes last.
        let mut counts = BTreeMap::new();
        counts.extend(assigned.iter().map(|at| (at.topic, at.partition + 1)));
        counts
    }

    /// Whether the group has this member with a record of its own. Classic groups have one record for all members.
    pub(crate) fn has_member_record(&self, member: &str) -> bool {
        match self {
            AnyGroup::Classic(_) => false,
            AnyGroup::Consumer(group) => group.members.contains_key(member),
            AnyGroup::Share(group) => group.members.contains_key(member),
            AnyGroup::Streams(group) => group.members.contains_key(member),
        }
    }

    /// Whether a timer that is due removes its member.
    pub(super) fn is_late(&self, member: &str, kind: &MemberTimerKind) -> bool {
        match self {
            AnyGroup::Classic(_) => false,
            AnyGroup::Consumer(group) => group.is_late(member, kind),
            AnyGroup::Share(group) => group.members.contains_key(member),
            AnyGroup::Streams(group) => group.is_late(member, kind),
        }
    }

    /// The events that remove this group, so that one of another protocol can take its id.
    pub(super) fn removal(&self, id: &str) -> Vec<GroupEvent> {
        match self {
            AnyGroup::Classic(classic) if classic.is_removable() => vec![],
            _ => self.tombstones(id),
        }
    }

    /// Whether the event is a change of a consumer, share or streams group, and this group has that protocol.
    pub(super) fn is_changed_by(&self, event: &GroupEvent) -> bool {
        matches!(
            (self, event),
            (AnyGroup::Consumer(_), GroupEvent::Consumer { .. })
                | (AnyGroup::Share(_), GroupEvent::Share { .. })
                | (AnyGroup::Streams(_), GroupEvent::Streams { .. })
        )
    }

    /// Ignores an event for which [`AnyGroup::is_changed_by`] is false.
    pub(super) fn apply_change(&mut self, event: &GroupEvent) {
        match (self, event) {
            (AnyGroup::Consumer(group), GroupEvent::Consumer { change, .. }) => group.apply(change),
            (AnyGroup::Share(group), GroupEvent::Share { change, .. }) => group.apply(change),
            (AnyGroup::Streams(group), GroupEvent::Streams { change, .. }) => group.apply(change),
            _ => {}
        }
    }
}

impl Default for AnyGroup {
    fn default() -> Self {
        AnyGroup::Classic(Box::default())
    }
}

impl Deref for AnyGroup {
    type Target = dyn Group;

    fn deref(&self) -> &Self::Target {
        match self {
            AnyGroup::Classic(group) => &**group,
            AnyGroup::Consumer(group) => &**group,
            AnyGroup::Share(group) => &**group,
            AnyGroup::Streams(group) => &**group,
        }
    }
}
