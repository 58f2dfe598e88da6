//! The plan for an even distribution of replicas and preferred leaders, with few moves.

use crate::client::{PartitionMove, PartitionPlace};
use std::collections::{BTreeMap, BTreeSet};

/// The nodes that may have replicas, with their racks.
pub type Racks = BTreeMap<i32, Option<String>>;

#[derive(Debug)]
struct Balance<'a> {
    racks: &'a Racks,
    /// The replicas of each partition, the preferred leader first.
    partitions: Vec<Vec<i32>>,
}

/// The partitions that have to move, so that all nodes have the same number of replicas and of preferred leaders, or
/// one more. Replicas leave the nodes that are not in `racks`. A partition does not lose a rack. The error is a
/// message.
pub fn plan(partitions: &[(PartitionPlace, Vec<i32>)], racks: &Racks) -> Result<Vec<PartitionMove>, String> {
    if let Some((place, replicas)) = partitions.iter().find(|(_, replicas)| replicas.len() > racks.len()) {
        let count = replicas.len();
        let nodes = racks.len();
        return Err(format!(
            "{}-{} has replication factor {count}, but only {nodes} nodes would remain",
            place.0, place.1
        ));
    }
    let old = || partitions.iter().map(|(_, replicas)| replicas.clone());
    let mut balance = Balance { racks, partitions: old().collect() };
    balance.leave_other_nodes();
    while balance.move_one_replica() {}
    while balance.move_one_leader() {}
    let moves = partitions.iter().zip(balance.partitions).filter(|((_, old), new)| old != new);
    Ok(moves.map(|((place, _), replicas)| PartitionMove { place: place.clone(), replicas }).collect())
}

impl Balance<'_> {
    /// The number of partitions for which `count` is true, by node.
    fn load(&self, count: impl Fn(&[i32], i32) -> bool) -> Vec<(usize, i32)> {
        let of = |node: i32| self.partitions.iter().filter(|replicas| count(replicas, node)).count();
        let mut load: Vec<_> = self.racks.keys().map(|node| (of(*node), *node)).collect();
        load.sort_unstable();
        load
    }

    /// The number of racks that a partition has with these replicas.
    fn rack_count(&self, replicas: &[i32]) -> usize {
        let rack = |node: &i32| self.racks.get(node).cloned().flatten();
        replicas.iter().map(rack).collect::<BTreeSet<_>>().len()
    }

    fn replaced(&self, partition: usize, slot: usize, node: i32) -> Vec<i32> {
        let mut replicas = self.partitions[partition].clone();
        replicas[slot] = node;
        replicas
    }

    fn leave_other_nodes(&mut self) {
        for partition in 0..self.partitions.len() {
            for slot in 0..self.partitions[partition].len() {
                if self.racks.contains_key(&self.partitions[partition][slot]) {
                    continue;
                }
                let load = self.load(|replicas, node| replicas.contains(&node));
                let free = load.into_iter().filter(|(_, node)| !self.partitions[partition].contains(node));
                let most_racks = |(load, node): &(usize, i32)| {
                    (usize::MAX - self.rack_count(&self.replaced(partition, slot, *node)), *load)
                };
                if let Some((_, node)) = free.min_by_key(most_racks) {
                    self.partitions[partition][slot] = node;
                }
            }
        }
    }

    /// Moves a replica from a node with many to one with few. Returns whether that was possible.
    fn move_one_replica(&mut self) -> bool {
        let load = self.load(|replicas, node| replicas.contains(&node));
        for (most, from) in load.iter().rev() {
            for (_, to) in load.iter().take_while(|(least, _)| least + 1 < *most) {
                let movable = (0..self.partitions.len()).find_map(|partition| {
                    let replicas = &self.partitions[partition];
                    let slot = replicas.iter().position(|node| node == from)?;
                    let new = self.replaced(partition, slot, *to);
                    let keeps_racks = self.rack_count(&new) >= self.rack_count(replicas);
                    (!replicas.contains(to) && keeps_racks).then_some((partition, new))
                });
                if let Some((partition, replicas)) = movable {
                    self.partitions[partition] = replicas;
                    return true;
                }
            }
        }
        false
    }

    /// Makes another replica of a partition the preferred leader. Returns whether that was possible.
    fn move_one_leader(&mut self) -> bool {
        let load = self.load(|replicas, node| replicas.first() == Some(&node));
        for (most, from) in load.iter().rev() {
            for (_, to) in load.iter().take_while(|(least, _)| least + 1 < *most) {
                let is_movable =
                    |replicas: &&mut Vec<i32>| replicas.first() == Some(from) && replicas.contains(to);
                if let Some(replicas) = self.partitions.iter_mut().find(is_movable)
                    && let Some(slot) = replicas.iter().position(|node| node == to)
                {
                    replicas.swap(0, slot);
                    return true;
                }
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn racks(nodes: &[i32]) -> Racks {
        nodes.iter().map(|node| (*node, None)).collect()
    }

    fn named(replicas: Vec<Vec<i32>>) -> Vec<(PartitionPlace, Vec<i32>)> {
        (0..).map(|index| ("t".to_owned(), index)).zip(replicas).collect()
    }

    fn spread(partitions: &[(PartitionPlace, Vec<i32>)], racks: &Racks) -> usize {
        let load = |node: &i32| partitions.iter().filter(|(_, replicas)| replicas.contains(node)).count();
        let loads: Vec<usize> = racks.keys().map(load).collect();
        loads.iter().max().unwrap() - loads.iter().min().unwrap()
    }

    fn apply(partitions: &mut [(PartitionPlace, Vec<i32>)], moves: Vec<PartitionMove>) {
        for PartitionMove { place, replicas } in moves {
            partitions.iter_mut().find(|(known, _)| *known == place).unwrap().1 = replicas;
        }
    }

    #[test]
    fn a_new_node_gets_its_share_and_a_removed_one_none() {
        let partitions = named(vec![vec![1, 2], vec![2, 1], vec![1, 2]]);
        let moves = plan(&partitions, &racks(&[1, 2, 3])).unwrap();
        assert_eq!(moves.len(), 2, "{moves:?}");
        assert_eq!(
            plan(&partitions, &racks(&[1])).unwrap_err(),
            "t-0 has replication factor 2, but only 1 nodes would remain"
        );
        assert_eq!(plan(&partitions, &racks(&[1, 2])).unwrap(), []);
    }

    #[test]
    fn a_partition_keeps_its_racks() {
        let racks: Racks =
            [(1, "a"), (2, "b"), (3, "a")].map(|(node, rack)| (node, Some(rack.to_owned()))).into();
        let mut partitions = named(vec![vec![1, 2]; 4]);
        let moves = plan(&partitions, &racks).unwrap();
        apply(&mut partitions, moves);
        assert!(partitions.iter().all(|(_, replicas)| replicas.contains(&2)), "{partitions:?}");
        assert_eq!(partitions.iter().filter(|(_, replicas)| replicas.contains(&3)).count(), 2);
    }

    proptest! {
        #[test]
        fn plans_are_even_and_final(
            seeds in prop::collection::vec(prop::collection::btree_set(1..7, 2), 1..20),
            kept in 2..6,
        ) {
            let racks = racks(&(1..=kept).collect::<Vec<_>>());
            let mut partitions = named(seeds.into_iter().map(|nodes| nodes.into_iter().collect()).collect());
            let moves = plan(&partitions, &racks).unwrap();
            apply(&mut partitions, moves);
            for (_, replicas) in &partitions {
                prop_assert!(replicas.len() == 2 && replicas[0] != replicas[1]);
                prop_assert!(replicas.iter().all(|node| racks.contains_key(node)));
            }
            prop_assert!(spread(&partitions, &racks) <= 1);
            prop_assert_eq!(plan(&partitions, &racks).unwrap(), vec![]);
        }
    }
}
