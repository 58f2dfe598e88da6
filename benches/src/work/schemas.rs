//! The built-in schema registry, and schema validation.

use super::tiered::until;
use super::{DRAVE, Run, Scale, Work, absolute, repair};
use crate::load::closed::{self, Produce};
use crate::measure;
use crate::record::Found;
use crate::system::{Kind, Programs, System, read_http_body};
use anyhow::{Context, Result};
use serde_json::json;
use std::io::{BufReader, Write};
use std::net::TcpStream;
use std::time::Instant;
use storage::batch::BatchBuilder;
use storage::compress::{Codec, Compression};
use storage::schema_id::SchemaId;

pub const WORKS: &[Work] = &[Work {
    id: "schemas",
    row: 26,
    title: "10,000 subjects with 100,000 versions; CPU time of 16 KiB batches with validation, relative to without",
    columns: &[
        "start ms",
        "texts MiB",
        "node MiB",
        "MiB ÷ budget",
        "lookup µs",
        "lookup ÷ health",
        "1 KiB records",
        "100 B records",
        "100 B with lz4",
    ],
    goals: &[
        absolute("start ms", 1000.0),
        absolute("MiB ÷ budget", 1.0),
        absolute("lookup ÷ health", 1.5),
        absolute("1 KiB records", 1.1),
        absolute("100 B records", 1.1),
        absolute("100 B with lz4", 1.1),
    ],
    run: Run::Alone(measure),
}];

const REGISTRY: &str = "127.0.0.1:29750";
const MONITORING: &str = "127.0.0.1:29751";
const VERSIONS: usize = 10;
/// The two sides of a comparison alternate this often.
pub(super) const TURNS: usize = 20;
const TIMESTAMP: i64 = 1_700_000_000_000;

fn measure(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    if kind.name() != DRAVE {
        return Ok(Found::default());
    }
    let listeners = [("drave.schema.registry.listeners", REGISTRY), ("drave.http.listeners", MONITORING)];
    let (mut system, ids) =
        (repair::start(programs, kind, 1, &listeners)?, if scale.is_quick { 1000 } else { 100_000 });
    let texts = fill(&system, ids / VERSIONS)? as f64 / f64::from(1 << 20);
    system.end(false)?;
    let begun = Instant::now();
    system.start_again()?;
    until("the registry serves", || get(REGISTRY, [format!("/schemas/ids/{ids}")]).map(|()| true))?;
    let (start, memory, requests) = (begun.elapsed().as_secs_f64() * 1e3, system.resident()?, ids / TURNS);
    let [lookups, checks] = cpu_seconds(&system, |side, turn| match side {
        0 => get(
            REGISTRY,
            (0..requests).map(|nth| format!("/schemas/ids/{}", 1 + (turn * requests + nth) * 7919 % ids)),
        ),
        _ => get(MONITORING, (0..requests).map(|_| "/health/ready".into())),
    })?;
    let mut figures = vec![
        start,
        texts,
        memory,
        memory / (2.0 * texts + 30.0),
        lookups * 1e6 / ids as f64,
        lookups / checks,
    ];
    system.create("t0", 1, &[("confluent.value.schema.validation", "true")])?;
    system.create("t1", 1, &[])?;
    for (record_bytes, codec) in [(1000, Codec::None), (100, Codec::None), (100, Codec::Lz4)] {
        figures.push(validation(&system, scale, record_bytes, codec)?);
    }
    Ok(WORKS[0]
        .columns
        .iter()
        .zip(figures)
        .fold(Found::default(), |found, (name, value)| found.with(name, value)))
}

/// Writes Avro schemas of 6 to 15 fields as another registry would, and returns their bytes.
fn fill(system: &System, subjects: usize) -> Result<usize> {
    system.create("_schemas", 1, &[("cleanup.policy", "compact")])?;
    let mut bytes = 0;
    for nth in 0..subjects {
        let (subject, mut batch) = (format!("t{nth}-value"), BatchBuilder::new(Compression::NONE));
        for version in 1..=VERSIONS {
            let field =
                |nth| json!({"name": format!("field_{nth}"), "type": ["null", "string"], "default": null});
            let schema = json!({"type": "record", "name": format!("Event{nth}"), "fields": Vec::from_iter((0..5 + version).map(field))}).to_string();
            bytes += schema.len();
            let key =
                format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":{version},"magic":1}}"#);
            let value = json!({"subject": subject, "version": version, "id": nth * VERSIONS + version, "schema": schema, "deleted": false});
            batch.push(TIMESTAMP, Some(key.as_bytes()), Some(value.to_string().as_bytes()), &[]);
        }
        let batch = &batch.finish()?.to_bytes();
        closed::produce(
            system.address(),
            &Produce { topic: "_schemas", partition: 0, acks: 1, batch, requests: 1, depth: 1 },
        )?;
    }
    Ok(bytes)
}

fn validation(system: &System, scale: &Scale, record_bytes: usize, codec: Codec) -> Result<f64> {
    let mut batch = BatchBuilder::new(Compression::from(codec));
    for nth in 0..(16 << 10) / record_bytes {
        let text = (nth * 7919..).flat_map(|number| format!("field {number},").into_bytes());
        let value = Vec::from_iter(
            SchemaId::Number(VERSIONS as i32).encode().into_iter().chain(text).take(record_bytes),
        );
        batch.push(TIMESTAMP, None, Some(&value), &[]);
    }
    let (batch, requests) = (&batch.finish()?.to_bytes(), scale.bytes / TURNS / (16 << 10));
    let [with, without] = cpu_seconds(system, |side, _| {
        closed::produce(
            system.address(),
            &Produce { topic: &format!("t{side}"), partition: 0, acks: 1, batch, requests, depth: 5 },
        )
        .map(drop)
    })?;
    Ok(with / without)
}

/// Calls `work` with the side and the turn. Returns the node's CPU time for each side.
pub(super) fn cpu_seconds(system: &System, work: impl Fn(usize, usize) -> Result<()>) -> Result<[f64; 2]> {
    let mut seconds = [0.0; 2];
    for turn in 0..TURNS {
        for side in [turn % 2, 1 - turn % 2] {
            rustix::fs::sync();
            let before = measure::cpu_of(&system.pids())?;
            work(side, turn)?;
            seconds[side] += measure::cpu_of(&system.pids())?.saturating_sub(before).as_secs_f64();
        }
    }
    Ok(seconds)
}

/// One request after another, on one connection.
fn get(address: &str, paths: impl IntoIterator<Item = String>) -> Result<()> {
    let mut socket = BufReader::new(TcpStream::connect(address)?);
    for path in paths {
        socket.get_mut().write_all(format!("GET {path} HTTP/1.1\r\nHost: {address}\r\n\r\n").as_bytes())?;
        read_http_body(&mut socket).context(path)?;
    }
    Ok(())
}
