//! The shapes of the OpenMessaging Benchmark, at a rate that a small machine sustains: Kafka's Java client sends
//! records through three replicas to a consumer group.

use super::{Bed, Client, Run, Scale, Work, with_topic};
use crate::load::closed::histogram;
use crate::record::Found;
use crate::system::{System, said_by};
use anyhow::{Context, Result};
use hdrhistogram::Histogram;
use std::process::Stdio;

const CLIENT: &str = include_str!("../../EndToEnd.java");
const RECORD_BYTES: u64 = 1 << 10;
const RECORDS_PER_SECOND: u64 = 5000;
/// The client is a new JVM in each round. It warms up for this multiple of the measured time.
const WARM_UP: u64 = 2;
const COLUMNS: &[&str] = &[
    "end-to-end p50 µs",
    "end-to-end p99 µs",
    "end-to-end p99.9 µs",
    "ack p50 µs",
    "ack p99 µs",
    "broker CPU µs/record",
];

pub const BED: Bed = Bed {
    title: "End-to-end latency with the Java client",
    nodes: 3,
    floor: false,
    write_caching: true,
    others: false,
    works: &[
        work("end-to-end-1p", "1 KiB records at 5,000/s, 1 partition, 3 replicas", deliver::<1>),
        work("end-to-end-16p", "1 KiB records at 5,000/s, 16 partitions, 3 replicas", deliver::<16>),
        work("end-to-end-100p", "1 KiB records at 5,000/s, 100 partitions, 3 replicas", deliver::<100>),
    ],
    ..Bed::ONE_NODE
};

const fn work(
    id: &'static str,
    title: &'static str,
    run: fn(&System, &Scale, usize) -> Result<Found>,
) -> Work {
    Work { id, row: 15, title, columns: COLUMNS, goals: &[], run: Run::Client(Client::KafkaTools, run) }
}

fn deliver<const PARTITIONS: i32>(system: &System, scale: &Scale, round: usize) -> Result<Found> {
    let topic = format!("end-to-end-{PARTITIONS}p-{round}");
    let records = RECORDS_PER_SECOND * scale.duration.as_secs();
    let source = system.dir().join("EndToEnd.java");
    std::fs::write(&source, CLIENT)?;
    let mut client = system.kafka_tool("kafka-run-class.sh")?;
    client.arg(source).args([system.address(), &topic]);
    client.args([RECORD_BYTES, RECORDS_PER_SECOND, WARM_UP * records, records].map(|it| it.to_string()));
    client.args(system.pids().iter().map(u32::to_string));
    with_topic(system, &topic, PARTITIONS, |_| figures(&said_by(&mut client, Stdio::null())?))
}

fn figures(said: &str) -> Result<Found> {
    let (delivered, acknowledged) = (latencies(said, "delivered: ")?, latencies(said, "acknowledged: ")?);
    let cpu_nanos: f64 = line(said, "CPU time: ")?.parse()?;
    Ok(Found::default()
        .with_latency(&delivered)
        .with_percentiles("end-to-end ", &delivered)
        .with_percentiles("ack ", &acknowledged)
        .with("broker CPU µs/record", cpu_nanos / 1e3 / delivered.len() as f64))
}

fn latencies(said: &str, name: &str) -> Result<Histogram<u64>> {
    let mut latencies = histogram();
    for nanos in line(said, name)?.split(' ') {
        latencies.saturating_record(nanos.parse()?);
    }
    Ok(latencies)
}

fn line<'a>(said: &'a str, name: &str) -> Result<&'a str> {
    let line = said.lines().find_map(|line| line.strip_prefix(name));
    line.with_context(|| format!("the client printed no line that starts with {name:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_column_is_read_from_the_output_of_the_client() {
        let said = "WARN a retry\nCPU time: 9000\nacknowledged: 100 200 300\ndelivered: 2000 500 1000\n";
        let found = figures(said).unwrap();
        let values: Vec<f64> = COLUMNS.iter().map(|column| found.figures[*column]).collect();
        assert_eq!(values, [1.0, 2.0, 2.0, 0.2, 0.3, 3.0]);
        assert!(figures("CPU time: 9000\nacknowledged: 100\n").is_err());
    }
}
