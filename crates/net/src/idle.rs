//! The timer for `connections.max.idle.ms`.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

/// The limit of the idle timeout, which keeps sums of instants in range.
const MAX_IDLE_LIMIT: Duration = Duration::from_secs(3600 * 24 * 365);

/// Detects a client that neither completes a request nor receives its responses. Each request only stores the time; the
/// timer is set again when it expires.
pub(super) struct IdleTimer {
    timer: Pin<Box<Sleep>>,
    pub last_active: Instant,
    limit: Duration,
}

impl IdleTimer {
    pub fn new(limit: Duration) -> IdleTimer {
        let last_active = Instant::now();
        let limit = limit.min(MAX_IDLE_LIMIT);
        IdleTimer { timer: Box::pin(sleep_until(last_active + limit)), last_active, limit }
    }

    /// Ready once the connection is idle for too long. As in Kafka, this includes a client that waits for a parked
    /// response: it may have disappeared without closing the connection.
    pub fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while self.timer.as_mut().poll(cx).is_ready() {
            if self.last_active.elapsed() >= self.limit {
                return Poll::Ready(());
            }
            self.timer.as_mut().reset(self.last_active + self.limit);
        }
        Poll::Pending
    }
}
