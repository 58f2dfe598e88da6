//! Tiered storage, with MinIO on the same machine.

use super::cold::p99;
use super::{DRAVE, Run, Scale, Work, absolute, repair};
use crate::load::closed::{self, Produce};
use crate::load::open::{self, Rate};
use crate::load::wire::{Wire, accepted};
use crate::load::{batch, consume, topics};
use crate::measure::cpu_of;
use crate::record::Found;
use crate::system::{Kind, Minio, Programs, StoreProxy, System};
use anyhow::{Result, ensure};
use bytes::Bytes;
use std::io::Write;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

pub const ROW: u8 = 23;

pub const WORKS: &[Work] = &[
    Work {
        id: "tiered-read",
        row: ROW,
        title: "fetch a 1 GiB segment from the object store, 1 consumer",
        columns: &[
            "MB/s",
            "CPU s/GB",
            "GET CPU s/GB",
            "local CPU s/GB",
            "CPU ÷ (GET + local)",
            "added memory MiB",
        ],
        goals: &[absolute("CPU ÷ (GET + local)", 1.25)],
        run: Run::Alone(|programs, kind, scale| with_minio(programs, kind, || read(programs, scale))),
    },
    Work {
        id: "tiered-delayed-read",
        row: ROW,
        title: "fetch a 1 GiB segment from the object store, 30 ms added to each request",
        columns: &["MB/s", "GET MB/s", "MB/s ÷ GET", "first record ms", "write requests"],
        goals: &[absolute("first record ms", 120.0), absolute("write requests", 80.0)],
        run: Run::Alone(|programs, kind, scale| with_minio(programs, kind, || delayed_read(programs, scale))),
    },
    Work {
        id: "tiered-upload",
        row: ROW,
        title: "produce 1 KiB requests at 2,000/s while the broker, or curl, uploads 1 GiB in 20 s",
        columns: &["upload MB/s", "curl MB/s", "p99 µs", "curl p99 µs", "p99 ÷ curl"],
        goals: &[absolute("p99 ÷ curl", 1.2)],
        run: Run::Alone(|programs, kind, scale| with_minio(programs, kind, || upload(programs, scale))),
    },
    Work {
        id: "tiered-segments",
        row: ROW,
        title: "memory for 100,000 remote segments in 200 partitions",
        columns: &["bytes per segment"],
        goals: &[absolute("bytes per segment", 200.0)],
        run: Run::Alone(segments),
    },
    Work {
        id: "tiered-replace",
        row: ROW,
        title: "replace a node with 10 GB, without tiering and with 95 % in the object store",
        columns: &["untiered s", "tiered s", "tiered ÷ untiered"],
        goals: &[absolute("tiered ÷ untiered", 0.1)],
        run: Run::Alone(|programs, kind, scale| with_minio(programs, kind, || replace(programs, scale))),
    },
];

const TOPIC: &str = "old";
/// The reads of the whole segment in each measurement. It far exceeds the download cache.
const PASSES: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(900);
const PROMPT: [(&str, &str); 2] =
    [("remote.log.manager.task.interval.ms", "1000"), ("log.retention.check.interval.ms", "1000")];

/// Earlier builds have no figures.
fn with_minio(programs: &Programs, kind: &Kind, work: impl FnOnce() -> Result<Found>) -> Result<Found> {
    if kind.name() != DRAVE {
        return Ok(Found::default());
    }
    let _server = Minio::start(programs)?;
    work()
}

pub(super) fn start(
    programs: &Programs,
    nodes: usize,
    endpoint: &str,
    settings: &[(&str, &str)],
) -> Result<System> {
    let options = Minio::options(endpoint);
    let store = [("drave.remote.storage.url", "s3://records"), ("drave.remote.storage.options", &options)];
    repair::start(
        programs,
        &Kind::Drave(programs.drave.clone()),
        nodes,
        &[&store[..], &PROMPT[..], settings].concat(),
    )
}

pub(super) fn until(what: &str, is_done: impl Fn() -> Result<bool>) -> Result<()> {
    let begun = Instant::now();
    while !is_done().unwrap_or(false) {
        ensure!(begun.elapsed() < TIMEOUT, "timed out waiting until {what}");
        topics::pause();
    }
    Ok(())
}

/// Returns the leader and the repeated batch.
fn fill(system: &System, bytes: usize, configs: &[(&str, &str)]) -> Result<(String, Bytes)> {
    let (leader, batch) = (system.create(TOPIC, 1, configs)?.remove(0), batch::of(64 << 10));
    let work = Produce {
        topic: TOPIC,
        partition: 0,
        acks: -1,
        batch: &batch,
        requests: bytes / batch.len(),
        depth: 5,
    };
    closed::produce(&leader, &work)?;
    rustix::fs::sync();
    Ok((leader, batch))
}

pub(super) fn enable(leader: &str, topic: &str, local_bytes: usize) -> Result<()> {
    topics::configure(leader, topic, "local.retention.bytes", &local_bytes.to_string())?;
    topics::configure(leader, topic, "remote.storage.enable", "true")
}

pub(super) fn await_remote(leader: &str, topic: &str) -> Result<()> {
    let end = topics::end(leader, topic)?;
    until("the records leave the disk", || Ok(topics::local_start(leader, topic)? == end))
}

/// The plain GETs are those of the AWS CLI: ten at a time, of 8 MiB each.
fn plain_gets(endpoint: &str) -> Result<(f64, f64)> {
    Minio::download(endpoint, 10, 8 << 20)
}

fn read(programs: &Programs, scale: &Scale) -> Result<Found> {
    let system = start(programs, 1, Minio::ADDRESS, &[])?;
    let (leader, batch) = fill(&system, scale.bytes, &[])?;
    let (id, bytes) = (system.topic_id(TOPIC)?, scale.bytes / batch.len() * batch.len());
    let fetch = |passes: usize| -> Result<(f64, f64)> {
        let (cpu, begun, gb) = (cpu_of(&system.pids())?, Instant::now(), (passes * bytes) as f64 / 1e9);
        (0..passes).try_for_each(|_| consume::read(&leader, id, 0, bytes, &batch).map(drop))?;
        Ok((gb * 1e3 / begun.elapsed().as_secs_f64(), (cpu_of(&system.pids())? - cpu).as_secs_f64() / gb))
    };
    let ((_, local), memory) = (fetch(1).and_then(|_warm_up| fetch(PASSES))?, system.resident()?);
    enable(&leader, TOPIC, 0).and_then(|()| await_remote(&leader, TOPIC))?;
    let (_, before) = plain_gets(Minio::ADDRESS).and_then(|_warm_up| plain_gets(Minio::ADDRESS))?;
    let ((rate, cold), added) = (fetch(PASSES)?, system.resident()? - memory);
    let plain = before.midpoint(plain_gets(Minio::ADDRESS)?.1);
    Ok(Found::default()
        .with("MB/s", rate)
        .with("CPU s/GB", cold)
        .with("GET CPU s/GB", plain)
        .with("local CPU s/GB", local)
        .with("CPU ÷ (GET + local)", cold / (plain + local))
        .with("added memory MiB", added))
}

fn delayed_read(programs: &Programs, scale: &Scale) -> Result<Found> {
    let proxy = StoreProxy::start(Duration::from_millis(30))?;
    let system = start(programs, 1, &proxy.address, &[])?;
    let (leader, batch) = fill(&system, scale.bytes, &[])?;
    let (id, earlier_writes) = (system.topic_id(TOPIC)?, proxy.writes.load(Ordering::Relaxed));
    enable(&leader, TOPIC, 0).and_then(|()| await_remote(&leader, TOPIC))?;
    let writes = proxy.writes.load(Ordering::Relaxed) - earlier_writes;
    let (before, _) = plain_gets(&proxy.address).and_then(|_warm_up| plain_gets(&proxy.address))?;
    let (bytes, begun) = (scale.bytes / batch.len() * batch.len(), Instant::now());
    consume::follow(&leader, id, 1, |_| Ok(()))?;
    let first = begun.elapsed();
    consume::read(&leader, id, 0, bytes, &batch)?;
    let rate = bytes as f64 / 1e6 / begun.elapsed().as_secs_f64();
    let plain = before.midpoint(plain_gets(&proxy.address)?.0);
    let found = Found::default().with("MB/s", rate).with("GET MB/s", plain).with("MB/s ÷ GET", rate / plain);
    Ok(found.with("first record ms", first.as_secs_f64() * 1e3).with("write requests", writes as f64))
}

/// Measures the middle half of each upload: the broker begins and ends with waits for its periodic tasks.
fn upload(programs: &Programs, scale: &Scale) -> Result<Found> {
    let limit = (scale.bytes as f64 / 2.0 / scale.duration.as_secs_f64()) as usize;
    let system = start(
        programs,
        1,
        Minio::ADDRESS,
        &[("remote.log.manager.copy.max.bytes.per.second", &limit.to_string())],
    )?;
    let (leader, _) = fill(&system, scale.bytes, &[])?;
    system.create("new", 1, &[])?;
    let (frame, rate) = (
        batch::produce("new", 0, 1, &batch::of(1 << 10)),
        Rate { requests_per_second: 2000, connections: 8 },
    );
    let produce = |goes_on: &dyn Fn(usize) -> bool| {
        open::run(&leader, &frame, rate, goes_on, |answer| accepted(batch::code(answer), "a batch"))
            .map(|all| p99(&all))
    };
    let beside = |upload: &(dyn Fn() -> Result<()> + Sync)| -> Result<(f64, f64)> {
        let begun = Instant::now();
        std::thread::scope(|scope| {
            let uploading = scope.spawn(upload);
            produce(&rate.lasting(scale.duration / 2))?;
            let latency = produce(&rate.lasting(scale.duration))?;
            ensure!(
                scale.is_quick || !uploading.is_finished(),
                "the upload has failed, or exceeded its limit"
            );
            uploading.join().expect("it does not panic")?;
            Ok((latency, scale.bytes as f64 / 1e6 / begun.elapsed().as_secs_f64()))
        })
    };
    let (own, own_rate) = beside(&|| {
        enable(&leader, TOPIC, 0)?;
        // Polling would load the broker during the measurement.
        std::thread::sleep(scale.duration * 3 / 2);
        await_remote(&leader, TOPIC)
    })?;
    let mut file = tempfile::NamedTempFile::new_in(&programs.scratch)?;
    let chunk = vec![1_u8; 1 << 20];
    (0..scale.bytes / chunk.len()).try_for_each(|_| file.write_all(&chunk))?;
    rustix::fs::sync();
    let (plain, plain_rate) = beside(&|| Minio::upload(file.path(), limit))?;
    let found = Found::default().with("upload MB/s", own_rate).with("curl MB/s", plain_rate);
    Ok(found.with("p99 µs", own).with("curl p99 µs", plain).with("p99 ÷ curl", own / plain))
}

/// Compares restarted nodes. The log and the store are on a tmpfs, because each segment takes several fsyncs.
fn segments(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    if kind.name() != DRAVE {
        return Ok(Found::default());
    }
    let programs = Programs { scratch: "/dev/shm".into(), ..programs.clone() };
    let dir = tempfile::tempdir_in(&programs.scratch)?;
    let url = format!("file://{}", dir.path().display());
    let mut system =
        repair::start(&programs, kind, 1, &[PROMPT[0], PROMPT[1], ("drave.remote.storage.url", &url)])?;
    let (count, each) = if scale.is_quick { (4, 10) } else { (200, 500) };
    let (names, batch) = (Vec::from_iter((0..count).map(|nth| format!("t{nth}"))), batch::of(1 << 10));
    let (leader, one_batch) = (system.address().to_owned(), batch.len().to_string());
    for name in &names {
        system.create(
            name,
            1,
            &[
                ("remote.storage.enable", "true"),
                ("local.retention.bytes", "0"),
                ("internal.segment.bytes", &one_batch),
                // Unsynced segments keep their files open.
                ("flush.messages", "1"),
            ],
        )?;
    }
    let mut memory_after = |requests| {
        for some in names.chunks(50) {
            for topic in some {
                closed::produce(
                    &leader,
                    &Produce { topic, partition: 0, acks: 1, batch: &batch, requests, depth: 1 },
                )?;
            }
            some.iter().try_for_each(|topic| await_remote(&leader, topic))?;
        }
        system.end(false).and_then(|()| system.start_again())?;
        for topic in &names {
            until("the node serves remote records", || {
                Ok(consume::read(&leader, system.topic_id(topic)?, 0, batch.len(), &batch)? > 0)
            })?;
        }
        std::thread::sleep(scale.duration / 2);
        system.resident()
    };
    let (few, many) = (memory_after(1)?, memory_after(each)?);
    Ok(Found::default().with("bytes per segment", (many - few) * f64::from(1 << 20) / (count * each) as f64))
}

fn replace(programs: &Programs, scale: &Scale) -> Result<Found> {
    let bytes = if scale.is_quick { scale.bytes } else { 10_000_000_000 };
    let mut system = start(programs, 3, Minio::ADDRESS, &[])?;
    fill(&system, bytes, &[("internal.segment.bytes", &(bytes / 400).to_string())])?;
    let (untiered, leader) = replace_node(&mut system)?;
    enable(&leader, TOPIC, bytes / 20)?;
    let end = topics::end(&leader, TOPIC)? as f64;
    until("the records leave the disk", || Ok(topics::local_start(&leader, TOPIC)? as f64 > 0.947 * end))?;
    let (tiered, _) = replace_node(&mut system)?;
    Ok(Found::default()
        .with("untiered s", untiered)
        .with("tiered s", tiered)
        .with("tiered ÷ untiered", tiered / untiered))
}

/// Returns the seconds from the start of the empty node until it is in sync, and the leader.
fn replace_node(system: &mut System) -> Result<(f64, String)> {
    let (first, address) = (system.address().to_owned(), system.kill(2)?);
    let await_in_sync = |count| {
        until("the ISR changes", || {
            let metadata = Wire::connect(&first)?.ask(topics::METADATA, &topics::about(TOPIC))?;
            Ok(metadata.topics[0].partitions[0].isr_nodes.len() == count)
        })
    };
    await_in_sync(2)?;
    let begun = system.replace_last(address)?;
    await_in_sync(3)?;
    Ok((begun.elapsed().as_secs_f64(), topics::leader(&mut Wire::connect(&first)?, TOPIC)?.unwrap_or(first)))
}
