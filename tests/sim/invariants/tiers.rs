//! The object store holds every record that has left a disk, and only stable ones. No segment is written twice, and no
//! head is turned back.

use crate::world::World;
use common::testing::MemoryBucket;
use common::types::{LeaderEpoch, Offset, TopicPartition};
use std::collections::BTreeMap;
use storage::kafka_uuid;
use tiered::PartitionHead;

/// The highest values so far.
#[derive(Default)]
struct Seen {
    log_start: Offset,
    last_stable: Offset,
    head: (LeaderEpoch, Offset, Offset),
}

#[derive(Default)]
pub struct Tiers {
    partitions: BTreeMap<TopicPartition, Seen>,
    /// Some replica has relied on the object store.
    pub was_used: bool,
}

impl Tiers {
    /// Must run more often than a request to the store takes.
    pub fn check(&mut self, world: &World, bucket: &MemoryBucket) {
        let objects = bucket.objects();
        for (id, replicas) in world.replicas() {
            let seen = self.partitions.entry(id).or_default();
            for offsets in replicas.iter().map(|(_, replica)| replica.published_offsets()) {
                seen.log_start = seen.log_start.max(offsets.log_start);
                seen.last_stable = seen.last_stable.max(offsets.last_stable);
            }
            let prefix = format!("topics/{}/{}", kafka_uuid::encode(id.topic), id.partition);
            let head = objects.get(&format!("{prefix}/head"));
            let head =
                head.map(|bytes| PartitionHead::decode(bytes).expect("a valid head")).unwrap_or_default();
            let (name, end) = (replicas[0].1.name(), head.end());
            let (epoch, old_start, old_end) =
                std::mem::replace(&mut seen.head, (head.leader_epoch, head.log_start, end));
            assert!(
                head.leader_epoch >= epoch && head.log_start >= old_start && end >= old_end,
                "{name}: turned back"
            );
            assert!(end <= seen.last_stable, "{name}: unstable records were uploaded");
            assert!(head.log_start <= seen.log_start, "{name}: the head lacks records that were not deleted");
            for segment in &head.segments {
                assert!(
                    objects.contains_key(&format!("{prefix}/{}", segment.name())),
                    "{name}: {segment:?} is missing"
                );
            }
            for (node, replica) in &replicas {
                let local_start = replica.local_log_start();
                assert!(
                    local_start <= end.max(seen.log_start),
                    "{name}: node {node} removed records too early"
                );
                self.was_used |= local_start > seen.log_start;
            }
        }
        let is_segment = |name: &String| name.starts_with("topics/") && !name.ends_with("/head");
        assert_eq!(bucket.replaced().into_iter().find(is_segment), None, "a segment was written twice");
    }
}
