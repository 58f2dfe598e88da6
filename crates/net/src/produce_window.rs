//! Limits the bytes of a connection's Produce requests that wait for replication.
//!
//! Kafka handles one request of a connection at a time. Here they are pipelined, so a producer could append far more
//! than the followers can copy before they are removed from the ISR. The window is the amount that was acknowledged in
//! the last few seconds. It doubles with each round trip, until it holds a few seconds of replication.

use std::time::Duration;
use tokio::time::Instant;

/// The window of a new or quiet connection, in bytes. One request of any size may exceed the window.
const MIN_WINDOW: usize = 256 << 10;
/// Bounds the backlog when replication suddenly slows down, in bytes. It exceeds two full frames of a stream.
const MAX_WINDOW: usize = 24 << 20;
/// The window covers one to two periods. That is long enough for one slow follower to fall behind the others and leave
/// the ISR, instead of holding the producer back.
const PERIOD: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) struct ProduceWindow {
    waiting: usize,
    period_start: Option<Instant>,
    /// Bytes acknowledged in the previous period, and in this one.
    acknowledged: [usize; 2],
}

impl ProduceWindow {
    pub fn add(&mut self, bytes: usize, now: Instant) {
        self.waiting += bytes;
        let age = now.saturating_duration_since(*self.period_start.get_or_insert(now));
        if age >= PERIOD {
            self.acknowledged = [if age < 2 * PERIOD { self.acknowledged[1] } else { 0 }, 0];
            self.period_start = Some(now);
        }
    }

    pub fn acknowledge(&mut self, bytes: usize) {
        self.waiting -= bytes;
        self.acknowledged[1] += bytes;
    }

    pub fn is_full(&self) -> bool {
        self.waiting > (MIN_WINDOW + self.acknowledged[0] + self.acknowledged[1]).min(MAX_WINDOW)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUEST: usize = 1 << 20;

    /// The waiting requests in each second, if the producer fills the window and `rate` requests are replicated.
    fn backlogs(rate: usize) -> Vec<usize> {
        let (mut window, start) = (ProduceWindow::default(), Instant::now());
        let second = |second| {
            while !window.is_full() {
                window.add(REQUEST, start + Duration::from_secs(second));
            }
            let backlog = window.waiting / REQUEST;
            window.acknowledge(backlog.min(rate) * REQUEST);
            backlog
        };
        (0..60).map(second).collect()
    }

    #[test]
    fn the_backlog_stays_within_seconds_of_replication() {
        for rate in [1, 5] {
            let backlogs = backlogs(rate);
            assert!(backlogs[10..].iter().all(|backlog| (3..=8).contains(&(backlog / rate))), "{backlogs:?}");
        }
    }

    #[test]
    fn the_window_doubles_while_replication_keeps_up() {
        assert_eq!(backlogs(1000)[..7], [1, 2, 4, 8, 16, 25, 25]);
    }
}
