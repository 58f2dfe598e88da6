//! Compaction of a log in which every key was written many times, alone and beside producers.

use super::{KAFKA, Run, Scale, Work, absolute, at_least, settle};
use crate::load::open::{self, Rate};
use crate::load::wire::accepted;
use crate::load::{batch, closed, topics};
use crate::measure::{Spent, spent};
use crate::record::Found;
use crate::system::{Kind, Programs, Setup, System};
use anyhow::{Result, ensure};
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

pub const WORK: Work = Work {
    id: "compaction",
    row: 15,
    title: "log compaction, 1 KiB records, each key written 16 times",
    columns: &["compacted MB/s", "compacted MB per CPU s", "baseline p99 µs", "p99 µs", "p99 ÷ baseline"],
    goals: &[at_least("compacted MB per CPU s", 2.0, KAFKA), absolute("p99 ÷ baseline", 1.5)],
    run: Run::Alone(compaction),
};

/// How often each key is written.
const COPIES: usize = 16;
const BATCH_BYTES: usize = 256 << 10;
/// The topics that are compacted beside producers. One takes a second or two, in which a single pause decides the p99.
const BESIDE: &[&str] = &["beside-0", "beside-1"];
const TIMEOUT: Duration = Duration::from_secs(120);

fn compaction(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let overrides = vec![
        ("log.cleaner.backoff.ms".into(), "100".into()),
        ("log.segment.bytes".into(), (scale.bytes / COPIES).to_string()),
    ];
    let system = System::start(kind, programs, &Setup { nodes: 1, overrides, ..Setup::default() })?;
    if *kind == Kind::Kafka {
        // A JVM compiles the cleaner's code as it is used.
        alone(&system, "warm-up", scale)?;
    }
    let Spent { wall, cpu, .. } = alone(&system, "alone", scale)?;
    let (before, beside) = beside_producers(&system, scale)?;
    let megabytes = scale.bytes as f64 / 1e6;
    Ok(Found::default()
        .with("compacted MB/s", megabytes / wall.as_secs_f64())
        .with("compacted MB per CPU s", megabytes / cpu.as_secs_f64())
        .with("baseline p99 µs", before)
        .with("p99 µs", beside)
        .with("p99 ÷ baseline", beside / before))
}

fn alone(system: &System, topic: &str, scale: &Scale) -> Result<Spent> {
    fill(system, topic, scale)?;
    let (_, spent) = spent(&system.pids(), || compact(system, topic, scale))?;
    // The topic stays: its deletion would occupy the disk during the next measurement.
    Ok(spent)
}

/// The p99 latency of producers before the compaction of other topics, and meanwhile, µs.
fn beside_producers(system: &System, scale: &Scale) -> Result<(f64, f64)> {
    BESIDE.iter().try_for_each(|topic| fill(system, topic, scale))?;
    let leaders = system.create("produced", 1, &[])?;
    let frame = batch::produce("produced", 0, 1, &batch::of(1 << 10));
    let rate = Rate { requests_per_second: 2000, connections: 8 };
    let is_accepted = |answer: &[u8]| accepted(batch::code(answer), "a batch");
    let p99 = |goes_on: &dyn Fn(usize) -> bool| -> Result<f64> {
        let latencies = open::run(&leaders[0], &frame, rate, goes_on, is_accepted)?;
        Ok(latencies.value_at_percentile(99.0) as f64 / 1e3)
    };
    p99(&rate.lasting(scale.duration / 10))?;
    let before = p99(&rate.lasting(scale.duration / 2))?;
    let is_compacted = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let compacting = scope.spawn(|| {
            let compacted = BESIDE.iter().try_for_each(|topic| compact(system, topic, scale));
            is_compacted.store(true, Ordering::SeqCst);
            compacted
        });
        let beside = p99(&|_| !is_compacted.load(Ordering::SeqCst))?;
        compacting.join().expect("it does not panic")?;
        Ok((before, beside))
    })
}

fn batches_per_copy(scale: &Scale) -> usize {
    (scale.bytes / COPIES / BATCH_BYTES).max(1)
}

/// Writes every key [`COPIES`] times to a topic that is not compacted yet.
fn fill(system: &System, topic: &str, scale: &Scale) -> Result<()> {
    let leaders = system.create(topic, 1, &[("min.cleanable.dirty.ratio", "0.01")])?;
    let frame = |nth| batch::produce(topic, 0, 1, &batch::keyed(BATCH_BYTES, nth));
    let frames: Vec<Vec<u8>> = (0..batches_per_copy(scale)).map(frame).collect();
    for _ in 0..COPIES {
        for frame in &frames {
            closed::pipelined(&leaders[0], frame, 1, 1, |answer| accepted(batch::code(answer), "a batch"))?;
        }
    }
    settle();
    Ok(())
}

/// Makes the topic a compacted one, and waits until its closed segments have shrunk to one copy of each key. The
/// cleaner's checkpoint would not mark that moment, because Drave writes it up to a second later.
fn compact(system: &System, topic: &str, scale: &Scale) -> Result<()> {
    let dir = system.log_dir(system.address())?.join(format!("{topic}-0"));
    // Half a batch allows for the headers of batches that remain without records.
    let one_copy = (2 * batches_per_copy(scale) + 1) * batch::keyed(BATCH_BYTES, 0).len() / 2;
    topics::configure(system.address(), topic, "cleanup.policy", "compact")?;
    let begun = Instant::now();
    while closed_bytes(&dir)?.is_none_or(|bytes| bytes > one_copy as u64) {
        ensure!(begun.elapsed() < TIMEOUT, "{topic} is not compacted after {TIMEOUT:?}");
        std::thread::sleep(Duration::from_millis(2));
    }
    Ok(())
}

/// The size of a partition's segments without the active one. `None` while a segment is being replaced.
fn closed_bytes(dir: &Path) -> Result<Option<u64>> {
    let mut sizes = BTreeMap::new();
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        match (path.extension().and_then(OsStr::to_str), path.metadata()) {
            (Some("cleaned" | "swap"), _) | (Some("log"), Err(_)) => return Ok(None),
            (Some("log"), Ok(file)) => sizes.insert(path, file.len()),
            _ => None,
        };
    }
    Ok(Some(sizes.values().rev().skip(1).sum()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closed_segments_are_measured_between_replacements() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, len| std::fs::write(dir.path().join(name), vec![0; len]).unwrap();
        for (name, len) in
            [("00.log", 1), ("10.log", 2), ("10.index", 4), ("15.log.deleted", 8), ("20.log", 16)]
        {
            write(name, len);
        }
        assert_eq!(closed_bytes(dir.path()).unwrap(), Some(3));
        write("00.log.cleaned", 0);
        assert_eq!(closed_bytes(dir.path()).unwrap(), None);
    }
}
