//! Time from the start of a process to its next acknowledgement.

use super::cold::evict;
use super::scale::{LargeTopic, create_many};
use super::three_nodes::produce_to_all;
use super::{Goal, Run, Scale, Work, absolute};
use crate::load::closed::{self, Produce};
use crate::load::wire::{Wire, accepted};
use crate::load::{batch, topics};
use crate::measure::cpu_of;
use crate::record::Found;
use crate::system::{Kind, Programs, Setup, System, said_by};
use anyhow::{Result, ensure};
use std::io::{Seek, Write};
use std::time::{Duration, Instant};

pub const WORKS: &[Work] = &[
    work(
        "start-empty",
        "startup with 1 empty topic",
        &[acknowledges_within(100.0)],
        |programs, kind, scale| {
            start(programs, kind, scale, Left { gigabytes: 0, is_killed: false, is_cold: false })
        },
    ),
    work(
        "start-clean",
        "startup with 10 GB after a clean shutdown, warm page cache",
        &[acknowledges_within(300.0)],
        |programs, kind, scale| start(programs, kind, scale, Left { is_killed: false, ..LEFT }),
    ),
    work(
        "start-killed",
        "startup with 10 GB after kill -9, warm page cache",
        &[acknowledges_within(1000.0)],
        |programs, kind, scale| start(programs, kind, scale, LEFT),
    ),
    work(
        "start-clean-cold",
        "startup with 10 GB after a clean shutdown, cold page cache",
        &[],
        |programs, kind, scale| {
            start(programs, kind, scale, Left { is_killed: false, is_cold: true, ..LEFT })
        },
    ),
    work(
        "start-killed-cold",
        "startup with 10 GB after kill -9, cold page cache",
        &[],
        |programs, kind, scale| start(programs, kind, scale, Left { is_cold: true, ..LEFT }),
    ),
    Work {
        id: "start-partitions",
        row: 12,
        title: "startup with 10,000 partitions after a clean shutdown, warm page cache",
        columns: &["all partitions served ms", "CPU ms", "MiB"],
        goals: &[],
        run: Run::Alone(many_partitions),
    },
];

type Start = fn(&Programs, &Kind, &Scale) -> Result<Found>;

const fn work(id: &'static str, title: &'static str, goals: &'static [Goal], run: Start) -> Work {
    Work { id, row: 12, title, columns: COLUMNS, goals, run: Run::Alone(run) }
}

const fn acknowledges_within(ms: f64) -> Goal {
    absolute("first ack ms", ms)
}

const COLUMNS: &[&str] = &["first connection ms", "first ack ms", "first kcat produce ms", "MiB"];
/// Kafka waits for the registration of a killed broker to expire.
const TIMEOUT: Duration = Duration::from_secs(120);

/// State of the data left by the previous process.
#[derive(Clone, Copy)]
struct Left {
    gigabytes: usize,
    is_killed: bool,
    is_cold: bool,
}

const LEFT: Left = Left { gigabytes: 10, is_killed: true, is_cold: false };

fn start(programs: &Programs, kind: &Kind, scale: &Scale, left: Left) -> Result<Found> {
    let gigabytes = if scale.is_quick { left.gigabytes.min(1) } else { left.gigabytes };
    let mut system = System::start(kind, programs, &Setup { nodes: 1, ..Setup::default() })?;
    let leaders = system.create("kept", 10, &[])?;
    fill(&leaders, gigabytes)?;
    system.end(left.is_killed)?;
    if left.is_cold {
        evict(system.dir())?;
    }
    let begun = Instant::now();
    system.start_again()?;
    let (accepts, acknowledges, kcat) = std::thread::scope(|scope| {
        let kcat = programs.kcat.is_some().then(|| scope.spawn(|| kcat_has_produced(&system, begun)));
        let accepts = accepts(system.address(), begun);
        let acknowledges = acknowledges(system.address(), begun);
        (accepts, acknowledges, kcat.map(|kcat| kcat.join().expect("it does not panic")))
    });
    let found = Found::default()
        .with("first connection ms", 1e3 * accepts?.as_secs_f64())
        .with("first ack ms", 1e3 * acknowledges?.as_secs_f64())
        .with("MiB", system.resident()?);
    Ok(match kcat.transpose()? {
        Some(kcat) => found.with("first kcat produce ms", 1e3 * kcat.as_secs_f64()),
        None => found,
    })
}

/// The median of several starts with one batch in each partition. Creating the partitions takes much longer.
fn many_partitions(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let (partitions, starts) = if scale.is_quick { (200, 1) } else { (10_000, 3) };
    let mut system = System::start(kind, programs, &Setup { nodes: 1, ..Setup::default() })?;
    system.create("kept", 1, &[])?;
    let all = create_many(&system, partitions - 1)?;
    for LargeTopic { topic, leaders } in &all {
        let to: Vec<_> = (0..leaders.len() as i32).map(|partition| (topic.as_str(), partition)).collect();
        produce_to_all(system.address(), &to, &batch::of(1 << 10), Instant::now() + TIMEOUT)?;
    }
    let mut times = vec![];
    for _ in 0..starts {
        system.end(false)?;
        let begun = Instant::now();
        system.start_again()?;
        acknowledges(system.address(), begun)?;
        all.iter().try_for_each(|large| topics::await_logs(&large.topic, &large.leaders, begun + TIMEOUT))?;
        times.push((begun.elapsed(), cpu_of(&system.pids())?));
    }
    times.sort();
    let (served, cpu) = times[times.len() / 2];
    Ok(Found::default()
        .with("all partitions served ms", 1e3 * served.as_secs_f64())
        .with("CPU ms", 1e3 * cpu.as_secs_f64())
        .with("MiB", system.resident()?))
}

/// Time until a client of librdkafka gets an acknowledgement. kcat exits if it cannot connect, and is started
/// again.
fn kcat_has_produced(system: &System, begun: Instant) -> Result<Duration> {
    while let Err(error) = produce_with_kcat(system) {
        ensure!(begun.elapsed() < TIMEOUT, "kcat has produced nothing after {TIMEOUT:?}: {error:#}");
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(begun.elapsed())
}

fn produce_with_kcat(system: &System) -> Result<String> {
    let mut record = tempfile::tempfile()?;
    record.write_all(b"a record\n")?;
    record.rewind()?;
    let mut kcat = system.kcat()?;
    kcat.args(["-P", "-b", system.address(), "-t", "kept", "-p", "0", "-X", "acks=1"]);
    said_by(&mut kcat, record.into())
}

fn fill(leaders: &[String], gigabytes: usize) -> Result<()> {
    let batch = batch::of(256 << 10);
    let requests = (gigabytes * 1_000_000_000 / batch.len() / leaders.len()).max(1);
    let work = Produce { topic: "kept", partition: 0, acks: 1, batch: &batch, requests, depth: 5 };
    closed::produce_all(leaders, &work).map(drop)
}

/// Time until a connection is accepted, polled every millisecond.
fn accepts(address: &str, begun: Instant) -> Result<Duration> {
    while std::net::TcpStream::connect(address).is_err() {
        ensure!(begun.elapsed() < TIMEOUT, "nothing listens on {address} after {TIMEOUT:?}");
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(begun.elapsed())
}

/// Time until a batch is acknowledged. A rejected request is repeated at once.
fn acknowledges(address: &str, begun: Instant) -> Result<Duration> {
    let frame = batch::produce("kept", 0, 1, &batch::of(1 << 10));
    let attempt = || {
        let mut wire = Wire::connect(address)?;
        wire.write(&frame)?;
        accepted(batch::code(wire.read()?), "a batch")
    };
    while let Err(error) = attempt() {
        ensure!(begun.elapsed() < TIMEOUT, "nothing is acknowledged after {TIMEOUT:?}: {error:#}");
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(begun.elapsed())
}
