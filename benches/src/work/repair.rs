//! The costs of detecting and repairing damaged segments.

use super::cold::{evict, p99};
use super::{Run, Scale, Work, absolute, costs};
use crate::load::closed::{self, Produce};
use crate::load::open::{self, Rate};
use crate::load::wire::accepted;
use crate::load::{batch, consume, topics};
use crate::measure::{self, spent};
use crate::record::Found;
use crate::system::{Kind, Programs, Setup, System, said_by};
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use hdrhistogram::Histogram;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

pub const WORKS: &[Work] = &[
    Work {
        id: "repair-wait",
        row: 21,
        title: "fetch a 512 MiB segment with a damaged batch on the leader, 3 replicas",
        columns: &["longest wait ms"],
        goals: &[absolute("longest wait ms", 2000.0)],
        run: Run::Alone(damaged_leader),
    },
    Work {
        id: "repair-cold-fetch",
        row: 21,
        title: "fetch 16 KiB batches from disk, 1 consumer",
        columns: &["MB/s", "CPU s/GB"],
        goals: &[],
        run: Run::Alone(cold_fetch),
    },
    Work {
        id: "repair-tail-fetch",
        row: 21,
        title: "produce 1 KiB requests at 2,000/s, with 4 consumers at the log end",
        columns: &["CPU µs/request"],
        goals: &[],
        run: Run::Alone(tail_fetch),
    },
    Work {
        id: "repair-scrub",
        row: 21,
        title: "produce 1 KiB requests at 2,000/s while the scrubber reads at its maximum rate",
        columns: &["read MB/s", "baseline p99 µs", "p99 µs", "p99.9 µs", "p99 ÷ baseline"],
        goals: &[absolute("p99 ÷ baseline", 1.1)],
        run: Run::Alone(scrub),
    },
];

const OLD: &str = "old";
const NEW: &str = "new";
const RATE: Rate = Rate { requests_per_second: 2000, connections: 8 };
const NO_SCRUBBER: (&str, &str) = ("drave.scrub.enable", "false");
/// No pass can end in this time, so the scrubber reads as fast as it may.
const BUSY_SCRUBBER: (&str, &str) = ("drave.scrub.interval.ms", "1000");
/// The default of `drave.scrub.max.bytes.per.second`.
const SCRUB_BYTES_PER_SECOND: f64 = (8 << 20) as f64;
/// Drave takes younger records to be in the page cache.
const RECENT: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(30);

fn can_repair(kind: &Kind) -> Result<bool> {
    let Kind::Drave(build) = kind else { return Ok(false) };
    let help = said_by(Command::new(&build.program).args(["partition", "--help"]), Stdio::null());
    Ok(help?.contains("accept-loss"))
}

pub(super) fn start(
    programs: &Programs,
    kind: &Kind,
    nodes: usize,
    settings: &[(&str, &str)],
) -> Result<System> {
    let overrides = settings.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
    System::start(kind, programs, &Setup { nodes, overrides, ..Setup::default() })
}

/// A partition with copies of one batch, which are on disk and not in the page cache.
struct OldRecords {
    leader: String,
    batch: Bytes,
    batches: usize,
}

impl OldRecords {
    fn produce(system: &System, bytes: usize) -> Result<OldRecords> {
        let leader = system.create(OLD, 1, &[])?.remove(0);
        let batch = batch::of(16 << 10);
        let batches = bytes / batch.len();
        let work = Produce { topic: OLD, partition: 0, acks: -1, batch: &batch, requests: batches, depth: 5 };
        closed::produce(&leader, &work)?;
        let produced = Instant::now();
        evict(system.dir())?;
        std::thread::sleep(RECENT.saturating_sub(produced.elapsed()));
        Ok(OldRecords { leader, batch, batches })
    }
}

/// Builds that cannot repair have no figure.
fn damaged_leader(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    if !can_repair(kind)? {
        return Ok(Found::default());
    }
    let system = start(programs, kind, 3, &[NO_SCRUBBER])?;
    let old = OldRecords::produce(&system, scale.bytes / 2)?;
    let partition = system.log_dir(&old.leader)?.join(format!("{OLD}-0"));
    let segment = File::options().write(true).open(partition.join("00000000000000000000.log"))?;
    segment.write_all_at(b"damage", (old.batches / 2 * old.batch.len() + old.batch.len() / 2) as u64)?;
    evict(&partition)?;
    let longest = consume::longest_wait(system.address(), OLD, old.batches, &old.batch)?;
    Ok(Found::default().with("longest wait ms", 1e3 * longest.as_secs_f64()))
}

fn cold_fetch(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    const PASSES: usize = 3;
    let system = start(programs, kind, 1, &[])?;
    let old = OldRecords::produce(&system, scale.bytes)?;
    let id = system.topic_id(OLD)?;
    let bytes = old.batches * old.batch.len();
    let pass = |_| evict(system.dir()).and_then(|()| consume::read(&old.leader, id, 0, bytes, &old.batch));
    let (requests, spent) = spent(&system.pids(), || (0..PASSES).map(pass).sum::<Result<usize>>())?;
    Ok(costs(&spent, PASSES * bytes, requests))
}

/// The CPU time of a produce request and of the fetches that it completes.
fn tail_fetch(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    const CONSUMERS: usize = 4;
    let system = start(programs, kind, 1, &[])?;
    let leader = system.create(NEW, 1, &[])?.remove(0);
    let id = system.topic_id(NEW)?;
    let records = requests_in(scale.duration / 3);
    let (_, spent) = spent(&system.pids(), || {
        std::thread::scope(|scope| {
            let follow = || scope.spawn(|| consume::follow(&leader, id, records as i64, |_| Ok(())));
            let consumers: Vec<_> = (0..CONSUMERS).map(|_| follow()).collect();
            produce_steadily(&leader, records)?;
            consumers.into_iter().try_for_each(|consumer| consumer.join().expect("a consumer does not panic"))
        })
    })?;
    Ok(costs(&spent, records << 10, records))
}

/// Builds without a scrubber run the same load without one.
fn scrub(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let run = |settings: &[(&str, &str)]| {
        let system = start(programs, kind, 1, settings)?;
        beside_old_records(&system, scale, settings.contains(&BUSY_SCRUBBER))
    };
    if !can_repair(kind)? {
        return Ok(Found::default().with_latency(&run(&[])?.0));
    }
    let (baseline, _) = run(&[NO_SCRUBBER])?;
    let (latencies, rate) = run(&[BUSY_SCRUBBER])?;
    // A quick run may use a debug build.
    ensure!(
        scale.is_quick || rate > 0.8 * SCRUB_BYTES_PER_SECOND,
        "the scrubber read only {rate:.0} bytes/s"
    );
    Ok(Found::default()
        .with_latency(&latencies)
        .with("read MB/s", rate / 1e6)
        .with("baseline p99 µs", p99(&baseline))
        .with("p99 ÷ baseline", p99(&latencies) / p99(&baseline)))
}

/// Latencies of producers, and the bytes per second that the broker read from disk meanwhile.
fn beside_old_records(system: &System, scale: &Scale, scrubs: bool) -> Result<(Histogram<u64>, f64)> {
    let leader = system.create(NEW, 1, &[])?.remove(0);
    OldRecords::produce(system, scale.bytes / 2)?;
    let pid = *system.pids().first().context("no process")?;
    let (idle, deadline) = (measure::read_bytes(pid)?, Instant::now() + TIMEOUT);
    produce_steadily(&leader, requests_in(scale.duration / 20))?;
    while scrubs && measure::read_bytes(pid)? < idle + (4 << 20) {
        ensure!(Instant::now() < deadline, "the scrubber does not read from disk");
        topics::pause();
    }
    let (before, begun) = (measure::read_bytes(pid)?, Instant::now());
    let latencies = produce_steadily(&leader, requests_in(scale.duration / 2))?;
    Ok((latencies, (measure::read_bytes(pid)? - before) as f64 / begun.elapsed().as_secs_f64()))
}

fn requests_in(duration: Duration) -> usize {
    let requests = duration.as_secs_f64() * f64::from(RATE.requests_per_second);
    (requests as usize).next_multiple_of(RATE.connections)
}

/// Sends requests with one record each at a fixed rate.
fn produce_steadily(leader: &str, requests: usize) -> Result<Histogram<u64>> {
    let frame = batch::produce(NEW, 0, 1, &batch::of(1 << 10));
    open::run(leader, &frame, RATE, |sent| sent < requests, |answer| accepted(batch::code(answer), "a batch"))
}
