//! Real clients with the settings of a production cluster: SASL_SSL, idempotence, `acks=all` and compression. With
//! three nodes, replication is encrypted too. Sizes are those before compression.

use super::produce::prepare_free_pages;
use super::tools::{has_all, throughput};
use super::{Bed, Client, Goal, KAFKA, Run, Scale, Work, absolute, at_most, with_topic};
use crate::load::batch::{EVENT_BYTES, event};
use crate::load::sasl;
use crate::measure::spent;
use crate::record::Found;
use crate::system::{System, said_by};
use anyhow::{Result, ensure};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// These clients take time to start, however much they do, so they get a fraction of the bytes.
const FRACTION: usize = 4;
/// The records that differ from each other. They fill many batches.
const DISTINCT: usize = 4096;
const GOALS: &[Goal] = &[at_most("broker CPU s/GB", 0.5, KAFKA)];

pub const ONE_NODE: Bed = Bed {
    title: "Real clients with SASL_SSL on one node",
    has_sasl_ssl: true,
    floor: false,
    write_caching: true,
    others: false,
    works: WORKS,
    ..Bed::ONE_NODE
};
pub const THREE_NODES: Bed =
    Bed { title: "Real clients with SASL_SSL on three nodes", nodes: 3, works: REPLICATED_WORKS, ..ONE_NODE };

/// A new JVM compresses and encrypts more slowly than either broker serves it, so its throughput is not theirs.
const fn columns(client: Client) -> &'static [&'static str] {
    match client {
        Client::Kcat => &["MB/s", "broker CPU s/GB"],
        Client::KafkaTools => &["broker CPU s/GB"],
    }
}

/// For zstd batches on one node, the Floor itself needs more than half of Kafka's CPU time.
const fn goals(id: &str) -> &'static [Goal] {
    if id.eq_ignore_ascii_case("sasl-ssl-kcat-zstd") { &[] } else { GOALS }
}

/// Defines each workload for one node and for three.
macro_rules! works {
    ($($id:literal, $title:literal, $client:ident, $run:ident($codec:literal);)*) => {
        const WORKS: &[Work] = &[$(works!(@one "sasl-ssl-", $id, $title, "", $client, $run, $codec),)* NAGLE];
        const REPLICATED_WORKS: &[Work] =
            &[$(works!(@one "replicated-sasl-ssl-", $id, $title, ", 3 replicas", $client, $run, $codec)),*];
    };
    (@one $prefix:literal, $id:literal, $title:literal, $suffix:literal, $client:ident, $run:ident, $codec:literal) => {
        Work {
            id: concat!($prefix, $id),
            row: 29,
            title: concat!($title, " over SASL_SSL", $suffix),
            columns: columns(Client::$client),
            goals: goals(concat!($prefix, $id)),
            run: Run::Client(Client::$client, |system, scale, round| {
                $run(system, scale, &format!("{}-{round}", $id), Client::$client, $codec)
            }),
        }
    };
}

works! {
    "kcat-none", "librdkafka produces uncompressed batches of 16 KiB", Kcat, produce("none");
    "kcat-lz4", "librdkafka produces lz4 batches of 128 KiB", Kcat, produce("lz4");
    "kcat-zstd", "librdkafka produces zstd batches of 128 KiB", Kcat, produce("zstd");
    "kcat-consumer", "librdkafka consumes lz4 batches", Kcat, consume("lz4");
    "java-none", "the Java client produces uncompressed batches of 16 KiB", KafkaTools, produce("none");
    "java-lz4", "the Java client produces lz4 batches of 128 KiB", KafkaTools, produce("lz4");
    "java-zstd", "the Java client produces zstd batches of 128 KiB", KafkaTools, produce("zstd");
    "java-consumer", "the Java client consumes lz4 batches", KafkaTools, consume("lz4");
}

const NAGLE: Work = Work {
    id: "sasl-ssl-nagle",
    row: 29,
    title: "librdkafka with Nagle's algorithm produces one record at a time over SASL_SSL",
    columns: &["ms/record"],
    goals: &[absolute("ms/record", 3.0)],
    run: Run::Client(Client::Kcat, nagle),
};

fn produce(system: &System, scale: &Scale, topic: &str, client: Client, codec: &str) -> Result<Found> {
    let records = scale.bytes / FRACTION / EVENT_BYTES;
    with_topic(system, topic, 1, |leaders| {
        let mut producer = producer(system, client, topic, codec, records)?;
        prepare_free_pages(system, scale.bytes)?;
        let found = measure(system, &mut producer, records)?.1;
        has_all(&leaders[0], topic, records).map(|()| found)
    })
}

fn consume(system: &System, scale: &Scale, topic: &str, client: Client, codec: &str) -> Result<Found> {
    let records = scale.bytes / FRACTION / EVENT_BYTES;
    with_topic(system, topic, 1, |_| {
        said_by(&mut producer(system, client, topic, codec, records)?, Stdio::null())?;
        let count = records.to_string();
        let (mut consumer, proof) = match client {
            Client::Kcat => (kcat(system, topic)?, format!("\n{}\n", records - 1)),
            Client::KafkaTools => {
                (java(system, "kafka-consumer-perf-test.sh", topic)?, format!(", {records}, "))
            }
        };
        match client {
            Client::Kcat => consumer.args(["-Cq", "-o", "beginning", "-c", &count, "-f", "%o\n"]),
            Client::KafkaTools => consumer.args(["--num-records", &count]),
        };
        let (said, found) = measure(system, &mut consumer, records)?;
        ensure!(said.contains(&proof), "not all of {records} records were consumed");
        Ok(found)
    })
}

/// The time includes the client's start and login.
fn nagle(system: &System, _: &Scale, round: usize) -> Result<Found> {
    const RECORDS: usize = 200;
    let topic = format!("nagle-{round}");
    with_topic(system, &topic, 1, |leaders| {
        let mut kcat = kcat(system, &topic)?;
        kcat.args(["-Xsocket.nagle.disable=false", "-Xmax.in.flight=1", "-Xbatch.num.messages=1", "-Pl"]);
        kcat.arg(write_events(system.dir(), RECORDS)?);
        let (_, spent) = spent(&[], || said_by(&mut kcat, Stdio::null()))?;
        has_all(&leaders[0], &topic, RECORDS)?;
        Ok(Found::default().with("ms/record", 1e3 * spent.wall.as_secs_f64() / RECORDS as f64))
    })
}

/// Returns the client's output too. The throughput includes its start.
fn measure(system: &System, client: &mut Command, records: usize) -> Result<(String, Found)> {
    let (said, spent) = spent(&system.pids(), || said_by(client, Stdio::null()))?;
    let bytes = records * EVENT_BYTES;
    Ok((said, throughput(&spent, bytes, bytes as f64 / spent.wall.as_secs_f64())))
}

fn producer(system: &System, client: Client, topic: &str, codec: &str, records: usize) -> Result<Command> {
    let batch_size = if codec == "none" { 16 << 10 } else { 128 << 10 };
    let settings = [
        format!("compression.type={codec}"),
        format!("batch.size={batch_size}"),
        "enable.idempotence=true".into(),
    ];
    match client {
        Client::Kcat => {
            let mut kcat = kcat(system, topic)?;
            kcat.args(settings.map(|setting| format!("-X{setting}")));
            kcat.arg("-Pl").arg(write_events(system.dir(), records)?);
            Ok(kcat)
        }
        Client::KafkaTools => {
            let mut tool = java(system, "kafka-producer-perf-test.sh", topic)?;
            tool.args(["--num-records", &records.to_string(), "--throughput", "-1", "--command-property"]);
            tool.args(settings).arg("--payload-file").arg(write_events(system.dir(), DISTINCT)?);
            Ok(tool)
        }
    }
}

/// Without Nagle's algorithm, with which Kafka would not finish.
fn kcat(system: &System, topic: &str) -> Result<Command> {
    let mut kcat = system.kcat()?;
    kcat.args(["-b", &system.sasl_ssl_address(), "-t", topic, "-p", "0", "-Xsocket.nagle.disable=true"]);
    kcat.args(sasl::librdkafka_settings(system.dir()).map(|setting| format!("-X{setting}")));
    Ok(kcat)
}

fn java(system: &System, script: &str, topic: &str) -> Result<Command> {
    let settings = system.dir().join("client.properties");
    std::fs::write(&settings, sasl::java_settings(system.dir()).join("\n"))?;
    let mut tool = system.kafka_tool(script)?;
    tool.args(["--bootstrap-server", &system.sasl_ssl_address(), "--topic", topic]);
    tool.arg("--command-config").arg(settings);
    Ok(tool)
}

/// Writes a file with so many events, one per line, unless it exists.
fn write_events(dir: &Path, count: usize) -> Result<PathBuf> {
    let path = dir.join(format!("events-{count}"));
    if !path.exists() {
        let events: Vec<String> = (0..DISTINCT).map(|nth| event(nth) + "\n").collect();
        let mut file = std::io::BufWriter::new(std::fs::File::create(&path)?);
        events.iter().cycle().take(count).try_for_each(|event| file.write_all(event.as_bytes()))?;
        // Otherwise the disk would write it during a round.
        file.into_inner()?.sync_all()?;
    }
    Ok(path)
}
