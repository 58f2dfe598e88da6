//! Produce and fetch over TLS 1.3, beside the same without TLS.

use super::produce::prepare_free_pages;
use super::{FLOOR, Goal, KAFKA, Run, Scale, Work, at_most, costs, with_topic};
use crate::load::closed::{self, Produce};
use crate::load::{batch, consume};
use crate::measure::spent;
use crate::record::Found;
use crate::system::System;
use anyhow::Result;
use bytes::Bytes;
use storage::compress::Codec;

const BATCH: usize = 16 << 10;
/// The records in a compressed batch.
const EVENTS: usize = 128;
const DEPTH: usize = 5;
const COLUMNS: &[&str] = &["MB/s", "CPU s/GB", "plaintext CPU s/GB"];
const COMPRESSED_GOALS: &[Goal] =
    &[at_most("CPU s/GB", 1.25, FLOOR), at_most("plaintext CPU s/GB", 1.25, FLOOR)];

pub const WORKS: &[Work] = &[
    Work {
        id: "tls-produce-16k",
        row: 17,
        title: "produce 16 KiB batches over TLS 1.3, acks=1, 5 in flight",
        columns: COLUMNS,
        goals: &[at_most("CPU s/GB", 1.0 / 3.0, KAFKA), at_most("CPU s/GB", 1.25, FLOOR)],
        run: Run::Shared(produce_uncompressed),
    },
    Work {
        id: "tls-fetch",
        row: 17,
        title: "fetch from the page cache over TLS 1.3",
        columns: COLUMNS,
        goals: &[at_most("CPU s/GB", 0.5, KAFKA), at_most("CPU s/GB", 1.25, FLOOR)],
        run: Run::Shared(fetch),
    },
    compressed(
        "tls-lz4",
        "produce lz4 batches of 128 KB over TLS 1.3, acks=1, 5 in flight",
        |system, scale, round| produce_events(system, scale, round, Codec::Lz4),
    ),
    compressed(
        "tls-zstd",
        "produce zstd batches of 128 KB over TLS 1.3, acks=1, 5 in flight",
        |system, scale, round| produce_events(system, scale, round, Codec::Zstd),
    ),
    compressed(
        "tls-gzip",
        "produce gzip batches of 128 KB over TLS 1.3, acks=1, 5 in flight",
        |system, scale, round| produce_events(system, scale, round, Codec::Gzip),
    ),
];

const fn compressed(
    id: &'static str,
    title: &'static str,
    run: fn(&System, &Scale, usize) -> Result<Found>,
) -> Work {
    Work { id, row: 17, title, columns: COLUMNS, goals: COMPRESSED_GOALS, run: Run::Shared(run) }
}

fn produce_uncompressed(system: &System, scale: &Scale, round: usize) -> Result<Found> {
    let batch = batch::of(BATCH);
    produce(system, scale, &format!("produce-{round}"), &batch, batch.len())
}

/// Throughput and CPU time refer to the bytes before compression.
fn produce_events(system: &System, scale: &Scale, round: usize, codec: Codec) -> Result<Found> {
    let name = format!("{}-{round}", codec.name());
    produce(system, scale, &name, &batch::of_events(EVENTS, codec), EVENTS * batch::EVENT_BYTES)
}

/// Each batch counts as so many `bytes`.
fn produce(system: &System, scale: &Scale, name: &str, batch: &Bytes, bytes: usize) -> Result<Found> {
    let requests = scale.bytes / bytes;
    let run = |address: &str, topic: &str| {
        with_topic(system, topic, 1, |_| {
            let work = Produce { topic, partition: 0, acks: 1, batch, requests, depth: DEPTH };
            prepare_free_pages(system, requests * batch.len())?;
            let (_, spent) = spent(&system.pids(), || closed::produce(address, &work))?;
            Ok(costs(&spent, requests * bytes, requests))
        })
    };
    let plain = run(system.address(), &format!("plain-{name}"))?;
    Ok(beside(run(&system.client_address(system.address()), &format!("tls-{name}"))?, &plain))
}

fn fetch(system: &System, scale: &Scale, round: usize) -> Result<Found> {
    let topic = format!("tls-fetch-{round}");
    let batch = batch::of(BATCH);
    let requests = scale.bytes / batch.len();
    let bytes = requests * batch.len();
    with_topic(system, &topic, 1, |_| {
        let work = Produce { topic: &topic, partition: 0, acks: 1, batch: &batch, requests, depth: DEPTH };
        closed::produce(system.address(), &work)?;
        let id = system.topic_id(&topic)?;
        let run = |address: &str| {
            let read = || consume::read(address, id, 0, bytes, &batch);
            let (requests, spent) = spent(&system.pids(), read)?;
            anyhow::Ok(costs(&spent, bytes, requests))
        };
        let plain = run(system.address())?;
        Ok(beside(run(&system.client_address(system.address()))?, &plain))
    })
}

/// Adds the cost without TLS.
fn beside(found: Found, plain: &Found) -> Found {
    match plain.figures.get("CPU s/GB") {
        Some(cpu) => found.with("plaintext CPU s/GB", *cpu),
        None => found,
    }
}
