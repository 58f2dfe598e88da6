//! Racks, and the assignment of new partitions.

use crate::model::*;
use std::collections::BTreeMap;
use std::ops::Range;

/// Numbers the racks of these nodes. A node without a rack counts as a rack of its own.
pub(crate) fn rack_numbers(nodes: &[(i32, Option<&str>)]) -> Vec<usize> {
    let keys = || nodes.iter().map(|(id, rack)| rack.ok_or(*id));
    let mut numbers: BTreeMap<_, _> = keys().map(|key| (key, 0)).collect();
    numbers.values_mut().enumerate().for_each(|(nth, number)| *number = nth);
    keys().map(|key| numbers[&key]).collect()
}

/// Nodes in a ring in which racks alternate, each with the number of its rack.
///
/// The first replica moves on by one node for each partition. The others follow it on the ring, preferring the racks
/// with the fewest replicas of the partition; their starting point moves on by one after each full turn. This spreads
/// leaders, replicas and pairs of nodes evenly.
pub struct RackRing(Vec<(i32, usize)>);

impl RackRing {
    /// `seed` selects the leader of the first partition. `None` without nodes.
    pub fn new(nodes: &[(i32, Option<&str>)], seed: u64) -> Option<RackRing> {
        let (mut sizes, mut order) = (vec![0; nodes.len()], vec![]);
        for ((id, _), rack) in nodes.iter().zip(rack_numbers(nodes)) {
            sizes[rack] += 1;
            order.push((sizes[rack], rack, *id));
        }
        order.sort_unstable();
        order.rotate_left(seed.checked_rem(nodes.len() as u64)? as usize);
        Some(RackRing(order.into_iter().map(|(_, rack, id)| (id, rack)).collect()))
    }

    /// Returns fewer replicas if the ring is too small.
    ///
    /// An incomplete turn crowds a part of the ring. The planner corrects that for a new topic, so that the balancer
    /// does not have to move it.
    pub fn assign(&self, partitions: Range<usize>, factor: usize) -> Vec<Vec<i32>> {
        let mut assigned =
            Vec::from_iter(partitions.clone().map(|partition| self.assign_one(partition, factor)));
        let last_turn = &mut assigned[partitions.len() / self.0.len() * self.0.len()..];
        if partitions.start == 0 && last_turn.len() > 1 {
            let node = |&(id, rack): &(i32, usize)| NodeModel {
                id,
                rack: Some(rack.to_string()),
                ..NodeModel::default()
            };
            let partition = |replicas: &Vec<i32>| PartitionModel {
                replicas: replicas.clone(),
                ..PartitionModel::default()
            };
            let (nodes, partitions) =
                (self.0.iter().map(node).collect(), last_turn.iter().map(partition).collect());
            for planned in
                (ClusterModel { nodes, partitions, max_disk_percent: DEFAULT_DISK_PERCENT }).spread()
            {
                last_turn[planned.partition] = planned.replicas;
            }
        }
        assigned
    }

    fn assign_one(&self, partition: usize, factor: usize) -> Vec<i32> {
        let (ring, others) = (&self.0, self.0.len() - 1);
        let (first, turn) = (partition % ring.len(), partition / ring.len());
        let mut candidates: Vec<_> =
            (0..others).map(|step| ring[(first + 1 + (step + turn) % others) % ring.len()]).collect();
        let mut chosen = vec![ring[first]];
        while chosen.len() < factor {
            let uses = |at: &usize| chosen.iter().filter(|(_, rack)| *rack == candidates[*at].1).count();
            let Some(best) = (0..candidates.len()).min_by_key(uses) else { break };
            chosen.push(candidates.remove(best));
        }
        chosen.into_iter().map(|(id, _)| id).collect()
    }
}
