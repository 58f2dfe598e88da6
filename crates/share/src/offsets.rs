//! Ranges of offsets.

use common::types::{GivenUpRange, Offset, RedriveSource};

/// Consecutive offsets. The last one is included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetRange {
    pub first: Offset,
    pub last: Offset,
}

impl From<GivenUpRange> for OffsetRange {
    fn from(GivenUpRange { first, last, .. }: GivenUpRange) -> OffsetRange {
        OffsetRange { first, last }
    }
}

impl OffsetRange {
    pub(crate) const ALL: OffsetRange = OffsetRange { first: 0, last: Offset::MAX };

    pub fn single(offset: Offset) -> OffsetRange {
        OffsetRange { first: offset, last: offset }
    }

    pub fn with_source(self, source: Option<RedriveSource>) -> GivenUpRange {
        GivenUpRange { first: self.first, last: self.last, source }
    }

    pub fn count(self) -> i64 {
        self.last - self.first + 1
    }

    /// `None` if they have no offset in common.
    pub fn overlap(self, other: OffsetRange) -> Option<OffsetRange> {
        let both = OffsetRange { first: self.first.max(other.first), last: self.last.min(other.last) };
        (both.first <= both.last).then_some(both)
    }

    /// The part from `start` on.
    pub fn starting_at(self, start: Offset) -> Option<OffsetRange> {
        self.overlap(OffsetRange { first: start, last: Offset::MAX })
    }

    /// At most the first `count` offsets.
    pub(crate) fn limited_to(self, count: i64) -> OffsetRange {
        OffsetRange { last: self.last.min(self.first.saturating_add(count - 1)), ..self }
    }
}

/// The parts of some ranges that are in a batch. The ranges are in ascending order.
pub fn overlaps(ranges: &[OffsetRange], batch: OffsetRange) -> impl Iterator<Item = OffsetRange> {
    let behind = ranges.partition_point(|range| range.last < batch.first);
    ranges[behind..].iter().map_while(move |range| range.overlap(batch))
}
