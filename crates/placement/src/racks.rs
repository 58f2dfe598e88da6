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
pub struct RackRing {
    ring: Vec<(i32, usize)>,
    /// It differs between topics, so that the partitions of a failed leader go to many nodes.
    first_turn: usize,
}

impl RackRing {
    /// `seed` selects the leader and the followers of the first partition. `None` without nodes.
    pub fn new(nodes: &[(i32, Option<&str>)], seed: u64) -> Option<RackRing> {
        let (mut sizes, mut order) = (vec![0; nodes.len()], vec![]);
        // Only the high bits shuffle the ring, because consecutive seeds continue on one.
        let shuffled = |number: u64| number.wrapping_mul(seed >> 32 << 32 | 1);
        let mut with_racks = Vec::from_iter(nodes.iter().map(|(id, _)| *id).zip(rack_numbers(nodes)));
        with_racks.sort_by_key(|(id, _)| shuffled(*id as u64));
        for (id, rack) in with_racks {
            sizes[rack] += 1;
            order.push((sizes[rack], rack, id));
        }
        order.sort_unstable_by_key(|(nth, rack, _)| (*nth, shuffled(*rack as u64)));
        order.rotate_left(seed.checked_rem(nodes.len() as u64)? as usize);
        let first_turn = (seed / nodes.len() as u64) as u32 as usize;
        Some(RackRing { ring: order.into_iter().map(|(_, rack, id)| (id, rack)).collect(), first_turn })
    }

    /// Returns fewer replicas if the ring is too small.
    ///
    /// An incomplete turn crowds a part of the ring. The planner corrects that for a new topic, so that the balancer
    /// does not have to move it.
    pub fn assign(&self, partitions: Range<usize>, factor: usize) -> Vec<Vec<i32>> {
        let mut assigned =
            Vec::from_iter(partitions.clone().map(|partition| self.assign_one(partition, factor)));
        let last_turn = &mut assigned[partitions.len() / self.ring.len() * self.ring.len()..];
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
                (self.ring.iter().map(node).collect(), last_turn.iter().map(partition).collect());
            for planned in
                (ClusterModel { nodes, partitions, max_disk_percent: DEFAULT_DISK_PERCENT }).spread()
            {
                last_turn[planned.partition] = planned.replicas;
            }
        }
        assigned
    }

    fn assign_one(&self, partition: usize, factor: usize) -> Vec<i32> {
        let (ring, others) = (&self.ring, self.ring.len() - 1);
        let (first, turn) = (partition % ring.len(), self.first_turn + partition / ring.len());
        let mut candidates = Vec::from_iter((1..=others).map(|step| ring[(first + step) % ring.len()]));
        // The nodes of other racks take turns as the first follower, which succeeds a failed leader.
        let heirs = Vec::from_iter((0..others).filter(|at| candidates[*at].1 != ring[first].1));
        candidates.rotate_left(turn.checked_rem(heirs.len()).map_or(turn % others.max(1), |nth| heirs[nth]));
        let mut chosen = vec![ring[first]];
        while chosen.len() < factor {
            let uses = |at: &usize| chosen.iter().filter(|(_, rack)| *rack == candidates[*at].1).count();
            let Some(best) = (0..candidates.len()).min_by_key(uses) else { break };
            chosen.push(candidates.remove(best));
        }
        chosen.into_iter().map(|(id, _)| id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_survivor_inherits_more_than_a_quarter_of_a_nodes_leaders() {
        for racks in [[Some("a"), Some("b"), Some("c")], [Some("a"); 3], [None; 3]] {
            let nodes = Vec::from_iter((0..12).map(|id| (id, racks[id as usize % 3])));
            for partitions in [1, 6, 12, 30] {
                let mut heirs = [[0; 12]; 12];
                for topic in 1..=2400 / partitions as u64 {
                    let seed = topic
                        .wrapping_mul(0x9e37_79b9_7f4a_7c15)
                        .rotate_left(23)
                        .wrapping_mul(0xff51_afd7_ed55_8ccd)
                        >> 7;
                    for replicas in RackRing::new(&nodes, seed).unwrap().assign(0..partitions, 3) {
                        heirs[replicas[0] as usize][replicas[1] as usize] += 1;
                    }
                }
                let is_shared = |of: &[i32; 12]| of.iter().all(|count| 4 * count <= of.iter().sum());
                assert!(heirs.iter().all(is_shared), "{racks:?}, {partitions} partitions: {heirs:?}");
            }
        }
    }
}
