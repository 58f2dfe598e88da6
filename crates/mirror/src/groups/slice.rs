//! Divides the groups, so that the memory of a pass or a comparison does not grow with the number of offsets.

use client::CoordinatedGroup;
use common::types::coordinator_partition;

/// The groups whose offsets are read from the source at a time.
pub(crate) const GROUPS_PER_SLICE: usize = 200;
const OFFSETS_PER_SLICE: usize = 10_000;
/// Stands in for the partition count of `__consumer_offsets` while that topic does not exist here.
const ASSUMED_PARTITIONS: i32 = 50;

/// The groups of every `count`-th partition of this cluster's `__consumer_offsets`, from `index` on. The first slice
/// also has all share groups, because their state is partitioned differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GroupSlice {
    count: usize,
    partitions: i32,
    index: usize,
}

impl GroupSlice {
    /// Enough slices for the source's `groups` and for the local `offsets`. Their number changes rarely, because it is
    /// a power of two or `partitions`.
    pub(crate) fn divide(partitions: i32, groups: usize, offsets: usize) -> Vec<GroupSlice> {
        let partitions = if partitions > 0 { partitions } else { ASSUMED_PARTITIONS };
        let needed = groups.div_ceil(GROUPS_PER_SLICE).max(offsets.div_ceil(OFFSETS_PER_SLICE));
        GroupSlice { count: needed.next_power_of_two().min(partitions as usize), partitions, index: 0 }.all()
    }

    /// This slice and the others of its division.
    pub fn all(self) -> Vec<GroupSlice> {
        (0..self.count).map(|index| GroupSlice { index, ..self }).collect()
    }

    pub(crate) fn is_of_same_division(self, other: GroupSlice) -> bool {
        (self.count, self.partitions) == (other.count, other.partitions)
    }

    pub fn contains(self, group: &str, is_share: bool) -> bool {
        if is_share {
            self.has_share_groups()
        } else {
            coordinator_partition(group, self.partitions) as usize % self.count == self.index
        }
    }

    pub fn has_share_groups(self) -> bool {
        self.index == 0
    }

    /// The partitions with its groups, if `__consumer_offsets` has `actual` partitions by now.
    pub(crate) fn offsets_partitions(self, actual: i32) -> Vec<i32> {
        let is_own = |partition: &i32| *partition as usize % self.count == self.index;
        (0..actual).filter(|partition| actual != self.partitions || is_own(partition)).collect()
    }

    pub fn select(self, listed: &[CoordinatedGroup]) -> Vec<CoordinatedGroup> {
        listed.iter().filter(|it| self.contains(&it.group, it.is_share())).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_group_is_in_one_slice_and_a_slice_stays_small() {
        for groups in [0, 800, 8000] {
            let slices = GroupSlice::divide(50, groups, 0);
            let mut sizes = vec![0; slices.len()];
            for name in (0..groups).map(|number| format!("job-{number}")) {
                let found = Vec::from_iter(slices.iter().filter(|slice| slice.contains(&name, false)));
                let [slice] = found[..] else { panic!("{name} is in {found:?}") };
                assert!(slice.offsets_partitions(50).contains(&coordinator_partition(&name, 50)));
                sizes[slice.index] += 1;
            }
            assert!(sizes.iter().all(|size| *size <= 2 * GROUPS_PER_SLICE), "{sizes:?}");
            assert_eq!(slices.iter().filter(|slice| slice.contains("workers", true)).count(), 1);
        }
    }

    #[test]
    fn the_offsets_of_local_groups_also_need_slices() {
        let counts = [0, 40_000, 400_000].map(|offsets| GroupSlice::divide(50, 3, offsets).len());
        assert_eq!(counts, [1, 4, 50]);
    }

    #[test]
    fn a_slice_that_is_older_than_the_offsets_topic_reads_all_its_partitions() {
        assert_eq!(GroupSlice::divide(0, 800, 0)[1].offsets_partitions(3), [0, 1, 2]);
    }
}
