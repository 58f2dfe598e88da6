//! A log on a disk that loses power, fails and fills up: only unsynced data may be lost.
//!
//! Each seed runs one log through many crashes and restarts. `DRAVE_CRASH_SEEDS=100000` runs more seeds, and
//! `DRAVE_CRASH_SEED=17` repeats one.

mod checks;
mod elections;
mod history;
mod journal;
mod scenario;

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use scenario::Scenario;

fn seeds() -> std::ops::Range<u64> {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    match number("DRAVE_CRASH_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("DRAVE_CRASH_SEEDS").unwrap_or(500),
    }
}

/// Prints the seed of a failed run.
struct FailedSeed(u64);

impl Drop for FailedSeed {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("DRAVE_CRASH_SEED={}", self.0);
        }
    }
}

#[test]
fn crashes_lose_only_what_was_not_synced() {
    let next = AtomicU64::new(seeds().start);
    let lost = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        (0..2).for_each(|_| drop(scope.spawn(|| run_seeds(&next, &lost))));
    });
    assert!(
        seeds().count() == 1 || lost.into_inner() > 0,
        "no run lost any data, so the test is not effective"
    );
}

/// Runs the seeds from `next` on, together with other threads. Adds the losses to `lost`.
fn run_seeds(next: &AtomicU64, lost: &AtomicUsize) {
    while let seed = next.fetch_add(1, Ordering::Relaxed)
        && seed < seeds().end
    {
        let _failed_seed = FailedSeed(seed);
        lost.fetch_add(Scenario::new(seed).run(), Ordering::Relaxed);
    }
}
