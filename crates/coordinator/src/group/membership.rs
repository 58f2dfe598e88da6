//! The members of a consumer group (KIP-848) or a streams group (KIP-1071): how they join, pause and leave, and what
//! their epochs permit. `consumer::reconcile` moves each of them towards its target.
//!
//! A static member (KIP-345) has an instance id, and a new member id in each process. It pauses instead of leaving, and
//! keeps its assignment until its next process takes it over, or its session ends.
//!
//! The functions at the end also serve share groups.

use super::any::MemberEpochs;
use super::classic::MEMBER_OVERHEAD_BYTES;
use super::command::CommitOffsets;
use super::consumer::records::{CurrentAssignment, ReconciliationState};
use super::consumer::{JOIN_EPOCH, PAUSE_EPOCH};
use super::timers::{MemberTimerKind, MemberTimers};
use common::types::{ErrorCode, Mono, TopicPartition, millis};
use rpds::RedBlackTreeMapSync;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// By member id. Its clones share all entries.
pub(super) type ByMember<V> = RedBlackTreeMapSync<String, Arc<V>>;

/// The record of a member.
pub(super) trait MemberRecord: Clone + Default {
    /// The unit of assignment: a partition or a task.
    type Unit: Clone + Ord;

    fn instance(&self) -> Option<&String>;

    fn rebalance_timeout_ms(&self) -> i32;

    /// A client of the classic protocol does not say that it pauses, and knows its epoch as a generation.
    fn is_classic(&self) -> bool {
        false
    }
}

/// A change of one of a member's records. A change without a value is a tombstone.
pub(super) enum MemberChange<M: MemberRecord> {
    Member(String, Option<M>),
    Target(String, Option<BTreeSet<M::Unit>>),
    Current(String, Option<CurrentAssignment<M::Unit>>),
}

/// The sender of a heartbeat.
#[derive(Clone, Copy)]
pub(super) struct HeartbeatMember<'a> {
    pub member: &'a str,
    pub instance: Option<&'a String>,
    pub epoch: i32,
}

/// The assignments of all members, and the index of the static ones.
#[derive(Clone, Debug)]
pub(super) struct Roster<K> {
    pub target: ByMember<BTreeSet<K>>,
    pub current: ByMember<CurrentAssignment<K>>,
    /// Member id by instance id.
    instances: RedBlackTreeMapSync<String, String>,
}

// Derived, it would need the same of `K`.
impl<K> Default for Roster<K> {
    fn default() -> Self {
        Roster { target: ByMember::default(), current: ByMember::default(), instances: Default::default() }
    }
}

impl<K> Roster<K> {
    /// Follows a change of a member's record. The records may come in any order: compaction removes some of them.
    pub(crate) fn index_instance<M: MemberRecord>(
        &mut self,
        id: &str,
        previous: Option<&M>,
        next: Option<&M>,
    ) {
        if let Some(instance) = previous.and_then(M::instance)
            && self.instances.get(instance).is_some_and(|member| member == id)
        {
            self.instances.remove_mut(instance);
        }
        if let Some(instance) = next.and_then(M::instance) {
            self.instances.insert_mut(instance.clone(), id.to_owned());
        }
    }

    pub(crate) fn member_of_instance(&self, instance: &str) -> Option<&String> {
        self.instances.get(instance)
    }
}

type Unit<G> = <<G as MemberRules>::Member as MemberRecord>::Unit;
type Changes<G> = Vec<MemberChange<<G as MemberRules>::Member>>;

/// The rules for the members of a group. They change nothing, but return the changes for a draft.
pub(super) trait MemberRules {
    type Member: MemberRecord;

    fn members(&self) -> &ByMember<Self::Member>;

    fn roster(&self) -> &Roster<Unit<Self>>;

    /// The unit whose holder commits the offsets of `at`, a partition of `topic`.
    fn unit_of(&self, topic: &str, at: TopicPartition) -> Option<Unit<Self>>;

    fn current(&self, member: &str) -> Arc<CurrentAssignment<Unit<Self>>> {
        self.roster().current.get(member).cloned().unwrap_or_default()
    }

    fn target(&self, member: &str) -> Arc<BTreeSet<Unit<Self>>> {
        self.roster().target.get(member).cloned().unwrap_or_default()
    }

    /// The units that a member may still use, including those that it has not revoked yet.
    fn held(&self, member: &str) -> BTreeSet<Unit<Self>> {
        self.current(member).held().cloned().collect()
    }

    fn is_paused(&self, member: &str) -> bool {
        self.current(member).epoch == PAUSE_EPOCH
    }

    fn have_all_reached(&self, target_epoch: i32) -> bool {
        self.members().keys().all(|id| self.current(id).has_reached(target_epoch))
    }

    /// The member with this instance id or, without one, this member id.
    fn holder(&self, id: &str, instance: Option<&String>) -> Option<String> {
        match instance {
            Some(instance) => self.roster().member_of_instance(instance).cloned(),
            None => self.members().contains_key(id).then(|| id.to_owned()),
        }
    }

    /// Checks whether the sender is a member or may become one, in a group of at most `max_size`. Returns the changes
    /// by which it replaces the previous process of its instance, if it does.
    fn admit(
        &self,
        sender: HeartbeatMember<'_>,
        owned: Option<&BTreeSet<Unit<Self>>>,
        max_size: usize,
    ) -> Result<Changes<Self>, ErrorCode> {
        let joins = sender.epoch == JOIN_EPOCH;
        match self.holder(sender.member, sender.instance) {
            Some(holder) if holder == sender.member => {
                self.current(&holder).check_epoch(sender.epoch, owned).map(|()| vec![])
            }
            Some(_) if !joins => Err(ErrorCode::FencedInstanceId),
            Some(holder) if self.members()[&holder].is_classic() || self.is_paused(&holder) => {
                Ok(self.replacement(&holder, sender.member))
            }
            Some(_) => Err(ErrorCode::UnreleasedInstanceId),
            None if !joins => Err(ErrorCode::UnknownMemberId),
            None if self.members().size() >= max_size => Err(ErrorCode::GroupMaxSizeReached),
            None => Ok(vec![]),
        }
    }

    /// Checks the last heartbeat of a member.
    fn check_leave(&self, sender: HeartbeatMember<'_>) -> Result<(), ErrorCode> {
        match self.holder(sender.member, sender.instance) {
            None => Err(ErrorCode::UnknownMemberId),
            Some(holder) if holder != sender.member => Err(ErrorCode::FencedInstanceId),
            Some(_) => Ok(()),
        }
    }

    fn removal(&self, id: &str) -> Changes<Self> {
        let id = || id.to_owned();
        vec![
            MemberChange::Current(id(), None),
            MemberChange::Target(id(), None),
            MemberChange::Member(id(), None),
        ]
    }

    /// Gives the assignment of a static member to its next process, which has the id `new`.
    fn replacement(&self, old: &str, new: &str) -> Changes<Self> {
        let member = self.members().get(old).cloned().unwrap_or_default();
        let current =
            CurrentAssignment { assigned: self.current(old).assigned.clone(), ..Default::default() };
        let mut changes = self.removal(old);
        changes.extend([
            MemberChange::Member(new.to_owned(), Some((*member).clone())),
            MemberChange::Target(new.to_owned(), Some((*self.target(old)).clone())),
            MemberChange::Current(new.to_owned(), Some(current)),
        ]);
        changes
    }

    /// The assignment of a static member that pauses. It frees the units that it was revoking, and keeps the others.
    fn paused(&self, id: &str) -> CurrentAssignment<Unit<Self>> {
        CurrentAssignment { epoch: PAUSE_EPOCH, revoking: BTreeMap::new(), ..(*self.current(id)).clone() }
    }

    /// The tombstones of all members' records.
    fn member_tombstones(&self) -> impl Iterator<Item = MemberChange<Self::Member>> {
        let current = self.roster().current.keys().map(|id| MemberChange::Current(id.clone(), None));
        let target = self.roster().target.keys().map(|id| MemberChange::Target(id.clone(), None));
        current.chain(target).chain(self.members().keys().map(|id| MemberChange::Member(id.clone(), None)))
    }

    /// Renews the session of a member, and limits the time in which it must revoke units.
    fn renew_timers(&self, timers: &mut MemberTimers, group: &str, id: &str, session: Duration, now: Mono) {
        let (Some(member), current) = (self.members().get(id), self.current(id)) else { return };
        let must_revoke = current.state == ReconciliationState::Revoking && !member.is_classic();
        let revocation = must_revoke.then(|| now.plus(millis(member.rebalance_timeout_ms())));
        timers.renew(group, id, current.epoch, now.plus(session), revocation);
    }

    /// Whether a timer that is due removes its member.
    fn is_late(&self, member: &str, kind: &MemberTimerKind) -> bool {
        let current = self.current(member);
        self.members().contains_key(member)
            && match kind {
                MemberTimerKind::Revocation(epoch) => {
                    current.epoch == *epoch && current.state == ReconciliationState::Revoking
                }
                MemberTimerKind::FirstAssignment => false,
                MemberTimerKind::Session | MemberTimerKind::Join | MemberTimerKind::Sync => true,
            }
    }

    /// The error for a member that names another epoch than its own.
    fn wrong_epoch(&self, member: &str) -> ErrorCode {
        match self.members().get(member) {
            None => ErrorCode::UnknownMemberId,
            Some(known) if known.is_classic() => ErrorCode::IllegalGeneration,
            Some(_) => ErrorCode::StaleMemberEpoch,
        }
    }
}

impl<G: MemberRules> MemberEpochs for G {
    fn check_committer(&self, commit: &CommitOffsets, is_transactional: bool) -> Result<(), ErrorCode> {
        if commit.generation < 0 && self.members().is_empty() {
            return Ok(());
        }
        let member = self.members().get(&commit.member).ok_or(ErrorCode::UnknownMemberId)?;
        // Earlier versions have generations, not member epochs.
        let has_epoch = member.is_classic() || is_transactional || commit.knows_member_epoch;
        if has_epoch { Ok(()) } else { Err(ErrorCode::UnsupportedVersion) }
    }

    /// A late commit is valid for a unit that the member has had since then (KIP-1251).
    fn check_commit(
        &self,
        member: &str,
        epoch: i32,
        topic: &str,
        at: TopicPartition,
    ) -> Result<(), ErrorCode> {
        if epoch < 0 && self.members().is_empty() {
            return Ok(());
        }
        let current = self.current(member);
        let since = |unit| current.assigned.get(&unit).or_else(|| current.revoking.get(&unit));
        let has_had = || {
            epoch < current.epoch
                && self.unit_of(topic, at).and_then(since).is_some_and(|since| *since <= epoch)
        };
        if epoch == current.epoch || has_had() { Ok(()) } else { Err(self.wrong_epoch(member)) }
    }

    fn check_fetch(&self, member: &str, epoch: i32) -> Result<(), ErrorCode> {
        let is_current = self.members().contains_key(member) && epoch == self.current(member).epoch;
        if is_current { Ok(()) } else { Err(self.wrong_epoch(member)) }
    }
}

/// The new target assignments that need a record.
pub(super) fn changed_targets<T: PartialEq>(
    previous: &ByMember<T>,
    targets: impl IntoIterator<Item = (String, T)>,
) -> Vec<(String, T)> {
    let has_changed = |(id, target): &(String, T)| previous.get(id).is_none_or(|known| **known != *target);
    targets.into_iter().filter(has_changed).collect()
}

/// Whether the last target assignment was computed less than `interval` ago.
pub(super) fn was_just_assigned(assigned_at: Option<Mono>, interval: Duration, now: Mono) -> bool {
    assigned_at.is_some_and(|at| now < at.plus(interval))
}

/// Approximate memory of a member, in bytes. `texts` has its strings other than the id.
pub(super) fn member_size<'a>(id: &str, texts: impl Iterator<Item = &'a String>) -> usize {
    MEMBER_OVERHEAD_BYTES + 4 * id.len() + texts.map(String::len).sum::<usize>()
}

pub(super) fn put<V: Clone>(map: &mut ByMember<V>, key: &str, value: &Option<V>) {
    match value {
        Some(value) => map.insert_mut(key.to_owned(), Arc::new(value.clone())),
        None => _ = map.remove_mut(key),
    }
}
