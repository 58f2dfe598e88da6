//! Checks whether a range of a file is in the page cache.

use std::fs;
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::os::fd::AsRawFd;
use std::sync::OnceLock;

use memmap2::MmapOptions;
use rustix::fs::{Advice, fadvise};
use rustix::io::{Errno, ReadWriteFlags, preadv2, retry_on_intr};
use rustix::param::page_size;

use super::optional::Optional;

/// The number of the system call `cachestat` (Linux 6.5), the same on every architecture.
pub(super) const CACHESTAT: libc::c_long = 451;
/// A position beyond the end of every file.
const BEYOND_END: u64 = 1 << 40;

#[repr(C)]
struct Range {
    at: u64,
    len: u64,
}

/// The result of `cachestat`, in pages.
#[repr(C)]
#[derive(Default)]
struct Counts {
    cached: u64,
    _dirty: u64,
    _in_writeback: u64,
    _evicted: u64,
    _recently_evicted: u64,
}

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

/// The calls that report the cached pages of one file.
#[derive(Debug, Default)]
pub(super) struct CacheProbe {
    cachestat: Optional,
    /// Some sandboxes report every page as cached, and so does Linux for a file that the user may not write.
    is_mincore_exact: OnceLock<bool>,
}

impl CacheProbe {
    /// Whether all pages with `len` bytes from `at` are cached. `false` if unknown, because cached bytes may be served
    /// without a check.
    pub fn is_cached(&self, file: &fs::File, at: u64, len: usize) -> bool {
        if len == 0 {
            return true;
        }
        let count = pages(at, at + len as u64);
        if let Some(Ok(cached)) = self.cachestat.call(|| cached_pages(file, at, len as u64)) {
            return cached >= count;
        }
        *self.is_mincore_exact.get_or_init(|| are_resident(file, BEYOND_END, 1) == Some(false))
            && are_resident(file, at, count as usize) == Some(true)
    }
}

/// Asks the kernel to drop `len` bytes from the page cache, or all from `at` on if `len` is 0. It may keep some.
pub(crate) fn evict(file: &dyn super::File, at: u64, len: u64) {
    if let Some(fd) = file.fd() {
        let _ = fadvise(fd, at, NonZeroU64::new(len), Advice::DontNeed);
    }
}

/// The number of pages that contain the bytes from `at` to `end`.
fn pages(at: u64, end: u64) -> u64 {
    end.div_ceil(page_size() as u64).saturating_sub(at / page_size() as u64)
}

/// The length of the file, 0 after an error. The next read reports it.
fn end_of(file: &fs::File) -> u64 {
    file.metadata().map_or(0, |file| file.len())
}

fn cached_pages(file: &fs::File, at: u64, len: u64) -> Result<u64, Errno> {
    let range = Range { at, len };
    let mut counts = Counts::default();
    // SAFETY: the kernel reads `range` and writes `counts`, and both have the layout that it expects.
    let result = unsafe { libc::syscall(CACHESTAT, file.as_raw_fd(), &raw const range, &raw mut counts, 0) };
    match result {
        0 => Ok(counts.cached),
        _ => Err(Errno::from_io_error(&io::Error::last_os_error()).unwrap_or(Errno::NOSYS)),
    }
}

/// Asks `mincore` about `count` pages from the one with byte `at` on. `None` if a call fails.
fn are_resident(file: &fs::File, at: u64, count: usize) -> Option<bool> {
    let start = at - at % page_size() as u64;
    let map = MmapOptions::new().offset(start).len(count * page_size()).map_raw_read_only(file).ok()?;
    let mut states = vec![0_u8; count];
    // SAFETY: the kernel writes one byte for each page of the mapping, and does not access the pages.
    let result = unsafe { libc::mincore(map.as_mut_ptr().cast(), map.len(), states.as_mut_ptr()) };
    (result == 0).then(|| states.iter().all(|state| state & 1 == 1))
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
    fn uncached_ranges_between_cached_pages_are_detected() {
        check_uncached_middle(&CacheProbe::default());
    }

    #[test]
    fn uncached_ranges_are_detected_without_cachestat() {
        let probe = CacheProbe::default();
        probe.cachestat.set_unsupported();
        check_uncached_middle(&probe);
    }

    #[test]
    fn nothing_counts_as_cached_without_an_exact_call() {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(b"cached").unwrap();
        let probe = CacheProbe { is_mincore_exact: false.into(), ..CacheProbe::default() };
        probe.cachestat.set_unsupported();
        assert!(!probe.is_cached(&file, 0, 6));
    }

    /// Both ends are cached, the middle is not.
    fn check_uncached_middle(probe: &CacheProbe) {
        let mut file = tempfile::tempfile().unwrap();
        let is_cached = |file, at, len| probe.is_cached(file, at, len);
        file.write_all(&vec![1; 4 << 20]).unwrap();
        assert!(is_cached(&file, 0, 4 << 20) && is_cached(&file, 5, 0) && !is_cached(&file, 5, 5 << 20));
        file.sync_all().unwrap();
        fadvise(&file, 0, None, Advice::DontNeed).unwrap();
        fadvise(&file, 0, None, Advice::Random).unwrap();
        let whole = cached_pages(&file, 0, 4 << 20);
        if whole != Ok(0) {
            return skipped(format!("{whole:?} pages are still cached after fadvise"));
        }
        file.read_at(&mut [0], 0).unwrap();
        file.read_at(&mut [0], (4 << 20) - 1).unwrap();
        assert!(is_cached(&file, 0, 100) && is_cached(&file, (4 << 20) - 1, 1));
        assert!(!is_cached(&file, 0, 4 << 20));
        assert!(!is_cached(&file, 4095, 2), "the second page is not cached");
    }
}
