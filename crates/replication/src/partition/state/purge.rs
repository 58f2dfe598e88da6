//! Keeps followers from missing the tombstones and transaction markers that compaction removes (*purges*).
//!
//! - **Safety.** A follower that ends below the leader's purged end starts again with an empty log. Only later
//!   rounds and a new leader epoch can invalidate that copy. This needs no clock, and no agreement between the
//!   replicas' cleaners.
//! - **Progress.** The leader purges nothing that a live follower has yet to fetch, so a throttled copy completes. The
//!   other replicas may lead next, and purge nothing during a copy. A fenced broker holds nothing back.

use super::{Assignment, FollowerState, State};
use common::types::{BrokerEpoch, BrokerId, Offset};

impl State {
    /// The first offset that a live follower has yet to fetch. A blank one whose position is unknown may need any.
    pub fn purge_limit(&self) -> Offset {
        let Assignment { epochs, blank, .. } = &self.assignment;
        let needed_by = |id: &BrokerId| {
            let fetched = self.followers.get(id).and_then(|follower| follower.acknowledged);
            fetched.map(|fetch| fetch.offset).or_else(|| blank.contains(id).then_some(0))
        };
        epochs.keys().filter(|id| **id != self.me).filter_map(needed_by).min().unwrap_or(Offset::MAX)
    }

    /// Call this after [`State::check_fetching`].
    pub(crate) fn follower_starts_empty(&mut self, id: BrokerId, epoch: BrokerEpoch) {
        self.follower_in(id, epoch).purged_during_copy = Some(0);
    }

    fn follower_in(&mut self, id: BrokerId, epoch: BrokerEpoch) -> &mut FollowerState {
        let known = self.followers.remove(&id).filter(|follower| follower.broker_epoch == epoch);
        self.followers.entry(id).or_insert(known.unwrap_or_else(|| FollowerState::new(epoch)))
    }

    /// Call this under the same lock as the replacement of the segments.
    pub(crate) fn purged_below(&mut self, end: Offset) {
        for purged in self.followers.values_mut().filter_map(|follower| follower.purged_during_copy.as_mut())
        {
            *purged = end.max(*purged);
        }
    }

    /// The lowest offset from which a follower can continue. `purged_end` is that of this log, an upper bound.
    pub(crate) fn first_safe_offset(&self, id: BrokerId, epoch: BrokerEpoch, purged_end: Offset) -> Offset {
        let is_proposed = self.pending.as_ref().is_some_and(|pending| pending.members.contains(&id));
        // A replica that may be elected has every committed record, and must never be emptied.
        let is_eligible = is_proposed || self.is_in_sync(id) || self.assignment.elr.contains(&id);
        if is_eligible {
            return 0;
        }
        let known = self.followers.get(&id).filter(|follower| follower.broker_epoch == epoch);
        known.and_then(|follower| follower.purged_during_copy).unwrap_or(purged_end)
    }
}
