//! Remembers the bytes that consumers have read past the page cache. A single scan of an old log leaves the cache
//! alone. A second read shows that the bytes are in demand, and brings them into it.

use std::ops::Range;

/// The number of consumers in one segment whose reads are remembered.
const MAX_RANGES: usize = 8;
/// Reads are forgotten after so many further bytes on this node. Repeated scans of a larger log would only displace the
/// other logs, and their own beginning.
const MAX_DISTANCE_BYTES: u64 = 4 << 30;

/// The reads of one segment. `total` is the node's count of bypassed bytes, which serves as a clock.
#[derive(Debug, Default)]
pub(crate) struct BypassedReads {
    /// The most recently extended range is the last.
    ranges: Vec<Range<u64>>,
    /// The count at the last read.
    total: u64,
}

impl BypassedReads {
    pub fn contain(&self, at: u64, total: u64) -> bool {
        self.are_recent(total) && self.ranges.iter().any(|range| range.contains(&at))
    }

    pub fn add(&mut self, mut bytes: Range<u64>, total: u64) {
        if !self.are_recent(total) {
            self.ranges.clear();
        }
        if let Some(nth) = self.ranges.iter().position(|range| range.end == bytes.start) {
            bytes.start = self.ranges.remove(nth).start;
        } else if self.ranges.len() == MAX_RANGES {
            self.ranges.remove(0);
        }
        self.ranges.push(bytes);
        self.total = total;
    }

    fn are_recent(&self, total: u64) -> bool {
        total.saturating_sub(self.total) <= MAX_DISTANCE_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_never_meets_its_own_reads_and_is_forgotten_after_many_others() {
        let mut reads = BypassedReads::default();
        for at in (0..10_000).step_by(100) {
            assert!(!reads.contain(at, at));
            reads.add(at..at + 100, at + 100);
        }
        assert!(reads.contain(0, 10_000) && reads.contain(9_999, 10_000 + MAX_DISTANCE_BYTES));
        assert!(!reads.contain(0, 10_001 + MAX_DISTANCE_BYTES));
        reads.add(20_000..20_100, 2 * MAX_DISTANCE_BYTES);
        assert!(!reads.contain(0, 2 * MAX_DISTANCE_BYTES));
    }
}
