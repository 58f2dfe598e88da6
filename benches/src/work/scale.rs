//! Large numbers of partitions, connections and groups.

use super::{Goal, KAFKA, Run, Scale, Work, absolute, at_most};
use crate::load::wire::{Wire, accepted, frame};
use crate::load::{batch, group};
use crate::measure::spent;
use crate::record::Found;
use crate::system::{Kind, Programs, Setup, System};
use anyhow::{Result, ensure};
use kafka_protocol::messages::ApiVersionsRequest;
use std::time::{Duration, Instant};

/// Half the limit of open files for a process, because both sides of each connection need one.
const CONNECTIONS: usize = 10_000;
const GROUPS: usize = 1_000;
/// Maximum partitions per topic: Kafka's controller refuses to create 10,000 at once.
const MAX_PARTITIONS: i32 = 1_000;

pub const WORKS: &[Work] = &[
    Work {
        id: "partitions-1000",
        row: 10,
        title: "1,000 partitions on one node",
        columns: PARTITION_COLUMNS,
        goals: PARTITION_GOALS,
        run: Run::Alone(|programs, kind, scale| partitions(programs, kind, scale, 1_000)),
    },
    Work {
        id: "partitions-10000",
        row: 10,
        title: "10,000 partitions on one node",
        columns: PARTITION_COLUMNS,
        goals: PARTITION_GOALS,
        run: Run::Alone(|programs, kind, scale| partitions(programs, kind, scale, 10_000)),
    },
    Work {
        id: "idle-connections",
        row: 11,
        title: "10,000 idle connections",
        columns: &["KiB per connection", "idle CPU %"],
        goals: &[absolute("KiB per connection", 20.0)],
        run: Run::Alone(idle_connections),
    },
    Work {
        id: "heartbeats",
        row: 11,
        title: "1,000 single-member groups, 3 s heartbeat interval",
        columns: &["CPU %", "MiB"],
        goals: &[at_most("CPU %", 0.2, KAFKA)],
        run: Run::Alone(heartbeats),
    },
];

const PARTITION_COLUMNS: &[&str] = &["creation time s", "produce to all partitions s", "MiB", "idle CPU %"];
const PARTITION_GOALS: &[Goal] = &[at_most("MiB", 0.1, KAFKA), at_most("idle CPU %", 0.1, KAFKA)];

fn alone(programs: &Programs, kind: &Kind) -> Result<System> {
    System::start(kind, programs, &Setup { nodes: 1, ..Setup::default() })
}

/// CPU usage of an idle system, percent of one core.
pub fn idle(system: &System, scale: &Scale) -> Result<f64> {
    std::thread::sleep(scale.duration / 2);
    cpu_percent(system, scale.duration)
}

/// The CPU time of all processes of the system within the next `window`, in percent of a core.
pub fn cpu_percent(system: &System, window: Duration) -> Result<f64> {
    let (_, spent) = spent(&system.pids(), || {
        std::thread::sleep(window);
        Ok(())
    })?;
    Ok(100.0 * spent.cpu.as_secs_f64() / spent.wall.as_secs_f64())
}

/// A topic with many partitions, and the address of each partition's leader.
pub struct LargeTopic {
    pub topic: String,
    pub leaders: Vec<String>,
}

/// Creates this many partitions in as few topics as the brokers allow, and waits until all replicas are in
/// sync.
pub fn create_many(system: &System, partitions: i32) -> Result<Vec<LargeTopic>> {
    let create = |first: i32| {
        let topic = format!("many-{first}");
        let leaders = system.create(&topic, (partitions - first).min(MAX_PARTITIONS), &[])?;
        Ok(LargeTopic { topic, leaders })
    };
    (0..partitions).step_by(MAX_PARTITIONS as usize).map(create).collect()
}

fn partitions(programs: &Programs, kind: &Kind, scale: &Scale, count: i32) -> Result<Found> {
    let system = alone(programs, kind)?;
    let begun = Instant::now();
    let topics = create_many(&system, if scale.is_quick { count / 50 } else { count })?;
    let created = begun.elapsed();
    let batch = batch::of(1 << 10);
    let begun = Instant::now();
    let mut wire = Wire::connect(system.address())?;
    for LargeTopic { topic, leaders } in &topics {
        for partition in 0..leaders.len() as i32 {
            wire.write(&batch::produce(topic, partition, 1, &batch))?;
            accepted(batch::code(wire.read()?), "a batch")?;
        }
    }
    let produced = begun.elapsed();
    Ok(Found::default()
        .with("creation time s", created.as_secs_f64())
        .with("produce to all partitions s", produced.as_secs_f64())
        .with("idle CPU %", idle(&system, scale)?)
        .with("MiB", system.resident()?))
}

fn idle_connections(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let system = alone(programs, kind)?;
    let wanted = if scale.is_quick { CONNECTIONS / 50 } else { CONNECTIONS };
    // Excludes the one-time costs of the first connections: threads, buffers, a growing heap.
    let first = connect(system.address(), wanted / 10)?;
    let before = system.resident()?;
    let others = connect(system.address(), wanted - first.len())?;
    let kib = 1024.0 * (system.resident()? - before) / others.len() as f64;
    Ok(Found::default().with("KiB per connection", kib).with("idle CPU %", idle(&system, scale)?))
}

/// Opens this many connections, and waits for a response on each.
fn connect(address: &str, count: usize) -> Result<Vec<Wire>> {
    let hello = frame(0, &ApiVersionsRequest::default());
    let mut connections = vec![];
    for _ in 0..count {
        let mut wire = Wire::connect(address)?;
        wire.write(&hello)?;
        wire.read()?;
        connections.push(wire);
    }
    Ok(connections)
}

fn heartbeats(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let system = alone(programs, kind)?;
    let groups = if scale.is_quick { GROUPS / 50 } else { GROUPS };
    system.create("watched", 1, &[])?;
    let (cpu, beats) = group::heartbeat(system.address(), groups, 2 * scale.duration, &system.pids())?;
    ensure!(beats > 0, "no heartbeat was answered");
    let percent = 100.0 * cpu.as_secs_f64() / (2 * scale.duration).as_secs_f64();
    Ok(Found::default().with("CPU %", percent).with("MiB", system.resident()?))
}
