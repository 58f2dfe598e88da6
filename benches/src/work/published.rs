//! The workloads whose results the manual publishes.

/// Rounds of the workloads from which readers draw their conclusions.
const HEADLINE: usize = 3;
/// Rounds of a workload whose tail latency depends on whether the disk happens to stall.
const DISK_STALLS: usize = 5;

/// Workloads in which Kafka has been ahead stay in this list.
const ROUNDS: &[(&str, usize)] = &[
    ("produce-16k", HEADLINE),
    ("fetch-4", HEADLINE),
    ("open-loop", HEADLINE),
    ("metadata", 1),
    ("flush-16", 1),
    ("flush-open-loop", DISK_STALLS),
    ("replicated-16k", HEADLINE),
    ("replicated-256k", HEADLINE),
    ("replicated-open-loop", HEADLINE),
    ("end-to-end-1p", HEADLINE),
    ("end-to-end-16p", HEADLINE),
    ("end-to-end-100p", HEADLINE),
    ("replicated-tools-producer-perf", 1),
    ("tls-produce-16k", HEADLINE),
    ("tls-fetch", HEADLINE),
    ("tls-lz4", HEADLINE),
    ("tls-zstd", HEADLINE),
    ("tls-gzip", 1),
    ("sasl-ssl-kcat-none", HEADLINE),
    ("sasl-ssl-kcat-lz4", 1),
    ("sasl-ssl-kcat-zstd", HEADLINE),
    ("sasl-ssl-java-lz4", 1),
    ("sasl-ssl-java-consumer", 1),
    ("sasl-ssl-nagle", 1),
    ("replicated-sasl-ssl-kcat-lz4", 1),
    ("replicated-sasl-ssl-java-zstd", 1),
    ("transactions-10", 1),
    ("transactions-paced", HEADLINE),
    ("replicated-transactions-10", 1),
    ("replicated-transactions-paced", HEADLINE),
    ("compaction", 1),
    ("queue-8-batches", HEADLINE),
    ("ordered-uniform", 1),
    ("ordered-skewed", 1),
    ("ordered-one-key", 1),
    ("ordered-slow-jobs", 1),
    ("schedule-at-once", 1),
    ("schedule-steady", 1),
    ("sqs-delivery", 1),
    ("sqs-idle", 1),
    ("sqs-batches-1k", 1),
    ("sqs-fifo", 1),
    ("zones-many-producers", 1),
    ("zones-16k", HEADLINE),
    ("zones-256k", 1),
    ("saturated-disk", 1),
    ("cold-read-confined", 1),
    ("partitions-10000", HEADLINE),
    ("idle-connections", 1),
    ("start-empty", HEADLINE),
    ("test-broker-1", 1),
];

/// `None` if the workload is not published.
pub fn rounds(id: &str) -> Option<usize> {
    ROUNDS.iter().find(|(published, _)| *published == id).map(|(_, rounds)| *rounds)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::work::BEDS;

    #[test]
    fn every_published_workload_exists() {
        for (id, _) in ROUNDS {
            assert!(BEDS.iter().flat_map(|bed| bed.works).any(|work| work.id == *id), "{id}");
        }
    }
}
