//! The invariants of a share partition, which debug builds assert.

use super::SharePartition;
use crate::delivery::{Delivery, DeliveryState};
use crate::ranges::DeliveryRange;

/// Larger states are not recounted, which would make tests with many records quadratic.
const MAX_RECOUNTED_RANGES: usize = 32;

impl SharePartition {
    /// Asserts that the records of `range` may change to the delivery `to`.
    pub(super) fn assert_transition(&self, range: DeliveryRange, to: Delivery) {
        if !cfg!(debug_assertions) {
            return;
        }
        let (from, present) = (range.delivery, self.ranges.get(range.offsets.first));
        let is_current = present.delivery == from && range.offsets.last <= present.offsets.last;
        assert!(is_current, "the change is based on {range:?}, but the state is {present:?}");
        if to.member.is_some() && to.member != from.member {
            assert!(from.is_acquirable(), "a member locks records that are not available: {range:?}");
        }
        if to.state == DeliveryState::Acquired {
            assert!(
                to.member.is_some() && to.count > 0,
                "acquired without a lock or a delivery count: {to:?}"
            );
        }
    }

    /// Takes logarithmic time, because it runs after each change.
    pub(super) fn assert_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let (finished, locked) = (self.finished, self.holders.records());
        let tracked = self.ranges.end() - self.ranges.start();
        assert!((0..=tracked).contains(&finished), "{finished} of {tracked} records are finished");
        assert!((0..=tracked).contains(&locked), "{locked} of {tracked} records are locked");
        assert_eq!(locked > 0, self.ranges.summary().members != 0, "lock holders and ranges disagree");
    }

    /// Asserts that the counters of finished and locked records match the ranges.
    pub(super) fn assert_counters(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let ranges: Vec<_> = self.ranges.iter().take(MAX_RECOUNTED_RANGES + 1).collect();
        let count = |wanted: fn(Delivery) -> bool| -> i64 {
            ranges.iter().filter(|range| wanted(range.delivery)).map(|range| range.offsets.count()).sum()
        };
        if ranges.len() <= MAX_RECOUNTED_RANGES {
            assert_eq!(self.finished, count(Delivery::is_finished), "finished records in {ranges:?}");
            assert_eq!(self.holders.leased(), count(Delivery::is_leased), "leases in {ranges:?}");
            assert_eq!(
                self.holders.records(),
                count(|delivery| delivery.member.is_some()),
                "locks in {ranges:?}"
            );
        }
    }
}
