//! A topic as a queue: the members of a share group accept its records.

use super::{Goal, KAFKA, Run, Scale, TUNED_KAFKA, Work, at_least, at_most, with_topic};
use crate::load::closed::{self, Produce};
use crate::load::share::{Acknowledgements, ShareGroup, Team};
use crate::load::wire::{Wire, accepted};
use crate::load::{batch, topics};
use crate::measure::spent;
use crate::record::Found;
use crate::system::{System, Tuning};
use anyhow::{Result, ensure};
use hdrhistogram::Histogram;
use std::time::{Duration, Instant};

/// By default, Kafka visits up to 55 MiB of batches for each ShareFetch, however few records the member asks for.
pub const TUNING: Tuning = &[("fetch.max.bytes", "1048576")];

const COLUMNS: &[&str] = &["records/s", "CPU µs/record", "p50 µs", "p99 µs"];
const GOALS: &[Goal] = &[
    at_least("records/s", 2.0, KAFKA),
    at_most("CPU µs/record", 0.25, KAFKA),
    at_most("p99 µs", 0.5, KAFKA),
    at_least("records/s", 2.0, TUNED_KAFKA),
    at_most("CPU µs/record", 0.25, TUNED_KAFKA),
    at_most("p99 µs", 0.5, TUNED_KAFKA),
];
/// The records in the queue are this fraction of the bytes of a round.
const FRACTION: usize = 4;
const BATCH: usize = 16 << 10;
/// Longer than any system needs for the records that it gets at a fixed rate.
const TIMEOUT: Duration = Duration::from_secs(60);

const fn work(
    id: &'static str,
    title: &'static str,
    run: fn(&System, &Scale, usize) -> Result<Found>,
) -> Work {
    Work { id, row: 18, title, columns: COLUMNS, goals: GOALS, run: Run::Shared(run) }
}

pub const WORKS: &[Work] = &[
    work(
        "queue-1-single",
        "1 member, per-record acknowledgement; produce-to-acknowledgement latency at 200 records/s",
        |system, scale, round| queue(system, scale, round, SINGLE, 1),
    ),
    work(
        "queue-8-single",
        "8 members, per-record acknowledgement; latency at 200 records/s",
        |system, scale, round| queue(system, scale, round, SINGLE, 8),
    ),
    work(
        "queue-1-batches",
        "1 member, batch acknowledgement; latency at 2,000 records/s",
        |system, scale, round| queue(system, scale, round, BATCHES, 1),
    ),
    work(
        "queue-8-batches",
        "8 members, batch acknowledgement; latency at 2,000 records/s",
        |system, scale, round| queue(system, scale, round, BATCHES, 8),
    ),
];

/// The members' behaviour, and the records per second for which the latency is measured. Each system must keep up.
#[derive(Clone, Copy)]
struct Load {
    name: &'static str,
    acknowledgements: Acknowledgements,
    records_per_second: u32,
}

const SINGLE: Load =
    Load { name: "single", acknowledgements: Acknowledgements::Single, records_per_second: 200 };
const BATCHES: Load =
    Load { name: "batches", acknowledgements: Acknowledgements::Batches, records_per_second: 2000 };

/// Measures the latency first, because a full queue would add to it.
fn queue(system: &System, scale: &Scale, round: usize, load: Load, members: usize) -> Result<Found> {
    let topic = format!("queue-{members}-{}-{round}", load.name);
    let team = Team { members, acknowledgements: load.acknowledgements, job: Duration::ZERO };
    with_topic(system, &topic, 1, |leaders| {
        let leader = &leaders[0];
        let group = ShareGroup::create(system.address(), leader, &topic)?;
        let offered = |duration| offered(&group, team, leader, &topic, load, duration);
        offered(scale.duration / 10)?;
        let latencies = offered(scale.duration / 2)?;
        let records = fill(leader, &topic, scale)?;
        let begun = Instant::now();
        let drain = || group.accept(team, records, begun + scale.duration / 2, |_| Some(begun));
        let (accepted, spent) = spent(&system.pids(), drain)?;
        let count = accepted.len() as f64;
        ensure!(count > 0.0, "no record was delivered");
        // The longest time is that until the last acknowledgement. Afterwards, some members still wait for records.
        let seconds = accepted.max() as f64 / 1e9;
        Ok(Found::default()
            .with_latency(&latencies)
            .with("records/s", count / seconds)
            .with("CPU µs/record", spent.cpu.as_secs_f64() * 1e6 / count))
    })
}

/// Produces records at a fixed rate while a team accepts them. Returns the times from the production to the
/// acknowledgement: a late record counts from the time at which it was due.
fn offered(
    group: &ShareGroup,
    team: Team,
    leader: &str,
    topic: &str,
    load: Load,
    duration: Duration,
) -> Result<Histogram<u64>> {
    let rate = f64::from(load.records_per_second);
    let records = (duration.as_secs_f64() * rate) as i64;
    let first = topics::end(leader, topic)?;
    let begun = Instant::now() + Duration::from_millis(50);
    let due = |offset: i64| Some(begun + delay(offset, first, rate)?);
    std::thread::scope(|scope| {
        let producer = scope.spawn(|| produce(leader, topic, (first..first + records).filter_map(due)));
        let latencies = group.accept(team, records, begun + duration + TIMEOUT, due);
        producer.join().expect("a producer does not panic")?;
        let latencies = latencies?;
        let count = latencies.len();
        ensure!(count == records as u64, "{count} of {records} records were accepted");
        Ok(latencies)
    })
}

/// The time between the records `first` and `offset`. `None` for a record of an earlier phase, which Kafka can still
/// deliver.
fn delay(offset: i64, first: i64, rate: f64) -> Option<Duration> {
    Duration::try_from_secs_f64((offset - first) as f64 / rate).ok()
}

/// Sends a record at each of these times, or as soon as the one before is acknowledged.
fn produce(leader: &str, topic: &str, times: impl Iterator<Item = Instant>) -> Result<()> {
    let mut wire = Wire::connect(leader)?;
    let frame = batch::produce(topic, 0, 1, &batch::of(1 << 10));
    for due in times {
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        wire.write(&frame)?;
        accepted(batch::code(wire.read()?), "a record")?;
    }
    Ok(())
}

/// Fills the queue. Returns the number of new records.
fn fill(leader: &str, topic: &str, scale: &Scale) -> Result<i64> {
    let batch = batch::of(BATCH);
    let requests = scale.bytes / FRACTION / batch.len();
    let before = topics::end(leader, topic)?;
    closed::produce(leader, &Produce { topic, partition: 0, acks: 1, batch: &batch, requests, depth: 5 })?;
    Ok(topics::end(leader, topic)? - before)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_of_an_earlier_phase_has_no_due_time() {
        let delays = [9, 10, 12].map(|offset| delay(offset, 10, 2.0));
        assert_eq!(delays, [None, Some(Duration::ZERO), Some(Duration::from_secs(1))]);
    }
}
