//! Producers that write faster than the volumes of three nodes, and a failover in that state.

use super::{Bound, Goal, KAFKA, Run, Scale, Work, absolute, at_most, settle};
use crate::load::cluster::{self, Watch};
use crate::load::retrying::{Client, Request};
use crate::load::wire::Wire;
use crate::load::{batch, closed, topics};
use crate::measure::spent;
use crate::record::Found;
use crate::system::{Kind, Programs, Setup, System, Volume};
use anyhow::{Context, Result};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

pub const WORK: Work = Work {
    id: "saturated-disk",
    row: 28,
    title: "volumes of 60 MB/s saturated with acks=all, then the leader killed",
    columns: &[
        "overall ÷ volume",
        "steady ÷ volume",
        "small producer max ms",
        "commit max ms",
        "heavy producer max ms",
        "failed requests",
        "leader changes",
        "ISR shrinks",
        "quorum elections",
        "status names disk",
        "controller killed",
        "failover ms",
        "full failover ms",
    ],
    goals: &[
        Goal { figure: "steady ÷ volume", bound: Bound::AtLeast(0.9), of: None },
        absolute("small producer max ms", 1000.0),
        at_most("heavy producer max ms", 1.0, KAFKA),
        absolute("leader changes", 0.0),
        absolute("ISR shrinks", 0.0),
        absolute("failover ms", 1500.0),
    ],
    run: Run::Alone(saturate),
};

const HEAVY: &str = "heavy";
const HEAVY_PARTITIONS: usize = 8;
const HEAVY_BYTES: usize = 256 << 10;
/// A volume keeps 1.5 to 2 GiB of its 8 GiB, which leaves room for a broker whose retention falls behind.
const RETENTION: &[(&str, &str)] = &[("retention.bytes", "201326592"), ("segment.bytes", "67108864")];
const OVERRIDES: [(&str, &str); 2] =
    [("log.retention.check.interval.ms", "2000"), ("log.segment.delete.delay.ms", "0")];
const SMALL: &str = "small";
/// For each of three partitions, which makes 50 records per second.
const SMALL_INTERVAL: Duration = Duration::from_millis(60);
const COMMIT_INTERVAL: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_secs(90);

fn saturate(programs: &Programs, kind: &Kind, scale: &Scale) -> Result<Found> {
    settle();
    let overrides = OVERRIDES.map(|(key, value)| (key.into(), value.into())).into();
    let setup = Setup { nodes: 3, overrides, has_slow_volumes: true, ..Setup::default() };
    let mut system = System::start(kind, programs, &setup)?;
    let nodes = system.addresses().to_vec();
    let mut clients = Clients::warmed_up(&nodes)?;
    let quorum = until(|| cluster::quorum(&nodes)).context("the quorum has no leader")?;
    topics::create_led_by(&nodes[0], HEAVY, &[quorum.leader; HEAVY_PARTITIONS], RETENTION)?;
    let watch = Watch::start(&nodes);
    let earlier_shrinks = system.isr_shrinks()?;

    clients.start_heavy(&nodes);
    let duration = Duration::from_secs(if scale.is_quick { 25 } else { 120 });
    let mut found = throughput(&system, &clients, duration)?;
    if let Kind::Drave(build) = kind {
        let problems = build.problems(&nodes)?;
        problems.iter().for_each(|problem| eprintln!("      status: {problem}"));
        found =
            found.with("status names disk", problems.iter().any(|problem| problem.contains("disk")).into());
    }
    let shrinks =
        system.isr_shrinks().inspect_err(|error| eprintln!("      ISR shrinks are only polled: {error:#}"));
    let shrinks = shrinks.unwrap_or(0).saturating_sub(earlier_shrinks);
    let last_quorum = cluster::quorum(&nodes);
    let leader = clients.heavy[0].progress().leader.clone();
    let victim =
        nodes.iter().position(|node| *node == leader).context("the heavy topic never had a leader")?;
    if let Some(last) = last_quorum {
        found = found
            .with("quorum elections", (last.epoch - quorum.epoch).into())
            .with("controller killed", (last.leader == victim as i32 + 1).into());
    }
    let found = clients
        .add_waits(found)?
        .with("leader changes", watch.leader_changes().into())
        .with("ISR shrinks", watch.isr_shrinks().max(shrinks).into());
    drop(watch);

    let (first, last) = fail_over(&mut system, &clients, victim);
    Ok(found.with("failover ms", millis(first)).with("full failover ms", millis(last)))
}

/// The first half of `duration` fills the page cache. The second half is the steady state.
fn throughput(system: &System, clients: &Clients, duration: Duration) -> Result<Found> {
    let batch_bytes = batch::of(HEAVY_BYTES).len() as u64;
    let acknowledged =
        || batch_bytes * clients.heavy.iter().map(|client| client.progress().latencies.len()).sum::<u64>();
    let written = || system.volumes().iter().map(Volume::written).collect::<Result<Vec<u64>>>();
    let begun = Instant::now();
    std::thread::sleep(duration / 2);
    let (acknowledged_before, written_before) = (acknowledged(), written()?);
    let ((), half) = spent(&[], || {
        std::thread::sleep(duration / 2);
        Ok(())
    })?;
    let share =
        |bytes: u64, time: Duration| bytes as f64 / time.as_secs_f64() / Volume::BYTES_PER_SECOND as f64;
    let steady = share(acknowledged() - acknowledged_before, half.wall);
    let least_written = written()?.into_iter().zip(written_before).map(|(now, before)| now - before).min();
    let stored = share(least_written.unwrap_or(0), half.wall);
    Ok(Found::default()
        .with("overall ÷ volume", share(acknowledged(), begun.elapsed()))
        // Records that stay in the page cache, or are deleted from it, do not count.
        .with("steady ÷ volume", steady.min(stored))
        .with("steady acknowledged ÷ volume", steady)
        .with("steady written ÷ volume", stored)
        .with("load generator CPU %", 100.0 * half.own.div_duration_f64(half.wall)))
}

/// Kills a node. Returns the times until the first and the last partition that it led acknowledge a record.
fn fail_over(system: &mut System, clients: &Clients, victim: usize) -> (Duration, Duration) {
    let killed = Instant::now();
    system.send_kill(victim);
    let address = &system.addresses()[victim];
    let moved: Vec<&Client> =
        clients.heavy.iter().chain(&clients.small).filter(|client| client.leave(address)).collect();
    for client in &clients.commits {
        client.leave(address);
    }
    let resumed = || moved.iter().map(|client| client.progress().resumed);
    if until(|| resumed().all(|at| at.is_some()).then_some(())).is_none() {
        eprintln!("      the failover is incomplete after {TIMEOUT:?}, which counts as its duration");
    }
    let waits = || resumed().map(|at| at.map_or(TIMEOUT, |at| at - killed));
    (waits().min().unwrap_or(TIMEOUT), waits().max().unwrap_or(TIMEOUT))
}

struct Clients {
    heavy: Vec<Client>,
    small: Vec<Client>,
    commits: Vec<Client>,
}

impl Clients {
    /// Starts a small producer and a committing group for each node.
    fn warmed_up(nodes: &[String]) -> Result<Clients> {
        topics::create_led_by(&nodes[0], SMALL, &[1, 2, 3], &[])?;
        let mut wire = Wire::connect(&nodes[0])?;
        let mut names = (0..).map(|number| format!("group-{number}"));
        let mut clients = Clients { heavy: vec![], small: vec![], commits: vec![] };
        for (partition, node) in (0..).zip(nodes) {
            let group = until(|| {
                let group = names.next()?;
                (cluster::coordinator(&mut wire, &group).ok()?? == *node).then_some(group)
            });
            let group = group.with_context(|| format!("{node} coordinates no group"))?;
            clients.commits.push(Client::start(
                nodes,
                Request::Commit { group, topic: SMALL },
                Some(COMMIT_INTERVAL),
            ));
            let request = Request::Produce { topic: SMALL, partition, bytes: 200 };
            clients.small.push(Client::start(nodes, request, Some(SMALL_INTERVAL)));
        }
        let is_warm = |client: &Client| client.progress().latencies.len() >= 10;
        until(|| clients.all().all(is_warm).then_some(()))
            .context("the idle cluster does not serve its clients")?;
        Ok(clients)
    }

    fn all(&self) -> impl Iterator<Item = &Client> {
        self.heavy.iter().chain(&self.small).chain(&self.commits)
    }

    fn start_heavy(&mut self, nodes: &[String]) {
        self.all().for_each(Client::reset);
        for partition in 0..HEAVY_PARTITIONS as i32 {
            let request = Request::Produce { topic: HEAVY, partition, bytes: HEAVY_BYTES };
            self.heavy.push(Client::start(nodes, request, None));
        }
    }

    fn add_waits(&self, found: Found) -> Result<Found> {
        let longest = |clients: &[Client]| {
            millis(clients.iter().map(|client| client.progress().longest_wait()).max().unwrap_or_default())
        };
        let mut errors = BTreeMap::<String, u32>::new();
        for (error, count) in self.all().flat_map(|client| client.progress().errors.clone()) {
            *errors.entry(error).or_default() += count;
        }
        errors.iter().for_each(|(error, count)| eprintln!("      {count} times: {error}"));
        let mut latencies = closed::histogram();
        for client in &self.small {
            latencies.add(&client.progress().latencies)?;
        }
        let found = if latencies.is_empty() { found } else { found.with_latency(&latencies) };
        Ok(found
            .with("small producer max ms", longest(&self.small))
            .with("commit max ms", longest(&self.commits))
            .with("heavy producer max ms", longest(&self.heavy))
            .with("failed requests", errors.values().sum::<u32>().into()))
    }
}

/// Polls for at most [`TIMEOUT`].
fn until<T>(mut poll: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match poll() {
            None if Instant::now() < deadline => topics::pause(),
            found => return found,
        }
    }
}

fn millis(time: Duration) -> f64 {
    1e3 * time.as_secs_f64()
}
