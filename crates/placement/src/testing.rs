//! Random clusters for tests and benchmarks.

use crate::*;
use std::hash::{DefaultHasher, Hash, Hasher};

/// A seed, and the number of draws so far.
#[derive(Hash)]
pub struct Dice(pub u64, pub u64);

impl Dice {
    pub fn below(&mut self, limit: usize) -> usize {
        let mut hasher = DefaultHasher::new();
        self.1 += 1;
        self.hash(&mut hasher);
        hasher.finish() as usize % limit
    }
}

impl ClusterModel {
    /// Nodes are numbered from 0, and take turns among the racks, if there are any.
    pub fn of_nodes(count: usize, racks: usize) -> ClusterModel {
        let mut cluster =
            ClusterModel { nodes: vec![], partitions: vec![], max_disk_percent: DEFAULT_DISK_PERCENT };
        (0..count).for_each(|_| cluster.add_node(racks));
        cluster
    }

    pub fn add_node(&mut self, racks: usize) {
        let rack = self.nodes.len().checked_rem(racks).map(|rack| rack.to_string());
        self.nodes.push(NodeModel { id: self.nodes.len() as i32, rack, ..NodeModel::default() });
    }

    /// Adds topics with three replicas, as the controller assigns them. Sizes vary by a factor of 128 between topics,
    /// and of 10 within one. The records are those of one hour, and up to three groups consume them.
    pub fn fill(&mut self, dice: &mut Dice, partitions: usize, max_per_topic: usize) {
        let nodes = Vec::from_iter(self.nodes.iter().map(|node| (node.id, node.rack.as_deref())));
        while self.partitions.len() < partitions {
            let Some(ring) = RackRing::new(&nodes, dice.below(1000) as u64) else { return };
            let topic = self.partitions.last().map_or(0, |last| last.topic + 1);
            let (scale, groups) = (10_000 << dice.below(8), dice.below(4) as u64);
            for replicas in
                ring.assign(0..(1 + dice.below(max_per_topic)).min(partitions - self.partitions.len()), 3)
            {
                let mut model = PartitionModel { topic, replicas, ..PartitionModel::default() };
                let bytes = scale * (1000 + dice.below(9000) as u64);
                model.add_replica(bytes, [bytes / 3600, groups * bytes / 3600]);
                self.partitions.push(model);
            }
        }
    }

    /// Carries out moves between nodes that have at most one directory.
    pub fn apply(&mut self, moves: &[PlannedMove]) {
        for planned in moves {
            let model = &mut self.partitions[planned.partition];
            for (sign, ids) in [(1, &model.replicas), (-1, &planned.replicas)] {
                for id in ids {
                    if let Some(DirectoryModel { space, .. }) =
                        self.nodes[*id as usize].directories.first_mut()
                    {
                        space.free = space.free.wrapping_add_signed(sign * model.bytes as i64);
                    }
                }
            }
            model.replicas.clone_from(&planned.replicas);
        }
    }
}

impl BalancePlan {
    fn mean_bytes(&self) -> f64 {
        self.nodes.iter().map(|node| node.after.bytes as f64).sum::<f64>() / self.nodes.len() as f64
    }

    /// The largest distance of a node's bytes from the mean afterwards, relative to the mean.
    pub fn deviation(&self) -> f64 {
        self.nodes
            .iter()
            .map(|node| (node.after.bytes as f64 / self.mean_bytes() - 1.0).abs())
            .fold(0.0, f64::max)
    }

    /// The copied bytes, relative to the fewest that could bring every node within 10 % of the mean.
    pub fn overhead(&self) -> f64 {
        let (mean, before) = (self.mean_bytes(), || self.nodes.iter().map(|node| node.before.bytes as f64));
        let lacking: f64 = before().map(|bytes| (0.9 * mean - bytes).max(0.0)).sum();
        let surplus: f64 = before().map(|bytes| (bytes - 1.1 * mean).max(0.0)).sum();
        self.moves.iter().map(|planned| planned.bytes as f64).sum::<f64>() / lacking.max(surplus)
    }
}
