//! The partitions of tombstones. A tombstone has an effect only in the partition that has the records of its key.

use crate::operations::schedules::{ScheduleRole, schedule_role};
use crate::operations::topic_limits::TopicLimits;
use crate::terminal::record_lines::InputRecord;
use client::{ClientError, ClusterClient, NamedPartition, OffsetAt, partition_of};
use common::timing::is_cancellation;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The first and the last records of so many partitions show how producers choose partitions.
const SAMPLED_PARTITIONS: usize = 16;
const LAST_RECORDS: i64 = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TombstoneRoute {
    /// A schedule ignores the cancellation of a key that it lacks. In other topics, a reader of all partitions could
    /// apply such a tombstone after a later record of the key.
    AllPartitions,
    Java,
    /// librdkafka has placed keys. Java clients, and this command, may have placed others.
    BothHashes,
    /// The topic has keys where neither hash puts them, or the user may not examine it.
    Unknown,
}

/// The default partitioner of librdkafka, `consistent_random`.
fn librdkafka_partition(key: &[u8], partitions: usize) -> usize {
    let mut crc = flate2::Crc::new();
    crc.update(key);
    crc.sum() as usize % partitions
}

impl TombstoneRoute {
    /// `leaders` are those of all partitions of the topic. Without `limits`, the keys are not sampled.
    pub async fn find(
        cluster: &mut ClusterClient,
        leaders: &[(NamedPartition, i32)],
        limits: Option<&TopicLimits>,
    ) -> Result<TombstoneRoute, ClientError> {
        if leaders.len() == 1 {
            return Ok(TombstoneRoute::Java);
        }
        if schedule_role(cluster, &leaders[..1]).await? != ScheduleRole::None {
            return Ok(TombstoneRoute::AllPartitions);
        }
        let Some(limits) = limits.filter(|limits| limits.is_compacted() || limits.values.is_empty()) else {
            return Ok(TombstoneRoute::Java);
        };
        // A producer need not be permitted to read, or to describe the settings.
        Ok(
            match sampled_keys(cluster, leaders)
                .await
                .map(|keys| TombstoneRoute::of_keys(&keys, leaders.len()))
            {
                Ok(route) if limits.is_compacted() || route == TombstoneRoute::Java => route,
                _ => TombstoneRoute::Unknown,
            },
        )
    }

    /// `keys` are paired with their partitions.
    fn of_keys(keys: &[(usize, Vec<u8>)], partitions: usize) -> TombstoneRoute {
        let mut others = keys.iter().filter(|(at, key)| partition_of(key, partitions) != *at).peekable();
        if others.peek().is_none() {
            TombstoneRoute::Java
        } else if others.all(|(at, key)| librdkafka_partition(key, partitions) == *at) {
            TombstoneRoute::BothHashes
        } else {
            TombstoneRoute::Unknown
        }
    }

    /// The partitions that get a tombstone in addition to `usual`, which gets the records with a value.
    pub(crate) fn further_partitions(self, record: &InputRecord, usual: usize, count: usize) -> Vec<usize> {
        let key = record.key.as_deref();
        let mut all = match self {
            TombstoneRoute::AllPartitions if is_cancellation(key, None, record.headers()) => {
                (0..count).collect()
            }
            TombstoneRoute::BothHashes => vec![librdkafka_partition(key.unwrap_or_default(), count)],
            _ => vec![],
        };
        all.retain(|at| *at != usual);
        all
    }

    pub fn warning(self, topic: &str) -> Option<String> {
        match self {
            TombstoneRoute::AllPartitions | TombstoneRoute::Java => None,
            TombstoneRoute::BothHashes => Some(format!(
                "keys in {topic} were placed by librdkafka's partitioner, so each tombstone goes to its partition as \
                 well as to that of the Java partitioner"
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
    let ends = cluster.offsets(sampled, OffsetAt::End).await?;
    let mut keys = vec![];
    for (at, (place, leader)) in sampled.iter().enumerate() {
        let [start, end] = [&starts, &ends].map(|offsets| offsets.get(place).copied().unwrap_or_default());
        for offset in BTreeSet::from_iter([start, start.max(end - LAST_RECORDS)]) {
            let mut position = BTreeMap::from_iter([(place.clone(), offset)]);
            let records = cluster.fetch(*leader, &mut position, Duration::ZERO, false).await?;
            let with_values = records.into_iter().filter(|record| record.value.is_some());
            keys.extend(with_values.filter_map(|record| Some((at, record.key?.to_vec()))));
        }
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
        let routes =
            [vec![], java, librdkafka, mixed, placed(|_, _| 0)].map(|keys| TombstoneRoute::of_keys(&keys, 6));
        use TombstoneRoute::*;
        assert_eq!(routes, [Java, Java, BothHashes, BothHashes, Unknown]);
    }
}
