//! Waiting in tests.

#![expect(clippy::disallowed_types, reason = "tests time out in real time, even with a paused clock")]

use std::future::Future;
use std::panic::Location;
use std::time::{Duration, Instant};

/// The time after which a wait counts as a hang. No test asserts that something is faster: durations are tested in
/// simulated time. `DRAVE_TEST_TIMEOUT_SCALE` multiplies it.
pub fn hang_limit() -> Duration {
    let scale = std::env::var("DRAVE_TEST_TIMEOUT_SCALE")
        .map_or(1.0, |scale| scale.parse().expect("DRAVE_TEST_TIMEOUT_SCALE is a number"));
    Duration::from_secs(300).mul_f64(scale)
}

/// Waits until `condition` holds. Fails after the hang limit in real time, as the clock of the test may be paused.
#[track_caller]
pub fn until(condition: impl Fn() -> bool) -> impl Future<Output = ()> {
    let at = Location::caller();
    let deadline = Instant::now() + hang_limit();
    async move {
        while !condition() {
            assert!(Instant::now() < deadline, "timeout: the condition at {at} does not hold");
            tokio::task::yield_now().await;
        }
    }
}
