//! Memory of an idle node, and of one that has done all the other work.

use super::{Run, Scale, Work, absolute};
use crate::record::Found;
use crate::system::{Kind, Programs, Setup, System};
use anyhow::Result;

pub const IDLE: Work = Work {
    id: "memory-idle",
    row: 13,
    title: "idle node with no data",
    columns: &["MiB", "idle CPU %", "binary size MB"],
    goals: &[absolute("MiB", 20.0), absolute("binary size MB", 15.0)],
    run: Run::Alone(idle),
};

pub const LOADED: Work = Work {
    id: "memory-loaded",
    row: 13,
    title: "resident set size after the single-node workloads",
    columns: &["MiB"],
    goals: &[absolute("MiB", 50.0)],
    run: Run::Shared(loaded),
};

fn idle(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    let system = System::start(kind, programs, &Setup { nodes: 1, ..Setup::default() })?;
    let found = Found::default()
        .with("idle CPU %", super::scale::idle(&system, scale)?)
        .with("MiB", system.resident()?);
    Ok(match programs.size_of(kind)? {
        Some(bytes) => found.with("binary size MB", bytes as f64 / 1e6),
        None => found,
    })
}

fn loaded(system: &System, _: &Scale, round: usize) -> Result<Found> {
    if system.pids().is_empty() {
        // A broker at an address.
        return Ok(Found::default());
    }
    let found = Found::default().with("MiB", system.resident()?);
    Ok(if round == 0 { Found { memory: system.memory(), ..found } } else { found })
}
