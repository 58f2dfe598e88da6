//! The memory for one direct read.
//!
//! A device transfers each physically contiguous piece separately. A MiB of ordinary pages has up to 256 pieces, which
//! can halve the throughput of a virtual disk. A huge page is a single piece.

use std::ops::Range;

use libc::c_ulong;
use memmap2::{Advice, MmapMut};

/// The size and alignment of a huge page if ordinary pages have 4 KiB.
const HUGE_PAGE: usize = 2 << 20;
/// Reads of up to this many bytes use ordinary pages, so that checks of small files do not enlarge an idle node.
const MAX_SHORT_READ: usize = 128 << 10;

/// A huge page, followed by ordinary pages. Neither takes memory before its first use.
pub(super) struct ReadBuffer(pub MmapMut);

impl ReadBuffer {
    pub fn new() -> Option<ReadBuffer> {
        let buffer = ReadBuffer(MmapMut::map_anon(2 * HUGE_PAGE + MAX_SHORT_READ).ok()?);
        // Without huge pages, reads are only slower.
        let _ = buffer.0.advise_range(Advice::HugePage, buffer.range_for(HUGE_PAGE).start, HUGE_PAGE);
        Some(buffer)
    }

    /// The page-aligned part for a read of `len` bytes, at most a huge page.
    pub(crate) fn range_for(&self, len: usize) -> Range<usize> {
        let address = self.0.as_ptr() as usize;
        let huge_page = address.next_multiple_of(HUGE_PAGE) - address;
        let start = if len > MAX_SHORT_READ { huge_page } else { huge_page + HUGE_PAGE };
        start..start + len
    }
}

/// Declines the huge pages that the process does not ask for. They would make a small heap large.
pub fn limit_huge_pages() {
    /// `PR_THP_DISABLE_EXCEPT_ADVISED`, since Linux 6.18.
    const EXCEPT_ADVISED: c_ulong = 2;
    const NONE: c_ulong = 0;
    let set = |is_disabled: bool, flags: c_ulong| {
        // SAFETY: the call takes only numbers.
        unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, c_ulong::from(is_disabled), flags, NONE, NONE) == 0 }
    };
    if !set(true, EXCEPT_ADVISED) {
        let mode = std::fs::read_to_string("/sys/kernel/mm/transparent_hugepage/enabled").unwrap_or_default();
        set(!mode.contains("[madvise]"), NONE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_reads_touch_the_huge_page() {
        let buffer = ReadBuffer::new().unwrap();
        let long = buffer.range_for(MAX_SHORT_READ + 1);
        let short = buffer.range_for(MAX_SHORT_READ);
        assert!((buffer.0.as_ptr() as usize + long.start).is_multiple_of(HUGE_PAGE));
        assert!(long.start + HUGE_PAGE <= short.start && short.end <= buffer.0.len());
    }
}
