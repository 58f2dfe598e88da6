//! Checks whether a range of a file is in the page cache.

use std::fs;
use std::io::IoSliceMut;
use std::num::NonZeroU64;
use std::sync::{Arc, LazyLock, OnceLock};

use arc_swap::ArcSwapOption;
use memmap2::{MmapOptions, MmapRaw};
use rustix::fs::{Advice, fadvise};
use rustix::io::{Errno, ReadWriteFlags, preadv2, retry_on_intr};
use rustix::param::page_size;

/// A position beyond the end of every file.
const BEYOND_END: u64 = 1 << 40;
/// The length of a file's first mapping. It doubles as the file grows.
const MIN_MAPPED: usize = 1 << 20;
/// Their states fit on the stack, so that a probe allocates nothing.
const PAGES_PER_CALL: usize = 1024;
/// A quarter of the default `vm.max_map_count`, at which threads and allocations would fail.
const MAX_KEPT_MAPPINGS: usize = 16_384;

/// The count of all [`ProbeMapping`]s, each of which holds a reference.
static MAPPINGS: LazyLock<Arc<()>> = LazyLock::new(Arc::default);

/// Reads cached data only. Returns fewer bytes if the rest is not cached, and `AGAIN` if nothing is.
pub(super) fn pread_cached(file: &fs::File, buf: &mut [u8], at: u64) -> Result<usize, Errno> {
    let is_empty = buf.is_empty();
    let read = retry_on_intr(|| preadv2(file, &mut [IoSliceMut::new(buf)], at, ReadWriteFlags::NOWAIT));
    if is_empty { read } else { without_early_end(read, at, || end_of(file)) }
}

/// Linux 5.9 and 5.10 may return 0 bytes before the end of the file instead of `AGAIN`: preadv2(2), BUGS.
fn without_early_end(read: Result<usize, Errno>, at: u64, end: impl FnOnce() -> u64) -> Result<usize, Errno> {
    if read == Ok(0) && at < end() { Err(Errno::AGAIN) } else { read }
}

/// Finds the cached pages of one file with `mincore`. `cachestat` needs no mapping, but finds no page on overlayfs.
#[derive(Debug, Default)]
pub(super) struct CacheProbe {
    /// Some sandboxes report every page as cached, and so does Linux for a file that the user may not write.
    is_exact: OnceLock<bool>,
    /// The mapping from the start of the file is kept, so that a probe takes one system call.
    kept: ArcSwapOption<ProbeMapping>,
}

impl CacheProbe {
    /// Whether all pages with `len` bytes from `at` are cached. `false` if unknown, because cached bytes may be served
    /// without a check.
    pub fn is_cached(&self, file: &fs::File, at: u64, len: usize) -> bool {
        let is_exact =
            || ProbeMapping::new(file, BEYOND_END, 1).and_then(|map| map.is_resident(0, 1)) == Some(false);
        let (at, end) = (at as usize, at as usize + len);
        len == 0
            || (*self.is_exact.get_or_init(is_exact)
                && self.mapping(file, end).and_then(|map| map.is_resident(at, end)) == Some(true))
    }

    /// A mapping of at least the first `len` bytes.
    fn mapping(&self, file: &fs::File, len: usize) -> Option<Arc<ProbeMapping>> {
        self.kept.load_full().filter(|kept| kept.map.len() >= len).or_else(|| {
            let longer = Arc::new(ProbeMapping::new(file, 0, len.next_power_of_two().max(MIN_MAPPED))?);
            self.kept.store((Arc::strong_count(&MAPPINGS) <= MAX_KEPT_MAPPINGS).then(|| longer.clone()));
            Some(longer)
        })
    }
}

/// A mapping whose pages are never accessed. It takes no memory, and may extend beyond the end of the file.
#[derive(Debug)]
struct ProbeMapping {
    map: MmapRaw,
    _counted: Arc<()>,
}

impl ProbeMapping {
    fn new(file: &fs::File, at: u64, len: usize) -> Option<ProbeMapping> {
        let map = MmapOptions::new().offset(at).len(len).map_raw_read_only(file).ok()?;
        Some(ProbeMapping { map, _counted: MAPPINGS.clone() })
    }

    /// Whether the pages with the mapped bytes from `at` to `end` are cached. `None` if the call fails.
    fn is_resident(&self, at: usize, end: usize) -> Option<bool> {
        let (mut states, page) = ([0_u8; PAGES_PER_CALL], page_size());
        (at - at % page..end).step_by(PAGES_PER_CALL * page).try_fold(true, |are_cached, start| {
            let len = (end - start).min(PAGES_PER_CALL * page);
            let address = self.map.as_mut_ptr().wrapping_add(start).cast();
            // SAFETY: the kernel writes one byte for each page of the range, and does not access the pages.
            let result = unsafe { libc::mincore(address, len, states.as_mut_ptr()) };
            (result == 0).then(|| are_cached && states[..len.div_ceil(page)].iter().all(|it| it & 1 == 1))
        })
    }
}

/// Asks the kernel to drop `len` bytes from the page cache, or all from `at` on if `len` is 0. It may keep some.
pub(crate) fn evict(file: &dyn super::File, at: u64, len: u64) {
    if let Some(fd) = file.fd() {
        let _ = fadvise(fd, at, NonZeroU64::new(len), Advice::DontNeed);
    }
}

/// The length of the file, 0 after an error. The next read reports it.
fn end_of(file: &fs::File) -> u64 {
    file.metadata().map_or(0, |file| file.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::skipped;
    use std::io::Write;
    use std::os::unix::fs::FileExt;

    #[test]
    fn empty_reads_before_the_end_of_a_file_would_block() {
        let given = |read, at| without_early_end(read, at, || 100);
        assert_eq!(given(Ok(0), 99), Err(Errno::AGAIN));
        assert_eq!(given(Ok(0), 100), Ok(0));
        assert_eq!(given(Ok(1), 99), Ok(1));
        assert_eq!(given(Err(Errno::IO), 99), Err(Errno::IO));
    }

    #[test]
    fn a_growing_file_is_mapped_again_only_when_it_has_doubled() {
        let (mut file, probe) = (tempfile::tempfile().unwrap(), CacheProbe::default());
        let mut mappings = vec![];
        for at in (0..4 << 20).step_by(1 << 16) {
            file.write_all(&vec![1; 1 << 16]).unwrap();
            assert!(probe.is_cached(&file, at, 1 << 16));
            mappings.extend(probe.kept.load_full());
        }
        mappings.dedup_by(|a, b| Arc::ptr_eq(a, b));
        assert_eq!(Vec::from_iter(mappings.iter().map(|kept| kept.map.len() >> 20)), [1, 2, 4]);
    }

    #[test]
    fn nothing_counts_as_cached_without_an_exact_call() {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(b"cached").unwrap();
        let probe = CacheProbe { is_exact: false.into(), ..CacheProbe::default() };
        assert!(!probe.is_cached(&file, 0, 6));
    }

    #[test]
    fn uncached_ranges_between_cached_pages_are_detected() {
        let (mut file, probe) = (tempfile::tempfile().unwrap(), CacheProbe::default());
        let is_cached = |file, at, len| probe.is_cached(file, at, len);
        file.write_all(&vec![1; 4 << 20]).unwrap();
        assert!(is_cached(&file, 0, 4 << 20) && is_cached(&file, 5, 0) && !is_cached(&file, 5, 5 << 20));
        file.sync_all().unwrap();
        fadvise(&file, 0, None, Advice::DontNeed).unwrap();
        fadvise(&file, 0, None, Advice::Random).unwrap();
        if (0..4 << 20).step_by(page_size()).any(|at| is_cached(&file, at, 1)) {
            return skipped("pages are still cached after fadvise".to_owned());
        }
        file.read_at(&mut [0], 0).unwrap();
        file.read_at(&mut [0], (4 << 20) - 1).unwrap();
        assert!(is_cached(&file, 0, 100) && is_cached(&file, (4 << 20) - 1, 1));
        assert!(!is_cached(&file, 0, 4 << 20));
        assert!(!is_cached(&file, 4095, 2), "the second page is not cached");
    }
}
