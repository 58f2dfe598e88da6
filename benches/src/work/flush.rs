//! Acknowledgements that wait for a sync.

use super::latency::is_accepted;
use super::{FLOOR, KAFKA, Run, Scale, Work, at_least, costs, with_configured_topic};
use crate::load::open::{self, Rate};
use crate::load::{batch, many};
use crate::measure::spent;
use crate::record::Found;
use crate::system::System;
use anyhow::Result;
use std::time::Instant;

const PARTITIONS: i32 = 8;
/// The setting belongs to the topic, so that the warm-up of a JVM does not sync.
const CONFIGS: &[(&str, &str)] = &[("flush.messages", "1")];
const COLUMNS: &[&str] = &["acks/s", "ack rate ÷ raw fsync rate", "CPU µs/request", "p50 µs", "p99 µs"];

pub const WORKS: &[Work] = &[
    Work {
        id: "flush-1",
        row: 8,
        title: "flush.messages=1, 1 producer",
        columns: COLUMNS,
        goals: &[at_least("acks/s", 1.2, KAFKA)],
        run: Run::Shared(|system, scale, round| durable(system, scale, round, 1)),
    },
    Work {
        id: "flush-16",
        row: 8,
        title: "flush.messages=1, 16 producers, 8 partitions",
        columns: COLUMNS,
        goals: &[at_least("acks/s", 0.85, FLOOR)],
        run: Run::Shared(|system, scale, round| durable(system, scale, round, 16)),
    },
    Work {
        id: "flush-64",
        row: 8,
        title: "flush.messages=1, 64 producers, 8 partitions",
        columns: COLUMNS,
        goals: &[at_least("acks/s", 6.0, KAFKA)],
        run: Run::Shared(|system, scale, round| durable(system, scale, round, 64)),
    },
    Work {
        id: "flush-open-loop",
        row: 8,
        title: "flush.messages=1, 1 KiB requests at 1,000/s, open loop, 16 connections, 8 partitions",
        columns: &["CPU µs/request", "p50 µs", "p99 µs", "p99.9 µs"],
        goals: &[],
        run: Run::Shared(open_loop),
    },
];

fn durable(system: &System, scale: &Scale, round: usize, producers: usize) -> Result<Found> {
    let topic = format!("flush-{producers}-{round}");
    let batch = batch::of(1 << 10);
    with_configured_topic(system, &topic, PARTITIONS, CONFIGS, |leaders| {
        let frames = || many::produce_frames(leaders, &topic, &batch, producers);
        many::run(frames(), scale.duration / 20, is_accepted)?;
        let syncs_per_second = bare_syncs(system, scale)?;
        let (latencies, spent) =
            spent(&system.pids(), || many::run(frames(), scale.duration / 4, is_accepted))?;
        let acks = latencies.len() as usize;
        let acks_per_second = acks as f64 / spent.wall.as_secs_f64();
        Ok(costs(&spent, acks * batch.len(), acks)
            .with_latency(&latencies)
            .with("acks/s", acks_per_second)
            .with("raw fsync µs", 1e6 / syncs_per_second)
            .with("ack rate ÷ raw fsync rate", acks_per_second / syncs_per_second))
    })
}

fn open_loop(system: &System, scale: &Scale, round: usize) -> Result<Found> {
    let topic = format!("flush-open-{round}");
    let batch = batch::of(1 << 10);
    let rate = Rate { requests_per_second: 1000, connections: 16 };
    with_configured_topic(system, &topic, PARTITIONS, CONFIGS, |leaders| {
        let frames = many::produce_frames(leaders, &topic, &batch, rate.connections);
        let frame_of = |nth: usize| frames[nth].1.as_slice();
        let run = |duration| open::run_each(&leaders[0], frame_of, rate, rate.lasting(duration), is_accepted);
        run(scale.duration / 10)?;
        let (latencies, spent) = spent(&system.pids(), || run(scale.duration))?;
        let requests = latencies.len() as usize;
        Ok(costs(&spent, requests * batch.len(), requests).with_latency(&latencies))
    })
}

/// Rate at which one thread can append 1 KiB to a file and sync it, on the system's disk.
fn bare_syncs(system: &System, scale: &Scale) -> Result<f64> {
    use std::io::Write;
    let mut file = tempfile::tempfile_in(system.dir())?;
    let begun = Instant::now();
    let mut syncs = 0;
    while begun.elapsed() < scale.duration / 10 {
        file.write_all(&[b'x'; 1 << 10])?;
        file.sync_data()?;
        syncs += 1;
    }
    Ok(f64::from(syncs) / begun.elapsed().as_secs_f64())
}
