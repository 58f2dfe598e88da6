//! Assigns the replicas of new partitions to brokers.
//!
//! The brokers form a ring in which racks alternate. The first replica moves on by one broker for each partition. The
//! others follow it on the ring, preferring the racks with the fewest replicas of the partition; their starting point
//! moves on by one after each full turn. This spreads leaders, replicas and pairs of brokers evenly.

use super::{ApiError, ItemResult};
use crate::image::{BrokerRegistration, Brokers};
use common::types::{BrokerId, ErrorCode};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// The brokers of one partition. The preferred leader is the first.
pub(super) type AssignedReplicas = Vec<BrokerId>;

/// Assigns consecutive partitions.
pub(super) struct Placer {
    /// Active brokers with alternating racks, each with the number of its rack.
    ring: Vec<(BrokerId, usize)>,
    /// Used only if there are too few active brokers.
    inactive: Vec<BrokerId>,
    replication_factor: usize,
    start: usize,
}

impl Placer {
    /// Refuses a replication factor that exceeds the number of brokers.
    pub fn new(brokers: &Brokers, replication_factor: usize, seed: u64) -> ItemResult<Placer> {
        let (active, inactive): (Vec<_>, Vec<_>) = brokers.iter().partition(|broker| broker.is_active());
        let registered = active.len() + inactive.len();
        let refuse = |message| Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
        if replication_factor > registered {
            return refuse(format!(
                "Replication factor {replication_factor} exceeds the number of registered brokers, {registered}."
            ));
        }
        if active.is_empty() {
            return refuse(format!(
                "None of the {registered} registered broker(s) is active: all are fenced."
            ));
        }
        let ring = alternate_racks(&active);
        let start = (seed % ring.len() as u64) as usize;
        let inactive = inactive.into_iter().map(|broker| broker.id).collect();
        Ok(Placer { ring, inactive, replication_factor, start })
    }

    pub fn place(&self, partitions: Range<i32>) -> Vec<AssignedReplicas> {
        partitions.map(|partition| self.place_one(partition as usize)).collect()
    }

    fn place_one(&self, partition: usize) -> AssignedReplicas {
        let brokers = self.ring.len();
        let first = (self.start + partition) % brokers;
        let others = brokers - 1;
        let turn = partition / brokers;
        let mut candidates: Vec<_> =
            (0..others).map(|step| self.ring[(first + 1 + (step + turn) % others) % brokers]).collect();
        let mut chosen = vec![self.ring[first]];
        while chosen.len() < self.replication_factor && !candidates.is_empty() {
            let uses = |rack: usize| chosen.iter().filter(|(_, other)| *other == rack).count();
            let (place, _) = candidates
                .iter()
                .enumerate()
                .min_by_key(|(_, (_, rack))| uses(*rack))
                .unwrap_or((0, &candidates[0]));
            chosen.push(candidates.remove(place));
        }
        let missing = self.replication_factor - chosen.len();
        chosen
            .into_iter()
            .map(|(broker, _)| broker)
            .chain(self.inactive.iter().copied().take(missing))
            .collect()
    }
}

/// Orders the brokers so that racks alternate. A broker without a rack counts as a rack of its own.
fn alternate_racks(brokers: &[&Arc<BrokerRegistration>]) -> Vec<(BrokerId, usize)> {
    let mut racks: BTreeMap<Result<&str, BrokerId>, Vec<BrokerId>> = BTreeMap::new();
    for broker in brokers {
        racks.entry(broker.rack.as_deref().ok_or(broker.id)).or_default().push(broker.id);
    }
    let mut order: Vec<(usize, usize, BrokerId)> = Vec::new();
    for (rack, ids) in racks.into_values().enumerate() {
        order.extend(ids.into_iter().enumerate().map(|(place, id)| (place, rack, id)));
    }
    order.sort_unstable();
    order.into_iter().map(|(_, rack, id)| (id, rack)).collect()
}
