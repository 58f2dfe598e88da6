//! The object store holds every record that has left a disk, and only stable ones. No segment is written twice, and no
//! head is turned back. A head contains only its writer's records.

use crate::client::lossy;
use crate::net::Machine;
use crate::world::World;
use bytes::Bytes;
use common::testing::MemoryBucket;
use common::types::{LeaderEpoch, Offset, TopicPartition};
use replication::partition::replica::Replica;
use std::collections::BTreeMap;
use std::sync::Arc;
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
            let (prefix, head) = head_of(&objects, id);
            check_history(&head, &replicas);
            // The copy of an untiered log follows the disk of each leader, and no replica relies on it.
            let is_tiered = replicas.iter().any(|(_, replica)| replica.tiering().is_tiered());
            if !is_tiered || &**replicas[0].1.topic() == lossy::UNCLEAN {
                continue;
            }
            let (name, end) = (replicas[0].1.name(), head.end());
            if head.is_disk_copy() {
                let is_on_disk =
                    replicas.iter().all(|(_, replica)| replica.local_log_start() <= seen.log_start);
                assert!(is_on_disk, "{name}: a replica relies on the copy of an untiered log");
                continue;
            }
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
        let is_segment = |name: &String| name.contains("/topics/") && !name.ends_with("/head");
        assert_eq!(bucket.replaced().into_iter().find(is_segment), None, "a segment was written twice");
    }
}

/// The prefix of a partition's objects, and its head.
pub fn head_of(objects: &BTreeMap<String, Bytes>, id: TopicPartition) -> (String, PartitionHead) {
    let root = objects.keys().find_map(|name| name.strip_prefix("clusters/")).unwrap_or_default();
    let prefix = format!("{root}/topics/{}/{}", kafka_uuid::encode(id.topic), id.partition);
    let head = objects.get(&format!("{prefix}/head"));
    (prefix, head.map(|bytes| PartitionHead::decode(bytes).expect("a valid head")).unwrap_or_default())
}

/// Holds after unclean elections too.
pub fn check_history(head: &PartitionHead, replicas: &[(Machine, Arc<Replica>)]) {
    for (_, leader) in replicas.iter().filter(|(_, replica)| replica.check_leader(head.leader_epoch).is_ok())
    {
        for segment in head.within(leader.published_offsets().log_start..Offset::MAX) {
            let epoch =
                segment.name().split('-').nth(1).and_then(|epoch| epoch.parse().ok()).expect("an epoch");
            let is_own = leader.epoch_end(epoch).is_some_and(|(_, end)| segment.end <= end);
            assert!(
                is_own,
                "{}: the head contains records that its leader lacks: {segment:?}",
                leader.name()
            );
        }
    }
}
