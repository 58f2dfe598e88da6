//! Whether the threads that serve connections keep up. A probe queues behind their tasks, and measures its wait.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use common::seam;
use storage::sync::Mutex;
use tokio::task::yield_now;
use tokio::time::Instant;

/// Between two probes. Only the activity of a connection starts one, so an idle node has none.
const INTERVAL: Duration = Duration::from_secs(2);
const INTERVAL_WHILE_LATE: Duration = Duration::from_millis(100);
/// A probe that waits this long is late.
const LATE: Duration = Duration::from_millis(250);
/// An overload takes this many late probes in a row, over this time. A pause of the process delays only one.
const MIN_LATE_PROBES: u32 = 3;
const MIN_LATE_TIME: Duration = Duration::from_secs(2);
/// An overload lasts this long after its last late probe. Skipping requests makes some probes prompt.
const HOLD_TIME: Duration = Duration::from_secs(3);

/// The load of one server.
#[doc(hidden)]
#[derive(Debug)]
pub struct RequestLoad {
    started: Instant,
    /// In ms since `started`. `u64::MAX` while a probe waits.
    next_probe: AtomicU64,
    /// Spares the connections of a healthy node the lock.
    was_overloaded: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// When the first of the late probes in a row began, and their number.
    late: Option<(Instant, u32)>,
    last: Option<Overload>,
}

/// The last late probe of an overload.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct Overload {
    pub at: Instant,
    /// How long a request waited for a thread.
    pub delay: Duration,
}

impl Overload {
    pub fn goes_on(&self) -> bool {
        self.at.elapsed() < HOLD_TIME + self.delay
    }
}

impl Default for RequestLoad {
    fn default() -> RequestLoad {
        let (next_probe, was_overloaded, state) = Default::default();
        RequestLoad { started: Instant::now(), next_probe, was_overloaded, state }
    }
}

impl RequestLoad {
    pub fn last_overload(&self) -> Option<Overload> {
        self.state.lock().last
    }

    pub(super) fn is_overloaded(&self) -> bool {
        self.was_overloaded.load(Ordering::Relaxed) && self.last_overload().is_some_and(|last| last.goes_on())
    }

    /// A connection runs at `now`.
    pub(super) fn probe_if_due(self: &Arc<Self>, now: Instant) {
        let due = self.next_probe.load(Ordering::Relaxed);
        if self.ms_at(now) >= due && self.next_probe.swap(u64::MAX, Ordering::Relaxed) != u64::MAX {
            let load = self.clone();
            seam::spawn(async move {
                // A new task would run next.
                yield_now().await;
                load.record(now.elapsed());
            });
        }
    }

    fn ms_at(&self, time: Instant) -> u64 {
        time.duration_since(self.started).as_millis() as u64
    }

    pub(super) fn record(&self, delay: Duration) {
        let (now, mut state) = (Instant::now(), self.state.lock());
        let (since, count) = state.late.unwrap_or((now.checked_sub(delay).unwrap_or(now), 0));
        state.late = (delay >= LATE).then_some((since, count + 1));
        let went_on = state.last.is_some_and(|last| last.goes_on());
        let has_begun = count + 1 >= MIN_LATE_PROBES && now - since >= MIN_LATE_TIME;
        if delay >= LATE && (went_on || has_begun) {
            if !went_on {
                tracing::warn!(
                    delay_ms = delay.as_millis(),
                    "this node is overloaded: requests wait for a thread"
                );
            }
            state.last = Some(Overload { at: now, delay });
        }
        let is_overloaded = state.last.is_some_and(|last| last.goes_on());
        self.was_overloaded.store(is_overloaded, Ordering::Relaxed);
        let interval = if is_overloaded || delay >= LATE { INTERVAL_WHILE_LATE } else { INTERVAL };
        self.next_probe.store(self.ms_at(now + interval), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    /// The load after probes with these delays, in ms.
    async fn after(delays: &[u64]) -> RequestLoad {
        let load = RequestLoad::default();
        for delay in delays.iter().copied().map(Duration::from_millis) {
            advance(INTERVAL_WHILE_LATE + delay).await;
            load.record(delay);
        }
        load
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_lasting_delay_is_an_overload() {
        assert!(after(&[1000; 3]).await.is_overloaded());
        assert!(after(&[300; 6]).await.is_overloaded());
        assert!(!after(&[200; 50]).await.is_overloaded());
        assert!(!after(&[300; 4]).await.is_overloaded(), "a burst");
        assert!(!after(&[9000, 0, 9000, 0, 9000]).await.is_overloaded(), "pauses of the process");
    }

    #[tokio::test(start_paused = true)]
    async fn an_overload_outlasts_a_prompt_probe_and_ends_by_itself() {
        let load = after(&[1000, 1000, 1000, 0]).await;
        assert!(load.is_overloaded());
        advance(HOLD_TIME + Duration::from_secs(1)).await;
        assert!(!load.is_overloaded() && load.last_overload().is_some());
    }
}
