//! Commands that write through a network with a round trip of 20 ms.

use super::{KCAT_CONSUME, KCAT_PRODUCE, check_count, elapsed, events, ratio, shell, with_each};
use crate::load::shell::Shell;
use crate::record::Found;
use crate::system::{Kind, Programs, Setup, System, Zones};
use crate::work::{Scale, with_topic};
use anyhow::Result;

const RECORDS: usize = 10_000;
const PARTITIONS: &[(&str, i32)] = &[("1 partition", 1), ("12 partitions", 12), ("100 partitions", 100)];

pub fn produce(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let _zones = Zones::enter(&programs.scratch)?;
    let (system, shell) = start(programs, kind)?;
    with_each(PARTITIONS, |partitions| {
        let lines = ["cat events | $DRAVE produce target -s $'\\t'", &from_file("target")];
        compare(&system, &shell, scale, "target", *partitions, lines)
    })
}

pub fn copy(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let _zones = Zones::enter(&programs.scratch)?;
    let (system, shell) = start(programs, kind)?;
    with_each(PARTITIONS, |partitions| {
        let source = fill(&system, &shell, *partitions)?;
        let pipe =
            format!("{KCAT_CONSUME} -t {source} -K $'\\t' | {KCAT_PRODUCE} -t target -K $'\\t' -z lz4");
        compare(
            &system,
            &shell,
            scale,
            "target",
            *partitions,
            [&format!("$DRAVE topic copy {source} target"), &pipe],
        )
    })
}

pub fn import(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let _zones = Zones::enter(&programs.scratch)?;
    let (mut stopped, shell) = start(programs, kind)?;
    for (_, partitions) in PARTITIONS {
        fill(&stopped, &shell, *partitions)?;
    }
    let directory = stopped.log_dir(stopped.address())?;
    stopped.end(false)?;
    let (system, shell) = start(programs, kind)?;
    with_each(PARTITIONS, |partitions| {
        let topic = source(*partitions);
        let import = format!("$DRAVE import '{}' --topic {topic} --yes", directory.display());
        compare(&system, &shell, scale, &topic, *partitions, [&import, &from_file(&topic)])
    })
}

fn start(programs: &Programs, kind: &Kind) -> Result<(System, Shell)> {
    let system =
        System::start(kind, programs, &Setup { nodes: 1, has_far_clients: true, ..Setup::default() })?;
    let mut shell = shell(programs, &system)?;
    shell.bootstrap = system.far_address();
    shell.write("events", &events(RECORDS))?;
    Ok((system, shell))
}

fn from_file(topic: &str) -> String {
    format!("cat events | {KCAT_PRODUCE} -t {topic} -K $'\\t'")
}

fn source(partitions: i32) -> String {
    format!("source-{partitions}")
}

/// Returns a new topic with the events, in batches of the size that the Java client writes.
fn fill(system: &System, shell: &Shell, partitions: i32) -> Result<String> {
    let topic = source(partitions);
    system.create(&topic, partitions, &[])?;
    shell.run(&format!("{} -X batch.size=16384", from_file(&topic)))?;
    Ok(topic)
}

/// Each line must write all events to a new topic.
fn compare(
    system: &System,
    shell: &Shell,
    scale: &Scale,
    topic: &str,
    partitions: i32,
    lines: [&str; 2],
) -> Result<f64> {
    ratio(scale, elapsed, |side| {
        with_topic(system, topic, partitions, |_| {
            let cost = shell.run(lines[side])?;
            check_count(shell, topic, RECORDS).map(|()| cost)
        })
    })
}
