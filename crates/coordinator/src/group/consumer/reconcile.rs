//! The way of one member from its current assignment to its target.
//!
//! ```text
//!               target without some partitions                  client no longer reads them
//!   Stable ──────────────────────────────────────► Revoking ─────────────────────────────────┐
//!     ▲ ▲                                                                                    ▼
//!     │ └───────────────── all partitions of the target are free ◄──── next epoch, with all free partitions
//!     └───── the rest is free ◄───── Waiting ◄──── some partitions of the target are not free ◄──┘
//! ```
//! The member keeps its epoch until it has revoked its partitions. So no partition has two owners in one epoch.

use super::JOIN_EPOCH;
use super::records::{CurrentAssignment, ReconciliationState};
use common::types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};

impl<K: Ord> CurrentAssignment<K> {
    /// Checks the epoch in a heartbeat of the member, and the partitions that the client reads. The response with its
    /// new epoch may have been lost. Then the client still sends the previous epoch, and reads none of the partitions
    /// that it must revoke.
    pub fn check_epoch(&self, epoch: i32, owned: Option<&BTreeSet<K>>) -> Result<(), ErrorCode> {
        let owns_only_assigned =
            || owned.is_some_and(|owned| owned.iter().all(|at| self.assigned.contains_key(at)));
        match epoch {
            JOIN_EPOCH => Ok(()),
            _ if epoch == self.epoch => Ok(()),
            _ if epoch == self.previous_epoch && epoch < self.epoch && owns_only_assigned() => Ok(()),
            _ => Err(ErrorCode::FencedMemberEpoch),
        }
    }

    /// The partitions that the member may still read, including those that it has not revoked yet.
    pub(in crate::group) fn held(&self) -> impl Iterator<Item = &K> {
        self.assigned.keys().chain(self.revoking.keys())
    }

    pub(in crate::group) fn holds(&self, at: &K) -> bool {
        self.assigned.contains_key(at) || self.revoking.contains_key(at)
    }

    /// Whether the member has its whole target assignment.
    pub(crate) fn has_reached(&self, target_epoch: i32) -> bool {
        self.state == ReconciliationState::Stable && self.epoch == target_epoch
    }
}

/// `K` is a partition, or a task of a streams group.
pub(in crate::group) struct Reconciliation<'a, K> {
    pub current: &'a CurrentAssignment<K>,
    pub target_epoch: i32,
    pub target: &'a BTreeSet<K>,
    /// Whether the member subscribes to the topic of a partition. The target may still have others.
    pub is_subscribed: &'a dyn Fn(&K) -> bool,
    /// The partitions that the client reads. `None` if the heartbeat does not name them, which proves no revocation.
    pub owned: Option<&'a BTreeSet<K>>,
    /// Whether no other member reads a partition.
    pub is_free: &'a dyn Fn(&K) -> bool,
}

impl<K: Clone + Ord> Reconciliation<'_, K> {
    /// The next assignment. It is the current one if the member must wait or has reached its target.
    pub fn next(&self, subscription_changed: bool) -> Result<CurrentAssignment<K>, ErrorCode> {
        let current = self.current;
        match current.state {
            ReconciliationState::Stable if current.epoch == self.target_epoch => {
                Ok(self.without_unsubscribed(subscription_changed))
            }
            ReconciliationState::Revoking if self.reads_any(&current.revoking) => {
                Ok(self.without_unsubscribed(subscription_changed))
            }
            ReconciliationState::Stable | ReconciliationState::Waiting => {
                Ok(self.towards_target(current.epoch))
            }
            ReconciliationState::Revoking => {
                Ok(self.towards_target(self.target_epoch.min(current.epoch.saturating_add(1))))
            }
            // A later release wrote the state. The member starts afresh, without partitions.
            ReconciliationState::Unknown if self.owned.is_none_or(|owned| !owned.is_empty()) => {
                Err(ErrorCode::FencedMemberEpoch)
            }
            ReconciliationState::Unknown => Ok(self.towards_target(self.target_epoch)),
        }
    }

    /// `epoch` is that of the member while it has partitions to revoke.
    fn towards_target(&self, epoch: i32) -> CurrentAssignment<K> {
        let is_wanted = |at: &K| (self.is_subscribed)(at) && self.target.contains(at);
        let (mut assigned, revoking) = split(&self.current.assigned, is_wanted);
        if self.reads_any(&revoking) {
            return self.at(epoch, ReconciliationState::Revoking, assigned, revoking);
        }
        let missing = self.target.iter().filter(|at| is_wanted(at) && !assigned.contains_key(at));
        let (free, taken): (Vec<&K>, Vec<&K>) = missing.partition(|at| (self.is_free)(at));
        assigned.extend(free.into_iter().map(|at| (at.clone(), self.target_epoch)));
        let state = if taken.is_empty() { ReconciliationState::Stable } else { ReconciliationState::Waiting };
        self.at(self.target_epoch, state, assigned, BTreeMap::new())
    }

    /// Revokes the partitions of topics to which the member no longer subscribes, without waiting for a new target: the
    /// client may not know them any more.
    fn without_unsubscribed(&self, subscription_changed: bool) -> CurrentAssignment<K> {
        let current = self.current;
        let (assigned, dropped) = if subscription_changed {
            split(&current.assigned, self.is_subscribed)
        } else {
            return current.clone();
        };
        let mut revoking = current.revoking.clone();
        revoking.extend(dropped);
        if self.reads_any(&revoking) {
            CurrentAssignment { state: ReconciliationState::Revoking, assigned, revoking, ..current.clone() }
        } else {
            CurrentAssignment { assigned, ..current.clone() }
        }
    }

    fn at(
        &self,
        epoch: i32,
        state: ReconciliationState,
        assigned: BTreeMap<K, i32>,
        revoking: BTreeMap<K, i32>,
    ) -> CurrentAssignment<K> {
        let current = self.current;
        let previous_epoch = if epoch == current.epoch { current.previous_epoch } else { current.epoch };
        CurrentAssignment { epoch, previous_epoch, state, assigned, revoking }
    }

    fn reads_any(&self, partitions: &BTreeMap<K, i32>) -> bool {
        let reads = |at: &K| self.owned.is_none_or(|owned| owned.contains(at));
        partitions.keys().any(reads)
    }
}

fn split<K: Clone + Ord>(
    partitions: &BTreeMap<K, i32>,
    is_kept: impl Fn(&K) -> bool,
) -> (BTreeMap<K, i32>, BTreeMap<K, i32>) {
    partitions.iter().map(|(at, epoch)| (at.clone(), *epoch)).partition(|(at, _)| is_kept(at))
}
