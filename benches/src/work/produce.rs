//! Produce throughput.

use super::{Run, Scale, Work, costs, settle, with_topic};
use crate::load::batch;
use crate::load::closed::{self, Produce};
use crate::measure::spent;
use crate::record::Found;
use crate::system::{Kind, Programs, Setup, System};
use anyhow::Result;
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::time::Instant;

const DEPTH: usize = 5;

/// More data than the kernel keeps dirty in memory, so that the disk limits the throughput.
pub const SUSTAINED: Work = Work {
    id: "produce-sustained",
    row: 2,
    title: "produce 12 GiB in 256 KiB batches, acks=1, compared with raw disk writes",
    columns: &["MB/s", "raw disk MB/s", "broker ÷ raw disk", "CPU s/GB", "p50 µs", "p99 µs"],
    goals: &[],
    run: Run::Alone(sustained),
};

const ROUNDS: usize = 12;

/// One producer for each of `partitions`, so that every node leads some.
pub fn pipelined(
    system: &System,
    scale: &Scale,
    round: usize,
    batch_bytes: usize,
    acks: i16,
    partitions: usize,
) -> Result<Found> {
    let topic = format!("produce-{}k-{round}", batch_bytes >> 10);
    let batch = batch::of(batch_bytes);
    let requests = (scale.bytes / batch.len() / system.nodes() / partitions).max(DEPTH);
    with_topic(system, &topic, partitions as i32, |leaders| {
        let work = Produce { topic: &topic, partition: 0, acks, batch: &batch, requests, depth: DEPTH };
        // The first request opens files and connections.
        closed::produce_all(leaders, &Produce { requests: 1, ..work })?;
        prepare_free_pages(system, scale.bytes)?;
        let (latencies, spent) = spent(&system.pids(), || closed::produce_all(leaders, &work))?;
        let all = requests * partitions;
        Ok(costs(&spent, all * batch.len(), all).with_latency(&latencies))
    })
}

fn sustained(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let system = System::start(kind, programs, &Setup { nodes: 1, ..Setup::default() })?;
    let bytes = ROUNDS * scale.bytes;
    let batch = batch::of(256 << 10);
    settle();
    let bare = bare_write(system.dir(), bytes, &batch)?;
    let leaders = system.create("sustained", 1, &[])?;
    let requests = (bytes / batch.len()).max(DEPTH);
    let work = Produce { topic: "sustained", partition: 0, acks: 1, batch: &batch, requests, depth: DEPTH };
    settle();
    let (latencies, spent) = spent(&system.pids(), || closed::produce_all(&leaders, &work))?;
    let found = costs(&spent, requests * batch.len(), requests).with_latency(&latencies);
    let times = found.figures["MB/s"] / bare;
    Ok(found.with("raw disk MB/s", bare).with("broker ÷ raw disk", times))
}

/// A virtual machine returns free memory to its host, and the next use of such a page takes longer than writing it. A
/// deleted file leaves pages that are ready for a round that writes `bytes`.
pub fn prepare_free_pages(system: &System, bytes: usize) -> Result<()> {
    bare_write(system.dir(), bytes + bytes / 4, &[0; 16 << 10]).map(drop)
}

/// Throughput in MB/s of writing a file like a log, as fast as the kernel allows.
fn bare_write(dir: &Path, bytes: usize, piece: &[u8]) -> Result<f64> {
    let path = dir.join("bare");
    let mut file = File::create(&path)?;
    let begun = Instant::now();
    let mut written = 0;
    while written < bytes {
        file.write_all(piece)?;
        written += piece.len();
    }
    let seconds = begun.elapsed().as_secs_f64();
    drop(file);
    std::fs::remove_file(&path)?;
    Ok(written as f64 / 1e6 / seconds)
}
