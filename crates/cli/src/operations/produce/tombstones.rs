//! The partitions of tombstones. A tombstone has an effect only in the partition that has the records of its key.

use crate::operations::schedules::{ScheduleRole, schedule_role};
use crate::operations::topic_limits::TopicLimits;
use crate::terminal::record_lines::InputRecord;
use client::{ClientError, ClusterClient, NamedPartition, OffsetAt, partition_of};
use common::timing::is_cancellation;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// The first records of so many partitions show how producers choose partitions.
const SAMPLED_PARTITIONS: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TombstoneRoute {
    /// A schedule ignores the cancellation of a key that it lacks. In other topics, a reader of all partitions could
    /// apply such a tombstone after a later record of the key.
    AllPartitions,
    Java,
    Librdkafka,
    /// The topic has keys where neither hash puts all of them, or cannot be read.
    Unknown,
}

pub fn is_tombstone(record: &InputRecord) -> bool {
    record.key.is_some() && record.value.is_none()
}

/// The default partitioner of librdkafka, `consistent_random`.
fn librdkafka_partition(key: &[u8], partitions: usize) -> usize {
    let mut crc = flate2::Crc::new();
    crc.update(key);
    crc.sum() as usize % partitions
}

impl TombstoneRoute {
    /// `leaders` are those of all partitions of the topic.
    pub async fn find(
        cluster: &mut ClusterClient,
        leaders: &[(NamedPartition, i32)],
        limits: &TopicLimits,
    ) -> Result<TombstoneRoute, ClientError> {
        if leaders.len() == 1 {
            return Ok(TombstoneRoute::Java);
        }
        if schedule_role(cluster, &leaders[..1]).await? != ScheduleRole::None {
            return Ok(TombstoneRoute::AllPartitions);
        }
        if !limits.is_compacted() {
            return Ok(TombstoneRoute::Java);
        }
        // A producer need not be permitted to read.
        let keys = sampled_keys(cluster, leaders).await;
        Ok(keys.map_or(TombstoneRoute::Unknown, |keys| TombstoneRoute::of_keys(&keys, leaders.len())))
    }

    /// `keys` are paired with their partitions.
    fn of_keys(keys: &[(usize, Vec<u8>)], partitions: usize) -> TombstoneRoute {
        let fits =
            |hash: fn(&[u8], usize) -> usize| keys.iter().all(|(at, key)| hash(key, partitions) == *at);
        if fits(partition_of) {
            TombstoneRoute::Java
        } else if fits(librdkafka_partition) {
            TombstoneRoute::Librdkafka
        } else {
            TombstoneRoute::Unknown
        }
    }

    /// `usual` is the partition for a record with a value.
    pub fn partitions(self, record: &InputRecord, usual: usize, count: usize) -> Range<usize> {
        let key = record.key.as_deref();
        let at = match self {
            TombstoneRoute::AllPartitions if is_cancellation(key, None, record.headers()) => return 0..count,
            TombstoneRoute::Librdkafka => librdkafka_partition(key.unwrap_or_default(), count),
            _ => usual,
        };
        at..at + 1
    }

    pub fn warning(self, topic: &str) -> Option<String> {
        match self {
            TombstoneRoute::AllPartitions | TombstoneRoute::Java => None,
            TombstoneRoute::Librdkafka => Some(format!(
                "the keys in {topic} were placed by librdkafka's partitioner, so the tombstones follow that partitioner"
            )),
            TombstoneRoute::Unknown => Some(format!(
                "warning: the keys in {topic} may be in other partitions than the Java partitioner chooses, and a \
                 tombstone in another partition deletes nothing; add --partition, or name a record of the key with \
                 --again and --tombstone"
            )),
        }
    }
}

async fn sampled_keys(
    cluster: &mut ClusterClient,
    leaders: &[(NamedPartition, i32)],
) -> Result<Vec<(usize, Vec<u8>)>, ClientError> {
    let sampled = &leaders[..leaders.len().min(SAMPLED_PARTITIONS)];
    let starts = cluster.offsets(sampled, OffsetAt::Start).await?;
    let mut keys = vec![];
    for (at, (place, leader)) in sampled.iter().enumerate() {
        let mut position = BTreeMap::from([(place.clone(), starts.get(place).copied().unwrap_or_default())]);
        let records = cluster.fetch(*leader, &mut position, Duration::ZERO, false).await?;
        let with_values = records.into_iter().filter(|record| record.value.is_some());
        keys.extend(with_values.filter_map(|record| Some((at, record.key?.to_vec()))));
    }
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_in_a_topic_show_its_partitioner() {
        let placed = |hash: fn(&[u8], usize) -> usize| {
            Vec::from_iter(
                (0..30).map(|number| format!("key-{number}").into_bytes()).map(|key| (hash(&key, 6), key)),
            )
        };
        let (java, librdkafka) = (placed(partition_of), placed(librdkafka_partition));
        let mixed = [java.clone(), librdkafka.clone()].concat();
        let routes = [vec![], java, librdkafka, mixed].map(|keys| TombstoneRoute::of_keys(&keys, 6));
        use TombstoneRoute::*;
        assert_eq!(routes, [Java, Java, Librdkafka, Unknown]);
    }
}
