//! Blocking work on many partitions at the same time.

use common::seam;
use std::panic::resume_unwind;
use std::thread::Builder;

/// Threads for work that mostly waits for syncs. A file system writes its journal once for all syncs that wait for it.
pub(crate) const SYNCING_THREADS: usize = 64;

/// Up to this many items are processed on the calling thread.
const MAX_SINGLE_THREADED: usize = 8;

/// Calls `work` for each item, on up to `threads` threads if there are many. Returns the results in the order of the
/// items.
pub fn map<T: Sync, R: Send>(items: &[T], threads: usize, work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    if items.len() <= MAX_SINGLE_THREADED || !seam::can_block() {
        return items.iter().map(work).collect();
    }
    map_on_threads(items, threads, Builder::new, work)
}

#[expect(clippy::disallowed_methods, reason = "seam::can_block keeps simulations on one thread")]
fn map_on_threads<T: Sync, R: Send>(
    items: &[T],
    threads: usize,
    new_thread: fn() -> Builder,
    work: impl Fn(&T) -> R + Sync,
) -> Vec<R> {
    let share = items.len().div_ceil(threads.max(1));
    let work = &work;
    std::thread::scope(|scope| {
        let run = move |chunk: &[T]| chunk.iter().map(work).collect::<Vec<R>>();
        let start = |chunk| (chunk, new_thread().spawn_scoped(scope, move || run(chunk)));
        let running: Vec<_> = items.chunks(share).map(start).collect();
        let results = running.into_iter().map(|(chunk, thread)| match thread {
            Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            // The process has reached its limit of threads.
            Err(_) => run(chunk),
        });
        results.flatten().collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_work_is_done_although_no_thread_can_be_started() {
        let too_large = || Builder::new().stack_size(1 << 60);
        assert_eq!(map_on_threads(&[1, 2, 3], 2, too_large, |item| item * 2), [2, 4, 6]);
    }
}
