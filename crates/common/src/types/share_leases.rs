//! The leases of a share partition: locks that belong to no session, and so outlive the partition's leader. Nodes store
//! and exchange these types, so their fields are final.

use super::Offset;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// In a write, the leases replace the stored ones of the records in its batches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareLeases {
    /// The leader may have leases that it has not written yet. It clears this with its last write.
    pub is_incomplete: bool,
    pub records: RangeValues<StoredLease>,
}

/// The state of an unfinished record that has had a lease. Times are in milliseconds since the epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredLease {
    /// `None` if the leader had no room to remember it.
    pub first_delivery: Option<i64>,
    /// `None` once the lease has ended.
    pub hold: Option<LeaseHold>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseHold {
    /// A hash of the holder's name.
    pub holder: u32,
    pub end: i64,
    /// Includes this delivery, unlike the count in the record's batch.
    pub delivery_count: i16,
}

/// The last offset and the value of ranges that do not overlap, by their first offset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeValues<T>(BTreeMap<Offset, (Offset, T)>);

impl<T> Default for RangeValues<T> {
    fn default() -> Self {
        RangeValues(BTreeMap::new())
    }
}

impl<T: Copy> RangeValues<T> {
    pub fn range_count(&self) -> usize {
        self.0.len()
    }

    /// Whether deserialised ranges have offsets, and do not overlap.
    pub fn is_valid(&self) -> bool {
        let mut next = 0;
        self.0.iter().all(|(&first, &(last, _))| {
            std::mem::replace(&mut next, last.saturating_add(1)) <= first
                && first <= last
                && last < Offset::MAX
        })
    }

    /// The parts of the ranges from `first` to `last` in ascending order, each with its first and last offset.
    pub fn within(&self, first: Offset, last: Offset) -> impl Iterator<Item = (Offset, Offset, T)> {
        let from = self.0.range(..=first).next_back().map_or(first, |(from, _)| *from);
        let ranges = self.0.range(from..).take_while(move |(start, _)| **start <= last);
        let parts = ranges.map(move |(start, (end, value))| (first.max(*start), last.min(*end), *value));
        parts.filter(|(first, last, _)| first <= last)
    }

    pub fn insert(&mut self, first: Offset, last: Offset, value: T) {
        self.remove(first, last);
        self.0.insert(first, (last, value));
    }

    pub fn remove(&mut self, first: Offset, last: Offset) {
        while let Some((&start, &(end, value))) = self.0.range(..=last).next_back()
            && end >= first
        {
            self.0.remove(&start);
            self.0.extend((end > last).then(|| (last + 1, (end, value))));
            self.0.extend((start < first).then(|| (start, (first - 1, value))));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_range_replaces_the_parts_that_it_overlaps() {
        let mut map = RangeValues::default();
        for (first, last, value) in [(0, 9, 'a'), (12, 14, 'b'), (3, 4, 'c')] {
            map.insert(first, last, value);
        }
        map.remove(8, 12);
        assert_eq!(Vec::from_iter(map.within(1, 13)), [(1, 2, 'a'), (3, 4, 'c'), (5, 7, 'a'), (13, 13, 'b')]);
        assert!(map.is_valid() && !RangeValues([(0, (5, 'a')), (5, (6, 'b'))].into()).is_valid());
    }
}
