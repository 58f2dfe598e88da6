//! CPU time and memory of processes, as accounted by the kernel.

use anyhow::{Context, Result};
use std::collections::HashMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// CPU time of a process, with all its threads, including those that have ended. It has a resolution of
/// nanoseconds; `/proc` counts ticks of 10 ms.
pub fn cpu(pid: u32) -> Result<Duration> {
    let mut clock = 0;
    // SAFETY: both calls write one value of the right type to a variable of this function.
    let mut time: libc::timespec = unsafe { std::mem::zeroed() };
    let failed = unsafe {
        libc::clock_getcpuclockid(pid as libc::pid_t, &mut clock) != 0
            || libc::clock_gettime(clock, &mut time) != 0
    };
    anyhow::ensure!(!failed, "process {pid} has ended");
    Ok(Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
}

/// Total CPU time of several processes.
pub fn cpu_of(pids: &[u32]) -> Result<Duration> {
    pids.iter().map(|pid| cpu(*pid)).sum()
}

/// CPU time of each thread with this name, by its directory in `/proc`.
pub fn cpu_of_threads(pid: u32, name: &str) -> Result<HashMap<PathBuf, Duration>> {
    let tasks =
        std::fs::read_dir(format!("/proc/{pid}/task")).with_context(|| format!("process {pid} has ended"))?;
    let time_of = |task: PathBuf| {
        // A thread can end at any time.
        let read = |file| std::fs::read_to_string(task.join(file)).ok();
        read("comm").filter(|own| own.trim_end() == name)?;
        let nanos = read("schedstat")?.split(' ').next()?.parse().ok()?;
        Some((task, Duration::from_nanos(nanos)))
    };
    Ok(tasks.flatten().filter_map(|task| time_of(task.path())).collect())
}

/// CPU time of this process.
pub fn own_cpu() -> Duration {
    cpu(std::process::id()).unwrap_or_default()
}

/// Resident memory of a process, MiB.
pub fn resident(pid: u32) -> Result<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))
        .with_context(|| format!("process {pid} has ended"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<f64>().ok());
    Ok(kib.context("no VmRSS")? / 1024.0)
}

/// Bytes that a process has read from devices, not from the page cache.
pub fn read_bytes(pid: u32) -> Result<u64> {
    let path = format!("/proc/{pid}/io");
    let counters = std::fs::read_to_string(&path).with_context(|| format!("{path} cannot be read"))?;
    let bytes = counters.lines().find_map(|line| line.strip_prefix("read_bytes:"));
    Ok(bytes.context("no read_bytes")?.trim().parse()?)
}

/// Wall time of some work, with the CPU time of the measured processes and of this load generator.
#[derive(Clone, Copy, Debug)]
pub struct Spent {
    pub wall: Duration,
    pub cpu: Duration,
    pub own: Duration,
}

/// Runs `work` and measures what it costs the processes `pids`.
pub fn spent<T>(pids: &[u32], work: impl FnOnce() -> Result<T>) -> Result<(T, Spent)> {
    let cpu = cpu_of(pids)?;
    let own = own_cpu();
    let begun = Instant::now();
    let done = work()?;
    Ok((done, Spent { wall: begun.elapsed(), cpu: cpu_of(pids)? - cpu, own: own_cpu() - own }))
}
