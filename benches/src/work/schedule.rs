//! Records that wait in a schedule topic until they are due, and are then copied to another topic.

use super::{Bound, Goal, Run, Scale, Work, absolute};
use crate::load::closed::{self, Produce, histogram};
use crate::load::wire::{Wire, accepted};
use crate::load::{batch, consume};
use crate::measure::spent;
use crate::record::Found;
use crate::system::{Kind, Programs, Setup, System};
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use common::seam::Clock;
use hdrhistogram::Histogram;
use std::thread::sleep;
use std::time::Duration;
use storage::batch::BatchBuilder;
use storage::compress::Compression;

pub const WORKS: &[Work] = &[
    Work {
        id: "schedule-at-once",
        row: 19,
        title: "scheduled 100 B records, all due at once",
        columns: &["scheduled records/s", "delivered records/s", "memory bytes/record"],
        goals: &[
            Goal { figure: "scheduled records/s", bound: Bound::AtLeast(RATE as f64), of: None },
            Goal { figure: "delivered records/s", bound: Bound::AtLeast(RATE as f64), of: None },
            absolute("memory bytes/record", 100.0),
        ],
        run: Run::Alone(at_once),
    },
    Work {
        id: "schedule-steady",
        row: 19,
        title: "100 B records at 50,000/s, scheduled 2 s ahead; latency from due time to delivery",
        columns: &["CPU µs/record", "p50 µs", "p99 µs"],
        goals: &[absolute("p99 µs", 100_000.0)],
        run: Run::Alone(steady),
    },
];

const TARGET: &str = "reminders";
const SCHEDULE: &str = "reminders.later";
/// Records per second.
const RATE: i64 = 50_000;
/// Records in a batch.
const BATCH: i64 = 1_000;
/// Longer than records take to the log of the schedule, and from there to its memory.
const AHEAD: Duration = Duration::from_secs(2);
/// Records of the first work, and the time in which they must arrive.
const WAITING: i64 = 1_000_000;
const FILLING: Duration = Duration::from_secs(20);

/// Starts a node with a schedule topic and its target.
fn start(programs: &Programs, kind: &Kind) -> Result<System> {
    let system = System::start(kind, programs, &Setup { nodes: 1, ..Setup::default() })?;
    system.create(TARGET, 1, &[])?;
    system.create(SCHEDULE, 1, &[("drave.schedule.target", TARGET)])?;
    Ok(system)
}

/// A batch of records that are due at these times, in milliseconds since the epoch.
fn due_at(times: impl Iterator<Item = i64>) -> Result<Bytes> {
    let now = Clock::wall().unix_ms();
    let mut batch = BatchBuilder::new(Compression::NONE);
    for time in times {
        let time = time.to_string();
        batch.push(now, None, Some(&[b'x'; 100]), &[("drave.deliver.at".as_bytes(), Some(time.as_bytes()))]);
    }
    Ok(batch.finish()?.to_bytes())
}

fn at_once(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let system = start(programs, kind)?;
    let (records, filling) = if scale.is_quick { (WAITING / 10, FILLING / 4) } else { (WAITING, FILLING) };
    let due = Clock::wall().unix_ms() + filling.as_millis() as i64;
    let batch = due_at((0..BATCH).map(|_| due))?;
    let fill = |records: i64| {
        let requests = (records / BATCH) as usize;
        let work = Produce { topic: SCHEDULE, partition: 0, acks: 1, batch: &batch, requests, depth: 5 };
        closed::produce(system.address(), &work)
    };
    // Excludes the one-time costs of the first records: threads, buffers, a growing heap.
    fill(records / 10)?;
    sleep(AHEAD);
    let before = system.resident()?;
    let (_, filled) = spent(&system.pids(), || fill(records))?;
    sleep(AHEAD);
    let memory = (system.resident()? - before) * f64::from(1 << 20);
    let left = due - Clock::wall().unix_ms();
    ensure!(left > 0, "{records} records take longer than {filling:?}");
    sleep(Duration::from_millis(left as u64));
    let delivered = records + records / 10;
    let (_, drained) = spent(&system.pids(), || delivered_late(&system, delivered, |_| due))?;
    Ok(Found::default()
        .with("scheduled records/s", records as f64 / filled.wall.as_secs_f64())
        .with("delivered records/s", delivered as f64 / drained.wall.as_secs_f64())
        .with("memory bytes/record", memory / records as f64))
}

fn steady(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let system = start(programs, kind)?;
    let records = scale.duration.as_secs() as i64 * RATE;
    let begun = Clock::wall().unix_ms();
    let sent = |nth: i64| begun + nth * 1_000 / RATE;
    let due = |nth: i64| sent(nth) + AHEAD.as_millis() as i64;
    let produce = || -> Result<()> {
        let mut wire = Wire::connect(system.address())?;
        for first in (0..records).step_by(BATCH as usize) {
            let batch = due_at((first..first + BATCH).map(due))?;
            sleep(Duration::from_millis((sent(first) - Clock::wall().unix_ms()).max(0) as u64));
            wire.write(&batch::produce(SCHEDULE, 0, 1, &batch))?;
            accepted(batch::code(wire.read()?), "a batch")?;
        }
        Ok(())
    };
    let (latencies, spent) = spent(&system.pids(), || {
        std::thread::scope(|scope| {
            let producer = scope.spawn(produce);
            let latencies = delivered_late(&system, records, due);
            producer.join().expect("a producer does not panic")?;
            latencies
        })
    })?;
    Ok(Found::default()
        .with_latency(&latencies)
        .with("CPU µs/record", spent.cpu.as_secs_f64() * 1e6 / records as f64))
}

/// Reads this many delivered records. Returns the time from `due` to the arrival of each.
fn delivered_late(system: &System, records: i64, due: impl Fn(i64) -> i64) -> Result<Histogram<u64>> {
    let mut latencies = histogram();
    consume::follow(system.address(), system.topic_id(TARGET)?, records, |offsets| {
        let now = Clock::wall().unix_ms();
        for offset in offsets {
            // The delivered records have the order of their due times.
            let late =
                u64::try_from(now - due(offset)).context("a record was delivered before its due time")?;
            latencies.saturating_record(late * 1_000_000);
        }
        Ok(())
    })?;
    Ok(latencies)
}
