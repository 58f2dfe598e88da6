//! Lets worker threads that share a core take turns.
//!
//! When one worker wakes another, the kernel may run that one in its place. The first then waits in the middle of a
//! request. Under load the second finds new events whenever it parks, so the wait would last until the kernel's next
//! tick, for milliseconds.

use rustix::thread::sched_getcpu;
use std::cell::Cell;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Further cores share the counts, which costs only needless yields.
const MAX_CORES: usize = 256;

static CORES: [Core; MAX_CORES] = [const { Core(AtomicUsize::new(0)) }; MAX_CORES];

thread_local! {
    static TURN: Cell<Option<Turn>> = const { Cell::new(None) };
}

/// The number of workers that have woken up on a core and not parked since, in a cache line of its own.
#[repr(align(64))]
struct Core(AtomicUsize);

/// Counts a worker until it is dropped.
struct Turn(&'static Core);

impl Turn {
    fn on(core: &'static Core) -> Turn {
        core.0.fetch_add(1, Ordering::Relaxed);
        Turn(core)
    }

    fn shares_core(&self) -> bool {
        self.0.0.load(Ordering::Relaxed) > 1
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// For the runtime's `on_thread_unpark`.
pub fn begin_turn() {
    TURN.set(Some(Turn::on(&CORES[sched_getcpu() % MAX_CORES])));
}

/// For the runtime's `on_thread_park`. Yields only to a waiting worker, because other processes gain from a yield too.
pub fn end_turn() {
    if TURN.take().is_some_and(|turn| turn.shares_core()) {
        std::thread::yield_now();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_core_is_shared_until_the_other_worker_parks() {
        let first = Turn::on(&CORES[0]);
        assert!(!Turn::on(&CORES[1]).shares_core());
        let second = Turn::on(&CORES[0]);
        assert!(second.shares_core());
        drop(first);
        assert!(!second.shares_core());
    }
}
