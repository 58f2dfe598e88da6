//! The links, limits and clients of a seed, and the time bounds that follow from them.
//!
//! Sizes and bandwidths are about a thousandth of real ones, so that times are real and a seed costs little CPU time.

use crate::client::load::{ConsumerPlan, ProducerPlan};
use crate::random::choose;
use crate::setup::{DIR, Setup, WITHOUT_STREAMS};
use storage::disk::fault::Rng;

/// The part of a follower's time that the load takes after the peak, at most.
const UTILISATION: f64 = 0.5;
const SMALL_BATCH: u64 = 128;
/// More than the bytes of a partition in a fetch request and its response, besides records.
const PARTITION_OVERHEAD: u64 = 100;
/// The time of a request and its response on links without extra delay, with an fsync, ms.
const MIN_ROUND_TRIP: u64 = 10;
/// The maximum time to replicate a burst of several batches, ms.
const MAX_BURST_TIME: u64 = 2_000;
/// The minimum average time between two batches, ms. A broker reads 256 requests ahead of its responses, so batches are
/// appended when they are sent even while acknowledgements take 30 s.
const MIN_BATCH_INTERVAL: u64 = 150;

#[derive(Debug)]
pub struct Plan {
    /// Of each connection between nodes, bytes per second.
    pub bandwidth: u64,
    /// Maximum extra delay between nodes, ms.
    pub delay: u64,
    /// `replica.fetch.max.bytes`.
    partition_bytes: u64,
    /// `replica.fetch.response.max.bytes`.
    response_bytes: u64,
    /// Followers get replication streams. Otherwise they fetch.
    pub streams: bool,
    pub syncs: bool,
    /// With one log directory, all partitions share a connection to each follower.
    has_one_directory: bool,
    /// With two, the leader cannot compare a slow follower with another one, and only the limit for its lag applies.
    pub replicas: usize,
    pub partitions: usize,
    /// By partition.
    pub producers: Vec<ProducerPlan>,
    pub consumer: ConsumerPlan,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Workload {
    Small,
    /// Several fetches' worth of batches at a time.
    Bursts,
    /// Like `Bursts`, but as fast as the followers allow during the peak.
    Greedy,
    /// Batches of about the fetch limit of a partition, or a multiple of it.
    Large,
    /// Batches that take seconds to replicate.
    Huge,
}

impl Plan {
    pub fn draw(rng: &mut Rng) -> Plan {
        let partition_bytes = choose(rng, &[1_024, 2_048, 4_096]);
        let consumer_bytes = partition_bytes * choose(rng, &[1, 2, 8]) / 2;
        let workloads = draw_workloads(rng);
        let mut plan = Plan {
            bandwidth: choose(rng, &[16_000, 32_000, 64_000]),
            delay: choose(rng, &[0, 4, 20, 60]),
            partition_bytes,
            response_bytes: partition_bytes * choose(rng, &[1, 2, 10, 10]),
            streams: rng.one_in(2),
            syncs: rng.one_in(3),
            has_one_directory: !rng.one_in(4),
            replicas: choose(rng, &[2, 3, 3]),
            partitions: workloads.len(),
            producers: vec![],
            consumer: ConsumerPlan {
                partition_bytes: consumer_bytes,
                response_bytes: consumer_bytes * choose(rng, &[1, 3, 50]),
                pause: choose(rng, &[0, 50, 200]),
            },
        };
        let shares = draw_shares(rng, &workloads);
        let producer = |(workload, share)| plan.draw_producer(rng, workload, share);
        plan.producers = workloads.into_iter().zip(shares).map(producer).collect();
        plan
    }

    /// A producer whose batches take at most `share` of a follower's time.
    fn draw_producer(&self, rng: &mut Rng, workload: Workload, share: f64) -> ProducerPlan {
        let limit = self.partition_bytes;
        let batch_bytes = match workload {
            Workload::Small => SMALL_BATCH,
            Workload::Bursts | Workload::Greedy => limit / choose(rng, &[1, 2, 3]),
            Workload::Large => choose(rng, &[limit, limit + 16, limit * 3 / 2, limit * 5]),
            Workload::Huge => self.bandwidth * choose(rng, &[2, 3, 5]),
        };
        let batch_time = self.replication_time(batch_bytes);
        let burst = match workload {
            Workload::Bursts | Workload::Greedy => {
                (limit * choose(rng, &[2, 5, 10]) / batch_bytes).min(MAX_BURST_TIME / batch_time)
            }
            _ => 1,
        };
        let is_greedy = workload == Workload::Greedy;
        // Only acks=all keeps a greedy producer within the capacity of the links.
        let acks = if is_greedy { -1 } else { choose(rng, &[-1, 1]) };
        let interval = burst * MIN_BATCH_INTERVAL.max((batch_time as f64 / share) as u64);
        ProducerPlan { acks, batch_bytes, burst, interval, is_greedy }
    }

    pub fn setup(&self) -> Setup {
        let mut overrides: Vec<(&str, &str)> = vec![
            ("replica.fetch.max.bytes", self.partition_bytes.to_string().leak()),
            ("replica.fetch.response.max.bytes", self.response_bytes.to_string().leak()),
            ("min.insync.replicas", (self.replicas - 1).to_string().leak()),
            ("log.roll.ms", "10000"),
        ];
        if !self.streams {
            overrides.push(WITHOUT_STREAMS);
        }
        if self.has_one_directory {
            overrides.push(("log.dirs", DIR));
        }
        Setup { overrides, ..Setup::plain(3, self.syncs) }
    }

    /// The maximum time of a request between nodes and its response, without records, ms.
    pub fn round_trip(&self) -> u64 {
        MIN_ROUND_TRIP + 2 * self.delay + self.transfer_time(PARTITION_OVERHEAD * self.partitions as u64)
    }

    fn transfer_time(&self, bytes: u64) -> u64 {
        (bytes * 1_000).div_ceil(self.bandwidth)
    }

    /// The time that a follower needs for each batch of a backlog, if each fetch serves only one partition, ms.
    fn replication_time(&self, batch_bytes: u64) -> u64 {
        let batches_per_fetch = (self.partition_bytes / batch_bytes).max(1);
        self.transfer_time(batch_bytes) + self.round_trip().div_ceil(batches_per_fetch)
    }

    /// The maximum time until a record is committed and acknowledged, ms: twice the time to replicate one burst, or
    /// at least one full fetch, of each partition.
    pub fn commit_bound(&self) -> u64 {
        let full_fetch = self.replication_time(self.partition_bytes);
        let burst_time =
            |producer: &ProducerPlan| producer.burst * self.replication_time(producer.batch_bytes);
        2 * self.producers.iter().map(|producer| burst_time(producer).max(full_fetch)).sum::<u64>()
    }

    /// The maximum time for which the consumer gets none of a partition's committed records, ms: one fetch for each
    /// partition, and the one under way.
    pub fn consume_bound(&self) -> u64 {
        (self.partitions as u64 + 1) * (self.consumer.pause + MIN_ROUND_TRIP)
    }

    /// The partition with the most traffic after the peak, and its bytes per second.
    pub fn busiest(&self) -> (usize, u64) {
        let rate =
            |producer: &ProducerPlan| producer.burst * producer.batch_bytes * 1_000 / producer.interval;
        self.producers.iter().map(rate).enumerate().max_by_key(|(_, rate)| *rate).expect("a producer")
    }
}

/// The workload of each partition, in random order.
fn draw_workloads(rng: &mut Rng) -> Vec<Workload> {
    let counts = [
        (Workload::Small, 1 + rng.below(3)),
        (Workload::Bursts, rng.below(2)),
        (Workload::Greedy, choose(rng, &[0, 1, 2, 2])),
        (Workload::Large, 1 + rng.below(2)),
        (Workload::Huge, usize::from(rng.one_in(3))),
    ];
    let mut workloads = vec![];
    for workload in counts.into_iter().flat_map(|(workload, count)| std::iter::repeat_n(workload, count)) {
        workloads.insert(rng.below(workloads.len() + 1), workload);
    }
    workloads
}

/// Divides [`UTILISATION`] unevenly. No partition needs more than the turns that it gets beside the greedy ones.
fn draw_shares(rng: &mut Rng, workloads: &[Workload]) -> Vec<f64> {
    let weight = |workload: &Workload| match workload {
        // With less, a run would have only one such batch.
        Workload::Huge => 16.0,
        _ => choose(rng, &[1.0, 2.0, 8.0]),
    };
    let weights: Vec<f64> = workloads.iter().map(weight).collect();
    let total: f64 = weights.iter().sum();
    let greedy = workloads.iter().filter(|workload| **workload == Workload::Greedy).count();
    weights.iter().map(|weight| UTILISATION * (weight / total).min(1.0 / (greedy + 1) as f64)).collect()
}
