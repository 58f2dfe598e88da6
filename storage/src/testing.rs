//! Helpers for the tests of all packages.

mod crashed_dir;

pub use crashed_dir::CrashedDir;

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::fmt::Display;
use std::fs::File;
use std::io::Write;

use crate::disk::Open;
use crate::index::{Index, IndexEntry, checksum, read_all};
use crate::log::{LogReader, LogWriter};
use crate::segment::Segment;
use crate::segment::directory::if_exists;
use crate::segment::slot::IndexSlot;

thread_local! {
    static BYTES: Cell<isize> = const { Cell::new(0) };
    static PEAK: Cell<isize> = const { Cell::new(0) };
    static COUNT: Cell<usize> = const { Cell::new(0) };
    static LARGEST: Cell<usize> = const { Cell::new(0) };
}

/// The global allocator of tests that measure the memory of their thread.
#[derive(Debug)]
pub struct MeasuringAllocator;

// SAFETY: every call is passed to the system's allocator unchanged.
unsafe impl GlobalAlloc for MeasuringAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        BYTES.set(BYTES.get() + layout.size() as isize);
        PEAK.set(PEAK.get().max(BYTES.get()));
        COUNT.set(COUNT.get() + 1);
        LARGEST.set(LARGEST.get().max(layout.size()));
        // SAFETY: the caller's guarantees apply to the system's allocator too.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        BYTES.set(BYTES.get() - layout.size() as isize);
        // SAFETY: as above.
        unsafe { System.dealloc(memory, layout) }
    }
}

impl MeasuringAllocator {
    /// The bytes that this thread has allocated, less those that it has freed.
    pub fn bytes(&self) -> isize {
        BYTES.get()
    }

    /// The most bytes that `work` holds at a time on this thread.
    pub fn peak(&self, work: impl FnOnce()) -> isize {
        let before = BYTES.get();
        PEAK.set(before);
        work();
        PEAK.get() - before
    }

    /// The number of allocations of `work` on this thread.
    pub fn allocations(&self, work: impl FnOnce()) -> usize {
        let before = COUNT.get();
        work();
        COUNT.get() - before
    }

    /// The size of the largest single allocation of `work` on this thread.
    pub fn largest_allocation(&self, work: impl FnOnce()) -> usize {
        LARGEST.set(0);
        work();
        LARGEST.get()
    }
}

/// Says that the kernel lacks a capability that a test needs: mounts, seccomp, `O_DIRECT` or page eviction. A test that
/// needs a tool is ignored instead, and fails without it.
///
/// Appends `TEST<TAB>reason` to the file that `DRAVE_SKIPS` names, and writes to stderr directly, because the output of
/// a passing test is captured. The name of the calling thread must be that of the test.
pub fn skipped(why: impl Display) {
    let name = std::thread::current().name().expect("the thread of a test").to_owned();
    let why = why.to_string().replace(['\n', '\t'], " ");
    let _ = writeln!(std::io::stderr(), "skipped: {name}: {why}");
    if let Some(path) = std::env::var_os("DRAVE_SKIPS") {
        let mut file = File::options().create(true).append(true).open(path).expect("DRAVE_SKIPS is writable");
        // In one write, because other tests append too.
        file.write_all(format!("{name}\t{why}\n").as_bytes()).expect("DRAVE_SKIPS is writable");
    }
}

/// The index files whose entries differ from those in memory. A missing file has none. Skips unreadable files.
pub fn stale_index_files(log: &LogWriter) -> Vec<String> {
    let of_segment = |segment: &Segment| {
        [stale(segment, &segment.offsets), stale(segment, &segment.times), stale(segment, &segment.aborted)]
    };
    log.view().segments.iter().flat_map(|segment| of_segment(segment)).flatten().collect()
}

fn stale<E: IndexEntry>(segment: &Segment, slot: &IndexSlot<E>) -> Option<String> {
    let (dir, base) = (segment.dir(), segment.base_offset());
    let in_memory = slot.in_memory(Index::checksum)?;
    let stored: Vec<E> = match if_exists(dir.disk().open(&dir.join(slot.name()), Open::Read)).ok()? {
        Some(file) => read_all(&*file, base).ok()?,
        None => vec![],
    };
    (checksum(&stored, base) != in_memory).then(|| slot.name().to_owned())
}

/// Empties the transaction index of the active segment, as a crash and a restart of release 0.7.0 could.
pub fn forget_aborts(log: &LogReader) {
    log.view().segments.last().inspect(|active| active.aborted.replace(&[]));
}
