//! Closed-loop producers: each has a thread and a connection, and sends the next request when an earlier one
//! is answered.

use super::batch;
use super::wire::{Wire, accepted};
use anyhow::Result;
use bytes::Bytes;
use hdrhistogram::Histogram;
use std::collections::VecDeque;
use std::time::Instant;

/// Longer latencies are recorded as one minute.
const MAX_LATENCY_NS: u64 = 60_000_000_000;

/// Latencies in nanoseconds.
pub fn histogram() -> Histogram<u64> {
    Histogram::new_with_max(MAX_LATENCY_NS, 3).expect("the bounds are sound")
}

/// Work of one producer.
pub struct Produce<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub acks: i16,
    pub batch: &'a Bytes,
    pub requests: usize,
    /// Requests in flight.
    pub depth: usize,
}

/// Sends all requests to `leader`; returns their latencies.
pub fn produce(leader: &str, work: &Produce<'_>) -> Result<Histogram<u64>> {
    let frame = batch::produce(work.topic, work.partition, work.acks, work.batch);
    pipelined(leader, &frame, work.requests, work.depth, |answer| accepted(batch::code(answer), "a batch"))
}

/// Sends `frame` repeatedly, with `depth` requests in flight.
pub fn pipelined(
    address: &str,
    frame: &[u8],
    requests: usize,
    depth: usize,
    check: impl Fn(&[u8]) -> Result<()>,
) -> Result<Histogram<u64>> {
    pipelined_while(address, |_| frame, |sent| sent < requests, depth, check)
}

/// Like [`pipelined`], for as long as `goes_on` holds. It and `frame_of` get the number of requests sent.
pub fn pipelined_while<'a>(
    address: &str,
    frame_of: impl Fn(usize) -> &'a [u8],
    goes_on: impl Fn(usize) -> bool,
    depth: usize,
    check: impl Fn(&[u8]) -> Result<()>,
) -> Result<Histogram<u64>> {
    let mut wire = Wire::connect(address)?;
    let mut latencies = histogram();
    let mut sent = VecDeque::with_capacity(depth);
    let mut count = 0;
    loop {
        while sent.len() < depth && goes_on(count) {
            sent.push_back(Instant::now());
            wire.write(frame_of(count))?;
            count += 1;
        }
        let Some(begun) = sent.pop_front() else { return Ok(latencies) };
        check(wire.read()?)?;
        latencies.saturating_record(begun.elapsed().as_nanos() as u64);
    }
}

/// Runs one producer per partition at the same time.
pub fn produce_all(leaders: &[String], work: &Produce<'_>) -> Result<Histogram<u64>> {
    together(leaders.len(), |nth| produce(&leaders[nth], &Produce { partition: nth as i32, ..*work }))
}

/// Runs `count` producers at the same time; returns the latencies of all.
pub fn together(
    count: usize,
    producer: impl Fn(usize) -> Result<Histogram<u64>> + Sync,
) -> Result<Histogram<u64>> {
    std::thread::scope(|scope| {
        let producer = &producer;
        let threads: Vec<_> = (0..count).map(|nth| scope.spawn(move || producer(nth))).collect();
        let mut all = histogram();
        for thread in threads {
            all.add(thread.join().expect("a producer does not panic")?)?;
        }
        Ok(all)
    })
}
