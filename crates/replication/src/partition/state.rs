//! The decisions of a replica, without I/O: its role, the high watermark and the ISR.
//!
//! ```text
//!   log start        high watermark          log end (this replica)
//!      |-------------------|-----------------------|
//!       shown to consumers   appended, not yet on every ISR member
//! ```
//!
//! The high watermark is the lowest *acknowledged end* in the *maximal ISR*:
//! - The acknowledged end of a replica is its durable end, or with write caching its log end. A
//!   follower acknowledges all records below the offset that it fetches.
//! - The maximal ISR is the committed ISR, with the replicas that a pending ISR change would add.
//!
//! While the ISR is smaller than `min.insync.replicas`, the high watermark does not advance, except over the records
//! that a new leader shares with its predecessor (`predecessor`).

mod contact;
mod follower;
mod invariants;
mod isr;
mod lag;
mod predecessor;
mod purge;
#[cfg(test)]
mod tests;

pub use contact::StreamContact;
pub use follower::FollowerFetch;
pub(crate) use follower::LastFetch;
pub use isr::IsrChange;
pub(crate) use isr::IsrReason;
pub use lag::LagLimits;

use common::mirror::{MirrorState, PartitionMirror};
use common::types::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Mono, Offset, PartitionEpoch};
use config::MinInsync;
use follower::FollowerState;
use isr::PendingIsrChange;
use lag::LogEndHistory;
use predecessor::SharedLog;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The part of a partition's metadata that a replica uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// In order of preference.
    pub replicas: Vec<BrokerId>,
    pub isr: Vec<BrokerId>,
    /// The new replicas of a running reassignment.
    pub adding: Vec<BrokerId>,
    /// The new replicas that have never been in sync. The minimum ISR leaves them out.
    pub first_copies: Vec<BrokerId>,
    /// Replicas outside the ISR that have every committed record, and may be elected (KIP-966).
    pub elr: Vec<BrokerId>,
    /// Broker epochs of the replicas that may be proposed for the ISR: the broker is active, or leads the partition and
    /// is not fenced, and the log directory is online.
    pub epochs: BTreeMap<BrokerId, BrokerEpoch>,
    /// The replicas whose brokers are in a controlled shutdown.
    pub stopping: Vec<BrokerId>,
    /// The first leader epoch after the last restore of the topic, if it was ever deleted.
    pub restored_in: Option<LeaderEpoch>,
    /// Replicas that only an operator can elect.
    pub blank: Vec<BrokerId>,
    /// The producers whose interrupted transactions have committed.
    pub missed_commits: std::sync::Arc<Vec<i64>>,
    /// `None` unless the topic is or was mirrored.
    pub mirror: Option<Box<(MirrorState, PartitionMirror)>>,
}

/// The effect of a new assignment on this replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RoleTransition {
    /// It leads in a new leader epoch.
    Leads,
    /// It follows in a new leader epoch, possibly without a leader.
    Follows,
    /// Same leader epoch. The ISR may have changed.
    Stays,
    /// Ignored: the assignment is older than the current one.
    Stale,
}

/// The stages of a replica, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lifecycle {
    /// The replica takes the roles that the metadata assigns.
    Serving,
    /// The replica takes no further role: its log or its disk has failed, or it is being closed or removed.
    Resigned,
    /// The partition was removed from this broker, and its directory renamed.
    Retired,
}

/// The offsets of this replica's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogOffsets {
    pub log_start: Offset,
    pub log_end: Offset,
    /// All records below count as replicated to this replica.
    pub promised_end: Offset,
}

/// The effect of an input.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use = "the caller has to propose the ISR change to the controller"]
pub(crate) struct StateUpdate {
    /// The high watermark advanced.
    pub high_watermark: bool,
    /// An ISR change to propose to the controller, once. [`State::isr_answered`] or a new assignment settles it.
    pub isr_change: Option<IsrChange>,
}

/// A follower that consumers may read from (KIP-392). Ordered by preference: the highest log end, then the latest to
/// catch up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReadReplica {
    pub log_end: Offset,
    pub caught_up_at: Option<Mono>,
    pub broker: BrokerId,
}

/// The replica of one partition on broker `me`.
#[derive(Debug)]
pub struct State {
    me: BrokerId,
    lifecycle: Lifecycle,
    assignment: Assignment,
    extent: LogOffsets,
    high_watermark: Offset,
    min_insync: MinInsync,
    /// Log end at the start of this leader's epoch. A follower below it may have records that this leader lacks.
    epoch_start: Offset,
    /// The other replicas, as seen in this leader epoch.
    followers: BTreeMap<BrokerId, FollowerState>,
    pending: Option<PendingIsrChange>,
    shared_log: SharedLog,
    history: LogEndHistory,
    /// The leader epoch and the promised end with which this replica has asked for another leader.
    handover: Option<(LeaderEpoch, Offset)>,
    /// The last check, if it has found that no in-sync follower receives records.
    unserved_at: Option<Mono>,
    /// The replicas that have joined or left the ISR, until that is logged.
    isr_events: Vec<(BrokerId, IsrReason)>,
}

impl State {
    /// A replica without a role. `checkpointed` is the high watermark in the checkpoint.
    pub fn new(me: BrokerId, checkpointed: Offset, extent: LogOffsets) -> State {
        let assignment = Assignment {
            leader: None,
            leader_epoch: LeaderEpoch::NONE,
            partition_epoch: PartitionEpoch::NONE,
            replicas: vec![],
            isr: vec![],
            mirror: None,
            adding: vec![],
            first_copies: vec![],
            elr: vec![],
            epochs: BTreeMap::new(),
            stopping: vec![],
            restored_in: None,
            blank: vec![],
            missed_commits: Default::default(),
        };
        let mut state = State {
            me,
            lifecycle: Lifecycle::Serving,
            assignment,
            extent,
            high_watermark: checkpointed,
            min_insync: MinInsync::fixed(1),
            epoch_start: extent.log_end,
            followers: BTreeMap::new(),
            pending: None,
            shared_log: SharedLog::default(),
            history: LogEndHistory::default(),
            handover: None,
            unserved_at: None,
            isr_events: vec![],
        };
        state.clamp();
        state
    }

    /// Applies an assignment from the metadata. A new leader epoch resets the state of all followers.
    pub(crate) fn apply_assignment(&mut self, assignment: Assignment, now: Mono) -> RoleTransition {
        let is_decided = |change: &IsrChange| {
            change.leader_epoch < assignment.leader_epoch
                || change.partition_epoch < assignment.partition_epoch
        };
        self.pending.take_if(|pending| is_decided(&pending.change));
        let known = &self.assignment;
        if assignment.partition_epoch < known.partition_epoch || assignment.leader_epoch < known.leader_epoch
        {
            return RoleTransition::Stale;
        }
        let new_epoch = assignment.leader_epoch > known.leader_epoch;
        if new_epoch {
            self.shared_log.end_epoch(known, &assignment);
        }
        let before = std::mem::replace(&mut self.assignment, assignment);
        self.record_isr_events(&before.isr);
        let transition = if new_epoch {
            self.begin_epoch(now)
        } else {
            self.remove_replaced();
            RoleTransition::Stays
        };
        self.assert_invariants();
        transition
    }

    /// Gives up its role for good: later assignments are ignored. A pending ISR change stays pending until the
    /// controller decides, because the next replica opened here would not count its members.
    pub fn resign(&mut self) {
        self.lifecycle = self.lifecycle.max(Lifecycle::Resigned);
        self.assignment.leader = None;
        // These epochs fence all requests and assignments.
        (self.assignment.leader_epoch, self.assignment.partition_epoch) =
            (LeaderEpoch::MAX, PartitionEpoch::MAX);
        self.followers.clear();
        self.assert_invariants();
    }

    pub(crate) fn has_resigned(&self) -> bool {
        self.lifecycle >= Lifecycle::Resigned
    }

    /// Only a replica that has resigned can retire.
    pub(super) fn retire(&mut self) {
        debug_assert!(self.has_resigned());
        self.lifecycle = Lifecycle::Retired;
    }

    pub fn lifecycle(&self) -> Lifecycle {
        self.lifecycle
    }

    fn begin_epoch(&mut self, now: Mono) -> RoleTransition {
        self.followers.clear();
        self.history = LogEndHistory::default();
        self.unserved_at = None;
        self.epoch_start = self.extent.log_end;
        if !self.leads() {
            return RoleTransition::Follows;
        }
        let Assignment { isr, epochs, .. } = &self.assignment;
        for member in isr.iter().filter(|member| **member != self.me) {
            let epoch = epochs.get(member).copied().unwrap_or(BrokerEpoch::NONE);
            self.followers.insert(*member, FollowerState::isr_member(epoch, self.extent.log_end, now));
        }
        RoleTransition::Leads
    }

    /// Drops followers whose broker restarted or lost its replica: their acknowledgements no longer hold.
    fn remove_replaced(&mut self) {
        let Assignment { replicas, epochs, .. } = &self.assignment;
        self.followers.retain(|id, follower| {
            replicas.contains(id) && epochs.get(id).is_none_or(|epoch| *epoch == follower.broker_epoch)
        });
    }

    pub(crate) fn set_min_insync(&mut self, min_insync: MinInsync) {
        self.min_insync = min_insync;
    }

    pub(crate) fn min_insync(&self) -> MinInsync {
        self.min_insync
    }

    /// `min.insync.replicas` for the present replicas. It can exceed their number.
    fn min_isr(&self) -> usize {
        self.min_insync.for_replicas(self.assignment.replicas.len() - self.assignment.adding.len())
    }

    pub fn leads(&self) -> bool {
        self.assignment.leader == Some(self.me)
    }

    pub fn assignment(&self) -> &Assignment {
        &self.assignment
    }

    pub fn extent(&self) -> LogOffsets {
        self.extent
    }

    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// The lowest log start offset of all active replicas: no replica that may lead has records below it. -1 if
    /// unknown.
    pub fn low_watermark(&self) -> Offset {
        if self.check_in_sync().is_err() {
            // Replicas in the ELR may have older records, and may still be elected.
            return -1;
        }
        let log_start = |follower: Option<&FollowerState>| Some(follower?.acknowledged?.log_start);
        // A throttled or paused copy may not fetch for a long time. It cannot join the ISR with deleted records.
        let is_copying = |id: BrokerId| self.assignment.adding.contains(&id) && !self.is_waited_for(id);
        let active = self.assignment.epochs.keys().filter(|id| **id != self.me && !is_copying(**id));
        let others = active.map(|id| log_start(self.followers.get(id)).unwrap_or(-1));
        others.fold(self.extent.log_start, Offset::min)
    }

    /// The in-sync followers from which a consumer can read at `offset`.
    pub fn holders(&self, offset: Offset) -> impl Iterator<Item = ReadReplica> {
        let others = self.followers.iter().filter(|(id, _)| self.assignment.isr.contains(id));
        others.filter_map(move |(id, follower)| {
            let log = follower.acknowledged.filter(|log| (log.log_start..=log.offset).contains(&offset))?;
            Some(ReadReplica { log_end: log.offset, caught_up_at: follower.caught_up_at(), broker: *id })
        })
    }

    pub fn is_in_sync(&self, broker: BrokerId) -> bool {
        self.assignment.isr.contains(&broker)
    }

    /// Whether the high watermark waits for this follower.
    pub(crate) fn is_waited_for(&self, follower: BrokerId) -> bool {
        self.watermark_members().any(|member| member == follower)
    }

    /// Whether an ISR change is pending.
    pub(crate) fn has_pending_isr_change(&self) -> bool {
        self.pending.is_some()
    }

    /// Whether it follows a leader, so that consumers may read committed records from it.
    pub fn follows(&self) -> bool {
        self.assignment.leader.is_some_and(|leader| leader != self.me)
    }

    /// Checks that this replica leads, and that the client's leader epoch is current (KIP-320; -1: not given).
    pub fn check_leader(&self, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        check_leader(self.leads(), self.assignment.leader_epoch, epoch)
    }

    /// Checks that a response from the leader of `epoch` is still valid: this replica follows in that epoch.
    pub(crate) fn check_follower(&self, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        if self.follows() && self.assignment.leader_epoch == epoch {
            Ok(())
        } else {
            Err(ErrorCode::FencedLeaderEpoch)
        }
    }

    /// Checks that the ISR is large enough for an append with `acks=all`.
    pub(crate) fn check_in_sync(&self) -> Result<(), ErrorCode> {
        if self.assignment.isr.len() < self.required_isr() {
            Err(ErrorCode::NotEnoughReplicas)
        } else {
            Ok(())
        }
    }

    pub(crate) fn lacks_spare_replica(&self) -> bool {
        self.leads() && self.assignment.isr.len() <= self.required_isr()
    }

    fn required_isr(&self) -> usize {
        self.min_isr().min(self.assignment.replicas.len() - self.assignment.first_copies.len())
    }

    /// Whether this replica is being copied, and has not been in sync since it was placed.
    pub(super) fn is_blank(&self) -> bool {
        self.assignment.blank.contains(&self.me)
    }

    /// Updates the offsets of this replica's log. True if the high watermark advanced.
    pub(crate) fn promise(&mut self, extent: LogOffsets) -> bool {
        if extent.log_end > self.extent.log_end {
            self.followers.values_mut().for_each(|follower| follower.set_active(self.extent.log_end));
        }
        self.extent = extent;
        self.clamp();
        self.advance_high_watermark()
    }

    /// Handles the fetch of a follower. The caller has checked the leader epoch. A registered broker must use the epoch
    /// of its registration: a newer epoch is rejected until the metadata here contains it.
    pub(crate) fn follower_fetched(
        &mut self,
        from: BrokerId,
        fetch: FollowerFetch,
        now: Mono,
    ) -> Result<StateUpdate, ErrorCode> {
        self.check_fetching(from, fetch.broker_epoch)?;
        let follower = self.followers.entry(from).or_insert_with(|| FollowerState::new(fetch.broker_epoch));
        follower.fetched(fetch, self.extent.log_end, now);
        let isr_change = self.expand(from, now);
        Ok(StateUpdate { high_watermark: self.advance_high_watermark(), isr_change })
    }

    /// Checks that a fetch comes from the current process of a broker with a replica.
    pub(crate) fn check_fetching(&self, from: BrokerId, broker_epoch: BrokerEpoch) -> Result<(), ErrorCode> {
        let registered = self.assignment.epochs.get(&from);
        let is_another = registered.is_some_and(|registered| *registered != broker_epoch);
        let is_replaced = self.followers.get(&from).is_some_and(|known| known.broker_epoch > broker_epoch);
        if from == self.me || !self.assignment.replicas.contains(&from) || is_another || is_replaced {
            Err(ErrorCode::NotLeaderOrFollower)
        } else {
            Ok(())
        }
    }

    /// Lets a follower omit this partition from its fetches until something changes (KIP-227), if it is in sync and has
    /// every record. Until then `last_fetch`, the time of its fetches of other partitions, counts here too. False if it
    /// has to go on.
    pub(crate) fn set_follower_idle(&mut self, from: BrokerId, last_fetch: &Arc<LastFetch>) -> bool {
        let is_in_sync = self.leads() && self.is_in_sync(from);
        let log_end = self.extent.log_end;
        let follower = self.followers.get_mut(&from);
        let idle = follower.filter(|follower| is_in_sync && follower.is_at_end(log_end));
        idle.map(|follower| follower.set_idle(last_fetch.clone())).is_some()
    }

    pub(super) fn is_follower_idle_in(&self, from: BrokerId, last_fetch: &Arc<LastFetch>) -> bool {
        self.followers.get(&from).is_some_and(|follower| follower.is_idle_in(last_fetch))
    }

    /// The follower has to fetch this partition again.
    pub(crate) fn set_follower_active(&mut self, from: BrokerId) {
        let log_end = self.extent.log_end;
        self.followers.get_mut(&from).into_iter().for_each(|follower| follower.set_active(log_end));
    }

    /// Handles the controller's answer to an ISR change: its new partition epoch or an error. If the error leaves open
    /// whether the change was accepted, the change is proposed again.
    pub(crate) fn isr_answered(
        &mut self,
        change: &IsrChange,
        answer: Result<PartitionEpoch, ErrorCode>,
    ) -> StateUpdate {
        if !self.is_pending(change) {
            return StateUpdate::default();
        }
        let isr_change = match answer {
            Ok(partition_epoch) => {
                self.accepted(change, partition_epoch);
                None
            }
            Err(ErrorCode::IneligibleReplica | ErrorCode::OperationNotAttempted) => self.rejected(),
            Err(code) if is_outdated(code) => None,
            Err(_) => self.unanswered(),
        };
        StateUpdate { high_watermark: self.advance_high_watermark(), isr_change }
    }

    /// Whether `change` is the pending ISR change.
    pub fn is_pending(&self, change: &IsrChange) -> bool {
        self.pending.as_ref().is_some_and(|pending| pending.change == *change)
    }

    /// Applies the leader's high watermark on a follower, capped at its log end. True if it advanced. The response came
    /// from the leader of the current epoch, which has found no divergence.
    pub(crate) fn apply_leader_high_watermark(&mut self, high_watermark: Offset) -> bool {
        self.shared_log.fetched();
        let reached = high_watermark.min(self.extent.log_end);
        let moved = !self.leads() && reached > self.high_watermark;
        if moved {
            self.high_watermark = reached;
        }
        self.assert_invariants();
        moved
    }

    /// Keeps the high watermark within the log, also after a truncation.
    fn clamp(&mut self) {
        self.high_watermark = self.high_watermark.min(self.extent.log_end).max(self.extent.log_start);
    }

    /// The last step of each change to the log, the followers or the ISR.
    fn advance_high_watermark(&mut self) -> bool {
        self.assert_invariants();
        if !self.leads() {
            return false;
        }
        let reached = match self.check_in_sync() {
            Ok(()) => self.watermark_members().map(|member| self.acknowledged_end(member)).min(),
            Err(_) => self.committed_by_predecessor(),
        };
        let moved = reached.is_some_and(|reached| reached > self.high_watermark);
        self.high_watermark = self.high_watermark.max(reached.unwrap_or(Offset::MIN));
        if moved {
            self.assert_committed();
        }
        moved
    }

    /// The replicas that the high watermark waits for: the maximal ISR, and caught-up followers that may join it.
    fn watermark_members(&self) -> impl Iterator<Item = BrokerId> {
        let proposed = self.pending.iter().flat_map(|pending| pending.members.iter().copied());
        let is_joining =
            |(id, follower): &(&BrokerId, &FollowerState)| follower.is_keeping_up && self.may_join(**id);
        let joining = self.followers.iter().filter(is_joining);
        self.assignment.isr.iter().copied().chain(proposed).chain(joining.map(|(id, _)| *id))
    }

    /// The lowest offset for a member that has not fetched in this leader epoch.
    pub fn acknowledged_end(&self, member: BrokerId) -> Offset {
        if member == self.me {
            return self.extent.promised_end;
        }
        let acknowledged = self.followers.get(&member).and_then(|follower| follower.acknowledged);
        acknowledged.map_or(Offset::MIN, |acknowledged| acknowledged.offset)
    }

    /// The broker epoch under which to propose a member for the ISR. `None` if it may not be proposed.
    fn proposable_epoch(&self, member: BrokerId) -> Option<BrokerEpoch> {
        let registered = self.assignment.epochs.get(&member).copied()?;
        let seen = self.followers.get(&member).map_or(registered, |follower| follower.broker_epoch);
        (member == self.me || seen == registered).then_some(registered)
    }

    fn may_join(&self, follower: BrokerId) -> bool {
        !self.assignment.isr.contains(&follower)
            && self.proposable_epoch(follower).is_some()
            && self.proposable_epoch(self.me).is_some()
    }

    /// Proposes to add a follower to the ISR. It must have all committed records, all records from before this leader's
    /// epoch, and no record that the leader has deleted: as the next leader it would bring that back.
    fn expand(&mut self, follower: BrokerId, now: Mono) -> Option<IsrChange> {
        let has_all = self.acknowledged_end(follower) >= self.high_watermark.max(self.epoch_start);
        let known = self.followers.get(&follower)?;
        let has_deleted = known.acknowledged.is_some_and(|log| log.log_start < self.extent.log_start);
        if !has_all || has_deleted || known.is_still_too_slow() || !self.may_join(follower) {
            return None;
        }
        let change = self.propose(|state, id| id == follower || state.assignment.isr.contains(&id))?;
        self.admit(follower, now);
        Some(change)
    }

    /// One change at a time. Only active replicas are proposed, and this leader always.
    fn propose(&mut self, is_member: impl Fn(&State, BrokerId) -> bool) -> Option<IsrChange> {
        if self.pending.is_some() || self.proposable_epoch(self.me).is_none() {
            return None;
        }
        let members = self.assignment.replicas.iter().copied().filter(|id| is_member(self, *id));
        let isr = members.filter_map(|id| Some((id, self.proposable_epoch(id)?))).collect();
        let Assignment { leader_epoch, partition_epoch, .. } = self.assignment;
        let change = IsrChange { leader_epoch, partition_epoch, isr };
        self.pending = Some(PendingIsrChange::new(change.clone()));
        Some(change)
    }

    fn accepted(&mut self, change: &IsrChange, partition_epoch: PartitionEpoch) {
        self.pending = None;
        if partition_epoch > self.assignment.partition_epoch {
            self.assignment.partition_epoch = partition_epoch;
            let Assignment { isr, elr, first_copies, .. } = &mut self.assignment;
            // The answer does not contain the ELR. Until the next image, replicas that left the ISR count as eligible.
            let before = std::mem::replace(isr, change.members().collect());
            elr.extend(&before);
            elr.retain(|member| !isr.contains(member));
            first_copies.retain(|member| !isr.contains(member));
            self.record_isr_events(&before);
        }
    }

    /// If every attempt was answered, the change is settled. Otherwise the controller may still accept an attempt that
    /// is in flight: proposing the current ISR fences it with a new partition epoch.
    fn rejected(&mut self) -> Option<IsrChange> {
        let pending = self.pending.take()?;
        if !pending.has_unanswered {
            return None;
        }
        let withdrawal = if self.has_resigned() {
            // Without a leader epoch to propose another change in, it repeats this one.
            Some(pending.change.clone())
        } else {
            self.propose(|state, id| state.assignment.isr.contains(&id))
        };
        let change = withdrawal.clone().unwrap_or_else(|| pending.change.clone());
        self.pending = Some(PendingIsrChange { change, ..pending });
        withdrawal
    }

    fn unanswered(&mut self) -> Option<IsrChange> {
        let pending = self.pending.as_mut()?;
        pending.has_unanswered = true;
        Some(pending.change.clone())
    }
}

/// Errors that mean that the partition has changed. The next image has the change, and settles the proposal.
fn is_outdated(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::InvalidUpdateVersion
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::NewLeaderElected
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::UnknownTopicId
            | ErrorCode::UnknownTopicOrPartition
    )
}

/// Checks the leader epoch of a client (`theirs`) against that of a replica (`ours`), which may lead or not.
pub(super) fn check_leader(leads: bool, ours: LeaderEpoch, theirs: LeaderEpoch) -> Result<(), ErrorCode> {
    match theirs {
        theirs if theirs.known().is_some() && theirs < ours => Err(ErrorCode::FencedLeaderEpoch),
        theirs if theirs > ours => Err(ErrorCode::UnknownLeaderEpoch),
        _ if !leads => Err(ErrorCode::NotLeaderOrFollower),
        _ => Ok(()),
    }
}
