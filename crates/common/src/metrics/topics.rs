//! The traffic of each topic on this broker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use storage::sync::Mutex;

/// The events that are counted for each topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicCount {
    /// Records that this broker appended as the leader.
    RecordsIn,
    /// Their bytes.
    BytesIn,
    /// Bytes sent to consumers.
    BytesOut,
    /// The offsets that those bytes span.
    RecordsOut,
    /// Bytes received from leaders.
    ReplicationBytesIn,
    /// Bytes sent to followers.
    ReplicationBytesOut,
    /// Partitions in produce requests.
    ProduceRequests,
    FailedProduceRequests,
    /// Bytes of batches above `max.message.bytes`.
    BytesRejected,
    /// Records without the key that a compacted topic needs.
    RecordsWithoutKey,
    /// Batches in an old format.
    OldFormatBatches,
    /// Batches with a wrong length or checksum.
    CorruptBatches,
    /// Batches whose records do not fit their header.
    InvalidBatches,
    /// Partitions in fetch requests.
    FetchRequests,
    FailedFetchRequests,
    /// Segment uploads.
    RemoteCopyRequests,
    RemoteCopyErrors,
    RemoteCopyBytes,
    /// Downloads for clients.
    RemoteFetchRequests,
    RemoteFetchErrors,
    RemoteFetchBytes,
    RemoteDeleteRequests,
    RemoteDeleteErrors,
    /// Replicas that left the ISR.
    IsrShrinks,
    IsrExpands,
    FailedIsrUpdates,
}

const COUNTS: usize = TopicCount::FailedIsrUpdates as usize + 1;

/// The counters of one topic. They only grow.
#[derive(Debug)]
pub struct TopicCounters {
    pub topic: Arc<str>,
    counts: [AtomicU64; COUNTS],
}

/// Counters at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicCounts([u64; COUNTS]);

/// The counters of all topics, by name.
#[derive(Debug, Default)]
pub struct TopicTraffic(Mutex<Topics>);

#[derive(Debug, Default)]
struct Topics {
    known: BTreeMap<Arc<str>, Arc<TopicCounters>>,
    /// The sum over deleted topics.
    deleted: TopicCounts,
}

impl TopicCounters {
    fn new(topic: Arc<str>) -> TopicCounters {
        TopicCounters { topic, counts: Default::default() }
    }

    pub fn add(&self, count: TopicCount, by: u64) {
        self.counts[count as usize].fetch_add(by, Ordering::Relaxed);
    }

    fn read(&self) -> TopicCounts {
        TopicCounts(std::array::from_fn(|at| self.counts[at].load(Ordering::Relaxed)))
    }
}

impl TopicCounts {
    pub fn get(&self, count: TopicCount) -> u64 {
        self.0[count as usize]
    }

    #[must_use]
    fn plus(self, other: TopicCounts) -> TopicCounts {
        TopicCounts(std::array::from_fn(|at| self.0[at] + other.0[at]))
    }
}

impl TopicTraffic {
    /// The counters of a topic. Its partitions keep them while they are open.
    pub fn of(&self, topic: &str) -> Arc<TopicCounters> {
        let known = &mut self.0.lock().known;
        if let Some(counters) = known.get(topic) {
            return counters.clone();
        }
        let counters = Arc::new(TopicCounters::new(topic.into()));
        known.insert(counters.topic.clone(), counters.clone());
        counters
    }

    /// The counts of all topics, and their sum since the start. Forgets topics that do not exist any more and have no
    /// open partition.
    pub fn read(&self, exists: impl Fn(&str) -> bool) -> (Vec<(Arc<str>, TopicCounts)>, TopicCounts) {
        let Topics { known, deleted } = &mut *self.0.lock();
        known.retain(|name, counters| {
            let is_used = exists(name) || Arc::strong_count(counters) > 1;
            if !is_used {
                *deleted = deleted.plus(counters.read());
            }
            is_used
        });
        let topics: Vec<_> = known.iter().map(|(name, counters)| (name.clone(), counters.read())).collect();
        let sum = topics.iter().fold(*deleted, |sum, (_, counts)| sum.plus(*counts));
        (topics, sum)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The received bytes of each topic, and their sum.
    fn bytes_in(traffic: &TopicTraffic, exists: fn(&str) -> bool) -> (Vec<(String, u64)>, u64) {
        let (topics, sum) = traffic.read(exists);
        let topics = topics.iter().map(|(name, counts)| (name.to_string(), counts.get(TopicCount::BytesIn)));
        (topics.collect(), sum.get(TopicCount::BytesIn))
    }

    #[test]
    fn the_sum_includes_deleted_topics() {
        let traffic = TopicTraffic::default();
        let [a, b] = ["a", "b"].map(|name| traffic.of(name));
        a.add(TopicCount::BytesIn, 5);
        b.add(TopicCount::BytesIn, 7);
        assert_eq!(bytes_in(&traffic, |_| true), (vec![("a".into(), 5), ("b".into(), 7)], 12));
        assert_eq!(
            bytes_in(&traffic, |name| name == "b").0.len(),
            2,
            "a partition of the deleted topic is still open"
        );
        drop(a);
        assert_eq!(bytes_in(&traffic, |name| name == "b"), (vec![("b".into(), 7)], 12));
    }
}
