//! The window on a model of a link.

use super::*;
use proptest::collection::vec;
use proptest::prelude::*;

const STEP: Duration = Duration::from_micros(50);
const MS: Duration = Duration::from_millis(1);
const MAX_FRAME: usize = 10 << 20;

struct Link {
    window: StreamWindow,
    now: Instant,
    round_trip: Duration,
    bytes_per_microsecond: usize,
    busy_until: Instant,
    /// When the waiting batches were appended.
    unsent: VecDeque<Instant>,
    /// When each frame will be confirmed, and its batches.
    frames: VecDeque<(Instant, Vec<Instant>)>,
}

#[derive(Debug, Default)]
struct Observed {
    /// From an append to its confirmation.
    max_latency: Duration,
    /// From the sending of a frame to its confirmation.
    max_delay: Duration,
    max_frames: usize,
    frames: usize,
    bytes: usize,
}

impl Link {
    fn new(round_trip: Duration, bytes_per_microsecond: usize) -> Link {
        let now = Instant::now();
        let (unsent, frames) = Default::default();
        let window = StreamWindow::new(MAX_FRAME, round_trip, now);
        Link { window, now, round_trip, bytes_per_microsecond, busy_until: now, unsent, frames }
    }

    /// A producer appends a batch at each multiple of `steps`, while it has fewer than `depth` in flight.
    fn run(&mut self, seconds: u32, batch: usize, steps: u32, depth: usize) -> Observed {
        let mut seen = Observed::default();
        let mut waiting = self.unsent.len() + self.frames.iter().map(|frame| frame.1.len()).sum::<usize>();
        for step in 0..seconds * 20_000 {
            self.now += STEP;
            while self.frames.front().is_some_and(|frame| frame.0 <= self.now) {
                seen.max_delay = seen.max_delay.max(self.window.confirm(self.now).unwrap_or_default());
                seen.frames += 1;
                for appended in self.frames.pop_front().unwrap().1 {
                    seen.max_latency = seen.max_latency.max(self.now - appended);
                    seen.bytes += batch;
                    waiting -= 1;
                }
            }
            if step.is_multiple_of(steps) && waiting < depth {
                self.unsent.push_back(self.now);
                waiting += 1;
            }
            self.send(batch);
            seen.max_frames = seen.max_frames.max(self.frames.len());
        }
        seen
    }

    fn send(&mut self, batch: usize) {
        while self.window.is_open(self.now) && (self.window.is_probing() || !self.unsent.is_empty()) {
            let room = if self.window.is_probing() { 0 } else { (self.window.frame_bytes() / batch).max(1) };
            let count = room.min(self.unsent.len());
            let transfer = Duration::from_micros((count * batch / self.bytes_per_microsecond) as u64);
            self.busy_until = self.busy_until.max(self.now) + transfer;
            self.window.sent(count * batch, self.now);
            self.frames.push_back((self.busy_until + self.round_trip, self.unsent.drain(..count).collect()));
        }
    }
}

#[test]
fn paced_records_and_bursts_take_one_round_trip() {
    for round_trip in [2 * MS, 20 * MS, 60 * MS] {
        for (batch, steps, depth) in [(1 << 10, 10, usize::MAX), (16 << 10, 1, 5)] {
            let seen = Link::new(round_trip, 1000).run(5, batch, steps, depth);
            assert_eq!(seen.max_latency, round_trip + STEP);
        }
    }
}

#[test]
fn the_records_of_fast_producers_share_frames_without_waiting_long() {
    let seen = Link::new(20 * MS, 1000).run(5, 100, 1, usize::MAX);
    assert!(seen.max_latency < 21 * MS && seen.frames < 5 * 12_000, "{seen:?}");
}

#[test]
fn a_short_link_keeps_two_frames_however_busy_it_is() {
    let seen = Link::new(STEP, 100).run(30, 256 << 10, 1, 15);
    assert!(seen.max_delay > 10 * MS && seen.max_frames == 2, "{seen:?}");
}

#[test]
fn a_backlog_fills_the_link_but_builds_no_long_queue() {
    for rate in [20, 100, 400] {
        let seen = Link::new(20 * MS, rate).run(30, 64 << 10, 1, 1000);
        assert!(seen.bytes > 30 * rate * 950_000 && seen.max_delay < 120 * MS, "{rate}: {seen:?}");
    }
}

#[test]
fn the_window_follows_a_new_route() {
    let mut link = Link::new(STEP, 1000);
    link.round_trip = 20 * MS;
    link.run(11, 1 << 10, 10, usize::MAX);
    assert!(link.run(5, 1 << 10, 10, usize::MAX).max_latency < 21 * MS);
    link.round_trip = STEP;
    link.run(1, 1 << 10, 10, usize::MAX);
    assert_eq!(link.run(1, 256 << 10, 1, 15).max_frames, 2);
}

proptest! {
    #[test]
    fn the_window_is_bounded_and_opens_again(
        rounds in vec((0..3_000_000_u64, 0..MAX_FRAME, 0..50_usize), 1..50),
    ) {
        let mut now = Instant::now();
        let mut window = StreamWindow::new(MAX_FRAME, 20 * MS, now);
        for (pause, bytes, confirmed) in rounds {
            while window.is_open(now) {
                window.sent(if window.is_probing() { 0 } else { bytes.min(window.frame_bytes()) }, now);
            }
            prop_assert!((1..=MAX_FRAMES).contains(&window.in_flight.len()));
            prop_assert!(window.bytes_in_flight <= MAX_FRAME * 5 / 2);
            now += Duration::from_micros(pause);
            (0..confirmed).for_each(|_| _ = window.confirm(now));
        }
        (0..MAX_FRAMES).for_each(|_| _ = window.confirm(now));
        window.sent(0, now);
        window.confirm(now);
        prop_assert!(window.is_open(now) && !window.is_probing() && window.bytes_in_flight == 0);
    }
}
