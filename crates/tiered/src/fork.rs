//! Tells a cluster's remote records from those of its copies, which continue the same offsets and leader epochs.

use crate::error::TierError;
use crate::head::{PartitionHead, RemoteSegment};
use crate::object::ObjectId;
use crate::remote_log::RemoteLog;
use common::types::{Offset, Uuid};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use storage::epochs::EpochCache;
use storage::log::LogView;

/// The point at which a head has left the log of an earlier owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OwnerFork {
    owner: Option<Uuid>,
    /// From this offset on, the head has the records of later owners.
    end: Offset,
    /// The objects that the takeover or the earlier owner has detached. They continue that owner's log.
    objects: BTreeSet<ObjectId>,
}

impl PartitionHead {
    /// The new owner is about to detach the records from `end` on.
    pub(crate) fn change_owner(&mut self, owner: Option<Uuid>, end: Offset) {
        let unassigned = self.detached.iter().filter(|segment| self.first_fork_with(segment).is_none());
        let objects =
            self.within(end..Offset::MAX).iter().chain(unassigned).map(|segment| segment.id).collect();
        let previous = std::mem::replace(&mut self.extension.owner, owner);
        for fork in &mut self.extension.forks {
            fork.end = fork.end.min(end);
        }
        self.extension.forks.push(OwnerFork { owner: previous, end, objects });
    }

    fn first_fork_with(&self, segment: &RemoteSegment) -> Option<usize> {
        self.extension.forks.iter().position(|fork| fork.objects.contains(&segment.id))
    }

    /// The segments that can continue the log of the cluster with these takeovers, each with the generation of its
    /// owner, latest first. An ancestor may have written on after it was copied, so later generations take precedence.
    pub(crate) fn attachable(&self, takeovers: &[Uuid]) -> Vec<(usize, RemoteSegment)> {
        let own_forks =
            self.extension.forks.iter().filter(|fork| fork.owner.is_none_or(|id| takeovers.contains(&id)));
        let with_generation = |segment: &RemoteSegment| match self.first_fork_with(segment) {
            None => Some((usize::MAX, *segment)),
            Some(nth) => {
                own_forks.clone().any(|fork| fork.objects.contains(&segment.id)).then_some((nth, *segment))
            }
        };
        // Release 0.4.0 shortens a segment without listing the rest of its object as detached.
        let mut found: Vec<_> =
            self.detached.iter().chain(self.segments.last()).filter_map(with_generation).collect();
        found.sort_by_key(|(generation, _)| Reverse(*generation));
        found
    }

    /// `None` unless another cluster has taken the head from the one with these takeovers.
    fn fork_of(&self, takeovers: &[Uuid]) -> Option<&OwnerFork> {
        let identities = takeovers.iter().rev().copied().map(Some).chain([None]);
        identities
            .take_while(|own| *own != self.owner())
            .find_map(|own| self.extension.forks.iter().find(|fork| fork.owner == own))
    }
}

impl RemoteLog {
    /// The offset from which a takeover has replaced this cluster's records, or the largest one.
    pub fn fork_offset(&self, head: &PartitionHead) -> Offset {
        head.fork_of(&self.store.takeovers()).map_or(Offset::MAX, |fork| fork.end)
    }

    /// Like [`PartitionHead::matching_end`], for a head that another cluster may have written.
    pub fn matching_end(&self, head: &PartitionHead, local: &LogView) -> Offset {
        let end = head.matching_end(&local.epochs, local.log_end_offset).min(self.fork_offset(head));
        let local_start = local.local_log_start_offset();
        let is_own = self.store.check_writable().and(self.check_owner(head)).is_ok();
        if is_own || local_start <= local.log_start_offset {
            return end;
        }
        // A block snapshot needs no takeover. Both clusters may have begun the same epoch since, at different offsets.
        let mut earlier = EpochCache::clone(&local.epochs);
        earlier.truncate_from_end(local_start);
        let shared_end = head.matching_end(&earlier, local_start);
        if shared_end < local_start { end.min(shared_end) } else { end }
    }

    /// Fails if the head has another cluster's records in place of some that have left the disk.
    pub fn check_not_replaced(&self, head: &PartitionHead, local: &LogView) -> Result<(), TierError> {
        let first = self.matching_end(head, local).max(local.log_start_offset);
        let is_forked =
            self.fork_offset(head) <= first || first < head.matching_end(&local.epochs, local.log_end_offset);
        if is_forked && first < local.local_log_start_offset() {
            Err(TierError::Replaced(first))
        } else {
            Ok(())
        }
    }
}
