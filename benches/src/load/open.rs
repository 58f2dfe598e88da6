//! Open-loop load: requests at a fixed rate, whether or not responses arrive. A latency counts from the time
//! at which the request was due, so that a stalled broker is charged for all requests of that time.

use super::closed::histogram;
use super::wire::Wire;
use anyhow::Result;
use hdrhistogram::Histogram;
use std::io::Write;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// The first request is due after this time, in which the readers start.
pub const START_DELAY: Duration = Duration::from_millis(50);

#[derive(Clone, Copy)]
pub struct Rate {
    /// Total of all connections.
    pub requests_per_second: u32,
    pub connections: usize,
}

impl Rate {
    /// Runs for `duration`.
    pub fn lasting(self, duration: Duration) -> impl Fn(usize) -> bool {
        move |sent| (sent as f64) < duration.as_secs_f64() * f64::from(self.requests_per_second)
    }

    /// Time at which this request is due.
    fn due(&self, begun: Instant, number: usize) -> Instant {
        begun + Duration::from_secs_f64(number as f64 / f64::from(self.requests_per_second))
    }
}

/// Sends `frame` at a fixed rate, in rounds over all connections. Before each round `goes_on` gets the total
/// number of requests after it; the first round for which it returns false is the last.
pub fn run(
    address: &str,
    frame: &[u8],
    rate: Rate,
    goes_on: impl Fn(usize) -> bool,
    check: impl Fn(&[u8]) -> Result<()> + Sync,
) -> Result<Histogram<u64>> {
    run_each(address, |_| frame, rate, goes_on, check)
}

/// Like [`run`], with a frame for each connection.
pub fn run_each<'a>(
    address: &str,
    frame_of: impl Fn(usize) -> &'a [u8],
    rate: Rate,
    goes_on: impl Fn(usize) -> bool,
    check: impl Fn(&[u8]) -> Result<()> + Sync,
) -> Result<Histogram<u64>> {
    sleep_exactly();
    let wires = (0..rate.connections).map(|_| Wire::connect(address)).collect::<Result<Vec<_>>>()?;
    let mut senders =
        wires.iter().map(|wire| wire.socket.try_clone()).collect::<std::io::Result<Vec<_>>>()?;
    let begun = Instant::now() + START_DELAY;
    // Set before the last request of any connection is sent, so that the reader of its response sees the
    // total.
    let all = AtomicUsize::new(usize::MAX);
    std::thread::scope(|scope| {
        let check = &check;
        let all = &all;
        let listen = |(nth, wire)| scope.spawn(move || answers(wire, nth, begun, rate, all, check));
        let listeners: Vec<_> = wires.into_iter().enumerate().map(listen).collect();
        for turn in 0.. {
            let first = turn * rate.connections;
            let is_last = !goes_on(first + rate.connections);
            if is_last {
                all.store(first + rate.connections, Ordering::SeqCst);
            }
            for (number, sender) in (first..).zip(&mut senders) {
                std::thread::sleep(rate.due(begun, number).saturating_duration_since(Instant::now()));
                sender.write_all(frame_of(number - first))?;
            }
            if is_last {
                break;
            }
        }
        let mut latencies = histogram();
        for listener in listeners {
            latencies.add(listener.join().expect("a listener does not panic")?)?;
        }
        Ok(latencies)
    })
}

/// Reads the responses of the `nth` connection, which carries every request whose number modulo the
/// connections is `nth`.
fn answers(
    mut wire: Wire,
    nth: usize,
    begun: Instant,
    rate: Rate,
    all: &AtomicUsize,
    check: impl Fn(&[u8]) -> Result<()>,
) -> Result<Histogram<u64>> {
    let mut latencies = histogram();
    let mut number = nth;
    while number < all.load(Ordering::SeqCst) {
        check(wire.read()?)?;
        let late = Instant::now().saturating_duration_since(rate.due(begun, number));
        latencies.saturating_record(late.as_nanos() as u64);
        number += rate.connections;
    }
    Ok(latencies)
}

/// Makes this thread's sleeps end on time instead of up to 50 µs late.
fn sleep_exactly() {
    // SAFETY: changes only this thread's timer slack.
    unsafe { libc::prctl(libc::PR_SET_TIMERSLACK, 1) };
}
