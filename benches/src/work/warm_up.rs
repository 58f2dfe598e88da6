//! The warm-up of Apache Kafka. A JVM compiles code as it is used, so each workload needs its own.

use super::Scale;
use crate::measure::cpu_of;
use crate::record::Found;
use crate::system::{Kind, System};
use anyhow::Result;
use std::time::{Duration, Instant};

/// The share of a JVM's CPU time that its compiler threads took during a round, including the round's preparation.
pub const JIT_SHARE: &str = "JIT %";
const WARM_PERCENT: f64 = 5.0;
/// Rounds name their topics and groups after their number, which a repetition must not reuse.
const REPETITION_STEP: usize = 1000;

/// Runs a round. Kafka repeats its first round until it is warm, or the time for the warm-up is over.
pub fn warm_round(
    system: &System,
    scale: &Scale,
    round: usize,
    run: impl Fn(usize) -> Result<Found>,
) -> Result<Found> {
    if !matches!(system.kind, Kind::Kafka | Kind::TunedKafka(_)) {
        return run(round);
    }
    // A new cluster takes longer: each node compiles the code that all workloads use, on the same cores.
    let first_deadline =
        *system.first_round.get_or_init(Instant::now) + scale.max_warm_up * (1 + system.nodes() as u32);
    let (pids, deadline) = (system.pids(), first_deadline.max(Instant::now() + scale.max_warm_up));
    let mut number = round;
    loop {
        let (compiling, total) = (compiler_time(&pids)?, cpu_of(&pids)?);
        let found = run(number)?;
        // A compiler thread may have ended.
        let compiling = compiler_time(&pids)?.saturating_sub(compiling);
        let total = (cpu_of(&pids)? - total).max(Duration::from_millis(100));
        let percent = 100.0 * compiling.div_duration_f64(total);
        if round > 0 || percent < WARM_PERCENT || Instant::now() >= deadline {
            return Ok(found.with(JIT_SHARE, percent));
        }
        eprintln!("      warming up: {JIT_SHARE} {percent:.0}");
        number += REPETITION_STEP;
    }
}

fn compiler_time(pids: &[u32]) -> Result<Duration> {
    let mut nanos = 0;
    for pid in pids {
        for thread in std::fs::read_dir(format!("/proc/{pid}/task"))?.flatten() {
            let read = |name| std::fs::read_to_string(thread.path().join(name));
            if read("comm").is_ok_and(|name| name.contains("CompilerThre")) {
                nanos += read("schedstat")?.split(' ').next().unwrap_or_default().parse::<u64>()?;
            }
        }
    }
    Ok(Duration::from_nanos(nanos))
}
