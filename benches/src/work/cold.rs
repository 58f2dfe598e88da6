//! A consumer reads old data from disk while others produce.

use super::{Run, Scale, Work, absolute};
use crate::load::closed::{self, Produce};
use crate::load::open::{self, Rate};
use crate::load::wire::accepted;
use crate::load::{batch, consume};
use crate::record::Found;
use crate::system::{Confined, Kind, Programs, Setup, System};
use anyhow::{Context, Result};
use std::fs::File;
use std::io::ErrorKind;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

pub const WORKS: &[Work] = &[
    Work {
        id: "cold-read",
        row: 9,
        title: "produce 1 KiB requests at 2,000/s during an 8 GB cold read",
        columns: &[
            "read MB/s",
            "baseline p99 µs",
            "p99 µs during a cached read",
            "p99 µs",
            "p99.9 µs",
            "p99 ÷ baseline",
        ],
        goals: &[absolute("p99 ÷ baseline", 2.0)],
        run: Run::Alone(cold_read),
    },
    Work {
        id: "cold-read-confined",
        row: 9,
        title: "produce 1 KiB requests at 2,000/s during an 8 GB cold read, 2 GiB for broker and page cache",
        columns: &["read MB/s", "baseline p99 µs", "p99 µs", "p99.9 µs", "p99 ÷ baseline"],
        goals: &[absolute("p99 ÷ baseline", 2.0)],
        run: Run::Confined(cold_read_confined),
    },
];

const GIGABYTES: usize = 8;
const BATCH: usize = 256 << 10;
/// A JVM's heap takes half of it.
const MEMORY_LIMIT: u64 = 2 << 30;

/// Latencies without a reader and with one that reads from disk.
struct Cold {
    without: Latencies,
    beside: Latencies,
    read_mb_per_second: f64,
    /// Latencies with a reader of data that was read before, if measured.
    beside_again: Option<Latencies>,
}

type Latencies = hdrhistogram::Histogram<u64>;

fn cold_read(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let cold = measure(programs, kind, scale, None)?;
    let again = cold.beside_again.as_ref().context("nothing was read again")?;
    Ok(cold.found().with("p99 µs during a cached read", p99(again)))
}

fn cold_read_confined(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let confined = Confined::to(MEMORY_LIMIT)?;
    Ok(measure(programs, kind, scale, Some(&confined))?.found())
}

fn measure(programs: &Programs, kind: &Kind, scale: &Scale, confined: Option<&Confined>) -> Result<Cold> {
    let system = System::start(kind, programs, &Setup { nodes: 1, ..Setup::default() })?;
    if let Some(confined) = confined {
        system.pids().into_iter().try_for_each(|pid| confined.take(pid))?;
    }
    let old = system.create("old", 1, &[])?;
    let new = system.create("new", 1, &[])?;
    let old_id = system.topic_id("old")?;
    let batch = batch::of(BATCH);
    let bytes = if scale.is_quick { 256 << 20 } else { GIGABYTES * 1_000_000_000 };
    let requests = bytes / batch.len();
    closed::produce(
        &old[0],
        &Produce { topic: "old", partition: 0, acks: 1, batch: &batch, requests, depth: 5 },
    )?;
    let small = batch::of(1 << 10);
    let frame = batch::produce("new", 0, 1, &small);
    let check = |answer: &[u8]| accepted(batch::code(answer), "a batch");
    let rate = Rate { requests_per_second: 2000, connections: 8 };
    let alone = || open::run(&new[0], &frame, rate, rate.lasting(scale.duration), check);
    evict(system.dir())?;
    // Run twice: a JVM compiles its code during the first run.
    alone()?;
    let without = alone()?;
    evict(system.dir())?;
    let beside_reader = || {
        let begun = Instant::now();
        let is_read = AtomicBool::new(false);
        let (with, read) = std::thread::scope(|scope| {
            let reader = scope.spawn(|| {
                let read = consume::read(&old[0], old_id, 0, requests * batch.len(), &batch);
                is_read.store(true, Ordering::Relaxed);
                read.map(|_| begun.elapsed())
            });
            let with = open::run(&new[0], &frame, rate, |_| !is_read.load(Ordering::Relaxed), check);
            (with, reader.join().expect("a consumer does not panic"))
        });
        Ok::<_, anyhow::Error>((with?, read?))
    };
    let (beside, read) = beside_reader()?;
    let read_mb_per_second = (requests * batch.len()) as f64 / 1e6 / read.as_secs_f64();
    // With little memory the data is not cached after the first read either.
    let beside_again = confined.is_none().then(beside_reader).transpose()?.map(|(beside, _)| beside);
    Ok(Cold { without, beside, read_mb_per_second, beside_again })
}

impl Cold {
    fn found(&self) -> Found {
        Found::default()
            .with_latency(&self.beside)
            .with("read MB/s", self.read_mb_per_second)
            .with("baseline p99 µs", p99(&self.without))
            .with("p99 ÷ baseline", p99(&self.beside) / p99(&self.without))
    }
}

pub(super) fn p99(latencies: &Latencies) -> f64 {
    latencies.value_at_percentile(99.0) as f64 / 1e3
}

/// Writes the dirty pages of `dir` and evicts them from the page cache.
pub(super) fn evict(dir: &Path) -> Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let path = entry.path();
        let kind = entry.file_type()?;
        if kind.is_dir() {
            evict(&path)?;
        } else if kind.is_file() {
            let file = match File::open(&path) {
                // A running broker renames its checkpoints.
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                opened => opened.with_context(|| path.display().to_string())?,
            };
            file.sync_data()?;
            // SAFETY: advice about an open file.
            unsafe { libc::posix_fadvise(file.as_raw_fd(), 0, 0, libc::POSIX_FADV_DONTNEED) };
        }
    }
    Ok(())
}
