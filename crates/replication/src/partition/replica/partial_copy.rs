//! Lets a follower continue its copy of a compacted log from another leader, below that leader's purged end.
//!
//! ```text
//!   follower    |-- copied --|- - - - - - - - - - -| compacted end, the lowest among its sources
//!   new leader  |----------------------| purged end
//! ```
//! A tombstone below the compacted end deletes nothing in the copy, so the follower does not need it. It needs a marker
//! only if the copy ends within that transaction. The follower keeps its compacted end in memory, and sends it with
//! each fetch. The leader lowers it to its own.

use super::{FollowerRead, Inner, Replica, Truncation};
use common::types::{LeaderEpoch, Offset};
use transport::wire::compacted_copy::{CompactedEnd, PartialCopy};

impl Replica {
    /// The compacted end of a follower's log with the records of `read`, if these are compacted. Call this before they
    /// are read.
    pub(super) fn compacted_end_after(&self, read: &FollowerRead) -> Option<CompactedEnd> {
        if !self.is_compacted() || self.is_tiered() || self.needs_repair() {
            return None;
        }
        let inner = self.inner.lock();
        let inherited = inner.inherited_compaction.and_then(|end| inner.confirmed(end));
        let own = inner.log.trusted_compacted_end().max(inherited.unwrap_or(0));
        if own <= read.wanted.offset || inner.state.assignment().cannot_recopy.contains(&read.from) {
            return None;
        }
        let theirs = read.copy.and_then(|copy| inner.confirmed(copy.compacted)).unwrap_or(0);
        let offset = if inner.is_follower_empty(read) { own } else { own.min(theirs) };
        let epoch = inner.log.epochs().epoch_at(offset - 1).unwrap_or(LeaderEpoch::NONE);
        Some(CompactedEnd { offset, epoch })
    }

    /// The records to drop when the leader refuses to continue from the end of this log.
    pub(in crate::partition) fn truncation_for_recopy(&self) -> Truncation<'static> {
        let inner = self.inner.lock();
        let first_open = inner.partial_copy().and(inner.log.producers().first_open());
        first_open
            .filter(|first| *first > inner.log.local_log_start_offset())
            .map_or(Truncation::Recopy, Truncation::OpenTransactions)
    }
}

impl Inner {
    pub(super) fn partial_copy(&self) -> Option<PartialCopy> {
        let compacted = self.inherited_compaction.filter(|end| end.offset > self.log.log_end_offset())?;
        Some(PartialCopy { compacted, has_open_transaction: self.log.producers().first_open().is_some() })
    }

    /// Call this before appending a leader's records. Those above the compacted end cannot invalidate it.
    pub(super) fn inherit_compaction(&mut self, compacted: Option<CompactedEnd>) {
        if self.log.log_start_offset() == self.log.log_end_offset() || self.partial_copy().is_some() {
            self.inherited_compaction = compacted;
        }
    }

    pub(super) fn is_follower_empty(&self, read: &FollowerRead) -> bool {
        read.wanted.last_epoch.known().is_none()
            && read.wanted.offset <= read.log_start.max(self.log.log_start_offset())
    }

    /// Whether a follower needs nothing that this log has purged.
    pub(super) fn can_continue(&self, copy: PartialCopy) -> bool {
        !copy.has_open_transaction && self.confirmed(copy.compacted) >= Some(self.log.purged_end())
    }

    /// The offset, if it refers to the records of this log.
    fn confirmed(&self, end: CompactedEnd) -> Option<Offset> {
        let is_shared = (1..=self.log.log_end_offset()).contains(&end.offset)
            && self.log.epochs().epoch_at(end.offset - 1) == Some(end.epoch);
        is_shared.then_some(end.offset)
    }
}
