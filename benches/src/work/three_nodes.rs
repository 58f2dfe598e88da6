//! Many partitions on three nodes, one of which is killed.

use super::scale::{self, LargeTopic};
use super::{Run, Scale, Work, absolute};
use crate::load::batch;
use crate::load::topics;
use crate::load::wire::{Wire, accepted};
use crate::record::Found;
use crate::system::{Kind, Programs, Setup, System};
use anyhow::Result;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

pub const WORK: Work = Work {
    id: "three-nodes",
    row: 10,
    title: "10,000 partitions, 3 replicas, 1 of 3 nodes killed",
    columns: &[
        "creation time s",
        "MiB per node",
        "idle CPU % per node",
        "leader failover ms",
        "produce recovery ms",
    ],
    goals: &[absolute("leader failover ms", 5000.0)],
    run: Run::Alone(one_killed),
};

const NODES: usize = 3;
const PARTITIONS: i32 = 10_000;
/// Brokers are not idle until they have written the recovery points of new partitions, which they do once a minute
/// (`log.flush.offset.checkpoint.interval.ms`).
const FIRST_CHECKPOINTS: Duration = Duration::from_secs(65);
/// Kafka waits for the killed broker's session to expire, and then has much to do.
const TIMEOUT: Duration = Duration::from_secs(120);

fn one_killed(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let mut system = System::start(kind, programs, &Setup { nodes: NODES, ..Setup::default() })?;
    let begun = Instant::now();
    let all = scale::create_many(&system, if scale.is_quick { PARTITIONS / 50 } else { PARTITIONS })?;
    let created = begun.elapsed();
    std::thread::sleep(if scale.is_quick { scale.duration } else { FIRST_CHECKPOINTS });
    let idle = scale::cpu_percent(&system, 4 * scale.duration)?;
    let resident = system.resident()?;
    let begun = Instant::now();
    let killed = system.kill(NODES - 1)?;
    let moved = led_by_others(&system, &all, &killed, begun + TIMEOUT)?;
    let led = begun.elapsed();
    let batch = batch::of(100);
    for (leader, partitions) in &moved {
        produce_to_all(leader, partitions, &batch, begun + TIMEOUT)?;
    }
    Ok(Found::default()
        .with("creation time s", created.as_secs_f64())
        .with("MiB per node", resident / NODES as f64)
        .with("idle CPU % per node", idle / NODES as f64)
        .with("leader failover ms", 1e3 * led.as_secs_f64())
        .with("produce recovery ms", 1e3 * begun.elapsed().as_secs_f64()))
}

type Partition<'a> = (&'a str, i32);

/// Waits until the other nodes lead all partitions of the killed one and form their ISRs. Returns the
/// partitions by leader.
fn led_by_others<'a>(
    system: &System,
    all: &'a [LargeTopic],
    killed: &str,
    deadline: Instant,
) -> Result<BTreeMap<String, Vec<Partition<'a>>>> {
    let mut wire = Wire::connect(system.address())?;
    let mut moved: BTreeMap<String, Vec<Partition<'a>>> = BTreeMap::new();
    for LargeTopic { topic, leaders } in all {
        let now = topics::await_leaders(&mut wire, topic, leaders.len() as i32, NODES as i16 - 1, deadline)?;
        for (partition, (before, now)) in leaders.iter().zip(now).enumerate() {
            if before == killed {
                moved.entry(now).or_default().push((topic, partition as i32));
            }
        }
    }
    Ok(moved)
}

/// Sends a batch to each partition in one request, repeated until all are acknowledged by their ISRs.
pub(super) fn produce_to_all(
    leader: &str,
    to: &[Partition<'_>],
    batch: &Bytes,
    deadline: Instant,
) -> Result<()> {
    let request = batch::produce_to(to, -1, batch);
    let mut wire = Wire::connect(leader)?;
    loop {
        let answer = wire.ask(batch::PRODUCE_VERSION, &request)?;
        let partitions = answer.responses.iter().flat_map(|topic| &topic.partition_responses);
        match partitions.map(|partition| partition.error_code).find(|code| *code != 0) {
            Some(_) if Instant::now() < deadline => topics::pause(),
            code => return accepted(code.unwrap_or(0), "a batch"),
        }
    }
}
