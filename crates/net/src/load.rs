//! Whether the threads that serve connections keep up. Another thread queues a probe behind their tasks, and measures
//! its wait in steps, so that a pause of the whole process counts as only one.

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use storage::sync::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, timeout};

/// Between two probes. They need the activity of a connection, so an idle node has none.
const INTERVAL: Duration = Duration::from_secs(2);
const INTERVAL_WHILE_LATE: Duration = Duration::from_millis(50);
/// A probe is late after one step.
const STEP: Duration = Duration::from_millis(250);
/// An overload takes this many late steps. Each prompt probe takes one back.
const MIN_LATE_STEPS: u32 = 8;
/// An overload lasts this long after its last late step. Skipping requests makes some probes prompt.
const HOLD_TIME: Duration = Duration::from_secs(5);

/// The load of one server.
#[derive(Debug, Default)]
pub struct RequestLoad {
    /// A connection has run since the last step.
    is_active: AtomicBool,
    activity: Notify,
    /// Spares the connections of a healthy node the lock.
    was_overloaded: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    late_steps: u32,
    last: Option<Overload>,
}

/// The last late step of an overload.
#[derive(Clone, Copy, Debug)]
pub struct Overload {
    pub at: Instant,
    /// The longest wait for a thread in this overload.
    pub delay: Duration,
}

impl Overload {
    pub fn goes_on(&self) -> bool {
        self.at.elapsed() < HOLD_TIME
    }
}

impl RequestLoad {
    pub fn last_overload(&self) -> Option<Overload> {
        self.state.lock().last
    }

    pub(super) fn is_overloaded(&self) -> bool {
        self.was_overloaded.load(Ordering::Relaxed) && self.last_overload().is_some_and(|last| last.goes_on())
    }

    pub(super) fn note_activity(&self) {
        if !self.is_active.load(Ordering::Relaxed) {
            self.is_active.store(true, Ordering::Relaxed);
            self.activity.notify_one();
        }
    }

    /// Probes `runtime`, which serves the connections. Run it on another one.
    pub async fn watch(&self, runtime: Handle) -> Infallible {
        loop {
            self.activity.notified().await;
            self.probe(&runtime).await;
            let is_late = self.state.lock().late_steps > 0;
            sleep(if is_late { INTERVAL_WHILE_LATE } else { INTERVAL }).await;
        }
    }

    async fn probe(&self, runtime: &Handle) {
        let (mut probes, mut delay) = (FuturesUnordered::new(), Duration::ZERO);
        // Threads that run no connection are not busy, but wait for a disk.
        while self.is_active.swap(false, Ordering::Relaxed) {
            if !delay.is_zero() {
                self.record(delay);
            }
            // After a yield it waits as long as a request on a socket. A single probe may be on a blocked thread.
            probes.push(runtime.spawn(yield_now()));
            if timeout(STEP, probes.next()).await.is_ok() {
                if delay.is_zero() {
                    self.record(delay);
                }
                return;
            }
            delay += STEP;
        }
    }

    pub(super) fn record(&self, delay: Duration) {
        let mut state = self.state.lock();
        let ongoing = state.last.filter(Overload::goes_on);
        state.late_steps = match delay {
            Duration::ZERO => state.late_steps.saturating_sub(1),
            _ => MIN_LATE_STEPS.min(state.late_steps + 1),
        };
        if !delay.is_zero() && (ongoing.is_some() || state.late_steps == MIN_LATE_STEPS) {
            if ongoing.is_none() {
                tracing::warn!("this node is overloaded: requests wait for a thread");
            }
            let delay = ongoing.map_or(delay, |ongoing| ongoing.delay.max(delay));
            state.last = Some(Overload { at: Instant::now(), delay });
        }
        self.was_overloaded.store(state.last.is_some_and(|last| last.goes_on()), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    /// The load after ten seconds in which no probe gets a thread.
    async fn without_threads(connections_run: bool) -> RequestLoad {
        let (load, stuck) =
            (RequestLoad::default(), tokio::runtime::Builder::new_current_thread().build().unwrap());
        let connections = async {
            for _ in 0..if connections_run { 100 } else { 1 } {
                load.note_activity();
                sleep(Duration::from_millis(100)).await;
            }
        };
        let both = async { tokio::join!(connections, load.watch(stuck.handle().clone())) };
        timeout(Duration::from_secs(10), both).await.unwrap_err();
        stuck.shutdown_background();
        load
    }

    #[tokio::test(start_paused = true)]
    async fn a_probe_that_still_waits_shows_an_overload_which_then_ends_by_itself() {
        let load = without_threads(true).await;
        assert!(load.is_overloaded() && load.last_overload().unwrap().delay > Duration::from_secs(9));
        advance(HOLD_TIME).await;
        assert!(!load.is_overloaded() && load.last_overload().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn threads_that_wait_for_a_disk_are_not_overloaded() {
        assert!(without_threads(false).await.last_overload().is_none());
    }

    #[tokio::test]
    async fn only_a_lasting_delay_is_an_overload() {
        let after = |steps: &[u32], repetitions| {
            let load = RequestLoad::default();
            steps.repeat(repetitions).into_iter().for_each(|steps| load.record(STEP * steps));
            load.is_overloaded()
        };
        assert!(after(&[1, 2, 3, 0], 4));
        assert!(!after(&[1], 7), "a burst");
        assert!(!after(&[1, 0], 100), "pauses of the process");
    }
}
