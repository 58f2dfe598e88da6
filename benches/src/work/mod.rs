//! The compared work and its goals.

mod cold;
mod commands;
mod compaction;
mod end_to_end;
mod flush;
mod groups;
mod latency;
mod memory;
mod mirror;
mod ordered;
mod planner;
mod produce;
pub mod published;
mod queue;
mod read;
mod repair;
mod requests;
mod sasl_ssl;
mod saturated;
mod scale;
mod schedule;
mod schemas;
mod spread;
mod sqs;
mod start;
mod test_broker;
mod threads;
mod three_nodes;
mod tiered;
mod tls;
mod tools;
mod transactions;
mod warm_up;
mod zones;

use crate::load::topics;
use crate::measure::Spent;
use crate::record::Found;
use crate::system::{Confined, Kind, Programs, Setup, System, Tuning, Volume, Zones};
use anyhow::Result;
use std::time::{Duration, Instant};
pub use warm_up::{JIT_SHARE, warm_round};

/// Amounts of work.
#[derive(Clone, Copy, Debug)]
pub struct Scale {
    /// Bytes produced in a round. They stay below the amount of dirty memory at which the kernel starts to
    /// write.
    pub bytes: usize,
    pub duration: Duration,
    pub rounds: usize,
    /// For workloads with an external client.
    pub client_rounds: usize,
    /// For workloads that start a new broker in each round.
    pub slow_rounds: usize,
    /// For each workload.
    pub max_warm_up: Duration,
    /// Whether to reduce numbers of things too.
    pub is_quick: bool,
}

impl Scale {
    pub const FULL: Scale = Scale {
        bytes: 1 << 30,
        duration: Duration::from_secs(10),
        rounds: 5,
        client_rounds: 3,
        slow_rounds: 3,
        max_warm_up: Duration::from_secs(120),
        is_quick: false,
    };
    /// To check that everything works.
    pub const QUICK: Scale = Scale {
        bytes: 128 << 20,
        duration: Duration::from_secs(1),
        rounds: 1,
        client_rounds: 1,
        slow_rounds: 1,
        max_warm_up: Duration::ZERO,
        is_quick: true,
    };
}

/// One piece of work.
pub struct Work {
    pub id: &'static str,
    /// Row in the table of goals.
    pub row: u8,
    pub title: &'static str,
    /// Figures shown in the table.
    pub columns: &'static [&'static str],
    pub goals: &'static [Goal],
    pub run: Run,
}

/// The way to run a piece of work.
#[derive(Clone, Copy)]
pub enum Run {
    /// With the running systems of its bed, in rounds; the number is the round.
    Shared(fn(&System, &Scale, usize) -> Result<Found>),
    /// Like `Shared`, with an external client program, if installed.
    Client(Client, fn(&System, &Scale, usize) -> Result<Found>),
    /// With a broker of this kind that the work starts itself.
    Alone(fn(&Programs, &Kind, &Scale) -> Result<Found>),
    /// Like `Alone`, in a control group with little memory.
    Confined(fn(&Programs, &Kind, &Scale) -> Result<Found>),
}

/// An external client program.
#[derive(Clone, Copy)]
pub enum Client {
    KafkaTools,
    Kcat,
}

impl Work {
    /// Reason why the work cannot run on this machine.
    pub fn lacks(&self, programs: &Programs) -> Option<&'static str> {
        match self.run {
            Run::Client(Client::KafkaTools, _) if programs.kafka.is_none() => {
                Some("there is no Apache Kafka")
            }
            Run::Client(Client::Kcat, _) if programs.kcat.is_none() => Some("there is no kcat"),
            Run::Alone(_) if self.id.starts_with(test_broker::WITH_KCAT) && programs.kcat.is_none() => {
                Some("there is no kcat")
            }
            Run::Alone(_) if self.row == tiered::ROW && programs.minio.is_none() => Some("there is no minio"),
            Run::Alone(_) if self.id.starts_with("mirror") && programs.kafka.is_none() => {
                Some("there is no Apache Kafka")
            }
            _ if self.row == commands::ROW => commands::lacks(self.id),
            _ if self.row == zones::ROW => Zones::lacks(),
            Run::Alone(_) if self.row == saturated::WORK.row => Volume::lacks(),
            Run::Confined(_) if Confined::to(1 << 30).is_err() => {
                Some("it takes root, to make a control group")
            }
            Run::Shared(_) | Run::Client(..) | Run::Alone(_) | Run::Confined(_) => None,
        }
    }

    pub fn rounds(&self, scale: &Scale) -> usize {
        match self.run {
            Run::Shared(_) => scale.rounds,
            Run::Client(..) => scale.client_rounds,
            Run::Alone(_) | Run::Confined(_) => scale.slow_rounds,
        }
    }
}

/// A figure that must be at most (or at least) this multiple of another system's, in the same round.
pub struct Goal {
    pub figure: &'static str,
    pub bound: Bound,
    /// Name of the other system. Without one the bound applies to the figure itself.
    pub of: Option<&'static str>,
}

#[derive(Clone, Copy)]
pub enum Bound {
    AtMost(f64),
    AtLeast(f64),
}

const fn at_most(figure: &'static str, times: f64, of: &'static str) -> Goal {
    Goal { figure, bound: Bound::AtMost(times), of: Some(of) }
}

const fn at_least(figure: &'static str, times: f64, of: &'static str) -> Goal {
    Goal { figure, bound: Bound::AtLeast(times), of: Some(of) }
}

const fn absolute(figure: &'static str, bound: f64) -> Goal {
    Goal { figure, bound: Bound::AtMost(bound), of: None }
}

pub const DRAVE: &str = "Drave";
pub const CACHING_DRAVE: &str = "Caching Drave";
const FLOOR: &str = "Floor";
pub const KAFKA: &str = "Apache Kafka";
pub const TUNED_KAFKA: &str = "Tuned Kafka";

/// Systems that run at the same time, and the work that they do in turn.
pub struct Bed {
    pub title: &'static str,
    pub nodes: usize,
    /// Whether the floor syncs before it responds.
    pub syncs: bool,
    pub has_tls: bool,
    pub has_sasl_ssl: bool,
    /// Whether the traffic between the nodes is delayed.
    pub has_zones: bool,
    /// Whether members of share groups take part. Kafka does not adapt the replication factor of their topic.
    pub has_share_groups: bool,
    /// Whether the brokers have an authorizer, for which the clients are super users.
    pub has_authorizer: bool,
    /// Whether the floor takes part.
    pub floor: bool,
    /// Whether a second Drave takes part, with write caching, which is the guarantee of Kafka.
    pub write_caching: bool,
    /// Whether Apache Kafka takes part.
    pub kafka: bool,
    /// If a default limits Kafka in this work, a second Kafka with these settings takes part too.
    pub tuning: Tuning,
    /// Whether running brokers take part. Then the work must not depend on the configuration, the processes
    /// or the disks.
    pub others: bool,
    pub works: &'static [Work],
}

impl Bed {
    pub const ONE_NODE: Bed = Bed {
        title: "One node",
        nodes: 1,
        syncs: false,
        has_tls: false,
        has_sasl_ssl: false,
        has_zones: false,
        has_share_groups: false,
        has_authorizer: false,
        floor: true,
        write_caching: false,
        kafka: true,
        tuning: &[],
        others: true,
        works: ONE_NODE,
    };

    /// Each work starts and stops a broker of its own.
    const fn alone(title: &'static str, works: &'static [Work]) -> Bed {
        Bed { title, floor: false, others: false, works, ..Bed::ONE_NODE }
    }

    pub fn setup(&self) -> Setup {
        // Deleted topics leave the disk at once; otherwise one round's data would still be written during
        // another.
        let mut overrides = vec![("log.segment.delete.delay.ms".into(), "100".into())];
        if self.nodes == 1 {
            // Kafka does not adapt the replication factor of this topic to the number of nodes.
            overrides.push(("transaction.state.log.replication.factor".into(), "1".into()));
            overrides.push(("transaction.state.log.min.isr".into(), "1".into()));
        }
        if self.has_share_groups {
            overrides.push(("share.coordinator.state.topic.replication.factor".into(), "1".into()));
            overrides.push(("share.coordinator.state.topic.min.isr".into(), "1".into()));
        }
        if self.has_authorizer {
            let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
            overrides.push(("authorizer.class.name".into(), authorizer.into()));
            overrides.push(("super.users".into(), "User:ANONYMOUS".into()));
        }
        Setup {
            nodes: self.nodes,
            overrides,
            syncs: self.syncs,
            has_tls: self.has_tls,
            has_sasl_ssl: self.has_sasl_ssl,
            has_zones: self.has_zones,
            ..Setup::default()
        }
    }

    pub fn takes(&self, kind: &Kind) -> bool {
        match kind {
            Kind::Floor => self.floor,
            Kind::Other { .. } => self.others,
            Kind::Kafka => self.kafka,
            Kind::TunedKafka(_) => !self.tuning.is_empty(),
            Kind::Drave(build) => self.write_caching || !build.has_write_caching,
        }
    }
}

pub const BEDS: &[Bed] = &[
    Bed::ONE_NODE,
    Bed {
        title: "Three nodes, acks=all",
        nodes: 3,
        write_caching: true,
        others: false,
        works: THREE_NODES,
        ..Bed::ONE_NODE
    },
    end_to_end::BED,
    Bed {
        title: "Many partitions on three nodes",
        nodes: 3,
        others: false,
        works: spread::WORKS,
        ..Bed::ONE_NODE
    },
    Bed {
        title: "Many partitions with TLS",
        nodes: 3,
        has_tls: true,
        floor: false,
        others: false,
        works: spread::TLS_WORKS,
        ..Bed::ONE_NODE
    },
    Bed {
        title: "One node, fsync before acknowledgement",
        syncs: true,
        others: false,
        works: flush::WORKS,
        ..Bed::ONE_NODE
    },
    Bed { title: "TLS", has_tls: true, others: false, works: tls::WORKS, ..Bed::ONE_NODE },
    sasl_ssl::ONE_NODE,
    sasl_ssl::THREE_NODES,
    Bed {
        title: "Transactions on one node",
        floor: false,
        others: false,
        tuning: transactions::TUNING,
        works: transactions::ONE_NODE,
        ..Bed::ONE_NODE
    },
    Bed {
        title: "Transactions on three nodes",
        nodes: 3,
        floor: false,
        others: false,
        tuning: transactions::TUNING,
        works: transactions::THREE_NODES,
        ..Bed::ONE_NODE
    },
    Bed {
        title: "Share groups on one node",
        has_share_groups: true,
        floor: false,
        others: false,
        tuning: queue::TUNING,
        works: queue::WORKS,
        ..Bed::ONE_NODE
    },
    ordered::ONE_NODE,
    ordered::THREE_NODES,
    Bed {
        title: "Large groups on one node",
        floor: false,
        others: false,
        works: groups::REBALANCES,
        ..Bed::ONE_NODE
    },
    Bed { title: "Group heartbeats on one node", others: false, works: groups::HEARTBEATS, ..Bed::ONE_NODE },
    Bed {
        title: "Standard tools on one node",
        floor: false,
        write_caching: true,
        works: tools::WORKS,
        ..Bed::ONE_NODE
    },
    Bed {
        title: "Standard tools on three nodes",
        nodes: 3,
        floor: false,
        write_caching: true,
        others: false,
        works: tools::THREE_NODES,
        ..Bed::ONE_NODE
    },
    Bed {
        title: "Three zones, acks=all",
        nodes: 3,
        has_zones: true,
        floor: false,
        others: false,
        tuning: zones::TUNING,
        works: zones::WORKS,
        ..Bed::ONE_NODE
    },
    Bed { kafka: false, ..Bed::alone("Three zones with follower fetching", zones::WITH_FOLLOWER_FETCHING) },
    Bed::alone("Saturated disks", &[saturated::WORK]),
    Bed::alone("Sustained write throughput", &[produce::SUSTAINED]),
    Bed::alone("Cold reads", cold::WORKS),
    Bed::alone("Compaction", &[compaction::WORK]),
    Bed::alone("Idle footprint", &[memory::IDLE]),
    Bed { write_caching: true, ..Bed::alone("Scalability on one node", scale::WORKS) },
    Bed::alone("Scalability on three nodes", &[three_nodes::WORK]),
    Bed { write_caching: true, ..Bed::alone("Startup time", start::WORKS) },
    Bed::alone("A broker for a test", test_broker::WORKS),
    // Kafka has no such topics.
    Bed { kafka: false, ..Bed::alone("Scheduled delivery", schedule::WORKS) },
    Bed { kafka: false, ..Bed::alone("Detection and repair of damage", repair::WORKS) },
    Bed { kafka: false, ..Bed::alone("Tiered storage", tiered::WORKS) },
    Bed { kafka: false, ..Bed::alone("Transactions during backups", &[transactions::BESIDE_BACKUPS]) },
    Bed { kafka: false, ..Bed::alone("Balancing", planner::WORKS) },
    Bed { kafka: false, ..Bed::alone("Mirrors", mirror::WORKS) },
    Bed { kafka: false, ..Bed::alone("The busiest thread of a transfer", threads::WORKS) },
    Bed { kafka: false, ..Bed::alone("Schema registry", schemas::WORKS) },
    Bed { kafka: false, ..Bed::alone("SQS", sqs::WORKS) },
    commands::BED,
    requests::BED,
];

const THROUGHPUT: &[&str] = &["MB/s", "CPU s/GB", "p50 µs", "p99 µs"];
const REQUESTS: &[&str] = &["requests/s", "CPU µs/request", "p50 µs", "p99 µs", "p99.9 µs"];

/// Waking up takes most of the time of these requests, so that the floor itself is not far ahead of Kafka.
const OPEN_LOOP_GOALS: &[Goal] = &[
    at_most("p99 µs", 1.25, FLOOR),
    at_most("p99.9 µs", 1.25, FLOOR),
    at_most("CPU µs/request", 1.25, FLOOR),
];

const ONE_NODE: &[Work] = &[
    Work {
        id: "produce-16k",
        row: 1,
        title: "produce 16 KiB batches, acks=1, 1 connection, 5 in flight",
        columns: THROUGHPUT,
        goals: &[
            at_most("CPU s/GB", 0.25, KAFKA),
            at_most("CPU s/GB", 1.5, FLOOR),
            at_least("MB/s", 0.85, FLOOR),
        ],
        run: Run::Shared(|system, scale, round| produce::pipelined(system, scale, round, 16 << 10, 1, 1)),
    },
    Work {
        id: "produce-256k",
        row: 2,
        title: "produce 256 KiB batches, acks=1, 1 connection, 5 in flight",
        columns: THROUGHPUT,
        goals: &[at_most("CPU s/GB", 1.3, FLOOR)],
        run: Run::Shared(|system, scale, round| produce::pipelined(system, scale, round, 256 << 10, 1, 1)),
    },
    Work {
        id: "fetch-1",
        row: 3,
        title: "fetch from the page cache, 1 consumer",
        columns: &["MB/s", "CPU s/GB"],
        goals: &[at_most("CPU s/GB", 1.4, FLOOR)],
        run: Run::Shared(|system, scale, round| read::cached(system, scale, round, 1)),
    },
    Work {
        id: "fetch-4",
        row: 3,
        title: "fetch from the page cache, 4 consumers",
        columns: &["MB/s", "CPU s/GB"],
        goals: &[at_most("CPU s/GB", 1.25, FLOOR), at_least("MB/s", 0.85, FLOOR)],
        run: Run::Shared(|system, scale, round| read::cached(system, scale, round, 4)),
    },
    Work {
        id: "single-64",
        row: 5,
        title: "produce single 100 B records, 64 connections, acks=1",
        columns: REQUESTS,
        goals: &[at_most("CPU µs/request", 1.0 / 3.0, KAFKA), at_most("CPU µs/request", 1.3, FLOOR)],
        run: Run::Shared(latency::single_records),
    },
    Work {
        id: "one-at-a-time",
        row: 6,
        title: "synchronous produce, 1 KiB requests, 1 producer, acks=1",
        columns: REQUESTS,
        goals: &[at_most("CPU µs/request", 0.25, KAFKA)],
        run: Run::Shared(|system, scale, round| latency::one_at_a_time(system, scale, round, 1)),
    },
    Work {
        id: "open-loop",
        row: 7,
        title: "produce 1 KiB requests at 2,000/s, open loop, 8 connections, acks=1",
        columns: REQUESTS,
        goals: OPEN_LOOP_GOALS,
        run: Run::Shared(|system, scale, round| latency::open_loop(system, scale, round, 1)),
    },
    Work {
        id: "metadata",
        row: 14,
        title: "Metadata requests for 1 topic, 8 connections",
        columns: REQUESTS,
        goals: &[at_most("CPU µs/request", 0.25, KAFKA), at_most("CPU µs/request", 1.5, FLOOR)],
        run: Run::Shared(latency::metadata),
    },
    memory::LOADED,
];

const THREE_NODES: &[Work] = &[
    Work {
        id: "replicated-16k",
        row: 4,
        title: "produce 16 KiB batches, 3 replicas, acks=all, 5 in flight",
        columns: THROUGHPUT,
        goals: &[at_least("MB/s", 4.0, KAFKA), at_most("CPU s/GB", 1.0 / 6.0, KAFKA)],
        run: Run::Shared(|system, scale, round| produce::pipelined(system, scale, round, 16 << 10, -1, 3)),
    },
    Work {
        id: "replicated-256k",
        row: 4,
        title: "produce 256 KiB batches, 3 replicas, acks=all, 5 in flight",
        columns: THROUGHPUT,
        goals: &[at_least("MB/s", 2.5, KAFKA), at_most("CPU s/GB", 1.5, FLOOR)],
        run: Run::Shared(|system, scale, round| produce::pipelined(system, scale, round, 256 << 10, -1, 3)),
    },
    Work {
        id: "replicated-one-at-a-time",
        row: 6,
        title: "synchronous produce, 1 KiB requests, 1 producer, 3 replicas, acks=all",
        columns: REQUESTS,
        goals: &[at_most("CPU µs/request", 0.25, KAFKA), at_most("p50 µs", 0.5, KAFKA)],
        run: Run::Shared(|system, scale, round| latency::one_at_a_time(system, scale, round, -1)),
    },
    Work {
        id: "replicated-open-loop",
        row: 7,
        title: "produce 1 KiB requests at 2,000/s, open loop, 8 connections, 3 replicas, acks=all",
        columns: REQUESTS,
        goals: OPEN_LOOP_GOALS,
        run: Run::Shared(|system, scale, round| latency::open_loop(system, scale, round, -1)),
    },
];

/// Runs `work` with a topic of its own, which is deleted afterwards.
fn with_topic<T>(
    system: &System,
    name: &str,
    partitions: i32,
    work: impl FnOnce(&[String]) -> Result<T>,
) -> Result<T> {
    with_configured_topic(system, name, partitions, &[], work)
}

fn with_configured_topic<T>(
    system: &System,
    name: &str,
    partitions: i32,
    configs: &[(&str, &str)],
    work: impl FnOnce(&[String]) -> Result<T>,
) -> Result<T> {
    let leaders = system.create(name, partitions, configs)?;
    settle();
    let done = work(&leaders);
    // Also deletes the topic of a failed work.
    let deleted = system.delete(name);
    let done = done?;
    deleted.map(|()| done)
}

/// Waits briefly until the data of earlier rounds is written to disk.
fn settle() {
    const QUIET_KIB: u64 = 128 << 10;
    let deadline = Instant::now() + Duration::from_secs(10);
    while dirty_kib() > QUIET_KIB && Instant::now() < deadline {
        topics::pause();
    }
}

fn dirty_kib() -> u64 {
    let info = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let kib = |name: &str| {
        let line = info.lines().find(|line| line.starts_with(name))?;
        line.split_whitespace().nth(1)?.parse::<u64>().ok()
    };
    kib("Dirty:").unwrap_or(0) + kib("Writeback:").unwrap_or(0)
}

/// Costs per byte and request. Without the CPU time of a broker at an address.
fn costs(spent: &Spent, bytes: usize, requests: usize) -> Found {
    let seconds = spent.wall.as_secs_f64();
    let cpu = spent.cpu.as_secs_f64();
    let found = Found::default()
        .with("MB/s", bytes as f64 / 1e6 / seconds)
        .with("requests/s", requests as f64 / seconds)
        .with("load generator CPU µs/request", spent.own.as_secs_f64() * 1e6 / requests as f64);
    if spent.cpu.is_zero() {
        return found;
    }
    found.with("CPU s/GB", cpu / (bytes as f64 / 1e9)).with("CPU µs/request", cpu * 1e6 / requests as f64)
}
