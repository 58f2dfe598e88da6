//! The warm-up of Apache Kafka.

use super::{Scale, produce};
use crate::system::{Kind, System};
use anyhow::Result;

/// Repeats work until its CPU cost is stable, because a JVM compiles its code as it is used.
pub fn warm_up(system: &System, scale: &Scale) -> Result<()> {
    let warming = Scale { bytes: scale.warm_up_bytes, ..*scale };
    let acks = if system.nodes() > 1 { -1 } else { 1 };
    if system.kind != Kind::Kafka {
        return Ok(());
    }
    produce::pipelined(system, &warming, usize::MAX, 16 << 10, acks, 1)?;
    if scale.is_quick {
        return Ok(());
    }
    let agreed = |before: f64, now: f64| (before - now).abs() <= now / 20.0;
    let round = || -> Result<f64> {
        let found = produce::pipelined(system, scale, usize::MAX, 16 << 10, acks, 1)?;
        Ok(found.figures["CPU s/GB"])
    };
    let mut before = round()?;
    // That takes three or four rounds, or never happens on a busy machine.
    for _ in 0..6 {
        let now = round()?;
        if agreed(before, now) {
            break;
        }
        before = now;
    }
    Ok(())
}
