//! Redriven records that the log has deleted or lost. They keep their offsets, and are delivered from their dead
//! letters.

use super::SharePartition;
use crate::delivery::{Delivery, DeliveryState};
use crate::offsets::OffsetRange;
use common::types::{GivenUpRange, LeaderEpoch, Mono, Offset, RedriveSource, TopicPartition};
use std::iter::successors;
use std::time::Duration;

/// The time between two attempts to read a dead letter.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Records whose dead letters are in one partition and leader epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopiedRecords {
    pub at: TopicPartition,
    /// Batches of later leader epochs are not these dead letters, whatever they contain.
    pub epoch: LeaderEpoch,
    /// The offset of each record, in ascending order, and that of its dead letter. Never empty.
    pub offsets: Vec<(Offset, Offset)>,
}

impl SharePartition {
    /// The first ones of these records, as long as they exist only in dead letters of one partition and leader epoch.
    pub(crate) fn copies_of(&self, offsets: impl Iterator<Item = Offset>) -> Option<CopiedRecords> {
        let copy = |offset| match self.failures.within(OffsetRange::single(offset)).next()?.source? {
            RedriveSource::Copy { at, shift, epoch } if self.is_absent(offset) => {
                Some(((at, epoch), (offset, offset + shift)))
            }
            _ => None,
        };
        let mut copies = offsets.map_while(copy).peekable();
        let (at, epoch) = copies.peek()?.0;
        let offsets = copies.map_while(|(own, offsets)| (own == (at, epoch)).then_some(offsets)).collect();
        Some(CopiedRecords { at, epoch, offsets })
    }

    /// Whether the record must be read from its dead letter, if it has one.
    pub(crate) fn is_absent(&self, offset: Offset) -> bool {
        offset < self.log_start || self.next_lost(offset) == offset
    }

    /// `Offset::MAX` if no record from `first` on is known to be lost.
    pub(super) fn next_lost(&self, first: Offset) -> Offset {
        self.failures.next_lost(first).unwrap_or(Offset::MAX)
    }

    /// The next records to deliver, if `next_read` begins at `first`, which the log lacks. `None` if that record has no
    /// copy: it is archived then.
    pub(crate) fn next_copies(&mut self, first: Offset, max_records: usize) -> Option<CopiedRecords> {
        if let Some(lost) = self.without_source(first) {
            self.end_available(lost, DeliveryState::Archived);
            return None;
        }
        // Records that were delivered before come one by one, in case one of them crashes its worker.
        let is_new = |offset: &Offset| self.ranges.get(*offset).delivery.count == 0;
        let next = |offset: &Offset| {
            let found = self.ranges.next(offset + 1, |range| range.has_acquirable)?;
            Some(found.offsets.first.max(offset + 1)).filter(|next| is_new(offset) && is_new(next))
        };
        self.copies_of(successors(Some(first), next).take(max_records))
    }

    /// The dead letter of a record is deleted.
    pub(crate) fn copy_deleted(&mut self, offset: Offset) {
        self.end_available(OffsetRange::single(offset), DeliveryState::Archived);
        self.failures.set(OffsetRange::single(offset).with_source(None));
    }

    /// The dead letters cannot be read at the moment. Other records are delivered meanwhile.
    pub(crate) fn copies_unavailable(&mut self, now: Mono) {
        let (until, state) = (now.plus(RETRY_DELAY), DeliveryState::Available);
        let deleted = OffsetRange { first: 0, last: self.log_start - 1 };
        let lost = self.failures.lost();
        for offsets in Vec::from_iter(lost.chain([deleted])) {
            self.change_available(offsets, |old| Delivery { until, state, ..old });
        }
    }

    /// The records from `first` on that are neither in the log nor in a dead letter.
    pub(super) fn without_source(&self, first: Offset) -> Option<OffsetRange> {
        let last = if self.next_lost(first) == first { first } else { self.log_start - 1 };
        let deleted = OffsetRange { first: 0, last }.starting_at(first)?;
        let copy = self.failures.within(deleted).find(GivenUpRange::is_copied);
        OffsetRange { first, last: copy.map_or(deleted.last, |copy| copy.first - 1) }.starting_at(first)
    }
}
