//! Limits the frames and bytes that a follower has not confirmed yet. No I/O, and no timer: a confirmation is under way
//! whenever the window is closed.
//!
//! | link | frames | bytes |
//! |---|---|---|
//! | short | two, so that they are large | as the follower allows |
//! | long | one per [`FRAME_INTERVAL`] of the round trip, even in a burst; then at half that pace | what it has delivered in two round trips and [`QUEUE_TIME`] |
//!
//! The round trip is the shortest delay of the last seconds, because queues and busy processors add to each sample.
//! If all delays of a period were much longer, a *probe* tells a queue from a new route: an empty frame that travels
//! alone. Otherwise a queue would widen the window, and thereby grow.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

/// Below this round trip, further frames cost more processor time than they save in waiting.
const LONG_LINK: Duration = Duration::from_micros(500);
/// Bounds the rate of frames, and thus their cost, whatever the distance.
const FRAME_INTERVAL: Duration = Duration::from_micros(125);
/// The window of a short link.
const MIN_FRAMES: usize = 2;
const MAX_FRAMES: usize = 4096;
/// Keeps the link busy while a node waits for a processor.
const QUEUE_TIME: Duration = Duration::from_millis(20);
/// The window of a new or quiet stream, unless the follower has lowered its limit for a frame.
const MIN_BYTES: usize = 1 << 20;
/// A backlog fills the window with at least this many frames, so that the link does not idle between confirmations.
const BULK_FRAMES: usize = 4;
const PERIOD: Duration = Duration::from_secs(2);
/// Enough to span two probes, of which one may have been delayed.
const PERIODS: usize = 5;

#[derive(Debug)]
pub(super) struct StreamWindow {
    /// The follower's limit for the records of a frame.
    max_frame_bytes: usize,
    /// Oldest first.
    in_flight: VecDeque<SentFrame>,
    bytes_in_flight: usize,
    /// Newest first.
    periods: [Period; PERIODS],
    period_start: Instant,
    /// The shortest delay in `periods`.
    round_trip: Duration,
    /// The start of the present interval of two round trips and [`QUEUE_TIME`], and the bytes confirmed in it.
    delivered: (Instant, usize),
    is_probing: bool,
}

#[derive(Debug)]
struct SentFrame {
    at: Instant,
    bytes: usize,
    /// The frames of an idle stream are probes too.
    is_probe: bool,
}

#[derive(Clone, Copy, Debug)]
struct Period {
    min_delay: Duration,
    /// The most bytes that were confirmed in one interval.
    max_delivered: usize,
    has_probe: bool,
}

impl Period {
    fn new(min_delay: Duration) -> Period {
        Period { min_delay, max_delivered: 0, has_probe: false }
    }
}

impl StreamWindow {
    /// `round_trip` is a first sample.
    pub fn new(max_frame_bytes: usize, round_trip: Duration, now: Instant) -> StreamWindow {
        StreamWindow {
            max_frame_bytes,
            in_flight: VecDeque::new(),
            bytes_in_flight: 0,
            periods: [Period::new(round_trip); PERIODS],
            period_start: now,
            round_trip,
            delivered: (now, 0),
            is_probing: false,
        }
    }

    /// Whether another frame may be sent.
    pub fn is_open(&self, now: Instant) -> bool {
        let Some(last) = self.in_flight.back() else { return true };
        let frames = self.in_flight.len();
        if self.is_probing || frames < MIN_FRAMES {
            return !self.is_probing;
        }
        if self.round_trip < LONG_LINK || self.bytes_in_flight >= self.max_bytes() || frames >= MAX_FRAMES {
            return false;
        }
        // Without the paced frames, fast producers would use up the window early in each round trip, and then wait.
        let covered = FRAME_INTERVAL * frames as u32;
        covered < self.round_trip || covered < 2 * self.round_trip && now - last.at >= 2 * FRAME_INTERVAL
    }

    /// Whether the next frame has to be empty, and is due as soon as the window is open.
    pub(crate) fn is_probing(&self) -> bool {
        self.is_probing
    }

    /// The bytes of a backlog that the next frame should have.
    pub(crate) fn frame_bytes(&self) -> usize {
        if self.round_trip < LONG_LINK { self.max_frame_bytes } else { self.max_bytes() / BULK_FRAMES }
    }

    fn max_bytes(&self) -> usize {
        let delivered = self.periods[0].max_delivered.max(self.periods[1].max_delivered);
        delivered.clamp(MIN_BYTES.min(self.max_frame_bytes / 10), MIN_FRAMES * self.max_frame_bytes)
    }

    /// `bytes` are those of the frame's records.
    pub fn sent(&mut self, bytes: usize, now: Instant) {
        let is_probe = bytes == 0 && self.in_flight.is_empty();
        self.in_flight.push_back(SentFrame { at: now, bytes, is_probe });
        self.bytes_in_flight += bytes;
    }

    /// The follower has appended the oldest frame. Returns the time that its records took, if it had any.
    pub fn confirm(&mut self, now: Instant) -> Option<Duration> {
        let frame = self.in_flight.pop_front()?;
        let delay = now - frame.at;
        self.bytes_in_flight -= frame.bytes;
        if now - self.period_start >= PERIOD {
            self.begin_period(now);
        }
        if now - self.delivered.0 >= 2 * self.round_trip + QUEUE_TIME {
            self.delivered = (now, 0);
        }
        self.delivered.1 += frame.bytes;
        let period = &mut self.periods[0];
        period.min_delay = period.min_delay.min(delay);
        period.max_delivered = period.max_delivered.max(self.delivered.1);
        period.has_probe |= frame.is_probe;
        self.is_probing &= !frame.is_probe;
        self.round_trip = self.round_trip.min(delay);
        (frame.bytes > 0).then_some(delay)
    }

    fn begin_period(&mut self, now: Instant) {
        let ended = self.periods[0];
        self.is_probing |= !ended.has_probe && ended.min_delay > self.round_trip * 3 / 2;
        self.periods.rotate_right(1);
        (self.periods[0], self.period_start) = (Period::new(Duration::MAX), now);
        self.round_trip = self.periods.iter().map(|period| period.min_delay).fold(ended.min_delay, Ord::min);
    }
}
