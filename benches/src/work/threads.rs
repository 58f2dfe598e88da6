//! The busiest thread of a node's own transfers. Its share of the CPU time limits them on a machine with many cores.
//!
//! The figures are CPU times, so they also hold on a machine with fewer cores than worker threads.

use super::tiered::{self, until};
use super::{Run, Scale, Work, absolute, mirror};
use crate::load::closed::{self, Produce};
use crate::load::{batch, sasl, topics};
use crate::measure::{cpu, cpu_of_threads};
use crate::record::Found;
use crate::system::{Build, Kind, Minio, Programs, Setup, System, said_by};
use anyhow::{Context, Result};
use std::process::{Command, Stdio};

const WORKERS: usize = 8;
const PARTITIONS: usize = 12;
const SHARE: &str = "busiest thread %";
/// `ceiling MB/s` is calculated: the node's rate at which that thread would fill a core.
const COLUMNS: &[&str] = &["CPU s/GB", "threads", SHARE, "ceiling MB/s"];

pub const WORKS: &[Work] = &[
    Work {
        id: "threads-follower",
        row: 4,
        title: "a follower with 8 workers copies 12 partitions of 4 leaders over SASL_SSL",
        columns: COLUMNS,
        goals: &[],
        run: Run::Alone(|programs, kind, scale| with_workers(programs, kind, scale, follow)),
    },
    Work {
        id: "threads-tiering",
        row: tiered::ROW,
        title: "a node with 8 workers uploads 12 partitions to the object store",
        columns: COLUMNS,
        goals: &[absolute(SHARE, 40.0)],
        run: Run::Alone(|programs, kind, scale| with_workers(programs, kind, scale, upload)),
    },
    Work {
        id: "threads-mirror",
        row: mirror::ROW,
        title: "a node with 8 workers mirrors 12 partitions of one broker over SASL_SSL",
        columns: COLUMNS,
        goals: &[absolute(SHARE, 50.0)],
        run: Run::Alone(|programs, kind, scale| with_workers(programs, kind, scale, copy)),
    },
];

fn with_workers(
    programs: &Programs,
    kind: &Kind,
    scale: &Scale,
    work: fn(&Programs, &Build, &Scale) -> Result<Found>,
) -> Result<Found> {
    let Kind::Drave(build) = kind else { return Ok(Found::default()) };
    work(programs, &build.with_workers(WORKERS), scale)
}

/// Measures the threads with this name, while `transfer` moves the bytes that it returns. The workers of requests are
/// left out: they share their tasks, so none of them is a limit.
fn measure(pid: u32, name: &str, transfer: impl FnOnce() -> Result<usize>) -> Result<Found> {
    let (begun, before) = (cpu(pid)?, cpu_of_threads(pid, name)?);
    let gb = transfer()? as f64 / 1e9;
    let (after, total) = (cpu_of_threads(pid, name)?, (cpu(pid)? - begun).as_secs_f64());
    let used = after.iter().map(|(id, time)| *time - before.get(id).copied().unwrap_or_default());
    let busiest = used.max().with_context(|| format!("no thread is named {name}"))?.as_secs_f64();
    let found = Found::default().with("CPU s/GB", total / gb).with("threads", after.len() as f64);
    Ok(found.with(SHARE, 100.0 * busiest / total).with("ceiling MB/s", 1e3 * gb / busiest))
}

/// Produces to one partition, and returns the bytes.
fn fill(topic: &str, partition: usize, leader: &str, scale: &Scale) -> Result<usize> {
    let batch = batch::of(16 << 10);
    let (partition, requests) = (partition as i32, scale.bytes / 2 / PARTITIONS / batch.len());
    closed::produce(leader, &Produce { topic, partition, acks: -1, batch: &batch, requests, depth: 5 })?;
    Ok(requests * batch.len())
}

/// Creates and fills topics with one partition. Returns their names and their total size.
fn backlog(system: &System, scale: &Scale) -> Result<(Vec<String>, usize)> {
    let (names, mut bytes) = (Vec::from_iter((0..PARTITIONS).map(|nth| format!("old{nth}"))), 0);
    for name in &names {
        bytes += fill(name, 0, &system.create(name, 1, &[])?[0], scale)?;
    }
    Ok((names, bytes))
}

fn await_nodes(build: &Build, system: &System) -> Result<()> {
    let mut ready = Command::new(&build.program);
    ready.args(["ready", "--wait", "1m", "--bootstrap", system.address(), "--nodes"]);
    said_by(ready.arg(system.nodes().to_string()), Stdio::null()).map(drop)
}

fn follow(programs: &Programs, build: &Build, scale: &Scale) -> Result<Found> {
    let setup = Setup { nodes: 5, has_sasl_ssl: true, ..Setup::default() };
    let system = System::start(&Kind::Drave(build.clone()), programs, &setup)?;
    // A node that is still starting would lead no partition.
    await_nodes(build, &system)?;
    let leaders = topics::create(system.address(), "all", PARTITIONS as i32 / 4 * 5, 5, &[])?;
    let followed = leaders.iter().enumerate().filter(|(_, leader)| *leader != system.address());
    let transfer = || followed.map(|(partition, leader)| fill("all", partition, leader, scale)).sum();
    measure(system.pids()[0], "fetcher", transfer)
}

fn upload(programs: &Programs, build: &Build, scale: &Scale) -> Result<Found> {
    let _server = Minio::start(programs)?;
    let system =
        tiered::start(&Programs { drave: build.clone(), ..programs.clone() }, 1, Minio::ADDRESS, &[])?;
    let ((names, bytes), leader) = (backlog(&system, scale)?, system.address());
    measure(system.pids()[0], "tiering", || {
        names.iter().try_for_each(|topic| tiered::enable(leader, topic, 0))?;
        names.iter().try_for_each(|topic| tiered::await_remote(leader, topic)).map(|()| bytes)
    })
}

fn copy(programs: &Programs, build: &Build, scale: &Scale) -> Result<Found> {
    let other_ports = Build::earlier(build.program.clone(), programs.earlier.len() as u16);
    let setup = Setup { nodes: 1, ..Setup::default() };
    let source =
        System::start(&Kind::Drave(other_ports), programs, &Setup { has_sasl_ssl: true, ..setup.clone() })?;
    let to = System::start(&Kind::Drave(build.clone()), programs, &setup)?;
    let ((names, bytes), login) = (backlog(&source, scale)?, source.dir().join("client.properties"));
    std::fs::write(&login, sasl::java_settings(source.dir()).join("\n"))?;
    await_nodes(build, &to)?;
    let mut create = Command::new(&build.program);
    create.args(["mirror", "create", "m", "--yes", "--bootstrap", to.address(), "--from-bootstrap"]);
    create.arg(source.sasl_ssl_address()).arg("--from-config").arg(login);
    measure(to.pids()[0], "mirror", || {
        said_by(&mut create, Stdio::null())?;
        for name in &names {
            let end = topics::end(source.address(), name)?;
            until("the records arrive", || Ok(topics::end(to.address(), name)? == end))?;
        }
        Ok(bytes)
    })
}
