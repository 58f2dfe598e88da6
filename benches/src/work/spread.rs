//! Small batches for many partitions, with consumers at the log end.

use super::{FLOOR, Goal, Run, Scale, Work, at_most, with_topic};
use crate::load::spread::SpreadLoad;
use crate::measure::spent;
use crate::record::Found;
use crate::system::System;
use anyhow::Result;
use std::time::Instant;

const GOALS: &[Goal] = &[at_most("CPU µs/request", 1.4, FLOOR)];

pub const WORKS: &[Work] = &[
    work(
        "spread-96-1",
        "16 small lz4 batches per request, 96 partitions, 1 consumer",
        GOALS,
        |system, scale, round| run(system, scale, round, 96, 1),
    ),
    work(
        "spread-96-5",
        "16 small lz4 batches per request, 96 partitions, 5 consumers",
        GOALS,
        |system, scale, round| run(system, scale, round, 96, 5),
    ),
    work(
        "spread-960-1",
        "16 small lz4 batches per request, 960 partitions, 1 consumer",
        GOALS,
        |system, scale, round| run(system, scale, round, 960, 1),
    ),
    work(
        "spread-960-5",
        "16 small lz4 batches per request, 960 partitions, 5 consumers",
        GOALS,
        |system, scale, round| run(system, scale, round, 960, 5),
    ),
];

pub const TLS_WORKS: &[Work] = &[
    work(
        "tls-spread-96-1",
        "16 small lz4 batches per request over TLS 1.3, 96 partitions, 1 consumer",
        &[],
        |system, scale, round| run(system, scale, round, 96, 1),
    ),
    work(
        "tls-spread-960-5",
        "16 small lz4 batches per request over TLS 1.3, 960 partitions, 5 consumers",
        &[],
        |system, scale, round| run(system, scale, round, 960, 5),
    ),
];

const fn work(
    id: &'static str,
    title: &'static str,
    goals: &'static [Goal],
    run: fn(&System, &Scale, usize) -> Result<Found>,
) -> Work {
    Work { id, row: 22, title, columns: &["requests/s", "CPU µs/request"], goals, run: Run::Shared(run) }
}

/// The CPU time of a Produce request includes its replication and the fetches that it completes.
fn run(system: &System, scale: &Scale, round: usize, partitions: i32, consumers: usize) -> Result<Found> {
    let topic = format!("spread-{partitions}-{consumers}-{round}");
    let (partitions, batches) =
        if scale.is_quick { (partitions.min(192), 960) } else { (partitions, 48_000) };
    with_topic(system, &topic, partitions, |leaders| {
        let leaders: Vec<_> = leaders.iter().map(|leader| system.client_address(leader)).collect();
        let mut load = SpreadLoad::connect(system.topic_id(&topic)?, &leaders, consumers)?;
        // Brokers open their files and start to replicate.
        let warm = Instant::now() + scale.duration / 5;
        while Instant::now() < warm {
            load.pass(1)?;
        }
        let passes = (0..batches / partitions).map(|pass| load.pass(1 + pass % 2));
        let (requests, spent) = spent(&system.pids(), || passes.sum::<Result<usize>>())?;
        Ok(Found::default()
            .with("requests/s", requests as f64 / spent.wall.as_secs_f64())
            .with("CPU µs/request", spent.cpu.as_secs_f64() * 1e6 / requests as f64))
    })
}
