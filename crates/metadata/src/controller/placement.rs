//! Assigns the replicas of new partitions to brokers.

use super::{ApiError, ItemResult};
use crate::image::{MetadataImage, TopicsImage};
use common::types::{BrokerId, ErrorCode};
use placement::RackRing;
use std::collections::BTreeMap;
use std::ops::Range;

/// The brokers of one partition. The preferred leader is the first.
pub(super) type AssignedReplicas = Vec<BrokerId>;

/// Assigns consecutive partitions.
pub(super) struct Placer {
    ring: RackRing,
    /// Used only if there are too few active brokers.
    inactive: Vec<BrokerId>,
    replication_factor: usize,
}

impl Placer {
    /// Refuses a replication factor that exceeds the number of brokers that are not cordoned.
    pub fn new(image: &MetadataImage, replication_factor: usize, seed: u64) -> ItemResult<Placer> {
        let (mut active, mut inactive): (Vec<_>, Vec<_>) =
            image.brokers.iter().partition(|broker| broker.is_active());
        let registered = active.len() + inactive.len();
        let refuse = |message| Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
        if replication_factor > registered {
            return refuse(format!(
                "Replication factor {replication_factor} exceeds the number of registered brokers, {registered}."
            ));
        }
        for brokers in [&mut active, &mut inactive] {
            brokers.retain(|broker| !image.brokers.is_cordoned(broker.id));
        }
        let open = active.len() + inactive.len();
        if replication_factor > open || (active.is_empty() && open < registered) {
            return refuse(format!(
                "Replication factor {replication_factor} cannot be reached: {} of the {registered} registered \
                 broker(s) have all their log directories cordoned. Change their cordoned.log.dirs, or add a broker.",
                registered - open
            ));
        }
        let stays = |id| !image.balancer.draining.contains(&id);
        if active.iter().filter(|broker| stays(broker.id)).count() >= replication_factor {
            active.retain(|broker| stays(broker.id));
        }
        inactive.sort_by_key(|broker| !stays(broker.id));
        let racks = Vec::from_iter(active.iter().map(|broker| (broker.id.0, broker.rack.as_deref())));
        let Some(ring) = RackRing::new(&racks, seed) else {
            return refuse(format!(
                "None of the {registered} registered broker(s) is active: all are fenced."
            ));
        };
        Ok(Placer {
            ring,
            inactive: inactive.into_iter().map(|broker| broker.id).collect(),
            replication_factor,
        })
    }

    /// The first follower succeeds a failed leader, so it is the one that inherits the fewest of the leader's
    /// partitions in `topics`.
    pub fn place(&self, partitions: Range<i32>, topics: &TopicsImage) -> Vec<AssignedReplicas> {
        let mut added = BTreeMap::<_, usize>::new();
        let complete = |active: Vec<i32>| {
            let mut active = Vec::from_iter(active.into_iter().map(BrokerId));
            if let [leader, followers @ ..] = &mut active[..]
                && !followers.is_empty()
            {
                followers.sort_by_key(|id| {
                    topics.successions(*leader, *id) + added.get(&(*leader, *id)).unwrap_or(&0)
                });
                *added.entry((*leader, followers[0])).or_default() += 1;
            }
            active.into_iter().chain(self.inactive.iter().copied()).take(self.replication_factor).collect()
        };
        let partitions = partitions.start as usize..partitions.end as usize;
        self.ring.assign(partitions, self.replication_factor).into_iter().map(complete).collect()
    }
}
