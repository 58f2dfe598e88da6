//! Produce and fetch over TLS 1.3, beside the same without TLS.

use super::produce::prepare_free_pages;
use super::{FLOOR, KAFKA, Run, Scale, Work, at_most, costs, with_topic};
use crate::load::closed::{self, Produce};
use crate::load::{batch, consume};
use crate::measure::spent;
use crate::record::Found;
use crate::system::System;
use anyhow::Result;

const BATCH: usize = 16 << 10;
const DEPTH: usize = 5;
const COLUMNS: &[&str] = &["MB/s", "CPU s/GB", "plaintext CPU s/GB"];

pub const WORKS: &[Work] = &[
    Work {
        id: "tls-produce-16k",
        row: 17,
        title: "produce 16 KiB batches over TLS 1.3, acks=1, 5 in flight",
        columns: COLUMNS,
        goals: &[at_most("CPU s/GB", 1.0 / 3.0, KAFKA), at_most("CPU s/GB", 1.25, FLOOR)],
        run: Run::Shared(produce),
    },
    Work {
        id: "tls-fetch",
        row: 17,
        title: "fetch from the page cache over TLS 1.3",
        columns: COLUMNS,
        goals: &[at_most("CPU s/GB", 0.5, KAFKA), at_most("CPU s/GB", 1.25, FLOOR)],
        run: Run::Shared(fetch),
    },
];

fn produce(system: &System, scale: &Scale, round: usize) -> Result<Found> {
    let plain = produce_to(system, scale, system.address(), &format!("plain-produce-{round}"))?;
    let found =
        produce_to(system, scale, &system.client_address(system.address()), &format!("tls-produce-{round}"))?;
    Ok(beside(found, &plain))
}

fn produce_to(system: &System, scale: &Scale, address: &str, topic: &str) -> Result<Found> {
    let batch = batch::of(BATCH);
    let requests = scale.bytes / batch.len();
    with_topic(system, topic, 1, |_| {
        let work = Produce { topic, partition: 0, acks: 1, batch: &batch, requests, depth: DEPTH };
        prepare_free_pages(system, scale.bytes)?;
        let (_, spent) = spent(&system.pids(), || closed::produce(address, &work))?;
        Ok(costs(&spent, requests * batch.len(), requests))
    })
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
