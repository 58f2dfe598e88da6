//! Helpers for the tests of all packages.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::fmt::Display;
use std::fs::File;
use std::io::Write;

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
