//! Waiting in tests.

#![expect(clippy::disallowed_types, reason = "tests time out in real time, even with a paused clock")]

use std::future::Future;
use std::panic::Location;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Waits until `condition` holds. Fails after a minute of real time, as the clock of the test may be paused.
#[track_caller]
pub fn until(condition: impl Fn() -> bool) -> impl Future<Output = ()> {
    let at = Location::caller();
    let started = Instant::now();
    async move {
        while !condition() {
            assert!(started.elapsed() < TIMEOUT, "timeout: the condition at {at} does not hold");
            tokio::task::yield_now().await;
        }
    }
}
