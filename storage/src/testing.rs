//! Helpers for the tests of all packages.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::fmt::Display;
use std::io::Write;

thread_local! {
    static BYTES: Cell<isize> = const { Cell::new(0) };
    static LARGEST: Cell<usize> = const { Cell::new(0) };
}

/// The global allocator of tests that measure the memory of their thread.
#[derive(Debug)]
pub struct MeasuringAllocator;

// SAFETY: every call is passed to the system's allocator unchanged.
unsafe impl GlobalAlloc for MeasuringAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        BYTES.set(BYTES.get() + layout.size() as isize);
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

    /// The size of the largest single allocation of `work` on this thread.
    pub fn largest_allocation(&self, work: impl FnOnce()) -> usize {
        LARGEST.set(0);
        work();
        LARGEST.get()
    }
}

/// Says that a test needs something that is missing here. Writes to stderr directly, because the output of a passing
/// test is captured.
pub fn skipped(why: impl Display) {
    let name = std::thread::current().name().unwrap_or("a test").to_owned();
    let _ = writeln!(std::io::stderr(), "skipped: {name}: {why}");
}
